//! Logins through Homing's own proxy: which backend gets the password, and whether the user may stay there.

use super::{Decision, Entry};
use crate::placement_rules::RulesGate;
use crate::snapshot::Snapshot;
use crate::{DelayReason, UserKey};
use homing_wire::identity::BackendId;

/// Where a user lives, or would live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    /// The user's backend is this one.
    At(BackendId),
    /// The user is being moved, or this proxy does not know yet where it lives.
    Wait(DelayReason),
    /// No backend can take the user.
    Nowhere,
}

impl Home {
    /// `known`: the user's entry, if the table has one that is live.
    pub fn of(known: Option<&Entry>, key: UserKey, snapshot: &Snapshot) -> Home {
        // A backend opens the mailbox as soon as it accepts the login.
        if let Some(reason) = doubt(known, key, snapshot) {
            return Home::Wait(reason);
        }
        let slot = known.map(Entry::backend).or_else(|| snapshot.place(key));
        let backend = slot.and_then(|slot| snapshot.backend(slot));
        match backend {
            Some(backend) if backend.shown.is_switching => Home::Wait(DelayReason::Killing),
            Some(backend) if !backend.shown.refuses_logins => Home::At(backend.id),
            Some(_) | None => Home::Nowhere,
        }
    }
}

/// Why the user may have sessions elsewhere than this proxy would say.
fn doubt(known: Option<&Entry>, key: UserKey, snapshot: &Snapshot) -> Option<DelayReason> {
    match known {
        Some(entry) if entry.is_killing() => Some(DelayReason::Killing),
        _ if snapshot.rules_gate != RulesGate::Open => Some(DelayReason::NotHandshaked),
        _ if snapshot.half_doubts(known, key) => Some(DelayReason::NotSynced),
        // A joining proxy knows only what a complete ring has told it.
        Some(entry) if !snapshot.handshaked => {
            (!snapshot.asks || entry.is_remembered()).then_some(DelayReason::NotHandshaked)
        }
        Some(_) => None,
        None if !snapshot.handshaked => Some(DelayReason::NotHandshaked),
        // Another proxy may have placed the user by other backends.
        None => (!snapshot.synced).then_some(DelayReason::NotSynced),
    }
}

/// What becomes of a login that a backend has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The session begins.
    Granted,
    /// The user lives there: the login is repeated.
    Elsewhere(BackendId),
    /// The user is being moved: this backend is left, and where the user lives is asked again.
    Moving,
    /// Nothing is decided yet. The backend waits.
    Later(DelayReason),
    /// There is no room for a new user.
    Refused,
}

impl Verdict {
    /// `decision`: the user table's, by the rules of a lookup with this snapshot. `accepted_by`: the backend.
    pub fn of(decision: Decision, accepted_by: BackendId, snapshot: &Snapshot) -> Verdict {
        match decision {
            Decision::Wait(DelayReason::Killing) => Verdict::Moving,
            Decision::Wait(reason) => Verdict::Later(reason),
            Decision::Refuse(_) => Verdict::Refused,
            Decision::Go(slot) => match snapshot.backend(slot) {
                None => Verdict::Later(DelayReason::NoBackend),
                Some(home) if home.id == accepted_by => Verdict::Granted,
                Some(home) => Verdict::Elsewhere(home.id),
            },
        }
    }
}
