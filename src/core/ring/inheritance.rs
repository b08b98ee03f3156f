//! What an upgrade keeps of a director's knowledge of the others (docs/protocol/takeover.md).
//!
//! A process that starts must presume the worst: that any director may hold a lease from the process before, and that
//! the missing ones are about to start. It finds out by waiting. The process that it takes over from has done that.
//!
//! The old process gives its knowledge after its last input, so it has granted no lease that the new one does not know.

use std::net::SocketAddr;

use super::Ring;
use crate::Mono;
use homing_wire::carry_over::RingKnowledge;
use homing_wire::ring::MemberId;

fn address(director: MemberId) -> SocketAddr {
    SocketAddr::new(director.ip, director.port)
}

fn director_at(address: SocketAddr) -> MemberId {
    MemberId {
        ip: address.ip(),
        port: address.port(),
    }
}

impl Ring {
    /// Returns what the next process inherits. [`super::Input::Leave`] must be the next input.
    ///
    /// Requests that are carried out and not yet confirmed are answered: the next process must not repeat them.
    pub fn bequeath(&mut self) -> RingKnowledge {
        self.give_up_done();
        self.give_up_failbacks();
        let directors = || self.members.iter().map(|member| member.id);
        let is_passed_over = |director: &MemberId| {
            let right = self.right();
            *director != self.members.me()
                && right.is_some_and(|right| self.members.is_better_right(*director, right))
        };
        let unfenced = self.lease.iter().flat_map(|lease| &lease.unfenced);
        let leftovers_until = self.lease.as_ref().map(|lease| lease.leftovers_until.0);
        RingKnowledge {
            me: address(self.members.me()),
            directors: directors().map(address).collect(),
            unreachable: directors().filter(is_passed_over).map(address).collect(),
            searches_since: self.members.grace_began().map(|since| since.0),
            is_alone: self.right.is_none() && self.is_settled_alone(),
            compares_until: self.begun_alone.map(|until| until.0),
            grants: self.rolls.grants.bequeath(),
            unfenced: unfenced.copied().map(address).collect(),
            leftovers_until: leftovers_until.unwrap_or(0),
            has_tasks: self.planned.is_needed,
        }
    }

    /// Takes what [`Ring::bequeath`] has returned in the process before. It counts from [`super::Input::Start`] on.
    pub fn inherit(&mut self, knowledge: RingKnowledge) {
        self.gentle.carried.knowledge = Some(knowledge);
    }

    /// The end of [`super::Input::Start`]. Without an inheritance this director begins as after a crash.
    pub(super) fn begin_with_knowledge(&mut self) {
        self.members.begin_grace(self.now.mono);
        let Some(knowledge) = self.gentle.carried.knowledge.take() else {
            return self.presume_leases();
        };
        self.planned.is_needed |= knowledge.has_tasks;
        if let Some(lease) = &mut self.lease {
            lease.leftovers_until = lease.leftovers_until.max(Mono(knowledge.leftovers_until));
            let unfenced = knowledge.unfenced.iter().copied();
            lease.unfenced.extend(unfenced.map(director_at));
        }
        if self.is_same_ring(&knowledge) {
            self.rolls.grants.drop_presumed();
            self.inherit_search(&knowledge);
        } else {
            self.presume_leases();
        }
        self.rolls.grants.inherit(&knowledge.grants);
    }

    /// False: the new settings name this director differently, or list one that the old process has never looked for.
    fn is_same_ring(&self, knowledge: &RingKnowledge) -> bool {
        let mut directors = self.members.iter().map(|member| address(member.id));
        knowledge.me == address(self.members.me())
            && directors.all(|director| knowledge.directors.contains(&director))
    }

    /// Goes on with the search for the others where the old process has left it.
    fn inherit_search(&mut self, knowledge: &RingKnowledge) {
        if let Some(since) = knowledge.searches_since {
            self.members.begin_grace(Mono(since));
        }
        for &unreachable in &knowledge.unreachable {
            if let Some(member) = self.members.get_mut(director_at(unreachable)) {
                member.network_failed(self.now.mono);
            }
        }
        // The ring's listener is served before the start, so a director may have come back already.
        let has_met_nobody = !self.conns.map.values().any(|conn| conn.connected);
        let is_still_alone = knowledge.is_alone && has_met_nobody && !self.standing.handshaked;
        if is_still_alone && self.may_serve_alone() {
            self.go_alone();
            self.begun_alone = knowledge.compares_until.map(Mono);
        }
    }
}
