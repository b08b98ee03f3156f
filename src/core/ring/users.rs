//! Users: lines of other directors about them, our own lines, and notes of the serving cores (docs/protocol/ring.md,
//! users).

use std::net::IpAddr;

use super::announcements::News;
use super::clocks::{ours, without_gain};
use super::flood::{IDLE_LINE, IDLE_USER};
use super::handshake::CLOCK_DIFFERENCE;
use super::{ConnId, Event, Kick, Now, Output, Ring, Table};
use crate::members::Seen;
use crate::users::{
    Announce, Announcement, Entry, Outcome, Recipients, RemoteUpdate, StaleSide, UpdateResult,
    WeakCopy, shard_of,
};
use crate::{BackendSlot, Mono, Refusal, UserHash, UserKey, Wall};
use homing_wire::ring::{Command, HandUser, HandUsers, Hash, MemberId, Order, Origin};

/// Users of lines of which a batch is made, so that the memory of one is fetched while others are looked
/// at: what they cost is mostly the wait for it.
const AHEAD: usize = 32;

/// A line about a user whose host is one of ours.
#[derive(Debug)]
struct Placed {
    key: UserKey,
    slot: BackendSlot,
    stamp: Option<Wall>,
    weak: bool,
}

/// How a line about a user is treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// USER, USERS: news are passed on; what is none costs its sender this many points.
    Announcements(u64),
    /// `U`, `UU`.
    Handed,
}

/// Where lines come from.
struct Source {
    conn: ConnId,
    director: Option<MemberId>,
    /// Its number in entries; 0 without a director.
    number: u16,
    /// Whether a new user may be taken in.
    room: Result<(), Refusal>,
    past: StaleSide,
    /// Its lines are part of a handshake.
    handed: bool,
    /// When it connected, by the earlier of both clocks, as far as they may differ.
    since: Wall,
    /// Its clock is behind, and its times were made later.
    is_behind: bool,
}

/// Users of lines that were read and not followed yet.
#[derive(Debug, Default)]
pub(super) struct UserBatch(Vec<(Placed, Kind)>);

impl UserBatch {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Ring {
    /// USER: it is followed by [`Ring::users_received`].
    pub(super) fn user_read<T: Table>(
        &mut self,
        id: ConnId,
        (hash, host, time): (Hash, IpAddr, Option<u64>),
        ahead: &mut UserBatch,
        table: &mut T,
    ) {
        match self.place(hash, host, time.map(Wall)) {
            Some(placed) => {
                self.read_ahead(id, (placed, Kind::Announcements(IDLE_LINE)), ahead, table)
            }
            None => self.spent += IDLE_LINE,
        }
    }

    /// USERS, as above.
    pub(super) fn users_read<T: Table>(
        &mut self,
        id: ConnId,
        users: &HandUsers<'_>,
        ahead: &mut UserBatch,
        table: &mut T,
    ) {
        if !self.read_all(id, users, Kind::Announcements(IDLE_USER), ahead, table) {
            self.spent += users.len() as u64 * IDLE_USER;
        }
    }

    /// `UU`, as above.
    pub(super) fn handed_read<T: Table>(
        &mut self,
        id: ConnId,
        users: &HandUsers<'_>,
        ahead: &mut UserBatch,
        table: &mut T,
    ) {
        self.count_users(id, users.len());
        self.read_all(id, users, Kind::Handed, ahead, table);
    }

    /// Users of one backend. False: nobody knows it.
    fn read_all<T: Table>(
        &mut self,
        id: ConnId,
        users: &HandUsers<'_>,
        kind: Kind,
        ahead: &mut UserBatch,
        table: &mut T,
    ) -> bool {
        let Some(backend) = self.director.backends().find(users.host) else {
            return false;
        };
        let (tag, slot) = (backend.tag, backend.slot);
        let correction = self.correction(id).whole;
        for (hash, time) in users.iter() {
            let hash = UserHash(hash.get());
            let placed = Placed {
                key: UserKey { tag, hash },
                slot,
                stamp: Some(Wall(ours(time.into(), correction))),
                weak: false,
            };
            self.read_ahead(id, (placed, kind), ahead, table);
        }
        true
    }

    fn read_ahead<T: Table>(
        &mut self,
        id: ConnId,
        (placed, kind): (Placed, Kind),
        ahead: &mut UserBatch,
        table: &mut T,
    ) {
        if self.is_echo(&placed, table) {
            if let Kind::Announcements(price) = kind {
                self.spent += price;
            }
            return;
        }
        ahead.0.push((placed, kind));
        if ahead.0.len() >= AHEAD {
            self.users_received(id, ahead, table);
        }
    }

