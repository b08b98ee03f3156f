//! How a user moves: from USER-MOVE to its first login at the new backend
//! (docs/protocol/ring.md, moves).
//!
//! A move goes round the ring. Every proxy ends the user's sessions and tells its right so when
//! its left has said the same; when that is home again everybody knows, waits a moment, and lets
//! the user in. [`Moves`] has a record for each user that is on this way here, from
//! [`Moves::begin`] to [`Effect::Ended`], and nothing else: where the user lives, and that its
//! lookups wait, stands in the user's entry ([`super::users::Shard::start_move`]).
//!
//! What the caller does:
//!
//! * An entry is marked as killing before [`Moves::begin`], and unmarked at [`Effect::Ended`]. So
//!   there are no more records than users, which `user_table_limit` bounds; no other limit is needed.
//! * USER-MOVE is written before the effects of [`Moves::begin`] are carried out: a proxy that
//!   hears USER-KILLED first takes no notice of it.
//! * When entries go away with their backend, [`Moves::forget`] is called for those that moved.
//! * A kick or script that was aborted is not answered any more: the user may be moved again
//!   meanwhile, and nothing but its key is said here.
//!
//! A move that begins elsewhere while the user's last one is still on its way here joins it. Its proxy waits for
//! our USER-KILLED all the same, and those behind us too: see `JoinedMove`.
//!
//! When the connection to the right is lost, nothing is told here: a line that was to come is gone, and
//! a new right, which never heard about the move, would not send it. Only [`Context::limit`] ends such a
//! move, as it does in Dovecot.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{Mono, TagId, UserHash, UserKey};
use homing_wire::identity::BackendId;

/// How long a move may take, from its beginning to the end of its flush script. A proxy that has
/// missed USER-MOVE never passes USER-KILLED on, and a line may be lost with its connection; nothing
/// but time ends the move then, and the user's lookups wait so long. This is what Dovecot has, and the
/// default of `move_timeout`: with less than others a user would be let in while those still end its
/// sessions, with more it would wait here alone. The delay that follows has a time of its own.
pub const MOVE_LIMIT: u64 = 30_000_000_000;

/// How far a move is. The words of [`fmt::Display`] are those of Dovecot's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// Sessions here are being ended.
    Killing,
    /// Sessions here are being ended; the left's have ended already.
    Notified,
    /// Sessions here have ended; the left's have not.
    WaitLeft,
    /// The right has been told; somebody's sessions have not ended.
    WaitAll,
    /// All sessions have ended; the flush script runs.
    Flushing,
    /// All sessions have ended; backends are given some time to finish.
    Delay,
}

impl State {
    /// Every state, in the order in which a move may come to them.
    pub const ALL: [State; 6] = [
        State::Killing,
        State::Notified,
        State::WaitLeft,
        State::WaitAll,
        State::Flushing,
        State::Delay,
    ];

    /// Whether an answer to [`Effect::Kick`] is to come.
    pub(crate) fn has_kick(self) -> bool {
        matches!(self, State::Killing | State::Notified)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            State::Killing => "killing",
            State::Notified => "notify-received",
            State::WaitLeft => "waiting-for-notify",
            State::WaitAll => "waiting-for-everyone",
            State::Flushing => "flushing",
            State::Delay => "delay",
        })
    }
}

/// The backend that a user had when its move began, as it was then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Old {
    /// The backend's id.
    pub backend: BackendId,
    /// Whether the backend was down when the move began.
    pub down: bool,
    /// The backend's weight when the move began.
    pub weight: u32,
}

/// A move that begins here.
#[derive(Clone, Copy, Debug)]
pub struct Begin {
    /// The user, under the tag of its new backend.
    pub key: UserKey,
    /// This proxy issued the move; `false`: another one did.
    pub ours: bool,
    /// The backend that the user had, be it the new one; `None`: it was unknown here.
    pub old: Option<Old>,
    /// The backend that the user has now.
    pub new: BackendId,
    /// The user may have sessions elsewhere: they must be ended. `false`: there is nothing to end, but
    /// the user waits for the others all the same.
    pub kick: bool,
    /// The others know nothing of it, so they are not waited for: sessions are ended and the user goes
    /// nowhere.
    pub alone: bool,
}

