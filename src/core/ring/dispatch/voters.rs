//! What follows for all parts when the voters of a ring of names change (docs/protocol/ring-extensions.md, voters).

use crate::ring::Ring;
use crate::ring::driver::{ConnId, Table, TierCommand};
use crate::ring::voters::VoterChange;
use homing_wire::ring::{Ballot, Command, MemberId, SavedVotes, Voters};

impl Ring {
    /// The driver writes [`crate::ring::Output::SaveVotes`] to a disk, and answers it. Before any input.
    pub fn save_votes_on_disk(&mut self) {
        self.votes.use_disk();
    }

    /// Takes what an earlier process of this name has saved or handed over. With its token this process takes its vote
    /// too, so that one must never vote again. Before [`crate::ring::Input::Start`].
    pub fn recall_votes(&mut self, saved: SavedVotes) {
        if saved.member != self.tier.mesh.me() {
            return;
        }
        if let Some(token) = saved.token {
            self.tier.mesh.set_token(token);
        }
        let tier = &mut self.tier;
        if let Some(voters) = saved.voters.as_ref().filter(|voters| voters.is_valid()) {
            self.votes.adopt(voters, &mut tier.mesh);
        }
        if saved.token.is_some() {
            self.votes.recall_promises(saved);
        }
        match tier.has_fencing() {
            true => self.list_voters(),
            false => self.votes.forget_if_unlike_list(&tier.mesh),
        }
    }

    /// What [`Ring::recall_votes`] takes in the next process. `None`: this is a ring of addresses.
    pub fn saved_votes(&self) -> Option<SavedVotes> {
        let mesh = &self.tier.mesh;
        mesh.is_named().then(|| self.votes.to_saved(mesh))
    }

    /// The change of the voters that a command asks for. `None`: it needs no ballot.
    pub(super) fn voter_change(&self, command: &TierCommand) -> Option<VoterChange> {
        let mesh = &self.tier.mesh;
        if !mesh.is_named() || !self.tier.has_fencing() {
            return None;
        }
        match *command {
            TierCommand::AddProxy(member) if mesh.check_new_member(member).is_ok() => {
                Some(VoterChange::Add(member))
            }
            // A ballot would need the proxy that goes.
            _ if self.must_save_removal() => None,
            TierCommand::RemoveProxy(member) => Some(VoterChange::Remove(member)),
            TierCommand::RemoveProxyAt(ip) => mesh
                .listed()
                .find(|member| member.wire_form().ip() == ip)
                .map(VoterChange::Remove),
            _ => None,
        }
    }

    /// Handles a received BALLOT line.
    pub(super) fn ballot_received<T: Table>(&mut self, id: ConnId, ballot: Ballot, table: &T) {
        if self.tier.mesh.is_named()
            && let Some(voters) = self
                .ballots
                .received(id, ballot, &mut self.votes, &mut self.tier)
        {
            self.voters_decided(voters, None, table);
        }
    }

    /// A ballot has decided these voters. `sender`: the proxy that says so in VOTERS.
    pub(super) fn voters_decided<T: Table>(
        &mut self,
        voters: Voters,
        sender: Option<MemberId>,
        table: &T,
    ) {
        let tier = &mut self.tier;
        let was_seated = self.votes.is_seated(&tier.mesh);
        if !tier.mesh.is_named() || !self.votes.adopt(&voters, &mut tier.mesh) {
            return;
        }
        self.ballots.reset();
        // Before connections are closed: a proxy that is removed learns why.
        tier.mesh.broadcast(&Command::Voters(voters), sender);
        if !tier.has_fencing() {
            return;
        }
        if was_seated != self.votes.is_seated(&tier.mesh) && tier.own_seat_changed(&self.votes) {
            self.roll_calls.presume_earlier_grants(&tier.mesh);
        }
        self.list_voters();
        self.tier.doubt_majority();
        self.follow_mesh(table);
    }

    /// With fencing the list of proxies is that of the voters, whatever settings and lines say.
    pub(super) fn list_voters(&mut self) {
        if let Some(voters) = self.votes.members()
            && self.tier.mesh.fix_list(&voters)
            && self.tier.is_handshaked()
        {
            self.tier.sync_ring();
        }
    }

    /// Gives the ballots a turn, answers the command that has waited for one, and has the votes saved.
    pub(super) fn advance_ballots<T: Table>(&mut self, table: &T) {
        if !self.tier.mesh.is_named() {
            return;
        }
        if let Some((ticket, result)) = self.ballots.take_answer(&self.votes, &self.tier) {
            self.answer(ticket, result);
        }
        if let Some(voters) = self.ballots.advance(&mut self.votes, &mut self.tier) {
            self.voters_decided(voters, None, table);
        }
        self.votes.save(&mut self.tier.mesh);
    }
}
