//! Users: lines of other proxies about them, and our own lines (docs/protocol/ring.md, users).
//!
//! | module | what it is about |
//! |---|---|
//! | `source` | whose memory counts: ours, or that of a line's sender |
//! | `asking` | notes of the serving cores, and users that a joining proxy does not know yet |
//! | `peeks` | where a joining proxy sends a password, before it has all users |
//! | `confirming` | users near their expiry |
//! | `feed` | our users for a proxy that joins |

use super::driver::{ConnId, Kick, LocalProxy, Output, Table};
use super::mesh::Mesh;
use super::mesh::clocks::{ours, without_gain};
use super::mesh::flood::{IDLE_LINE, IDLE_USER};
use super::moves::{UserMoves, end_conflict};
use super::tier::TierState;
use crate::future::at_most_now;
use crate::members::Seen;
use crate::registry::EndSessions;
use crate::users::{
    Announcement, Outcome, Recipients, RemoteUpdate, StaleSide, UpdateResult, WeakCopy,
};
use crate::{BackendSlot, Mono, UserHash, UserKey, Wall};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Broadcast, Command, HandUser, HandUsers, Hash, MemberId, Origin};

mod asking;
mod confirming;
mod feed;
pub(crate) mod peeks;
mod source;

use confirming::Confirming;
pub(crate) use feed::Feed;
use source::LineSource;

/// Users are followed in batches of this many, so that the memory of one is fetched while others are looked at. What
/// they cost is mostly the wait for it.
const AHEAD: usize = 32;

/// What a line says of a user whose backend is one of ours.
#[derive(Debug)]
struct Placed {
    key: UserKey,
    slot: BackendSlot,
    stamp: Option<Wall>,
    is_weak: bool,
}

impl Placed {
    /// The placement that a line states. `None`: the backend is unknown, and the line is ignored.
    fn new(hash: Hash, id: BackendId, stamp: Option<Wall>, tier: &TierState) -> Option<Placed> {
        let backend = tier.backends().find(id)?;
        Some(Placed {
            key: UserKey {
                tag: backend.tag,
                hash: UserHash(hash.get()),
            },
            slot: backend.slot,
            stamp,
            is_weak: false,
        })
    }
}

/// Whether users that are announced at this backend were forgotten meanwhile. They would be back at a backend that is
/// down, and poolmon flushes only once. A peer that is still in its handshake may not know of the flush, however old.
fn has_crossed_a_flush(id: BackendId, sender: ConnId, tier: &TierState) -> bool {
    let is_meeting = || {
        let peer = tier.mesh.connection(sender);
        peer.is_some_and(|peer| !peer.is_established())
    };
    tier.backends().find(id).is_some_and(|backend| {
        backend.is_just_flushed(tier.now().wall) || (backend.is_closed() && is_meeting())
    })
}

/// How a line about a user is treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineKind {
    /// USER and USERS. News are passed on, and a user without news costs its sender this many points.
    Announced(u64),
    /// `U` and `UU`, in a handshake.
    Handed,
}

/// What USER-WEAK says, and whether it was here before.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WeakLine {
    pub hash: Hash,
    pub backend: BackendId,
    pub origin: Origin,
    pub seen: Seen,
}

/// The parts that a line about users may change, and the connection that it came over.
pub(crate) struct LineContext<'a, T> {
    pub id: ConnId,
    pub moves: &'a mut UserMoves,
    pub tier: &'a mut TierState,
    pub table: &'a mut T,
}

/// Follows what other proxies and the serving cores say of users.
#[derive(Debug, Default)]
pub(crate) struct UserLines {
    /// Users that were read and not followed yet.
    batch: Vec<(Placed, LineKind)>,
    confirming: Confirming,
    /// Users whose logins wait for their moves, until the end of the input.
    awaiting_move: Vec<UserKey>,
    /// When this proxy started, or began to join its ring again.
    started: Wall,
}

impl UserLines {
    /// This proxy starts, or begins to join its ring again.
    pub fn set_started(&mut self, now: Wall) {
        self.started = now;
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        self.confirming.next_deadline()
    }