/// What a move wants done, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// End the user's sessions here; [`Moves::kicked`] is the answer, whatever came of it.
    Kick(UserKey),
    /// The kick is not waited for any more, and must not be answered.
    AbortKick(UserKey),
    /// USER-KILLED to the right.
    Killed(UserHash),
    /// USER-KILLED-EVERYWHERE of our own to everybody.
    KilledEverywhere(UserHash),
    /// The USER-KILLED-EVERYWHERE that is being heard goes on as it came, except to its sender.
    ForwardKilledEverywhere,
    /// Run the flush script; [`Moves::flushed`] is the answer.
    Flush {
        /// The user.
        key: UserKey,
        /// Backend that the user left.
        old: Old,
        /// Backend that the user has now.
        new: BackendId,
    },
    /// The script is not waited for any more, and must not be answered.
    AbortFlush(UserKey),
    /// The move is over. The user's entry, if it is still there, is no longer killing, and its
    /// lookups go on.
    Ended {
        /// The user.
        key: UserKey,
        /// The move has taken longer than [`Context::limit`], and this is how far it was.
        timed_out: Option<State>,
    },
}

/// What a decision needs in addition to the event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    /// The time of the event.
    pub now: Mono,
    /// There is a connection to the right.
    pub has_right: bool,
    /// `director_user_kick_delay`, nanoseconds. With 0 a move ends at the next tick.
    pub kick_delay: u64,
    /// `move_timeout`, nanoseconds: what a move that begins may take.
    pub limit: u64,
    /// A flush script is configured.
    pub flush_script: bool,
    /// Every other proxy of the ring is a Homing one.
    pub all_homing: bool,
}

/// A move, for those who look at it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moving {
    /// The user.
    pub key: UserKey,
    /// How far the move is.
    pub state: State,
    /// This proxy issued the move.
    pub ours: bool,
    /// When the move began.
    pub since: Mono,
    /// The backend that the user had then, be it the new one; `None`: it was unknown.
    pub old: Option<BackendId>,
    /// The backend that it has now.
    pub new: BackendId,
}

/// All moves under way.
#[derive(Debug, Default)]
pub struct Moves {
    records: BTreeMap<MoveKey, Record>,
    /// How many of the records this proxy has issued.
    ours: usize,
    /// [`Record::deadline`] of every record.
    deadlines: BTreeSet<(Mono, MoveKey)>,
    /// [`Record::later`] of moves that have ended.
    later: BTreeMap<MoveKey, JoinedMove>,
}

/// A move that has joined the one that is under way here. Others may count on us for it when ours is over: they
/// began theirs after they had ended the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct JoinedMove {
    /// The time after which no proxy waits for this move.
    until: Mono,
    /// The right has had a USER-KILLED since.
    killed: bool,
}

/// The key of a record. The hash comes first, for lines name no tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MoveKey {
    hash: UserHash,
    tag: TagId,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    state: State,
    ours: bool,
    /// As in [`Begin`], unless a move of others has joined.
    alone: bool,
    since: Mono,
    /// When time alone ends the move.
    deadline: Mono,
    old: Option<Old>,
    new: BackendId,
    /// A move has joined this one.
    later: Option<JoinedMove>,
}

impl MoveKey {
    fn of(key: UserKey) -> MoveKey {
        MoveKey {
            hash: key.hash,
            tag: key.tag,
        }
    }

    fn key(self) -> UserKey {
        UserKey {
            tag: self.tag,
            hash: self.hash,
        }
    }

    /// The places of a hash under all tags.
    fn all_tags(hash: UserHash) -> std::ops::RangeInclusive<MoveKey> {
        let under = |tag| MoveKey {
            hash,
            tag: TagId(tag),
        };
        under(0)..=under(u16::MAX)
    }
}

impl Moves {
    /// A move begins. `false`: this user is moving already; that move goes on, as its issuer's and with
    /// the old backend of its beginning, to the new backend of this one. A delay begins again, for others
    /// may only now end sessions. For the same reason a flush script gets at least that long before it times out.
    pub fn begin(&mut self, begin: Begin, context: &Context, out: &mut Vec<Effect>) -> bool {
        let move_key = MoveKey::of(begin.key);
        let deadline = context.now.after(context.limit);
        if let Some(record) = self.records.get_mut(&move_key) {
            record.new = begin.new;
            record.alone &= begin.alone;
            if !begin.alone {
                record.later = Some(JoinedMove {
                    until: deadline,
                    killed: false,
                });
            }
            if record.state == State::Delay {
                record.delay(move_key, &mut self.deadlines, context);
            } else if record.state == State::Flushing {
                let earliest = context.now.after(context.kick_delay);
                record.set_deadline(record.deadline.max(earliest), move_key, &mut self.deadlines);
            }
            return false;
        }
        self.later.remove(&move_key);
        let record = Record {
            state: State::Killing,
            ours: begin.ours,
            alone: begin.alone,
            since: context.now,
            deadline,
            old: begin.old,
            new: begin.new,
            later: None,
        };
        self.records.insert(move_key, record);
        self.ours += usize::from(record.ours);
        self.deadlines.insert((deadline, move_key));
        if begin.kick {
            out.push(Effect::Kick(begin.key));
        } else {
            self.kicked(begin.key, context, out);
        }
        true
    }