    /// Users that were read. No line between them may be left for later.
    pub(super) fn users_received<T: Table>(
        &mut self,
        id: ConnId,
        ahead: &mut UserBatch,
        table: &mut T,
    ) {
        let mut source = self.source(id, table);
        table.fetch(ahead.0.iter().map(|(placed, _)| placed.key));
        for (placed, kind) in ahead.0.drain(..) {
            source.handed = kind == Kind::Handed;
            source.past = self.past_of(id, source.handed);
            let hearing = self.hear_placed(&placed, &mut source, table);
            match kind {
                Kind::Handed => self.handed(&hearing, &source),
                Kind::Announcements(price) => {
                    if hearing.outcome != Outcome::Changed {
                        self.spent += price;
                    }
                    self.pass_on(&hearing, source.director);
                }
            }
        }
    }

    /// `U`.
    pub(super) fn hand_user<T: Table>(&mut self, id: ConnId, user: &HandUser, table: &mut T) {
        self.count_users(id, 1);
        let time = ours(user.time.into(), self.correction(id).whole);
        if let Some(placed) = self.place(user.hash, user.host, Some(Wall(time))) {
            let weak = user.weak;
            let mut source = self.source(id, table);
            (source.handed, source.past) = (true, self.past_of(id, true));
            let hearing = self.hear_placed(&Placed { weak, ..placed }, &mut source, table);
            self.handed(&hearing, &source);
        }
    }

    fn count_users(&mut self, id: ConnId, users: usize) {
        if let Some(conn) = self.conns.get_mut(id) {
            conn.tally.users += users as u64;
        }
    }

    /// What was heard about a user in a handshake. The others know most of it from us or from its sender, or will be told in
    /// a handshake. They do not know how a conflict has ended, or that a place is of before a later one. Nor do they know who
    /// has logged in while directors were apart.
    fn handed(&mut self, hearing: &UpdateResult, source: &Source) {
        let in_a_ring = matches!(source.past, StaleSide::Neither | StaleSide::Theirs);
        let is_news = in_a_ring && hearing.created;
        if is_news || hearing.kick.is_some() || hearing.insists {
            self.pass_on(hearing, source.director);
        }
    }

    /// What was heard about a user in a USER line, for the others.
    fn pass_on(&mut self, hearing: &UpdateResult, sender: Option<MemberId>) {
        if let (Announcement::User(audience), Some(entry)) = (hearing.after_user(), hearing.stored)
        {
            self.tell_user(&entry, except(audience, sender));
        }
    }

    /// USER-WEAK.
    pub(super) fn weak_received<T: Table>(
        &mut self,
        id: ConnId,
        (seen, origin): (Seen, Origin),
        (hash, host): (Hash, IpAddr),
        table: &mut T,
    ) {
        let ours = origin.director == self.members.me();
        let copy = WeakCopy::of(seen, ours);
        // Of an unknown host: ignored.
        let Some(placed) = self.place(hash, host, None) else {
            return;
        };
        let (weak, sender) = (copy.is_weak(), self.conns.director(id));
        let mut source = self.source(id, table);
        let hearing = self.hear_placed(&Placed { weak, ..placed }, &mut source, table);
        match (hearing.after_weak(copy), hearing.stored) {
            (Announcement::Nothing, _) => {}
            (Announcement::User(audience), Some(entry)) => {
                // Copies are counted in this case too: somebody may repeat the question for ever.
                if copy != WeakCopy::Again || self.passes_weak(origin) {
                    self.tell_user(&entry, except(audience, sender));
                }
            }
            (Announcement::User(_), None) => {}
            (Announcement::Weak(audience), stored) => {
                let host = stored
                    .and_then(|entry| self.address_of(entry.backend()))
                    .unwrap_or(host);
                let origin = match seen {
                    Seen::NoOrigin => self.own_origin(),
                    Seen::New | Seen::Duplicate => origin,
                };
                self.forward_weak(id, origin, (hash, host), except(audience, sender));
            }
        }
    }

    /// Whether this copy of a USER-WEAK line is one of those that are followed.
    fn passes_weak(&mut self, origin: Origin) -> bool {
        let member = self.members.get_mut(origin.director);
        member.is_none_or(|member| member.pass_weak(origin.seq))
    }

