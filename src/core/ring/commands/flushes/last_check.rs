//! The last question before a flush forgets the users of a backend: a MAY-LEAVE without users
//! (docs/protocol/ring-extensions.md, closing the last backend).
//!
//! A user's departure may be minutes old by then, and she may have logged in again at a proxy that has missed EVACUATE.

use super::Flushes;
use crate::Mono;
use crate::ring::commands::evacuations::REPEAT_INTERVAL;
use crate::ring::evidence::Serving;
use crate::ring::moves::departures::{VALID_FOR, question};
use crate::ring::tier::TierState;
use homing_wire::identity::BackendId;
use homing_wire::ring::MayLeave;

/// Whether any proxy has a connection to the backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastCheck {
    Unasked,
    /// The question is sent at the end of this input.
    Due(BackendId),
    /// The question with this number is under way.
    Asked(u32),
    /// No proxy has one, or lets a login through before this time.
    Passed(Mono),
    /// A proxy has one, or cannot know. The kicks are repeated at this time.
    Failed(Mono),
}

impl LastCheck {
    /// Whether the users may be forgotten now. `None`: the flush waits. Each EVACUATE brings it a turn.
    pub fn advance(&mut self, backend: BackendId, tier: &TierState) -> Option<bool> {
        let now = tier.now().mono;
        match *self {
            LastCheck::Passed(until) if now < until => return Some(true),
            LastCheck::Failed(retry) => return (retry <= now).then_some(false),
            LastCheck::Asked(number) if tier.questions.may_leave.subject(number).is_some() => {}
            _ => *self = LastCheck::Due(backend),
        }
        None
    }
}

impl Flushes {
    /// The last checks that are due.
    pub fn last_questions(&mut self, tier: &mut TierState) -> Vec<MayLeave> {
        let mut questions = Vec::new();
        for closing in self.closings() {
            if let LastCheck::Due(backend) = closing.last_check {
                let line = question(backend, true, &[], tier);
                closing.last_check = LastCheck::Asked(line.number);
                questions.push(line);
            }
        }
        questions
    }

    /// A last check is home. `may_move`: this proxy may change where users are.
    pub fn last_question_is_home(
        &mut self,
        answer: &MayLeave,
        may_move: bool,
        tier: &mut TierState,
    ) {
        let Some(asked) = tier.questions.may_leave.close(answer.number) else {
            return;
        };
        let is_free = answer.is_unsupported || answer.signatures == Serving::all_signatures(tier);
        for closing in self.closings() {
            if closing.last_check == LastCheck::Asked(answer.number) {
                closing.last_check = match is_free && may_move {
                    true => LastCheck::Passed(asked.sent + VALID_FOR),
                    false => LastCheck::Failed(tier.now().mono + REPEAT_INTERVAL),
                };
            }
        }
        self.wake(&mut tier.mesh);
    }
}
