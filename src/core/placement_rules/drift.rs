//! A proxy that starts with other rules than those by which it has served.
//!
//! Its file may have drifted, as after a reload that was refused. If it boots first after a power cut, it must not make
//! all others wait. So it serves only when the tier, or an operator, confirms its rules.

use super::{Contact, Obstacle, Peer, Reason, differ, find};
use homing_wire::ring::{MemberId, PlacementRule, Stance};

const UNCONFIRMED: &str = "unconfirmed";

/// What such a proxy adds to its line, so that no other waits for its rules. It is never a difference.
pub(crate) fn unconfirmed() -> PlacementRule {
    PlacementRule::new(UNCONFIRMED, 0, "yes")
}

impl Peer {
    /// Whether the peer waits for a confirmation of its rules.
    pub(super) fn is_unconfirmed(&self) -> bool {
        find(UNCONFIRMED, &self.rules).is_some()
    }

    /// Whether the peer runs without the changed settings, as a witness does, or a proxy that gets its names from
    /// Dovecot. A proxy that has stopped tells no expiry, and may have any setting.
    fn abstains_from(&self, drift: &Obstacle) -> bool {
        let has_stopped = self.stance == Stance::Uninvolved
            && find("director_user_expire", &self.rules).is_none();
        let mut changes = drift.differences.iter();
        !has_stopped
            && (self.stance == Stance::Uninvolved
                || changes.all(|change| find(&change.setting, &self.rules).is_none()))
    }
}

/// How the `own` rules of proxy `me` differ from those that it has `saved`. `None`: they do not.
pub(crate) fn drift(
    me: MemberId,
    own: &[PlacementRule],
    saved: &[PlacementRule],
) -> Option<Obstacle> {
    let before = Peer {
        proxy: me,
        stance: Stance::Ended,
        contact: Contact::Unconfirmed,
        rules: saved.to_vec(),
    };
    let differences = Vec::from_iter(before.differences(own));
    (!differences.is_empty()).then_some(Obstacle {
        reason: Reason::FileChanged,
        differences,
    })
}

/// Whether one of the `peers` serves by the `own` rules, or most of the `listed` proxies have them. Those that abstain
/// from the `drift` do not count.
pub(crate) fn is_confirmed(
    drift: &Obstacle,
    own: &[PlacementRule],
    peers: &[&Peer],
    listed: usize,
) -> bool {
    let running = peers.iter().filter(|peer| peer.stance != Stance::Ended);
    let (abstaining, voting): (Vec<&Peer>, Vec<&Peer>) =
        running.partition(|peer| peer.abstains_from(drift));
    let mut sharing = voting
        .iter()
        .filter(|peer| peer.stance != Stance::Uninvolved && !differ(own, &peer.rules));
    2 * (sharing.clone().count() + 1) > listed.saturating_sub(abstaining.len())
        || sharing.any(|peer| peer.stance.serves())
}

#[cfg(test)]
mod tests {
    use super::super::no_clients;
    use super::*;

    fn expiry() -> PlacementRule {
        PlacementRule::new("director_user_expire", 900, "15 min")
    }

    fn with_domain(domain: u32) -> Vec<PlacementRule> {
        vec![
            expiry(),
            PlacementRule::new("auth_default_domain", domain, ""),
        ]
    }

    /// Whether one other proxy confirms a change of the domain from 0 to 1.
    fn confirms(stance: Stance, rules: Vec<PlacementRule>, listed: usize) -> bool {
        let [me, proxy] = [1, 2].map(|host| MemberId::new([192, 0, 2, host].into(), 9090));
        let drift = drift(me, &with_domain(1), &with_domain(0)).unwrap();
        let peer = Peer {
            proxy,
            stance,
            contact: Contact::Heard,
            rules,
        };
        is_confirmed(&drift, &with_domain(1), &[&peer], listed)
    }

    #[test]
    fn a_serving_proxy_or_a_majority_confirms_a_change() {
        assert!(confirms(Stance::Serving, with_domain(1), 5));
        assert!(confirms(Stance::Waiting, with_domain(1), 3));
        assert!(!confirms(Stance::Waiting, with_domain(1), 4));
        assert!(!confirms(Stance::Waiting, with_domain(0), 2));
        assert!(!confirms(Stance::Uninvolved, vec![no_clients()], 2));
    }

    #[test]
    fn a_witness_and_a_proxy_without_the_setting_count_for_neither_side() {
        let witness = (Stance::Uninvolved, vec![expiry(), no_clients()]);
        for (stance, rules) in [witness, (Stance::Serving, vec![expiry()])] {
            assert!(confirms(stance, rules.clone(), 2));
            assert!(!confirms(stance, rules, 3));
        }
    }
}