    /// The user's sessions here have ended, or could not be ended: the same to the others, who would
    /// wait in vain. Ignored if that is not waited for.
    pub fn kicked(&mut self, key: UserKey, context: &Context, out: &mut Vec<Effect>) {
        let move_key = MoveKey::of(key);
        let Some(record) = self.records.get_mut(&move_key) else {
            return;
        };
        match record.state {
            State::Killing | State::Notified if !context.has_right || record.alone => {
                record.finish(move_key, &mut self.deadlines, context, out);
            }
            State::Killing if !record.ours => record.state = State::WaitLeft,
            State::Killing | State::Notified => {
                record.tells_right();
                out.push(Effect::Killed(key.hash));
            }
            State::WaitLeft | State::WaitAll | State::Flushing | State::Delay => {}
        }
    }

    /// USER-KILLED was heard. The line names no tag, so it counts for the hash under every one; what
    /// it leads to is said once for the same reason.
    pub fn killed(&mut self, hash: UserHash, context: &Context, out: &mut Vec<Effect>) {
        let mut to_right = false;
        let mut to_everybody = false;
        let mut joined = false;
        for (&move_key, record) in self.records.range_mut(MoveKey::all_tags(hash)) {
            match record.state {
                State::Killing => record.state = State::Notified,
                State::Notified => {}
                State::WaitLeft if context.has_right => {
                    record.tells_right();
                    to_right = true;
                }
                State::WaitLeft => record.finish(move_key, &mut self.deadlines, context, out),
                State::WaitAll => {
                    record.finish(move_key, &mut self.deadlines, context, out);
                    to_everybody = true;
                }
                // Its sender has begun another move of the user, and would wait in vain.
                State::Flushing | State::Delay => {
                    let joins = record.later.as_mut().is_some_and(JoinedMove::take_killed);
                    joined |= joins;
                    to_everybody |= !joins;
                }
            }
        }
        for (_, later) in self.later.range_mut(MoveKey::all_tags(hash)) {
            joined |= later.take_killed();
        }
        if joined {
            to_right |= context.has_right;
            // A Dovecot behind us may have forgotten its last move, and would not pass this on.
            to_everybody |= !context.has_right || !context.all_homing;
        }
        if to_right {
            out.push(Effect::Killed(hash));
        }
        if to_everybody {
            out.push(Effect::KilledEverywhere(hash));
        }
    }

    /// USER-KILLED-EVERYWHERE was heard, for the first time. Counts for the hash under every tag.
    pub fn killed_everywhere(&mut self, hash: UserHash, context: &Context, out: &mut Vec<Effect>) {
        let mut goes_on = self.later.range(MoveKey::all_tags(hash)).next().is_some();
        for (&move_key, record) in self.records.range_mut(MoveKey::all_tags(hash)) {
            goes_on |= record.later.is_some();
            if record.state == State::WaitAll {
                record.finish(move_key, &mut self.deadlines, context, out);
                goes_on = true;
            }
        }
        if goes_on {
            out.push(Effect::ForwardKilledEverywhere);
        }
    }

    /// The flush script has ended. The delay follows even a success: a script that kicks returns before the processes
    /// have ended. Ignored if none runs.
    pub fn flushed(&mut self, key: UserKey, context: &Context) {
        let move_key = MoveKey::of(key);
        let record = self.records.get_mut(&move_key);
        if let Some(record) = record.filter(|record| record.state == State::Flushing) {
            record.delay(move_key, &mut self.deadlines, context);
        }
    }

    /// The user's entry is gone, with its backend or its tag: so is the move.
    pub fn forget(&mut self, key: UserKey, out: &mut Vec<Effect>) {
        self.end(MoveKey::of(key), None, out);
    }

