//! What a command for one name leaves open at this proxy: the other names of its mailbox.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::DaemonHandles;
use homing_api::documents::lossy;
use homing_api::homes::SameHash;
use homing_core::failures::TEXT_MAX;
use homing_core::registry::EndSessions;
use homing_core::snapshot::Snapshot;
use homing_mail::name::home_key;

/// Most names in a list. They go into one warning, and a mailbox has few.
const MAX_NAMES: usize = 5;

/// The mailboxes of another name that the auth service has chosen for a login name. Only the name's sessions and its
/// last failed logins show them: the service cannot be asked without a password.
pub(super) fn mailboxes(daemon: &DaemonHandles, name: &[u8]) -> Vec<String> {
    let registry = &daemon.mail.registry;
    let Some(rules) = registry.names() else {
        return Vec::new();
    };
    let own = rules.mailbox(name);
    let mut found = registry.sessions.mailboxes_of(name);
    for kept in daemon.user_table.failures.lock().last() {
        let typed = kept.failure.typed_name.as_ref();
        if typed.is_some_and(|typed| rules.mailbox(typed.as_bytes()) == own) {
            found.push(kept.failure.user.clone().into_bytes());
        }
    }
    found.retain(|mailbox| {
        !mailbox.is_empty() && home_key(&rules.mailbox(mailbox)) != home_key(&own)
    });
    first_names(found.iter().map(Vec::as_slice))
}

/// The logins that have the user hash of a mailbox, and that an operator's suspension of it does not end. `None`: the
/// hash does not tell the users of a domain apart, so it says nothing about the mailbox.
pub(super) fn of_same_hash(
    daemon: &DaemonHandles,
    mailbox: &[u8],
    snapshot: &Snapshot,
) -> Option<SameHash> {
    let hash = |name: &[u8]| snapshot.username_hash.hash(name, &mut Vec::new());
    if hash(&[b"x", mailbox].concat()) == hash(mailbox) {
        return None;
    }
    let registry = &daemon.mail.registry;
    let mut others = registry.sessions.of_hash(hash(mailbox));
    let meant = registry.meant_by(EndSessions::AccountSuspended(mailbox));
    let meant = BTreeSet::from_iter(meant.iter().map(Arc::as_ptr));
    others.retain(|live| {
        let session = live.registered();
        !session.is_task && !session.is_kicked && !meant.contains(&Arc::as_ptr(live))
    });
    Some(SameHash {
        sessions: others.len() as u64,
        names: first_names(others.iter().map(|live| &*live.about.user)),
    })
}

fn first_names<'a>(names: impl Iterator<Item = &'a [u8]>) -> Vec<String> {
    let sorted = BTreeSet::from_iter(names).into_iter().take(MAX_NAMES);
    Vec::from_iter(sorted.map(|name| lossy(name).chars().take(TEXT_MAX).collect()))
}
