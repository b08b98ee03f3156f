//! PACE: how fast drains and rebalances may move users (docs/protocol/ring-extensions.md, the pace of planned moves).
//!
//! `director_max_parallel_moves` lets the whole tier move 50 users a second. A *paced* command is one whose operator has
//! given a time or a rate. Its moves are exempt from that limit, and begin in [`Waves`]. A proxy that moves users asks
//! the ring each second whether that may be, and whether an upgrade needs a pause. Without an answer the limit holds.

use std::num::NonZeroU32;
use std::time::Duration;

use super::waves::Waves;
use crate::Mono;
use crate::ring::driver::{Answer, MoveRates, Output, Ticket};
use crate::ring::leases::RollOutcome;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use homing_wire::ring::{Command, PaceFlags, PaceQuestion};

/// Most moves at a time in a tier with paced commands. That is 1,000 a second with the default kick delay.
pub(super) const MAX_PACED_MOVES: usize = 3000;
/// What a paced move waits for its wave and its roll call, beside the kick delay.
const WAVE_TIME: Duration = Duration::from_secs(1);
/// What a move without a kick delay takes.
const SHORTEST_MOVE: Duration = Duration::from_millis(10);
const QUESTION_INTERVAL: Duration = Duration::from_secs(1);
/// How long an answer counts. One question may be lost, and the next one late.
const LIFETIME: Duration = Duration::from_secs(3);

/// What the ring has last said of the pace.
#[derive(Debug, Default)]
pub(crate) struct TierPace {
    flags: PaceFlags,
    valid_until: Mono,
    next_question: Mono,
    /// Operators who wait for the next answer, each until a time.
    askers: Vec<(Ticket, Mono)>,
    waves: Waves,
}

impl TierPace {
    fn flags(&self, now: Mono) -> Option<PaceFlags> {
        (now < self.valid_until).then_some(self.flags)
    }

    /// Whether the moves of paced commands are exempt from the limit.
    pub fn lifts_limit(&self, now: Mono) -> bool {
        self.flags(now).is_some_and(|flags| !flags.needs_limit)
    }

    /// Whether some proxy makes such moves. They look like any others here.
    pub fn has_exempt_moves(&self, now: Mono) -> bool {
        self.lifts_limit(now) && self.flags.has_paced_command
    }

    /// Whether planned moves wait for the upgrade of some proxy.
    pub fn is_paused(&self, now: Mono) -> bool {
        self.flags(now).is_some_and(|flags| flags.is_upgrading)
    }

    /// Whether a paced move may begin now.
    pub(super) fn is_wave_open(&self, now: Mono) -> bool {
        self.waves.earliest_start(now) <= now
    }

    pub(super) fn move_begun(&mut self, tier: &TierState) {
        self.waves.move_begun(tier);
    }

    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome) {
        self.waves.roll_call_is_home(outcome);
    }

    /// An operator asks for the [`MoveRates`].
    pub fn add_asker(&mut self, ticket: Ticket, now: Mono) {
        self.askers.push((ticket, now + LIFETIME));
        self.next_question = now;
    }

    /// Whether [`TierPace::advance`] has anything to do while no command moves users.
    pub fn has_askers(&self) -> bool {
        !self.askers.is_empty()
    }

    /// Sends the question when it is due. `own`: this proxy's flags.
    pub fn advance(&mut self, own: PaceFlags, tier: &mut TierState) {
        let now = tier.now().mono;
        while tier.questions.pace.take_lost(now).is_some() {}
        self.answer_askers(now, tier);
        if self.next_question <= now {
            self.next_question = now + QUESTION_INTERVAL;
            let question = PaceQuestion {
                asker: tier.mesh.me(),
                number: tier.questions.pace.open((), now),
                turns: 0,
                hops: 0,
                flags: PaceFlags::default(),
            };
            self.pass_on(question, own, tier);
        }
        tier.mesh.timers_mut().set(Timer::Pace, self.next_question);
    }

    /// Handles a received PACE line.
    pub fn received(&mut self, question: PaceQuestion, own: PaceFlags, tier: &mut TierState) {
        if tier.mesh.is_home(question.asker, question.turns) {
            self.question_is_home(question, tier);
        } else if tier.mesh.may_go_on(question.hops, question.turns) {
            self.pass_on(question, own, tier);
        }
    }

    fn pass_on(&mut self, mut question: PaceQuestion, own: PaceFlags, tier: &mut TierState) {
        question.flags.add(own);
        question.hops += 1;
        let mesh = &mut tier.mesh;
        match mesh.next_in_round(question.asker, &mut question.turns) {
            Some(next) => mesh.send(next, &Command::Pace(question)),
            None if question.asker == mesh.me() => self.question_is_home(question, tier),
            None => {}
        }
    }

    fn question_is_home(&mut self, answer: PaceQuestion, tier: &mut TierState) {
        let Some(question) = tier.questions.pace.close(answer.number) else {
            return;
        };
        // The line turns at Dovecot's director, or at a gap in the ring.
        let has_turned = answer.turns > 0 && tier.mesh.listed().count() > 1;
        self.flags = PaceFlags {
            needs_limit: answer.flags.needs_limit || has_turned,
            ..answer.flags
        };
        self.valid_until = question.sent + LIFETIME;
        self.answer_askers(Mono(u64::MAX), tier);
    }

    /// Answers the operators whose wait ends by `time`.
    fn answer_askers(&mut self, time: Mono, tier: &mut TierState) {
        let rates = self.rates(tier);
        for (ticket, _) in self.askers.extract_if(.., |(_, until)| *until <= time) {
            tier.mesh
                .emit(Output::Answer(ticket, Answer::MoveRates(rates)));
        }
    }

    fn rates(&self, tier: &TierState) -> MoveRates {
        let limits = tier.limits();
        let per_second =
            |moves: usize, time: Duration| (moves as f64 / time.as_secs_f64()).ceil() as u64;
        let limited = per_second(
            limits.max_parallel_moves,
            limits.kick_delay.max(SHORTEST_MOVE),
        );
        let exempt = per_second(MAX_PACED_MOVES, limits.kick_delay + WAVE_TIME);
        MoveRates {
            max_parallel_moves: limits.max_parallel_moves,
            limited,
            paced: if self.lifts_limit(tier.now().mono) {
                exempt
            } else {
                limited
            },
        }
    }
}

/// Spreads the moves of one command evenly in time.
#[derive(Debug, Default)]
pub(crate) struct Spread {
    next_user: Mono,
}

impl Spread {
    /// Users that could have left while the ring was busy elsewhere are made up for, but only those of this time. After
    /// a long wait they must not all leave at once.
    const CATCH_UP: Duration = Duration::from_millis(100);
    /// The same for a paced command, which waits between its waves.
    const PACED_CATCH_UP: Duration = Duration::from_secs(2);

    pub fn starting(at: Mono) -> Spread {
        Spread { next_user: at }
    }

    /// When the next user may leave.
    pub fn next_user(&mut self, is_paced: bool, now: Mono) -> Mono {
        let catch_up = if is_paced {
            Self::PACED_CATCH_UP
        } else {
            Self::CATCH_UP
        };
        self.next_user = self.next_user.max(now - catch_up);
        self.next_user
    }

    /// A user has left, of `rate` a second.
    pub fn count(&mut self, rate: NonZeroU32) {
        self.next_user = self.next_user + Duration::from_secs(1) / rate.get();
    }
}
