//! Named backends that have no address or change it, and proxies that cannot dial them.

use super::{BACKENDS, CanLogIn, NAMED, Objection, ObjectionKind, RING};
use crate::ring::LocatorEvent;
use crate::snapshot::{BackendView, Snapshot};

/// What an operator must know about the addresses of named backends.
pub fn of_locators(snapshot: &Snapshot) -> Vec<Objection> {
    let locators = &snapshot.locators;
    let objection = |text: String, look| Objection {
        kind: ObjectionKind::Hazard,
        everybody: CanLogIn::Partly,
        text: format!("named backends: {text}"),
        look,
    };
    let dovecot = locators.dovecot().map(LocatorEvent::Dovecot);
    let dovecot = dovecot.map(|event| objection(event.to_string(), RING));
    let is_lost = |backend: &BackendView| backend.locator.is_none() && !backend.shown.down;
    let lost = names(snapshot, is_lost).map(|names| {
        let text = format!("no address is known for {names}: logins there fail. Check DNS");
        objection(text, BACKENDS)
    });
    let is_changing =
        |backend: &BackendView| backend.locator.is_some() && locators.is_changing(backend.id);
    let changing = names(snapshot, is_changing).map(|names| {
        let text =
            format!("logins at {names} wait until all proxies have confirmed the new address");
        objection(text, RING)
    });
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
