//! Backends that serve their sessions, and greet no new client.

use std::collections::BTreeMap;

use crate::findings::{self, Statement};
use crate::health::{Decision, Row};

/// One objection for each backend that is not accepting.
pub fn of_full_backends(checks: &[Row]) -> Vec<Statement> {
    let full = checks.iter().filter_map(|row| match row.decision {
        Decision::NotAccepting { gets_new_users } => Some((row.backend, gets_new_users)),
        _ => None,
    });
    let objection = |(backend, gets_new_users)| {
        let destination = if gets_new_users {
            "still go there"
        } else {
            "go elsewhere"
        };
        findings::backend_not_accepting(backend, destination)
    };
    let backends = BTreeMap::from_iter(full);
    backends.into_iter().map(objection).collect()
}
