//! The table of questions that this proxy has sent round the ring, and that are not home: QUIET, ROLL, MAY-MOVE,
//! HOMES and LOCATE. It numbers them, remembers what each was about, and finds those that were lost.

use std::collections::VecDeque;
use std::time::Duration;

use crate::ring::driver::Ticket;
use crate::ring::leases::BarrierStart;
use crate::{Mono, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::QuietTest;

/// A question that is not home by then was lost with a connection.
const ROUND_TRIP_LIMIT: Duration = Duration::from_secs(2);
/// Replaces [`ROUND_TRIP_LIMIT`] for LOCATE.
const POLL_LIMIT: Duration = Duration::from_secs(4);
/// Most roll calls that are waited for. Changes of backends cause more than one a second.
const MAX_ROLL_CALLS: usize = 64;

/// What waits until a user is quiet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuietPurpose {
    /// The command of this ticket.
    Command(Ticket),
    /// The drain of this backend.
    Drain(BackendId),
    /// The flush of this ticket, at this backend.
    Flush(Ticket, BackendId),
    /// This proxy is about to end a session of the user.
    Inquiry,
}

/// A user who has passed a test here, and for whom QUIET asks the other proxies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Proposal {
    pub key: UserKey,
    pub purpose: QuietPurpose,
    pub test: QuietTest,
    /// If the user fails the test, [`QuietTest::NoSession`] is tried.
    pub accepts_gap: bool,
}

/// An operator's move of one user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SingleMove {
    pub ticket: Ticket,
    pub user: UserHash,
    pub to: BackendId,
}

/// What waits for the deliveries and commands of its users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Plan {
    Move(SingleMove),
    /// The flush of this ticket, at this backend.
    Flush(Ticket, BackendId),
    /// The drain of this backend.
    Drain(BackendId),
}

/// What a MAY-MOVE is about.
#[derive(Debug)]
pub(crate) struct MayMoveSubject {
    pub plan: Plan,
    pub users: Vec<UserKey>,
}

/// What a MAY-LEAVE is about.
#[derive(Debug)]
pub(crate) struct MayLeaveSubject {
    pub users: Vec<UserKey>,
}

/// What a HOMES is about.
#[derive(Debug)]
pub(crate) struct HomesSubject {
    /// How often the maps had been doubted when it was sent.
    pub doubts: u64,
    /// The generation of the map and the rules for names when it was sent.
    pub generation: u64,
    /// The asker is one of two, and ends its own sessions only when the round has reached the other one.
    pub defers_ending: bool,
    /// The driver's numbers of the logins that wait for it.
    pub logins: Vec<u64>,
}

/// What a LOCATE is about.
#[derive(Debug)]
pub(crate) struct PollSubject {
    pub backend: BackendId,
    /// The stamp of the backend's record. The votes say nothing of a later one.
    pub stamp: u64,
}

#[derive(Debug)]
pub(crate) struct OpenQuestion<S> {
    /// Counts the questions of its kind. The line has the lower 32 bits.
    pub serial: u64,
    pub sent: Mono,
    pub subject: S,
}

/// The open questions of one kind, the oldest first.
#[derive(Debug)]
pub(crate) struct RoundTrips<S> {
    next_serial: u64,
    lost_after: Duration,
    open: VecDeque<OpenQuestion<S>>,
}

impl<S> RoundTrips<S> {
    fn new(first_serial: u64) -> RoundTrips<S> {
        RoundTrips {
            next_serial: first_serial,
            lost_after: ROUND_TRIP_LIMIT,
            open: VecDeque::new(),
        }
    }

    /// Questions from this serial on are sent behind all that has been sent so far.
    pub fn next_serial(&self) -> u64 {
        self.next_serial
    }

    /// Enters a question. Returns the number for its line.
    pub fn open(&mut self, subject: S, now: Mono) -> u32 {
        let serial = self.next_serial;
        self.next_serial += 1;
        self.open.push_back(OpenQuestion {
            serial,
            sent: now,
            subject,
        });
        serial as u32
    }

    /// Takes the question whose line is home. `None`: it is not waited for.
    pub fn close(&mut self, number: u32) -> Option<OpenQuestion<S>> {
        self.take(|question| question.serial as u32 == number)
    }

    /// What the open question with this number is about.
    pub fn subject(&self, number: u32) -> Option<&S> {
        let mut open = self.open.iter();
        let question = open.find(|question| question.serial as u32 == number)?;
        Some(&question.subject)
    }

    /// Takes the oldest of the questions that are meant.
    pub fn take(&mut self, is_meant: impl Fn(&OpenQuestion<S>) -> bool) -> Option<OpenQuestion<S>> {
        let at = self.open.iter().position(is_meant)?;
        self.open.remove(at)
    }