    /// Whether logins may be waiting for a confirmation that is about to come.
    pub fn awaits_confirmation(&self, now: Mono) -> bool {
        self.confirming.is_expected_soon(now)
    }

    pub fn tick<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        self.confirming.tick(tier, table);
    }

    /// Takes a line that announces users into the batch. Returns false for any other line.
    pub fn read<T: Table>(&mut self, command: &Command<'_>, line: &mut LineContext<'_, T>) -> bool {
        match command {
            Command::User { backend, .. } | Command::Users(HandUsers { backend, .. })
                if has_crossed_a_flush(*backend, line.id, line.tier) => {}
            Command::User {
                hash,
                backend,
                time,
            } => {
                let correction = line.tier.mesh.correction(line.id).whole;
                let stamp = time.map(|time| Wall(ours(time, correction)));
                match Placed::new(*hash, *backend, stamp, line.tier) {
                    Some(placed) => self.add(placed, LineKind::Announced(IDLE_LINE), line),
                    None => line.tier.mesh.charge(IDLE_LINE),
                }
            }
            Command::Users(users) => {
                if !self.add_all(users, LineKind::Announced(IDLE_USER), line) {
                    line.tier.mesh.charge(users.len() as u64 * IDLE_USER);
                }
            }
            Command::HandUsers(users) => {
                line.tier.mesh.count_users(line.id, users.len());
                self.add_all(users, LineKind::Handed, line);
            }
            _ => return false,
        }
        true
    }

    /// Takes the users of one backend. Returns false if that is unknown.
    fn add_all<T: Table>(
        &mut self,
        users: &HandUsers<'_>,
        kind: LineKind,
        line: &mut LineContext<'_, T>,
    ) -> bool {
        let Some(backend) = line.tier.backends().find(users.backend) else {
            return false;
        };
        let tag = backend.tag;
        let slot = backend.slot;
        let correction = line.tier.mesh.correction(line.id).whole;
        for (hash, time) in users.iter() {
            let hash = UserHash(hash.get());
            let placed = Placed {
                key: UserKey { tag, hash },
                slot,
                stamp: Some(Wall(ours(time.into(), correction))),
                is_weak: false,
            };
            self.add(placed, kind, line);
        }
        true
    }

    fn add<T: Table>(&mut self, placed: Placed, kind: LineKind, line: &mut LineContext<'_, T>) {
        if is_echo(&placed, line.tier, line.table) {
            if let LineKind::Announced(price) = kind {
                line.tier.mesh.charge(price);
            }
            return;
        }
        self.batch.push((placed, kind));
        if self.batch.len() >= AHEAD {
            self.follow_batch(line);
        }
    }

    /// Follows the users that were read. That must be done before any other line, and at the end of a read.
    pub fn follow_batch<T: Table>(&mut self, line: &mut LineContext<'_, T>) {
        if self.batch.is_empty() {
            return;
        }
        let mut batch = std::mem::take(&mut self.batch);
        let mut source = LineSource::new(line.id, line.tier, line.table);
        line.table.fetch(batch.iter().map(|(placed, _)| placed.key));
        for (placed, kind) in batch.drain(..) {
            source.is_handshake = kind == LineKind::Handed;
            let result = self.follow(&placed, &mut source, line);
            match kind {
                LineKind::Handed => pass_on_handed(&result, &source, line.tier),
                LineKind::Announced(price) => {
                    if result.outcome != Outcome::Changed {
                        line.tier.mesh.charge(price);
                    }
                    pass_on(&result, source.member, line.tier);
                }
            }
        }
        // Its room is used again.
        self.batch = batch;
    }

    /// Handles a received `U` line.
    pub fn hand_user_received<T: Table>(&mut self, user: &HandUser, line: &mut LineContext<'_, T>) {
        line.tier.mesh.count_users(line.id, 1);
        let time = ours(user.time.into(), line.tier.mesh.correction(line.id).whole);
        let Some(mut placed) = Placed::new(user.hash, user.backend, Some(Wall(time)), line.tier)
        else {
            return;
        };
        placed.is_weak = user.weak;
        let mut source = LineSource::new(line.id, line.tier, line.table);
        source.is_handshake = true;
        let result = self.follow(&placed, &mut source, line);
        pass_on_handed(&result, &source, line.tier);
    }

    /// Handles a received USER-WEAK line.
    pub fn weak_received<T: Table>(&mut self, weak: WeakLine, line: &mut LineContext<'_, T>) {
        let copy = WeakCopy::of(weak.seen, weak.origin.proxy == line.tier.mesh.me());
        let Some(mut placed) = Placed::new(weak.hash, weak.backend, None, line.tier) else {
            return;
        };
        placed.is_weak = copy.is_weak();
        let mut source = LineSource::new(line.id, line.tier, line.table);
        let result = self.follow(&placed, &mut source, line);
        let tier = &mut *line.tier;
        match (result.after_weak(copy), result.stored) {
            (Announcement::Nothing, _) | (Announcement::User(_), None) => {}
            (Announcement::User(recipients), Some(entry)) => {
                // Copies are counted in this case too: somebody may repeat the question for ever.
                if copy != WeakCopy::Again || passes_weak(weak.origin, &mut tier.mesh) {
                    tier.announce_user(&entry, except(recipients, source.member));
                }
            }
            (Announcement::Weak(recipients), stored) => {
                let stored = stored.and_then(|entry| tier.address_of(entry.backend()));
                let onward = WeakLine {
                    backend: stored.unwrap_or(weak.backend),
                    origin: match weak.seen {
                        Seen::NoOrigin => tier.mesh.own_origin(),
                        Seen::New | Seen::Duplicate => weak.origin,
                    },
                    ..weak
                };
                forward_weak(
                    onward,
                    line.id,
                    except(recipients, source.member),
                    &mut tier.mesh,
                );
            }
        }
    }

    /// Enters what a line says of a user in the table, unless a move has decided otherwise.
    fn follow<T: Table>(
        &mut self,
        placed: &Placed,
        source: &mut LineSource,
        line: &mut LineContext<'_, T>,
    ) -> UpdateResult {
        let LineContext {
            id,
            moves,
            tier,
            table,
        } = line;
        tier.refresh(*table);
        let key = placed.key;
        let may_count = !placed.is_weak && !tier.snapshot().is_idle(placed.slot);
        if may_count && moves.overrules(*id, key, placed.slot, source.past(), tier, *table) {
            return UpdateResult::of(Outcome::Unchanged);
        }
        let now = tier.now();
        let mut update = RemoteUpdate {
            key,
            backend: placed.slot,
            stamp: placed.stamp,
            weak: placed.is_weak,
            from: source.number,
            past: source.past_of(placed.stamp),
            handed: source.is_handshake,
            started: self.started,
        };
        let room = source.room;
        let result = tier.follow_user_line(key, placed.is_weak, *table, |shard, snapshot| {
            if source.is_behind
                && let Some(time) = update.stamp
                && let Some(entry) = shard.peek(key, now.wall, snapshot)
                && entry.backend() == update.backend
            {
                update.stamp = Some(without_gain(
                    at_most_now(time, now.wall),
                    entry,
                    snapshot.expiry,
                ));
            }
            shard.hear(update, now.wall, snapshot, || room)
        });
        if result.created {
            source.room = table.room();
        }
        self.follow_result(placed, &result, line);
        result
    }

    /// Does what a change of a user's entry causes, but for its announcement.
    fn follow_result<T: Table>(
        &mut self,
        placed: &Placed,
        result: &UpdateResult,
        line: &mut LineContext<'_, T>,
    ) {
        let key = placed.key;
        let tier = &mut *line.tier;
        if result.relocated && result.kick.is_none() {
            line.table
                .proxy()
                .end_sessions(EndSessions::Displaced(Some(key.hash)));
        }
        if let Some(entry) = &result.stored
            && result.relocated
        {
            line.moves.note_relocation(line.id, entry, tier);
        }
        if let Some(winner) = result.kick {
            end_conflict(key.hash, placed.slot, winner, tier);
        } else if result.relocated
            && tier.mesh.standing().is_rejoining()
            && let Some(home) = tier.address_of(placed.slot)
        {
            tier.begin_kick(Kick::Hash(key.hash, home));
        }
        if result.wake {
            tier.mesh.emit(Output::Wake(key));
        }
        if result.outcome == Outcome::Changed && result.stored.is_some_and(|entry| entry.is_weak())
        {
            self.confirming.add(key, false, tier.now().mono);
        }
    }
}

