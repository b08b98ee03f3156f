//! Tells the new process where the backend of each session comes from.

use std::collections::BTreeMap;
use std::sync::Arc;

use homing_wire::upgrade::{MailHome, MailSession};

use crate::registry::LiveSession;

/// What the new process learns. Only sessions with a tag, or without a place, have homes.
pub(super) fn frames(sessions: &[Arc<LiveSession>]) -> (Vec<MailHome>, Vec<MailSession>) {
    let mut homes = Vec::new();
    for live in sessions
        .iter()
        .filter(|it| it.about.tag.as_deref() != Some(b""))
    {
        let number = live.position.number;
        let home = |tag| MailHome { number, tag };
        homes.extend(live.about.is_relayed.then(|| home(Some(Vec::new()))));
        homes.push(home(live.about.tag.as_deref().map(<[u8]>::to_vec)));
    }
    (
        homes,
        sessions.iter().map(|it| it.to_upgrade_record()).collect(),
    )
}

/// Where the backend of a session comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BackendSource {
    /// The tag of the user's backends. `None`: the user is not placed.
    pub tag: Option<Vec<u8>>,
    /// The listener has backends of its own.
    pub is_relayed: bool,
}

/// Reads the homes of [`frames`]. A session of a listener's own backend has two rows there, and the last has its tag.
pub(super) fn learn(homes: &mut BTreeMap<u64, BackendSource>, rows: Vec<MailHome>) {
    for MailHome { number, tag } in rows {
        let is_relayed = homes.contains_key(&number);
        homes.insert(number, BackendSource { tag, is_relayed });
    }
}

#[cfg(test)]
mod tests {
    use homing_core::{Mono, UserHash};
    use homing_mail::Protocol;

    use super::*;
    use crate::registry::{Registry, SessionGuard, SessionInfo};

    #[test]
    fn sessions_at_a_listeners_own_backend_stay_so() {
        let registry = Arc::new(Registry::default());
        let enter = |tag: Option<&[u8]>, is_relayed| {
            let about = SessionInfo {
                protocol: Protocol::Submission.into(),
                hash: UserHash(7),
                tag: tag.map(Into::into),
                is_relayed,
                user: (*b"ann").into(),
                follows_rules: true,
                client: [192, 0, 2, 7].into(),
                backend: [10, 0, 0, 1].into(),
                port: 587,
                tls: true,
            };
            registry.enter((0, 1), about, "SID", Mono(5))
        };
        let all = [
            enter(Some(b""), false),
            enter(Some(b"gold"), false),
            enter(None, false),
            enter(None, true),
        ];
        let [_, tagged, named, relayed] = all.each_ref().map(SessionGuard::number);
        let rows = frames(&registry.sessions.all()).0;
        let mut homes = BTreeMap::new();
        // Frames end anywhere.
        for row in rows {
            learn(&mut homes, vec![row]);
        }
        let home = |tag: Option<&[u8]>, is_relayed| BackendSource {
            tag: tag.map(Into::into),
            is_relayed,
        };
        let expected = [
            (tagged, home(Some(b"gold"), false)),
            (named, home(None, false)),
            (relayed, home(None, true)),
        ];
        assert_eq!(homes, BTreeMap::from(expected));
    }
}
