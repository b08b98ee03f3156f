//! One drain.

use std::num::NonZeroU32;

use crate::ring::commands::{Backlog, Spread};
use crate::{Mono, UserKey, Wall};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Drain as DrainLine, MemberId};

/// What a line has in place of a state if the drain is over.
pub(super) const OVER: u32 = 0;
/// States by their numbers, from 1 on.
const STATES: [DrainState; 7] = [
    DrainState::Draining,
    DrainState::Full,
    DrainState::Unsynced,
    DrainState::Nowhere,
    DrainState::Ending,
    DrainState::Done,
    DrainState::Held,
];

/// How a drain is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainState {
    /// Users leave at the rate that was asked for.
    Draining,
    /// Users leave as others arrive: `director_max_parallel_moves` users are moving.
    Full,
    /// The ring is not synced: nobody leaves.
    Unsynced,
    /// No backend can take the next user: nobody leaves, and no session is ended.
    Nowhere,
    /// No user is left; sessions of the last ones are still being ended.
    Ending,
    /// No user is left.
    Done,
    /// Some users stay, since their processes at the backend may still run. The drain tries again.
    Held,
    /// Nobody leaves: the proxy that does it has said nothing for a while.
    Waiting,
}

/// A drain, for those who look at it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Draining {
    /// The backend.
    pub backend: BackendId,
    /// Users a second.
    pub rate: NonZeroU32,
    /// The state of the drain.
    pub state: DrainState,
    /// Users that have left, or are leaving.
    pub moved: u64,
    /// The backend's weight before; `None`: it had none then.
    pub weight: Option<u32>,
    /// When the drain began.
    pub begun: Wall,
    /// The proxy that carries the drain out.
    pub proxy: MemberId,
    /// Users leave when their sessions are quiet, and then in any case; `None`: they do not wait.
    pub until: Option<Wall>,
}

/// A drain that is under way, done or over.
#[derive(Debug)]
pub(super) struct Drain {
    pub shown: Draining,
    /// The number of the last line about it.
    pub number: u32,
    /// When the last line about it came, or was written.
    pub last_line: Mono,
    /// The drain was cancelled, or its backend has gone or has a weight again. It is kept, so that older lines are
    /// recognised.
    pub is_over: bool,
    /// The backend's weight has been 0 since this proxy learnt of the drain.
    pub has_no_weight: bool,
    /// Others do not know yet that it is done.
    pub is_unannounced: bool,
    /// When this proxy goes on with the drain. `None`: it is over, or another proxy carries it out.
    pub next_turn: Option<Mono>,
    /// As in [`crate::ring::DrainPace`].
    pub is_paced: bool,
    pub spread: Spread,
    /// The next shard to be looked through.
    pub shard: usize,
    /// Users that were found in the last shard.
    pub found: Vec<UserKey>,
    pub backlog: Backlog,
    /// Some users were found since the first shard.
    pub is_occupied: bool,
    /// Some of them must stay for now.
    pub has_held_users: bool,
    /// The drain is done. This proxy only checks whether a user has come back, or is known to no other proxy.
    pub only_checks: bool,
}

/// The line of an unpaced drain at the highest rate, which `proxy` begins when it recalls it.
pub(crate) fn new_drain(backend: BackendId, weight: u32, proxy: MemberId, now: Wall) -> DrainLine {
    let shown = Draining {
        backend,
        rate: const { NonZeroU32::new(super::MAX_RATE).unwrap() },
        state: DrainState::Draining,
        moved: 0,
        weight: Some(weight).filter(|&weight| weight > 0),
        begun: now,
        proxy,
        until: None,
    };
    Drain::new(shown, 1, Mono::default()).line()
}

impl Drain {
    pub fn new(shown: Draining, number: u32, now: Mono) -> Drain {
        Drain {
            shown,
            number,
            last_line: now,
            is_over: false,
            has_no_weight: false,
            is_unannounced: false,
            next_turn: None,
            is_paced: false,
            spread: Spread::starting(now),
            shard: 0,
            found: Vec::new(),
            backlog: Backlog::default(),
            is_occupied: false,
            has_held_users: false,
            only_checks: false,
        }
    }

    /// The drain that a DRAIN line describes. `None`: no proxy that we know writes this line.
    pub fn from_line(line: &DrainLine, now: Mono) -> Option<Drain> {
        let state = match line.state.checked_sub(1) {
            None => DrainState::Done,
            Some(at) => *STATES.get(at as usize)?,
        };
        let shown = Draining {
            backend: line.backend,
            rate: NonZeroU32::new(line.rate)?,
            state,
            moved: line.moved,
            weight: line.weight,
            begun: Wall(line.begun),
            proxy: line.proxy,
            until: Some(Wall(line.until)).filter(|until| until.0 > 0),
        };
        Some(Drain {
            is_over: line.state == OVER,
            is_paced: line.is_paced,
            ..Drain::new(shown, line.number, now)
        })
    }

    pub fn line(&self) -> DrainLine {
        let shown = &self.shown;
        let state = (1..).zip(STATES).find(|(_, state)| *state == shown.state);
        DrainLine {
            backend: shown.backend,
            proxy: shown.proxy,
            number: self.number,
            state: state
                .filter(|_| !self.is_over)
                .map_or(OVER, |(number, _)| number),
            rate: shown.rate.get(),
            weight: shown.weight,
            begun: shown.begun.0,
            moved: shown.moved,
            until: shown.until.map_or(0, |until| until.0),
            is_paced: self.is_paced,
        }
    }

    /// This proxy carries the drain out from the first user on, at this time.
    pub fn begin(&mut self, at: Mono) {
        self.continue_at(at);
        self.shard = 0;
        self.found.clear();
        self.is_occupied = false;
    }

    /// The next user leaves at this time.
    pub fn continue_at(&mut self, at: Mono) {
        self.spread = Spread::starting(at);
        self.next_turn = Some(at);
    }

    /// Whether this proxy moves the drain's users.
    pub fn is_active(&self) -> bool {
        self.next_turn.is_some() && !self.only_checks
    }

    pub fn end(&mut self) {
        self.is_over = true;
        self.next_turn = None;
    }

    pub fn is_done(&self) -> bool {
        self.is_over || self.shown.state == DrainState::Done
    }
}