    /// Time has passed: ends what is over.
    pub fn tick(&mut self, now: Mono, out: &mut Vec<Effect>) {
        self.later.retain(|_, later| later.until > now);
        while let Some(&(deadline, move_key)) = self.deadlines.first()
            && deadline <= now
        {
            let timed_out = self
                .records
                .get(&move_key)
                .map(|record| record.state)
                .filter(|state| *state != State::Delay);
            // The deadline goes even if it were nobody's: this loop must end.
            self.deadlines.remove(&(deadline, move_key));
            self.end(move_key, timed_out, out);
        }
    }

    /// When [`Moves::tick`] has something to do.
    pub fn next_deadline(&self) -> Option<Mono> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// How many users are moving.
    pub fn moving(&self) -> usize {
        self.records.len()
    }

    /// How many of the moves this proxy has issued.
    pub fn ours(&self) -> usize {
        self.ours
    }

    /// How far a user's move is; `None`: it is not moving.
    pub fn state(&self, key: UserKey) -> Option<State> {
        self.records
            .get(&MoveKey::of(key))
            .map(|record| record.state)
    }

    /// When the move of a user began. `None`: there is none.
    pub fn since(&self, key: UserKey) -> Option<Mono> {
        Some(self.records.get(&MoveKey::of(key))?.since)
    }

    /// All moves, by hash and tag.
    pub fn iter(&self) -> impl Iterator<Item = Moving> {
        self.records.iter().map(|(move_key, record)| Moving {
            key: move_key.key(),
            state: record.state,
            ours: record.ours,
            since: record.since,
            old: record.old.map(|old| old.backend),
            new: record.new,
        })
    }

    fn end(&mut self, move_key: MoveKey, timed_out: Option<State>, out: &mut Vec<Effect>) {
        let Some(record) = self.records.remove(&move_key) else {
            return;
        };
        self.ours -= usize::from(record.ours);
        self.deadlines.remove(&(record.deadline, move_key));
        if let Some(later) = record.later {
            self.later.insert(move_key, later);
        }
        let key = move_key.key();
        if record.state.has_kick() {
            out.push(Effect::AbortKick(key));
        } else if record.state == State::Flushing {
            out.push(Effect::AbortFlush(key));
        }
        out.push(Effect::Ended { key, timed_out });
    }

    /// Every record has its one deadline, no later than its state allows, and only a move of our own
    /// with an old backend has a script.
    pub fn check_invariants(&self) {
        assert_eq!(self.deadlines.len(), self.records.len(), "deadlines");
        for (&move_key, record) in &self.records {
            assert!(
                self.deadlines.contains(&(record.deadline, move_key)),
                "L3: no deadline for {move_key:?}"
            );
            if record.state != State::Delay {
                assert!(record.deadline >= record.since, "L3");
            }
            match record.state {
                State::Flushing => assert!(record.ours && record.old.is_some(), "flush"),
                State::WaitLeft => assert!(!record.ours, "who began waits for no left"),
                State::Killing | State::Notified | State::WaitAll | State::Delay => {}
            }
        }
    }
}

impl JoinedMove {
    /// USER-KILLED was heard, and is to go on: once.
    fn take_killed(&mut self) -> bool {
        !std::mem::replace(&mut self.killed, true)
    }
}

impl Record {
    /// USER-KILLED is sent to the right.
    fn tells_right(&mut self) {
        self.state = State::WaitAll;
        if let Some(later) = &mut self.later {
            later.killed = true;
        }
    }

    /// All sessions have ended, as far as one can know: the flush script, or the delay.
    fn finish(
        &mut self,
        move_key: MoveKey,
        deadlines: &mut BTreeSet<(Mono, MoveKey)>,
        context: &Context,
        out: &mut Vec<Effect>,
    ) {
        match self.old {
            Some(old) if context.flush_script && self.ours => {
                self.state = State::Flushing;
                out.push(Effect::Flush {
                    key: move_key.key(),
                    old,
                    new: self.new,
                });
            }
            _ => self.delay(move_key, deadlines, context),
        }
    }

    fn delay(
        &mut self,
        move_key: MoveKey,
        deadlines: &mut BTreeSet<(Mono, MoveKey)>,
        context: &Context,
    ) {
        self.state = State::Delay;
        self.set_deadline(context.now.after(context.kick_delay), move_key, deadlines);
    }

    fn set_deadline(
        &mut self,
        deadline: Mono,
        move_key: MoveKey,
        deadlines: &mut BTreeSet<(Mono, MoveKey)>,
    ) {
        deadlines.remove(&(self.deadline, move_key));
        self.deadline = deadline;
        deadlines.insert((deadline, move_key));
    }
}

#[cfg(test)]
mod tests;
