//! Whether the new process of an upgrade can get a lease (docs/protocol/upgrade.md, the first lease).
//!
//! Without one it would end all sessions that it has taken over, so it refuses the upgrade before the commit. The old
//! process may be of the previous release, and has told it only its permit and the RULES lines by then. Where those do
//! not show enough proxies, the new process connects to their ring ports.

use std::collections::BTreeSet;

use homing_wire::ring::MemberId;

/// How the old process serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldService {
    /// Its lease has expired, so it has no session to lose. The new program may be the way out.
    Fenced,
    /// Under a lease of the same ring.
    Leased,
    /// Without fencing, and with a neighbour.
    InRing,
    /// Without fencing, and it reaches no other proxy of its list.
    CutOff,
    /// In no ring, or under another address. It knows nothing of the new list.
    Lone,
}

/// What the new process knows before the commit.
#[derive(Clone, Debug)]
pub struct FirstLease {
    /// This proxy.
    pub me: MemberId,
    /// The list of the new process, this proxy included.
    pub proxies: BTreeSet<MemberId>,
    /// A ring of names has its voters. Their first election needs every proxy.
    pub has_voters: bool,
    /// The new process has a `state_path`. Without one the first voters wait for longer than its first lease lasts.
    pub has_state: bool,
    /// How the old process serves.
    pub old: OldService,
    /// The other proxies whose RULES lines the old process has. Dovecot's director sends none.
    pub heard: BTreeSet<MemberId>,
    /// The other one of two before the list has grown. No majority counts without it.
    pub partner: Option<MemberId>,
}

/// Too few proxies run for a lease.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoLease {
    /// They are no majority.
    #[error(
        "the new process would get no lease and end all sessions: fencing needs {needed} of the {proxies} proxies, and \
         these are missing: {}. Start them, or take them out of the ring with `homing proxy remove` and out of the \
         setting proxies. Or set director_fencing = false, if the storage tolerates two writers",
        Vec::from_iter(.missing.iter().map(MemberId::to_string)).join(", ")
    )]
    Majority {
        /// The proxies that were not found running.
        missing: Vec<MemberId>,
        /// How many must run.
        needed: usize,
        /// How many are listed.
        proxies: usize,
    },
    /// See [`FirstLease::partner`].
    #[error(
        "the new process would get no lease and end all sessions: the setting proxies has grown, but {0} is missing \
         and may be serving as one of two. Start or reconnect it. If it is switched off or reaches no backend, run \
         `homing proxy remove --force {0}`"
    )]
    Partner(MemberId),
    /// See [`FirstLease::has_state`].
    #[error(
        "the new process would get no lease and end all sessions: named proxies need a state_path that they can write \
         when they first get fencing. Set one. Or set director_fencing = false, if the storage tolerates two writers"
    )]
    State,
}

impl FirstLease {
    /// Decides whether the upgrade may go on. `knock` gets the proxies that are in doubt, and yields each one that accepts
    /// a connection. Its iterator is read only until enough have.
    ///
    /// # Errors
    /// The new process would get no lease.
    pub fn check<Running: Iterator<Item = MemberId>>(
        &self,
        knock: impl Fn(Vec<MemberId>) -> Running,
    ) -> Result<(), NoLease> {
        let needed = self.needed();
        let needs_voters = self.me.is_named() && !self.has_voters && self.proxies.len() > 1;
        if needed > 0 && needs_voters && !self.has_state {
            return Err(NoLease::State);
        }
        if let Some(partner) = self.partner.filter(|_| needed > 0)
            && knock(vec![partner]).next().is_none()
        {
            return Err(NoLease::Partner(partner));
        }
        let is_certain = |proxy: &MemberId| {
            *proxy == self.me || self.old == OldService::Leased && self.heard.contains(proxy)
        };
        let mut missing = Vec::from_iter(
            self.proxies
                .iter()
                .copied()
                .filter(|proxy| !is_certain(proxy)),
        );
        let lacking = needed.saturating_sub(self.proxies.len() - missing.len());
        if lacking == 0 {
            return Ok(());
        }
        let in_doubt = missing
            .iter()
            .copied()
            .filter(|proxy| self.may_be_in_ring(proxy));
        let running = Vec::from_iter(knock(in_doubt.collect()).take(lacking));
        if running.len() == lacking {
            return Ok(());
        }
        missing.retain(|proxy| !running.contains(proxy));
        Err(NoLease::Majority {
            missing,
            needed,
            proxies: self.proxies.len(),
        })
    }

