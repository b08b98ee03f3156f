//! What this proxy has promised and accepted for the next version of the voters: the acceptor of Paxos.

use homing_wire::ring::{Ballot, BallotNumber, BallotPhase, Proposal};

/// The state of the Paxos acceptor, which is reset with each version of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Acceptor {
    pub promised: Option<BallotNumber>,
    pub accepted: Option<Proposal>,
}

impl Acceptor {
    /// Promises or accepts. Returns false, and says so in the line, if a later attempt has our promise.
    pub fn follow(&mut self, ballot: &mut Ballot) -> bool {
        let number = ballot.number;
        if let Some(later) = self.promised.filter(|&promised| promised > number) {
            ballot.outbid_by = ballot.outbid_by.max(later.round);
            return false;
        }
        self.promised = Some(number);
        match &mut ballot.phase {
            BallotPhase::Prepare(latest) => {
                let number_of = |proposal: &Option<Proposal>| Some(proposal.as_ref()?.number);
                if number_of(&self.accepted) > number_of(latest) {
                    latest.clone_from(&self.accepted);
                }
            }
            BallotPhase::Accept(voters) => {
                let voters = voters.clone();
                self.accepted = Some(Proposal { number, voters });
            }
        }
        true
    }
}
