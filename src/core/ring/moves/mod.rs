//! Moves, as far as lines and user entries have to do with them (docs/protocol/ring.md, moves). What becomes of one is
//! decided by [`crate::moves`].
//!
//! | module | what it is about |
//! |---|---|
//! | `departures`, `gates` | moves that wait until the old backend has closed the connections; the logins meanwhile |
//! | `held` | moves that end only after a roll call |
//! | `missed`, `log` | moves that a proxy has missed; the last move of each user |
//! | `leaving` | users who must leave a backend |

use std::collections::{BTreeMap, BTreeSet};

use super::driver::{CommandError, ConnId, Event, Flush, Kick, LocalProxy, Output, Table};
use super::leases::{Barrier, EndingSessions};
use super::mesh::Mesh;
use super::tier::TierState;
use super::timers::Timer;
use crate::backends::{Backend, BackendError};
use crate::moves::{Begin, Context, Effect, Moves, Old};
use crate::registry::EndSessions;
use crate::users::MoveNeed;
use crate::{BackendSlot, Mono, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Broadcast, Command, Hash, MemberId, Origin};
use homing_wire::time::nanos;

pub(crate) mod departures;
pub(crate) mod gates;
mod held;
pub(crate) mod leaving;
mod log;
mod missed;

use departures::Departures;
use gates::LoginGates;
use log::MoveLog;

/// What USER-MOVE says.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MoveLine {
    pub user: UserHash,
    pub to: BackendId,
    /// Dovecot sends none.
    pub stamp: Option<u64>,
    /// The origin of the line. `None`: its issuer is unknown, or this proxy.
    pub origin: Option<Origin>,
}

/// All moves that this proxy takes part in.
#[derive(Debug, Default)]
pub(crate) struct UserMoves {
    running: Moves,
    departures: Departures,
    gates: LoginGates,
    log: MoveLog,
    /// Moves that wait for a roll call.
    held: BTreeMap<UserKey, Barrier>,
    /// The earliest deadline in `held`, so that no input has to search for it.
    first_hold_deadline: Option<Mono>,
    /// Each running move is known to be in `held`.
    are_all_held: bool,
    /// Departures and running moves of this proxy that do not count against `director_max_parallel_moves`.
    exempt: BTreeSet<UserKey>,
    /// Moves that began while a proxy was joining us, and whether their USER-KILLED waits for it.
    joiner_moves: BTreeMap<Hash, bool>,
}

impl UserMoves {
    /// The moves whose sessions are being ended, or that wait for other proxies' USER-KILLED.
    pub fn running(&self) -> &Moves {
        &self.running
    }

    /// The moves of this proxy that are not announced yet.
    pub fn departures(&self) -> &Departures {
        &self.departures
    }

    pub fn departures_mut(&mut self) -> &mut Departures {
        &mut self.departures
    }

    /// How many moves are running, or are departures.
    pub fn count(&self) -> usize {
        self.running.moving() + self.departures.count()
    }

    /// How many of [`UserMoves::count`] this proxy has begun.
    pub fn count_ours(&self) -> usize {
        self.running.ours() + self.departures.count()
    }

    /// Whether a user is among [`UserMoves::count`].
    pub fn contains(&self, key: UserKey) -> bool {
        self.running.state(key).is_some() || self.departures.contains(key)
    }

    /// A user's departure or move has ended.
    pub fn end_exemption(&mut self, key: UserKey) {
        if !self.contains(key) {
            self.exempt.remove(&key);
        }
    }

    /// Ends all departures, since this process may announce no move any more.
    pub fn cancel_departures(&mut self) {
        for key in self.departures.cancel_all() {
            self.end_exemption(key);
        }
    }

    /// Holds up a user's logins for `asker`, and ends her sessions at a backend. `kicks_relayed`: also those at Dovecot's
    /// login processes.
    pub fn close_gate<T: Table>(
        &mut self,
        key: UserKey,
        backend: BackendId,
        asker: MemberId,
        kicks_relayed: bool,
        tier: &mut TierState,
        table: &mut T,
    ) {
        if leaving::still_on(backend, key, tier, table).is_some() {
            tier.change_user(key, table, |shard, now, snapshot| {
                shard.start_kill(key, now, snapshot)
            });
            if kicks_relayed && !self.gates.is_closed(key) {
                tier.mesh.emit(Output::Kick(Kick::Departing(key.hash)));
            }
            self.gates.close(key, asker, tier.now().mono);
        }
        let known = tier.backends().find(backend);
        table.proxy().end_sessions(EndSessions::Leaving {
            user: key.hash,
            backend,
            spares_tasks: known.is_some_and(|known| !known.down),
        });
    }

