//! Backends that serve their sessions, and greet no new client.

use std::collections::BTreeMap;

use super::{CanLogIn, HEALTH, Objection, ObjectionKind};
use crate::health::{Decision, Row};

/// One objection for each backend that is not accepting.
pub fn of_full_backends(checks: &[Row]) -> Vec<Objection> {
    let full = checks.iter().filter_map(|row| match row.decision {
        Decision::NotAccepting { gets_new_users } => Some((row.backend, gets_new_users)),
        _ => None,
    });
    let objection = |(backend, gets_new_users)| Objection {
        kind: ObjectionKind::FullBackend,
        everybody: CanLogIn::Partly,
        text: format!(
            "backend {backend} is not accepting: its sessions work, but new logins get no greeting, and new users {}. \
             In Dovecot, raise process_limit of the login services, or let each process serve many clients",
            match gets_new_users {
                true => "still go there",
                false => "go elsewhere",
            }
        ),
        look: HEALTH,
    };
    let backends = BTreeMap::from_iter(full);
    backends.into_iter().map(objection).collect()
}
