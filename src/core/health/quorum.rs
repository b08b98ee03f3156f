//! Counts the votes, and elects the proxy that decides: the lowest one that is heard, acts, and can lead.

use std::collections::{BTreeMap, BTreeSet};

use super::votes::{Tally, Voter};
use super::{Health, Obstacle, Verdict, View};
use crate::Mono;
use crate::availability::NoQuorum;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// What this proxy may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The proxy changes the states and weights of backends.
    Leader,
    /// No proxy acts any more. This one restores the weights that health has changed.
    Caretaker,
    /// The proxy only votes.
    Follower,
}

impl Health {
    /// How many proxies must agree.
    pub(super) fn quorum(&self, view: &View) -> u32 {
        let all = view.electorate();
        match self.policy.quorum {
            0 => all / 2 + 1,
            quorum => quorum.min(all),
        }
    }

    /// Tells to how many other proxies this one has no connection for its votes.
    pub fn set_unreached(&mut self, proxies: usize) {
        self.unreached = proxies;
    }

    /// How many proxies are heard, or get this one's votes if those are fewer. This proxy counts too.
    fn connected_voters(&self, view: &View, now: Mono) -> u32 {
        let heard = self.votes.voters(now).count() + 1;
        let reached = view.proxies.len().saturating_sub(self.unreached).max(1);
        u32::try_from(heard.min(reached)).unwrap_or(u32::MAX)
    }

    /// Whether the others should elect this proxy. One behind a firewall may be heard by all, and hear nobody.
    pub(super) fn can_lead(&self, view: &View) -> bool {
        view.joined
            && self.connected_voters(view, self.now) >= self.quorum(view)
            && !self.reaches_no_backend()
    }

    /// The votes that are exchanged, if they are too few for a failover. `None` also where no failover is meant to be:
    /// without checks, without `health_act`, and beside Dovecot's directors.
    pub fn lacking_quorum(&self, now: Mono) -> Option<NoQuorum> {
        let view = self.view.as_ref().filter(|it| it.handshaked)?;
        let is_meant = self.acts() && view.neighbours.iter().all(|(_, is_homing)| *is_homing);
        let votes = self.connected_voters(view, now);
        let needed = self.quorum(view);
        (is_meant && votes < needed).then_some(NoQuorum { votes, needed })
    }

    /// What all proxies say of a backend whose votes count here, this one included.
    pub(super) fn tally(&self, backend: BackendId, now: Mono) -> Tally {
        let mut tally = self.votes.tally(backend, now);
        tally.add(self.condition(backend).vote());
        tally
    }

    /// What a quorum says of a backend; unknown: there is none.
    pub(super) fn consensus(&self, backend: BackendId, view: &View, now: Mono) -> Verdict {
        let (tally, quorum) = (self.tally(backend, now), self.quorum(view));
        match tally {
            _ if tally.failed >= quorum => Verdict::Failed,
            _ if tally.good >= quorum => Verdict::Good,
            _ if tally.failed + tally.not_accepting >= quorum => Verdict::NotAccepting,
            _ => Verdict::Unknown,
        }
    }

    /// Whether other proxies find a backend good, and the rest of those that are heard are no quorum.
    pub(super) fn is_outvoted(&self, backend: BackendId, view: &View, now: Mono) -> bool {
        let good = self.votes.tally(backend, now).good as usize;
        let heard = self.votes.voters(now).count() + 1;
        good > 0 && heard - good < self.quorum(view) as usize
    }

    /// Whether this proxy checks, and orders what follows.
    pub(super) fn acts(&self) -> bool {
        self.policy.act && self.policy.checks.iter().any(|check| check.failover)
    }

    /// The proxies whose votes count, this one included.
    pub(super) fn all_voters(&self, view: &View, now: Mono) -> Vec<Voter> {
        let mut voters: Vec<Voter> = self.votes.voters(now).collect();
        voters.push(Voter {
            id: view.me,
            acts: self.acts(),
            can_lead: self.can_lead(view),
            has_fence_command: self.has_fence_command(),
        });
        voters
    }

    /// This proxy's role, and why it is not the leader.
    pub(super) fn elect(&self, view: &View, now: Mono) -> (Role, Option<Obstacle>) {
        let voters = self.all_voters(view, now);
        let passive = if self.policy.act {
            Obstacle::Unchecked
        } else {
            Obstacle::OnlyReports
        };
        let any_acts = voters.iter().any(|voter| voter.acts);
        match self.why_not_elected(view, &voters, now) {
            None if any_acts => (Role::Leader, None),
            None => (Role::Caretaker, Some(passive)),
            Some(obstacle) if any_acts => (Role::Follower, Some(obstacle)),
            Some(_) => (Role::Follower, Some(passive)),
        }
    }

    fn why_not_elected(&self, view: &View, voters: &[Voter], now: Mono) -> Option<Obstacle> {
        if !view.handshaked || self.recalled.is_waiting() {
            return Some(Obstacle::NotJoined);
        }
        if let Some(other) = view.half_of {
            return Some(Obstacle::Half(other));
        }
        if let Some(id) = self.foreign_member(view, now) {
            return Some(Obstacle::Mixed(id));
        }
        let (have, quorum) = (self.connected_voters(view, now), self.quorum(view));
        if have < quorum {
            return Some(Obstacle::NoQuorum(have, quorum));
        }
        let first = voters
            .iter()
            .min_by_key(|voter| (!voter.acts, !voter.can_lead, voter.id));
        let other = first.filter(|voter| voter.id != view.me);
        other.map(|voter| Obstacle::Other(voter.id))
    }

    /// A member that is Dovecot's director, or has never voted and may have one behind it. A Homing between two proxies
    /// that vote has none: only its health port is closed.
    fn foreign_member(&self, view: &View, now: Mono) -> Option<MemberId> {
        let mut voting_neighbours = BTreeMap::<_, u32>::new();
        for neighbours in self.votes.neighbours(now).chain([&view.neighbours[..]]) {
            for &member in BTreeSet::from_iter(neighbours) {
                *voting_neighbours.entry(member).or_default() += 1;
            }
        }
        let mut members = voting_neighbours.into_iter();
        members.find_map(|((id, is_homing), count)| {
            let is_known = id == view.me || self.votes.has_voted(id) || count > 1;
            (!is_homing || !is_known).then_some(id)
        })
    }

    /// Whether a backend should be taken down as far as is known here, where a quorum cannot be had.
    pub(super) fn looks_bad(&self, backend: BackendId, consensus: Verdict) -> bool {
        consensus == Verdict::Failed
            || self.condition(backend).vote() == Verdict::Failed
            || self.fails_left_out(backend).is_some()
    }

    /// Whether a check of any proxy concerns a backend.
    pub(super) fn is_checked(&self, backend: BackendId, now: Mono) -> bool {
        self.watches_of(backend).next().is_some() || self.tally(backend, now).is_any()
    }
}