    /// How many proxies must run, this one included.
    fn needed(&self) -> usize {
        let proxies = self.proxies.len();
        match self.old {
            OldService::Fenced => 0,
            // One of two goes on as a half.
            OldService::Leased | OldService::InRing | OldService::CutOff if proxies == 2 => 1,
            _ if self.me.is_named() && !self.has_voters => proxies,
            _ => proxies / 2 + 1,
        }
    }

    /// False if the old process has given the proxy up. The port of one that hangs still accepts connections.
    fn may_be_in_ring(&self, proxy: &MemberId) -> bool {
        match self.old {
            OldService::CutOff => false,
            OldService::InRing if self.me.is_named() => self.heard.contains(proxy),
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::OldService::{CutOff, Fenced, InRing, Leased, Lone};
    use super::*;

    fn address(number: u8) -> MemberId {
        MemberId::new([10, 1, 0, number].into(), 9090)
    }

    fn name(number: u8) -> MemberId {
        MemberId::of_name(
            &format!("proxy-{number}.example.org").parse().unwrap(),
            9090,
        )
    }

    /// Proxy 1 of `proxies`, without voters.
    fn upgrade(id: fn(u8) -> MemberId, proxies: u8, old: OldService, heard: &[u8]) -> FirstLease {
        FirstLease {
            me: id(1),
            proxies: (1..=proxies).map(id).collect(),
            has_voters: false,
            has_state: true,
            old,
            heard: heard.iter().copied().map(id).collect(),
            partner: None,
        }
    }

    fn check(upgrade: &FirstLease, listening: &[MemberId]) -> Result<(), NoLease> {
        upgrade.check(|doubtful| {
            doubtful
                .into_iter()
                .filter(|proxy| listening.contains(proxy))
        })
    }

    #[test]
    fn a_ring_of_addresses_needs_a_majority_of_the_new_list() {
        type Case = (u8, OldService, &'static [u8], &'static [u8], bool);
        let cases: [Case; 13] = [
            (1, Lone, &[], &[], true),
            (2, Lone, &[], &[], false),
            (2, Lone, &[], &[2], true),
            (2, CutOff, &[], &[], true),
            (2, Leased, &[], &[], true),
            (3, InRing, &[2], &[2], true),
            // Both have just died, or both hang.
            (3, InRing, &[2, 3], &[], false),
            (3, CutOff, &[], &[2, 3], false),
            (3, Fenced, &[], &[], true),
            (3, Leased, &[2], &[], true),
            (4, Leased, &[2], &[2], false),
            (5, InRing, &[2], &[2], false),
            // Dovecot's directors.
            (6, InRing, &[], &[2, 3, 4, 5, 6], true),
        ];
        for (proxies, old, heard, listening, is_accepted) in cases {
            let upgrade = upgrade(address, proxies, old, heard);
            let listening = Vec::from_iter(listening.iter().copied().map(address));
            assert_eq!(
                check(&upgrade, &listening).is_ok(),
                is_accepted,
                "{upgrade:?} {listening:?}"
            );
        }
    }

    #[test]
    fn a_third_proxy_does_not_replace_the_other_one_of_two() {
        let mut grown = upgrade(address, 3, Leased, &[2]);
        grown.partner = Some(address(2));
        assert_eq!(check(&grown, &[address(2)]), Ok(()));
        assert_eq!(
            check(&grown, &[address(3)]),
            Err(NoLease::Partner(address(2)))
        );
    }

    #[test]
    fn a_ring_of_names_without_voters_needs_every_proxy() {
        let whole = upgrade(name, 3, InRing, &[2, 3]);
        assert_eq!(check(&whole, &[name(2), name(3)]), Ok(()));
        let refusal = check(&whole, &[name(2)]).unwrap_err();
        assert!(matches!(refusal, NoLease::Majority { missing, .. } if missing == [name(3)]));
        let stateless = FirstLease {
            has_state: false,
            ..whole
        };
        assert_eq!(check(&stateless, &[name(2), name(3)]), Err(NoLease::State));
        let mut one_hangs = upgrade(name, 3, InRing, &[2]);
        assert!(check(&one_hangs, &[name(2), name(3)]).is_err());
        one_hangs.has_voters = true;
        assert_eq!(check(&one_hangs, &[name(2)]), Ok(()));
    }
}