    /// Takes the oldest question if it was lost.
    pub fn take_lost(&mut self, now: Mono) -> Option<OpenQuestion<S>> {
        self.next_loss().filter(|&at| at <= now)?;
        self.open.pop_front()
    }

    /// The questions about these subjects count for nothing any more.
    pub fn abandon(&mut self, is_meant: impl Fn(&S) -> bool) {
        self.open.retain(|question| !is_meant(&question.subject));
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub fn subjects(&self) -> impl Iterator<Item = &S> {
        self.open.iter().map(|question| &question.subject)
    }

    fn next_loss(&self) -> Option<Mono> {
        Some(self.open.front()?.sent + self.lost_after)
    }
}

/// All open questions.
#[derive(Debug)]
pub(crate) struct OpenQuestions {
    /// The open QUIET questions: at most one.
    pub quiet: RoundTrips<Vec<Proposal>>,
    pub may_move: RoundTrips<MayMoveSubject>,
    pub may_leave: RoundTrips<MayLeaveSubject>,
    pub homes: RoundTrips<HomesSubject>,
    /// A lost one needs no timer, since the next one follows within a second.
    pub pace: RoundTrips<()>,
    /// At most one for each backend. A lost one needs no timer, since the next DNS answer begins another.
    pub polls: RoundTrips<PollSubject>,
    /// The open roll calls. They are never given up for their age, since a slow ring must grant leases too.
    pub roll_calls: RoundTrips<()>,
    /// A roll call is sent at the end of this input.
    is_roll_call_urgent: bool,
}

impl OpenQuestions {
    /// `first_number` should be random: questions of the process before may still be under way.
    pub(super) fn new(first_number: u32) -> OpenQuestions {
        let first = u64::from(first_number);
        OpenQuestions {
            quiet: RoundTrips::new(first + 1),
            may_move: RoundTrips::new(first + 1),
            may_leave: RoundTrips::new(first + 1),
            homes: RoundTrips::new(first + 1),
            pace: RoundTrips::new(first + 1),
            polls: RoundTrips {
                lost_after: POLL_LIMIT,
                ..RoundTrips::new(first + 1)
            },
            roll_calls: RoundTrips::new(first),
            is_roll_call_urgent: false,
        }
    }

    /// When the next question counts as lost.
    pub fn next_deadline(&self) -> Option<Mono> {
        let losses = [
            self.quiet.next_loss(),
            self.may_move.next_loss(),
            self.may_leave.next_loss(),
            self.homes.next_loss(),
        ];
        losses.into_iter().flatten().min()
    }

    pub(super) fn barrier_start(&self, now: Mono) -> BarrierStart {
        BarrierStart {
            first_roll_call: self.roll_calls.next_serial(),
            at: now,
        }
    }

    /// Enters a roll call, and gives the oldest up if there are too many. Returns the number for its line.
    pub(super) fn open_roll_call(&mut self, now: Mono) -> u32 {
        if self.roll_calls.open.len() == MAX_ROLL_CALLS {
            self.roll_calls.open.pop_front();
        }
        self.roll_calls.open((), now)
    }

    /// Takes the roll call whose line is home. Those before it were lost, or say less than it does.
    pub fn close_roll_call(&mut self, number: u32) -> Option<OpenQuestion<()>> {
        let closed = self.roll_calls.close(number)?;
        self.roll_calls
            .open
            .retain(|question| question.serial > closed.serial);
        Some(closed)
    }

    /// Has a roll call sent at the end of this input, if anything needs one.
    pub fn urge_roll_call(&mut self) {
        self.is_roll_call_urgent = true;
    }

    pub fn take_roll_call_urgency(&mut self) -> bool {
        std::mem::take(&mut self.is_roll_call_urgent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Mono {
        Mono(seconds * Mono::SECOND)
    }

    #[test]
    fn a_question_is_answered_or_lost_once() {
        let mut questions = RoundTrips::new(u64::from(u32::MAX));
        let first = questions.open("first", at(0));
        let second = questions.open("second", at(1));
        assert_eq!([first, second], [u32::MAX, 0]);
        assert!(questions.take_lost(at(1)).is_none());
        assert_eq!(questions.take_lost(at(2)).unwrap().subject, "first");
        assert!(questions.close(first).is_none());
        assert_eq!(questions.close(second).unwrap().subject, "second");
        assert!(questions.take_lost(at(9)).is_none());
    }

    #[test]
    fn a_roll_call_has_no_deadline_and_outdates_those_before_it() {
        let mut questions = OpenQuestions::new(7);
        let numbers = [0, 1, 2].map(|second| questions.open_roll_call(at(second)));
        assert_eq!(questions.next_deadline(), None);
        assert_eq!(questions.close_roll_call(numbers[1]).unwrap().sent, at(1));
        assert!(questions.close_roll_call(numbers[0]).is_none());
        assert!(questions.close_roll_call(numbers[2]).is_some());
    }
}
