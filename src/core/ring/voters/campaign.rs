//! This proxy's attempt to change the voters: the proposer of Paxos.
//!
//! A proxy signs a ballot only when its promise is on disk, and passes it on unsigned until then. So a line is repeated
//! until it has its quorum, and a disk that hangs holds up nobody else.

use std::time::Duration;

use crate::Mono;
use homing_wire::ring::{Ballot, BallotPhase, Voters};

/// A line that is not home by then was lost. It is also the longest pause between two lines.
const LOST_AFTER: Duration = Duration::from_secs(1);
/// The first pause before a line is repeated that lacks signatures. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(10);

/// One attempt to change the voters.
#[derive(Debug)]
pub(super) struct Campaign {
    /// The line as it leaves.
    ballot: Ballot,
    next_send: Mono,
    pause: Duration,
}

impl Campaign {
    /// `ballot` is unsigned, and due at once.
    pub fn new(ballot: Ballot, now: Mono) -> Campaign {
        Campaign {
            ballot,
            next_send: now,
            pause: FIRST_PAUSE,
        }
    }

    pub fn ballot(&self) -> &Ballot {
        &self.ballot
    }

    pub fn next_send(&self) -> Mono {
        self.next_send
    }

    /// Returns the line if it is due.
    pub fn take_due(&mut self, now: Mono) -> Option<Ballot> {
        (self.next_send <= now).then(|| {
            self.next_send = now + LOST_AFTER;
            self.ballot.clone()
        })
    }

    /// Whether a line that is home belongs to the present phase.
    pub fn awaits(&self, home: &Ballot) -> bool {
        let is_first = |ballot: &Ballot| matches!(ballot.phase, BallotPhase::Prepare(_));
        home.base == self.ballot.base
            && home.number == self.ballot.number
            && is_first(home) == is_first(&self.ballot)
    }

    /// The line lacks signatures.
    pub fn repeat_soon(&mut self, now: Mono) {
        self.next_send = now + self.pause;
        self.pause = LOST_AFTER.min(self.pause * 2);
    }

    /// A quorum has promised. The second phase proposes these voters.
    pub fn propose(&mut self, voters: Voters, now: Mono) {
        self.ballot.phase = BallotPhase::Accept(voters);
        self.next_send = now;
        self.pause = FIRST_PAUSE;
    }
}
