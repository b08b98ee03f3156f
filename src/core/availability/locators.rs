//! Named backends that have no address or change it, and proxies that cannot dial them.

use super::NAMED;
use crate::findings::{self, Statement};
use crate::ring::LocatorEvent;
use crate::snapshot::{BackendView, Snapshot};

/// What an operator must know about the addresses of named backends.
pub fn of_locators(snapshot: &Snapshot) -> Vec<Statement> {
    let locators = &snapshot.locators;
    let dovecot = locators.dovecot().map(LocatorEvent::Dovecot);
    let dovecot = dovecot.map(findings::named_backends_unsupported);
    let is_lost = |backend: &BackendView| backend.locator.is_none() && !backend.shown.down;
    let lost = names(snapshot, is_lost).map(findings::backend_address_unknown);
    let is_changing =
        |backend: &BackendView| backend.locator.is_some() && locators.is_changing(backend.id);
    let changing = names(snapshot, is_changing).map(findings::backend_address_changing);
    [dovecot, lost, changing].into_iter().flatten().collect()
}

/// The first backends that are meant, and the number of the others. `None`: none is, or this proxy is still joining.
fn names(snapshot: &Snapshot, is_meant: impl Fn(&BackendView) -> bool) -> Option<String> {
    let all = snapshot.backends.iter().flatten();
    let mut meant = all.filter(|backend| snapshot.handshaked && is_meant(backend));
    let name = |backend: &BackendView| {
        backend
            .name
            .as_deref()
            .map_or_else(|| backend.id.to_string(), str::to_owned)
    };
    let names: Vec<String> = meant.by_ref().take(NAMED).map(name).collect();
    match meant.count() {
        _ if names.is_empty() => None,
        0 => Some(names.join(", ")),
        more => Some(format!("{} and {more} more", names.join(", "))),
    }
}