    fn forward_weak(
        &mut self,
        from: ConnId,
        origin: Origin,
        (hash, host): (Hash, IpAddr),
        except: Option<MemberId>,
    ) {
        if !self.passes_weak(origin) {
            return;
        }
        let command = Command::Order(origin, Order::UserWeak { hash, host });
        // In a ring of two the sender is at both ends; the line must go on all the same.
        let two = self.left().is_some() && self.left() == self.right();
        let neighbours = [self.left, self.right];
        if two && except.is_some() && neighbours.contains(&Some(from)) {
            let other = neighbours.into_iter().flatten().find(|&id| id != from);
            if let Some(other) = other {
                return self.send(other, &command);
            }
        }
        self.broadcast(&command, except);
    }

    /// `None`: of an unknown host, which is ignored.
    fn place(&self, hash: Hash, host: IpAddr, stamp: Option<Wall>) -> Option<Placed> {
        let backend = self.director.backends().find(host)?;
        let (tag, hash) = (backend.tag, UserHash(hash.get()));
        Some(Placed {
            key: UserKey { tag, hash },
            slot: backend.slot,
            stamp,
            weak: false,
        })
    }

    /// The director at the other end of a connection, after its handshake.
    fn source<T: Table>(&mut self, id: ConnId, table: &T) -> Source {
        let director = self.conns.director(id);
        let Now { mono, wall } = self.now;
        let age = self.conns.get(id).map_or(0, |conn| mono.since(conn.since));
        let age = age.div_ceil(Mono::SECOND) + CLOCK_DIFFERENCE;
        Source {
            conn: id,
            since: Wall(wall.0.saturating_sub(age)),
            is_behind: self.correction(id).whole > 0,
            past: self.past_of(id, false),
            handed: false,
            director,
            number: director.map_or(0, |director| self.number_of(director)),
            room: table.room(),
        }
    }

    /// The number of a director in user entries; 0, which means us, when there are no more numbers.
    pub(super) fn number_of(&mut self, director: MemberId) -> u16 {
        let known = self.numbers.iter().position(|&known| known == director);
        let at = match known {
            Some(at) => at,
            None if self.numbers.len() < usize::from(u16::MAX) => {
                self.numbers.push(director);
                self.numbers.len() - 1
            }
            None => return 0,
        };
        u16::try_from(at + 1).unwrap_or(0)
    }

    /// The line only repeats what another has said a moment ago.
    fn is_echo<T: Table>(&self, placed: &Placed, table: &mut T) -> bool {
        let time = placed.stamp.filter(|_| !placed.weak);
        let echo = time.filter(|&time| self.recent_lines.has(placed.key.hash, placed.slot, time));
        if cfg!(debug_assertions)
            && let Some(time) = echo
        {
            self.check_echo(placed, time, table);
        }
        echo.is_some()
    }

    /// Panics if the line would change something.
    fn check_echo<T: Table>(&self, placed: &Placed, time: Wall, table: &mut T) {
        let (now, snapshot, key) = (self.now.wall, &*self.snapshot, placed.key);
        let entry = table.with(shard_of(key.hash), |shard| {
            shard.peek(key, now, snapshot).copied()
        });
        let same = entry.is_some_and(|entry| {
            let settled = !entry.is_weak() && !entry.is_killing();
            settled && entry.backend() == placed.slot && entry.announced() >= time.min(now)
        });
        let is_true = same || snapshot.expiry.is_over(time.min(now), now);
        assert!(is_true, "{time:?} is no news of {entry:?}");
    }

    fn hear_placed<T: Table>(
        &mut self,
        placed: &Placed,
        source: &mut Source,
        table: &mut T,
    ) -> UpdateResult {
        self.refresh(table);
        let key = placed.key;
        let may_count = !placed.weak && !self.snapshot.is_idle(placed.slot);
        if may_count && self.overrules(source.conn, (key, placed.slot), source.past, table) {
            return UpdateResult::of(Outcome::Unchanged);
        }
        let mut heard = RemoteUpdate {
            key,
            backend: placed.slot,
            stamp: placed.stamp,
            weak: placed.weak,
            late: self.moves.has_settled(key, self.now.mono),
            from: source.number,
            past: match source.past {
                // The login was since it connected: nothing that a complete ring may have forgotten.
                StaleSide::Both if placed.stamp.is_some_and(|at| at >= source.since) => {
                    StaleSide::Ours
                }
                past => past,
            },
            handed: source.handed,
            started: self.started,
        };
        if placed.weak {
            self.recent_lines.forget();
        }
        let room = source.room;
        let (now, snapshot) = (self.now.wall, &*self.snapshot);
        let hearing = table.with(shard_of(key.hash), |shard| {
            if source.is_behind
                && let Some(time) = heard.stamp
                && let Some(entry) = shard.peek(key, now, snapshot)
                && entry.backend() == heard.backend
            {
                heard.stamp = Some(without_gain(time.min(now), entry, snapshot.expiry));
            }
            shard.hear(heard, now, snapshot, || room)
        });
        if hearing.created {
            source.room = table.room();
        }
        if hearing.relocated && hearing.kick.is_none() {
            table.displaced(Some(key.hash));
        }
        self.follow_hearing(source.conn, placed, &hearing);
        hearing
    }