/// Whether a line only repeats what another has said a moment ago. Debug builds panic if it would change something.
fn is_echo<T: Table>(placed: &Placed, tier: &TierState, table: &mut T) -> bool {
    let time = placed.stamp.filter(|_| !placed.is_weak);
    let Some(time) = time.filter(|&time| tier.is_echo(placed.key.hash, placed.slot, time)) else {
        return false;
    };
    if cfg!(debug_assertions) {
        let now = tier.now().wall;
        let time = at_most_now(time, now);
        let entry = tier.peek(placed.key, table);
        let is_same = entry.is_some_and(|entry| {
            let is_settled = !entry.is_weak() && !entry.is_killing();
            is_settled && entry.backend() == placed.slot && entry.announced() >= time
        });
        let is_void = tier.snapshot().expiry.is_over(time, now);
        assert!(is_same || is_void, "{time:?} is no news of {entry:?}");
    }
    true
}

/// Passes on a user of a handshake if it is news to the others. They know most users from us or from the sender, or get
/// them in a handshake. They do not know how a conflict has ended, or that a place is of before a later one. Nor do they
/// know who has logged in while proxies were apart.
fn pass_on_handed(result: &UpdateResult, source: &LineSource, tier: &mut TierState) {
    let is_in_a_ring = matches!(source.past(), StaleSide::Neither | StaleSide::Theirs);
    let is_news = result.created || (result.relocated && source.has_resumed);
    if is_in_a_ring && is_news || result.kick.is_some() || result.insists {
        pass_on(result, source.member, tier);
    }
}