    /// `asker` does not move the user now.
    pub fn release_gate<T: Table>(
        &mut self,
        key: UserKey,
        asker: MemberId,
        tier: &mut TierState,
        table: &mut T,
    ) {
        if self.gates.release(key, asker) {
            self.let_in_unless_held(key, tier, table);
        }
    }

    /// Lets the users in whose asker has fallen silent.
    pub fn open_expired_gates<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        for key in self.gates.expire(tier.now().mono) {
            self.let_in_unless_held(key, tier, table);
        }
    }

    fn let_in_unless_held<T: Table>(&self, key: UserKey, tier: &mut TierState, table: &mut T) {
        let is_moving = self.running.state(key).is_some() || self.held.contains_key(&key);
        if !is_moving && !self.gates.is_closed(key) {
            let_user_in(key, tier, table);
        }
    }

    /// How many of [`UserMoves::count`] are exempt from the limit.
    pub fn exempt(&self) -> usize {
        self.exempt.len()
    }

    /// Exempts a running move from the limit, so that it takes no room from flushes and drains.
    pub fn exempt_from_limit(&mut self, key: UserKey) {
        if self.contains(key) {
            self.exempt.insert(key);
        }
    }

    /// The sessions that this proxy is still ending, for whatever reason.
    pub fn ending_sessions<T: Table>(&self, tier: &TierState, table: &mut T) -> EndingSessions {
        let kicked = self.running.iter().filter(|moving| moving.state.has_kick());
        let users = kicked
            .map(|moving| moving.key.hash)
            .chain(table.proxy().ending_users());
        EndingSessions {
            users: users.filter_map(|hash| Hash::new(hash.0)).collect(),
            has_others: tier.is_kicking()
                || tier.switches().has_sessions()
                || tier.locators().has_sessions(),
        }
    }

    /// Handles a received USER-MOVE line.
    pub fn move_received<T: Table>(
        &mut self,
        id: ConnId,
        line: MoveLine,
        tier: &mut TierState,
        table: &mut T,
    ) {
        if let Some(backend) = serving(line.to, tier, table) {
            let key = UserKey {
                tag: backend.tag,
                hash: line.user,
            };
            self.follow(key, line, tier.mesh.member_at(id), tier, table);
        }
    }

    /// Checks that an operator may move a user to this backend now. Returns the user's key and the backend's slot.
    pub fn check_target<T: Table>(
        user: UserHash,
        to: BackendId,
        tier: &mut TierState,
        table: &mut T,
    ) -> Result<(UserKey, BackendSlot), CommandError> {
        tier.require_majority()?;
        tier.refresh(table);
        let backend = tier.backends().find(to).ok_or(BackendError::Unknown(to))?;
        tier.must_serve(backend)?;
        if tier.snapshot().is_switching(backend.slot) {
            return Err(CommandError::Moving);
        }
        let key = UserKey {
            tag: backend.tag,
            hash: user,
        };
        Ok((key, backend.slot))
    }

    /// Carries out an operator's move that has passed [`UserMoves::check_target`].
    pub fn command<T: Table>(
        &mut self,
        key: UserKey,
        slot: BackendSlot,
        to: BackendId,
        tier: &mut TierState,
        table: &mut T,
    ) -> Result<(), CommandError> {
        let ordered = tier.change_user(key, table, |shard, now, snapshot| {
            shard.command_move(key, slot, now, snapshot)
        });
        match ordered {
            MoveNeed::Busy => return Err(CommandError::Moving),
            MoveNeed::There(entry) => tier.announce_user(&entry, None),
            MoveNeed::Move => self.start(key, to, tier, table),
        }
        Ok(())
    }

    /// Begins a move of our own.
    pub fn start<T: Table>(
        &mut self,
        key: UserKey,
        to: BackendId,
        tier: &mut TierState,
        table: &mut T,
    ) {
        let line = MoveLine {
            user: key.hash,
            to,
            stamp: Some(self.log.next_stamp(tier.now().wall)),
            origin: None,
        };
        self.follow(key, line, None, tier, table);
    }

    /// Points a user at another backend, tells the others, and has its sessions ended: in this order.
    fn follow<T: Table>(
        &mut self,
        key: UserKey,
        line: MoveLine,
        sender: Option<MemberId>,
        tier: &mut TierState,
        table: &mut T,
    ) {
        let origin = line.origin.unwrap_or_else(|| tier.mesh.own_origin());
        tier.refresh(table);
        // A joining proxy forgets its log with its backends, and may then get a second copy of a move that it holds.
        let earlier_hold = self.held.get(&key).filter(|_| self.log.get(key).is_none());
        let held_until = earlier_hold.and_then(Barrier::deadline);
        let new = self.log_move(key, line, tier, table);
        let Some(slot) = tier.backends().find(new).map(|backend| backend.slot) else {
            return;
        };
        let Some(hash) = Hash::new(key.hash.0) else {
            return;
        };
        let from = tier.decider_number(sender);
        let room = table.room();
        let started = tier.change_user(key, table, |shard, now, snapshot| {
            shard.start_move(key, slot, now, snapshot, from, || room)
        });
        table.proxy().allow_new_tasks(key.hash);
        self.gates.remove(key);
        let broadcast = Broadcast::UserMove {
            hash,
            backend: line.to,
            stamp: line.stamp,
        };
        tier.mesh.forward(broadcast, Some(origin), sender);
        if tier.mesh.has_serving_joiner() {
            self.joiner_moves.entry(hash).or_insert(false);
        }
        // Without room for the user there is nothing to end here, but the others count on us.
        let started = started.ok();
        let old = started
            .as_ref()
            .and_then(|started| tier.backends().by_slot(started.old?));
        let begin = Begin {
            key,
            // A move whose issuer is unknown is passed on in our name, but its sender leads it.
            ours: sender.is_none(),
            old: old.map(old_backend),
            new,
            kick: started.is_some_and(|started| started.kick),
            alone: false,
        };
        // Sessions may be elsewhere than the table says, and a move that joins another one ends none.
        let ends_none = !begin.kick || self.running.state(key).is_some();
        if tier.has_fencing() {
            self.hold(key, tier);
            if ends_none {
                tier.begin_kick(Kick::Hash(key.hash, new));
            }
        } else if ends_none {
            table
                .proxy()
                .end_sessions(EndSessions::Displaced(Some(key.hash)));
        }
        self.begin(begin, held_until.filter(|_| !begin.kick), tier, table);
    }

    /// Ends the sessions of a user that no backend can take. The others are told nothing of it before HOST-FLUSH, and have
    /// the user on its backend until then.
    pub fn end_stranded<T: Table>(
        &mut self,
        key: UserKey,
        backend: BackendId,
        tier: &mut TierState,
        table: &mut T,
    ) {
        tier.refresh(table);
        let started = tier.change_user(key, table, |shard, now, snapshot| {
            shard.start_kill(key, now, snapshot)
        });
        let Some(old) = tier.backends().find(backend).filter(|_| started.is_some()) else {
            return;
        };
        let begin = Begin {
            key,
            ours: true,
            old: Some(old_backend(old)),
            new: backend,
            kick: true,
            alone: true,
        };
        self.begin(begin, None, tier, table);
    }

    /// `until`: the move times out then, and not after `move_timeout`.
    fn begin<T: Table>(
        &mut self,
        begin: Begin,
        until: Option<Mono>,
        tier: &mut TierState,
        table: &mut T,
    ) {
        self.are_all_held = false;
        self.step(tier, table, |moves, context, effects| {
            let limit = until.map_or(context.limit, |until| until.since(context.now));
            _ = moves.begin(begin, &Context { limit, ..*context }, effects)
        });
    }

    /// The driver has ended the sessions of a user who moves.
    pub fn kicked<T: Table>(&mut self, key: UserKey, tier: &mut TierState, table: &mut T) {
        self.step(tier, table, |moves, context, effects| {
            moves.kicked(key, context, effects)
        });
    }

    /// The flush script of a move has ended.
    pub fn flushed(&mut self, key: UserKey, tier: &TierState) {
        self.running.flushed(key, &context(&tier.mesh));
    }

    /// Handles a received USER-KILLED line. It may come from either side.
    pub fn killed_received<T: Table>(&mut self, hash: Hash, tier: &mut TierState, table: &mut T) {
        let user = UserHash(hash.get());
        self.step(tier, table, |moves, context, effects| {
            moves.killed(user, context, effects)
        });
    }

    /// USER-KILLED-EVERYWHERE, for the first time.
    pub fn killed_everywhere_received<T: Table>(
        &mut self,
        id: ConnId,
        origin: Option<Origin>,
        hash: Hash,
        tier: &mut TierState,
        table: &mut T,
    ) {
        let mut effects = Vec::new();
        self.running
            .killed_everywhere(UserHash(hash.get()), &context(&tier.mesh), &mut effects);
        let mut is_forwarded = false;
        for effect in effects {
            if matches!(effect, Effect::ForwardKilledEverywhere) && !is_forwarded {
                is_forwarded = true;
                tier.mesh.forward(
                    Broadcast::UserKilledEverywhere(hash),
                    origin,
                    tier.mesh.member_at(id),
                );
            }
            self.carry_out(effect, tier, table);
        }
    }

    pub fn tick<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        self.step(tier, table, |moves, context, effects| {
            moves.tick(context.now, effects)
        });
    }

    /// Repeats the USER lines of moves. Users may expire sooner than a move ends. A proxy that has finished its part
    /// would then forget the user, and place it by itself.
    pub fn renew<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        if self.running.moving() == 0 || tier.user_expiry() / 3 >= tier.limits().move_limit {
            return tier.mesh.timers_mut().stop(Timer::Renewal);
        }
        let now = tier.now();
        let next = now.mono + tier.user_expiry() / 3;
        if tier.mesh.timers_mut().start(Timer::Renewal, next) > now.mono {
            return;
        }
        tier.mesh.timers_mut().set(Timer::Renewal, next);
        tier.refresh(table);
        for key in self.running.iter().map(|moving| moving.key) {
            let renewed = tier.change_user(key, table, |shard, now, snapshot| {
                shard.renew_moving(key, now, snapshot)
            });
            if let Some(entry) = renewed {
                tier.announce_user(&entry, None);
            }
        }
    }

    /// Ends the moves of users whose entries are gone with their backend.
    pub fn forget_lost<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        if !tier.take_lost_users() {
            return;
        }
        tier.refresh(table);
        // A flush voids a move by its time, which fails for a stamp in the future. That move would be in force again when
        // its user returns, and outrank the moves of a proxy that has started meanwhile and never seen the stamp.
        for key in self.log.users_with_future_moves(tier.now().wall) {
            if tier.peek(key, table).is_none() && !self.held.contains_key(&key) {
                self.log.remove(key);
            }
        }
        let moving = self.running.iter().map(|moving| moving.key);
        let lost: Vec<UserKey> = moving
            .filter(|&key| tier.peek(key, table).is_none())
            .collect();
        self.step(tier, table, |moves, _, effects| {
            for key in lost {
                moves.forget(key, effects);
            }
        });
    }

    /// Tells the running moves of an event, and carries out what follows.
    fn step<T: Table>(
        &mut self,
        tier: &mut TierState,
        table: &mut T,
        event: impl FnOnce(&mut Moves, &Context, &mut Vec<Effect>),
    ) {
        let mut effects = Vec::new();
        event(&mut self.running, &context(&tier.mesh), &mut effects);
        for effect in effects {
            self.carry_out(effect, tier, table);
        }
    }

    fn carry_out<T: Table>(&mut self, effect: Effect, tier: &mut TierState, table: &mut T) {
        match effect {
            Effect::Kick(key) => tier.mesh.emit(Output::Kick(Kick::Moved(key))),
            Effect::AbortKick(key) => tier.mesh.emit(Output::AbortKick(key)),
            Effect::AbortFlush(key) => tier.mesh.emit(Output::AbortFlush(key)),
            Effect::Killed(user) => {
                if let Some(hash) = Hash::new(user.0) {
                    self.pass_on_killed(hash, &mut tier.mesh);
                }
            }
            Effect::KilledEverywhere(user) => {
                if let Some(hash) = Hash::new(user.0) {
                    tier.mesh.issue(Broadcast::UserKilledEverywhere(hash));
                }
            }
            // Only the receiver of the line knows its origin and its sender.
            Effect::ForwardKilledEverywhere => {}
            Effect::Flush { key, old, new } => {
                let new_name = tier
                    .backends()
                    .find(new)
                    .and_then(|backend| backend.name.clone());
                tier.mesh.emit(Output::Flush(Flush {
                    key,
                    old: old.backend,
                    old_down: old.down,
                    old_weight: old.weight,
                    new,
                    new_name,
                }));
            }
            Effect::Ended { key, timed_out } => {
                self.end_exemption(key);
                if let Some(state) = timed_out {
                    tier.mesh
                        .log(Event::MoveTimedOut(key.hash, state.to_string()));
                }
                self.let_in_unless_held(key, tier, table);
            }
        }
    }

    /// Sends USER-KILLED to the right. A joining proxy serves the users that it has read, while USER-MOVE may still
    /// be queued behind the others. So the line waits until that proxy is the right.
    fn pass_on_killed(&mut self, hash: Hash, mesh: &mut Mesh) {
        if let Some(waits) = self.joiner_moves.get_mut(&hash) {
            *waits = true;
        } else if let Some(right) = mesh.right() {
            mesh.send(right, &Command::UserKilled(hash));
        }
    }

    /// Sends the USER-KILLED lines that have waited for a joining proxy, once it has joined or gone.
    pub fn release_joiner_moves(&mut self, tier: &mut TierState) {
        if self.joiner_moves.is_empty() || tier.mesh.has_serving_joiner() {
            return;
        }
        for (hash, waits) in std::mem::take(&mut self.joiner_moves) {
            if waits {
                self.pass_on_killed(hash, &mut tier.mesh);
            }
        }
    }
}