    /// What a line about a user causes, but for its announcement.
    fn follow_hearing(&mut self, id: ConnId, placed: &Placed, hearing: &UpdateResult) {
        let key = placed.key;
        if let Some(entry) = &hearing.stored {
            self.recent_lines.note(entry);
            if hearing.relocated {
                self.note_overruled_move(id, entry);
            }
        }
        if let Some(winner) = hearing.kick {
            self.two_backends(key.hash, placed.slot, winner);
        } else if self.is_rejoining
            && hearing.relocated
            && let Some(home) = self.address_of(placed.slot)
        {
            self.begin_kick(Kick::Hash(key.hash, home));
        }
        if hearing.wake {
            self.outputs.push(Output::Wake(key));
        }
        let weak = hearing.stored.is_some_and(|entry| entry.is_weak());
        if weak && hearing.outcome == Outcome::Changed {
            self.await_confirmation(key, false);
        }
    }

    /// Two directors had placed a user differently: its sessions end everywhere but at the winner.
    pub(super) fn two_backends(
        &mut self,
        hash: UserHash,
        theirs: BackendSlot,
        winner: BackendSlot,
    ) {
        let (theirs, winner) = (self.address_of(theirs), self.address_of(winner));
        let (Some(theirs), Some(winner)) = (theirs, winner) else {
            return;
        };
        self.say(Event::TwoBackends {
            hash,
            theirs,
            winner,
        });
        if let Some(hash) = Hash::new(hash.0) {
            let except = winner;
            let order = Order::UserKickHash { hash, except };
            let origin = self.own_origin();
            self.broadcast(&Command::Order(origin, order), None);
        }
        self.begin_kick(Kick::Hash(hash, winner));
    }

    pub(super) fn address_of(&self, slot: BackendSlot) -> Option<IpAddr> {
        self.snapshot.backend(slot).map(|backend| backend.ip)
    }

    pub(super) fn tell_user(&mut self, entry: &Entry, except: Option<MemberId>) {
        let (Some(host), Some(hash)) = (
            self.address_of(entry.backend()),
            Hash::new(entry.key().hash.0),
        ) else {
            return;
        };
        let news = News {
            hash,
            host,
            time: entry.stamp(),
            except,
        };
        self.conns.tell(news, self.standing.min_version);
    }

    /// Serving cores have noted something about users.
    pub(super) fn notes<T: Table>(&mut self, keys: &[UserKey], table: &mut T) {
        for keys in keys.chunks(AHEAD) {
            table.fetch(keys.iter().copied());
            for &key in keys {
                self.noted(key, table);
            }
        }
    }

    /// One of them.
    pub(super) fn noted<T: Table>(&mut self, key: UserKey, table: &mut T) {
        self.refresh(table);
        let (now, snapshot) = (self.now.wall, &*self.snapshot);
        let announce = table.with(shard_of(key.hash), |shard| {
            shard.announce(key, now, snapshot)
        });
        match announce {
            Announce::Nothing => {}
            Announce::Settled => self.outputs.push(Output::Wake(key)),
            Announce::Ask => self.ask(key),
            Announce::User(entry) => self.tell_user(&entry, None),
            Announce::Weak(entry) => {
                self.await_confirmation(key, true);
                self.ask_everybody(&entry);
            }
        }
    }

    /// Notes about users of a shard were lost.
    pub(super) fn notes_lost<T: Table>(&mut self, shard: usize, table: &mut T) {
        let noted: Vec<UserKey> = table.with(shard, |shard| {
            let noted = shard.entries().filter(|entry| entry.is_queued());
            noted.map(Entry::key).collect()
        });
        for key in noted {
            self.noted(key, table);
        }
    }
}

fn except(audience: Recipients, sender: Option<MemberId>) -> Option<MemberId> {
    match audience {
        Recipients::NotTheSender => sender,
        Recipients::Everybody => None,
    }
}