/// Tells the others what a USER line has changed.
fn pass_on(result: &UpdateResult, sender: Option<MemberId>, tier: &mut TierState) {
    if let Announcement::User(recipients) = result.after_user()
        && let Some(entry) = &result.stored
    {
        tier.announce_user(entry, except(recipients, sender));
    }
}

/// Counts a copy of a USER-WEAK line, and returns whether it is one of those that are followed.
fn passes_weak(origin: Origin, mesh: &mut Mesh) -> bool {
    let member = mesh.members_mut().get_mut(origin.proxy);
    member.is_none_or(|member| member.pass_weak(origin.seq))
}

fn forward_weak(weak: WeakLine, from: ConnId, except: Option<MemberId>, mesh: &mut Mesh) {
    if !passes_weak(weak.origin, mesh) {
        return;
    }
    let broadcast = Broadcast::UserWeak {
        hash: weak.hash,
        backend: weak.backend,
    };
    let command = Command::Broadcast(weak.origin, broadcast);
    // In a ring of two the sender is at both ends, and the line must go on all the same.
    let is_ring_of_two = mesh.left_member().is_some() && mesh.left_member() == mesh.right_member();
    let other_side = match mesh.left().zip(mesh.right()) {
        Some((left, right)) if left == from => Some(right),
        Some((left, right)) if right == from => Some(left),
        _ => None,
    };
    match other_side.filter(|_| is_ring_of_two && except.is_some()) {
        Some(other) => mesh.send(other, &command),
        None => mesh.broadcast(&command, except),
    }
}

fn except(recipients: Recipients, sender: Option<MemberId>) -> Option<MemberId> {
    match recipients {
        Recipients::NotTheSender => sender,
        Recipients::Everybody => None,
    }
}
