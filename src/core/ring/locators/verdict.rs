//! Whether a backend gets the address that DNS gives at this proxy.
//!
//! A cache makes an answer old, never too new. So a proxy that has seen the present locator and then a new address
//! knows more than any number that still see the locator. All other proxies may be the stale ones themselves.

use std::time::Duration;

use homing_wire::ring::LocateVotes;

/// How long caches may give the answer from before a change. CoreDNS keeps one for 30 s in Kubernetes.
const CACHE_TIME: Duration = Duration::from_secs(30);
/// An answer that has lasted so long comes from no cache. Then numbers decide, so no broken resolver blocks for ever.
const SETTLED: Duration = Duration::from_mins(5);

/// What the asker of a poll knows of the address that it has proposed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Proposal {
    pub votes: LocateVotes,
    /// Proxies in the list.
    pub proxies: usize,
    /// DNS here has given the backend its present locator before. It has also taken the proposed address from the
    /// backend that has it now, if one does.
    pub is_witnessed: bool,
    /// The backend has had the proposed address before, so a stale answer would give it.
    pub is_former: bool,
    /// For how long DNS here has given the proposed address.
    pub steady_for: Duration,
    /// How long ago the locator has changed.
    pub changed_ago: Duration,
}

impl Proposal {
    /// Whether most proxies of the list have voted.
    pub fn has_majority(&self) -> bool {
        self.is_most(self.votes.voters)
    }

    /// For how long DNS here has given the proposed address against the present locator.
    pub fn disputed_for(&self) -> Duration {
        self.steady_for.min(self.changed_ago)
    }

    fn is_most(&self, count: u32) -> bool {
        2 * u64::from(count) > self.proxies as u64
    }

    pub fn is_accepted(&self) -> bool {
        let votes = self.votes;
        let against = votes.for_present.max(votes.for_owner);
        let have_caches_expired = self.changed_ago >= CACHE_TIME;
        let outvotes = self.is_most(votes.for_proposed) && votes.for_proposed > against;
        // A resolver that is stuck gives an answer from before the change.
        let has_settled = (SETTLED..=self.changed_ago).contains(&self.steady_for);
        if has_settled && votes.for_proposed > against {
            true
        } else if self.is_former {
            against == 0 && outvotes && have_caches_expired
        } else {
            self.is_witnessed || against == 0 || outvotes && have_caches_expired
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new address, a minute after the last change, in a ring of three. The votes are for the present locator, for the
    /// proposed address, and for its owner.
    fn proposal(votes: [u32; 3]) -> Proposal {
        Proposal {
            votes: LocateVotes {
                voters: 3,
                for_present: votes[0],
                for_proposed: votes[1],
                for_owner: votes[2],
            },
            proxies: 3,
            is_witnessed: false,
            is_former: false,
            steady_for: Duration::from_hours(1),
            changed_ago: Duration::from_mins(1),
        }
    }

    #[test]
    fn a_new_address_needs_a_witness_or_no_objection_or_a_majority() {
        let witnessed = Proposal {
            is_witnessed: true,
            ..proposal([2, 1, 0])
        };
        assert!(witnessed.is_accepted());
        assert!(proposal([0, 1, 0]).is_accepted());
        assert!(proposal([1, 2, 0]).is_accepted());
        assert!(!proposal([1, 1, 0]).is_accepted());
        assert!(!proposal([0, 1, 1]).is_accepted());
        let cached = Proposal {
            changed_ago: CACHE_TIME / 2,
            ..proposal([1, 2, 0])
        };
        assert!(!cached.is_accepted());
    }

    #[test]
    fn a_former_address_needs_a_majority_without_objection_until_it_has_settled() {
        let former = |votes, changed_ago| Proposal {
            is_former: true,
            is_witnessed: true,
            changed_ago,
            steady_for: changed_ago,
            ..proposal(votes)
        };
        assert!(former([0, 2, 0], CACHE_TIME).is_accepted());
        assert!(!former([0, 3, 0], CACHE_TIME / 2).is_accepted());
        assert!(!former([1, 2, 0], CACHE_TIME).is_accepted());
        assert!(!former([0, 1, 0], CACHE_TIME).is_accepted());
        assert!(former([1, 2, 0], SETTLED).is_accepted());
        assert!(!former([1, 1, 0], SETTLED).is_accepted());
        let stuck = Proposal {
            steady_for: 2 * SETTLED,
            ..former([1, 2, 0], SETTLED)
        };
        assert!(!stuck.is_accepted());
    }
}
