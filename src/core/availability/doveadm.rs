//! Backends at which kicks by doveadm would fail.

use std::collections::BTreeMap;

use super::names;
use crate::findings::{self, Statement};
use homing_wire::identity::BackendService;

/// One finding for each cause, since a wrong password usually fails at all backends.
pub(super) fn objections(failures: &[(BackendService, String)]) -> Vec<Statement> {
    let mut by_cause = BTreeMap::<_, Vec<_>>::new();
    for (port, why) in failures {
        by_cause.entry(why).or_default().push(port.to_string());
    }
    let causes = by_cause.into_iter();
    Vec::from_iter(causes.map(|(why, ports)| findings::doveadm_fails(names(&ports), why)))
}