fn context(mesh: &Mesh) -> Context {
    let limits = mesh.limits();
    Context {
        now: mesh.now().mono,
        // A joining proxy has a right by the time that its left passes USER-KILLED on.
        has_right: mesh.right().is_some() || mesh.joins_between_two(),
        kick_delay: nanos(limits.kick_delay),
        limit: nanos(limits.move_limit),
        flush_script: limits.flush_script,
        all_homing: mesh.members().are_all_homing(),
    }
}

fn old_backend(backend: &Backend) -> Old {
    Old {
        backend: backend.id,
        down: backend.down,
        weight: backend.weight,
    }
}

/// The backend with this address, if it may have users. A move to any other has crossed a switch, and is void.
fn serving<T: Table>(id: BackendId, tier: &mut TierState, table: &mut T) -> Option<Backend> {
    tier.refresh(table);
    let backend = tier.backends().find(id);
    backend
        .filter(|backend| tier.snapshot().serves(backend.slot))
        .cloned()
}

/// A user's move is over, and nothing holds it.
fn let_user_in<T: Table>(key: UserKey, tier: &mut TierState, table: &mut T) {
    tier.refresh(table);
    let renewed = tier.change_user(key, table, |shard, now, snapshot| {
        shard.end_move(key, now, snapshot)
    });
    // One that is weak is being announced anyhow.
    if let Some(entry) = renewed.filter(|entry| !entry.is_weak()) {
        tier.announce_user(&entry, None);
    }
    tier.mesh.emit(Output::Wake(key));
}

/// Two proxies had placed a user differently. Its sessions end everywhere but at the winner.
pub(crate) fn end_conflict(
    user: UserHash,
    theirs: BackendSlot,
    winner: BackendSlot,
    tier: &mut TierState,
) {
    let Some((theirs, winner)) = tier.address_of(theirs).zip(tier.address_of(winner)) else {
        return;
    };
    tier.mesh.log(Event::TwoBackends {
        hash: user,
        theirs,
        winner,
    });
    if let Some(hash) = Hash::new(user.0) {
        tier.mesh.issue(Broadcast::UserKickHash {
            hash,
            except: winner,
        });
    }
    tier.begin_kick(Kick::Hash(user, winner));
}
