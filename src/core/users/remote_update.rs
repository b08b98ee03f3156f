//! What the other proxies say of a user, and what to answer
//! (docs/protocol/ring.md, users).
//!
//! Called by the machine of the ring; without others nobody says anything.

use std::cmp::Ordering;

use super::last_flush::LastFlush;
use super::shard::is_live;
use super::{Entry, Shard};
use crate::future::at_most_now;
use crate::ip_text::ip_order;
use crate::members::Seen;
use crate::snapshot::Snapshot;
use crate::{BackendSlot, Refusal, UserKey, Wall};

/// A line without a time refreshes a user that was refreshed less than this many seconds ago only if
/// a quarter of the expiry is shorter. Such lines would go round for ever otherwise.
const DAMPING: u64 = 15;

/// A USER, `U` or USER-WEAK line. Its backend is known to the snapshot, and the key's tag is that
/// backend's tag; lines about unknown backends are ignored before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteUpdate {
    /// The user.
    pub key: UserKey,
    /// Where the user lives, says the line.
    pub backend: BackendSlot,
    /// When the user was refreshed, says the line. Times of the future count as now.
    pub stamp: Option<Wall>,
    /// The assignment is being confirmed.
    pub weak: bool,
    /// Who is remembered as having decided, if the line's backend is taken ([`Entry::decided_by`]).
    pub from: u16,
    /// Whether the line, or what is known here, may be of before a start.
    pub past: StaleSide,
    /// The line is part of a handshake, in which a proxy tells all that it knows.
    pub handed: bool,
    /// When this proxy started: a user with an earlier time has not logged in since.
    pub started: Wall,
}

/// Whose news of a user may be outdated, since that proxy is in no complete ring yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StaleSide {
    /// Neither side is outdated.
    #[default]
    Neither,
    /// This proxy: what it remembers counts less than any line.
    Ours,
    /// This proxy, which the others may have given up: all that it knows counts less than any line, also users whose
    /// sessions have refreshed them since.
    Outdated,
    /// This proxy, whose clocks have stood still: what it remembers is older than its time says, and counts less than
    /// any line. A user stays remembered while the others would forget it sooner.
    Paused,
    /// The line's sender: the line counts less than what is known here.
    Theirs,
    /// Both: the later of two places counts.
    Both,
}

/// What became of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The line was about a user whose time is over.
    Expired,
    /// A new user, and no room for one.
    Refused(Refusal),
    /// The line said nothing new.
    Unchanged,
    /// The user is new, or not as before, or the sender must hear what is known here.
    Changed,
}

/// The effects of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpdateResult {
    /// What became of the line.
    pub outcome: Outcome,
    /// The line won against what was known here, or something newer is: everybody must hear the result, its
    /// sender too.
    pub forced: bool,
    /// The line is older than what is known here: all others must hear that, also if the line was part of a handshake.
    pub insists: bool,
    /// Two proxies had decided differently: the user's sessions on all backends but this one end,
    /// here and, by USER-KICK-HASH, everywhere. Goes out before anything else about the user.
    pub kick: Option<BackendSlot>,
    /// Lookups of this user that wait may go on: it is no longer weak, or known at last.
    pub wake: bool,
    /// The user was known, and has another backend now.
    pub relocated: bool,
    /// The user is new in the table.
    pub created: bool,
    /// How many expired users were removed, 0 or 1.
    pub removed: u32,
    /// The user as it is now. This is announced, never the line that has come.
    pub stored: Option<Entry>,
}

/// The proxies that learn of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipients {
    /// All but the proxy that the line came from.
    NotTheSender,
    /// All proxies, the sender included.
    Everybody,
}

/// What to announce about a user after a line about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announcement {
    /// Nothing is announced.
    Nothing,
    /// USER, as the user is stored.
    User(Recipients),
    /// USER-WEAK, with the line's origin or, if that is unknown, ours; with the stored backend.
    Weak(Recipients),
}

/// Which copy of a USER-WEAK line this is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WeakCopy {
    /// The first one seen here, or one whose issuer nobody knows.
    First,
    /// Another copy of somebody else's line. It must get back to its issuer, so it goes on too.
    Again,
    /// Our own, which has been everywhere: the assignment is confirmed.
    Returned,
}

impl WeakCopy {
    /// From what the origin says; `ours`: this proxy issued it.
    pub fn of(seen: Seen, ours: bool) -> WeakCopy {
        match (seen, ours) {
            (Seen::New | Seen::NoOrigin, _) => WeakCopy::First,
            (Seen::Duplicate, false) => WeakCopy::Again,
            (Seen::Duplicate, true) => WeakCopy::Returned,
        }
    }

    /// What [`RemoteUpdate::weak`] is for this copy.
    pub fn is_weak(self) -> bool {
        self != WeakCopy::Returned
    }
}

impl UpdateResult {
    pub(crate) fn of(outcome: Outcome) -> UpdateResult {
        UpdateResult {
            outcome,
            forced: false,
            insists: false,
            kick: None,
            wake: false,
            relocated: false,
            created: false,
            removed: 0,
            stored: None,
        }
    }

    fn audience(&self) -> Recipients {
        // Of a conflict that we have won the sender must hear: in a ring of two nobody else tells it.
        if self.forced || self.kick.is_some() {
            Recipients::Everybody
        } else {
            Recipients::NotTheSender
        }
    }

    /// What to say after a USER line. After a `U` line nothing is said but after a conflict, whose end
    /// all others must hear.
    pub fn after_user(&self) -> Announcement {
        match self.outcome {
            Outcome::Changed => Announcement::User(self.audience()),
            Outcome::Expired | Outcome::Refused(_) | Outcome::Unchanged => Announcement::Nothing,
        }
    }

    /// What to say after a USER-WEAK line. A copy that went round often enough
    /// ([`crate::members::Member::pass_weak`]) is not passed on whatever this says.
    pub fn after_weak(&self, copy: WeakCopy) -> Announcement {
        let goes_on = self.outcome == Outcome::Changed || copy != WeakCopy::Returned;
        // Without an entry there was no room for the user: others may have some.
        let is_weak = self.stored.is_none_or(|entry| entry.is_weak());
        let audience = match copy {
            WeakCopy::Returned => Recipients::Everybody,
            WeakCopy::First | WeakCopy::Again => self.audience(),
        };
        match (goes_on, is_weak) {
            (false, _) => Announcement::Nothing,
            (true, true) => Announcement::Weak(audience),
            // The proxy that asked hears that the user is not weak here, and need not wait for its line: those
            // whom it asked may all stop it.
            (true, false) => Announcement::User(Recipients::Everybody),
        }
    }
}

impl Shard {
    /// Another proxy says something of a user. `admit` is asked before a new one is taken in.
    ///
    /// A `U` line is the same as a USER line here.
    pub fn hear(
        &mut self,
        heard: RemoteUpdate,
        now: Wall,
        snapshot: &Snapshot,
        admit: impl FnOnce() -> Result<(), Refusal>,
    ) -> UpdateResult {
        let stamp = at_most_now(heard.stamp.unwrap_or(now), now);
        let forgotten = self.is_from_before_flush(&heard, stamp, now, snapshot);
        if forgotten || snapshot.is_idle(heard.backend) || snapshot.expiry.is_over(stamp, now) {
            return UpdateResult::of(Outcome::Expired);
        }
        match self.table.get_mut(heard.key) {
            Some(entry) if is_live(entry, now, snapshot) => {
                let before = entry.backend();
                let hearing = known(entry, &heard, stamp, now, snapshot);
                let after = entry.backend();
                self.recount(before, after);
                hearing
            }
            Some(_) => {
                self.remove(heard.key);
                let hearing = self.unknown(&heard, stamp, admit);
                UpdateResult {
                    removed: 1,
                    ..hearing
                }
            }
            None => self.unknown(&heard, stamp, admit),
        }
    }

    /// Whether a line is ignored because its sender has missed a flush of the line's backend.
    fn is_from_before_flush(
        &self,
        heard: &RemoteUpdate,
        stamp: Wall,
        now: Wall,
        snapshot: &Snapshot,
    ) -> bool {
        let flush = || LastFlush::of(heard.backend, now, snapshot);
        let lives_elsewhere = || {
            let known = self.peek(heard.key, now, snapshot);
            known.is_some_and(|entry| entry.backend() != heard.backend)
        };
        match heard.past {
            StaleSide::Both | StaleSide::Theirs => {
                let flush = flush();
                flush.is_not_before(stamp) && (!flush.takes_users || lives_elsewhere())
            }
            _ if !heard.handed => false,
            past => {
                let flush = flush();
                let is_replaced = || past == StaleSide::Neither && lives_elsewhere();
                flush.is_clearly_after(stamp) && (flush.is_closed || is_replaced())
            }
        }
    }

    fn unknown(
        &mut self,
        heard: &RemoteUpdate,
        stamp: Wall,
        admit: impl FnOnce() -> Result<(), Refusal>,
    ) -> UpdateResult {
        if let Err(refusal) = admit() {
            return UpdateResult::of(Outcome::Refused(refusal));
        }
        let mut entry = Entry::new(heard.key, heard.backend, stamp);
        entry.set_weak(heard.weak);
        entry.set_remembered(heard.past == StaleSide::Both);
        entry.set_decided_by(heard.from);
        self.insert(entry);
        UpdateResult {
            created: true,
            wake: !heard.weak,
            stored: Some(entry),
            ..UpdateResult::of(Outcome::Changed)
        }
    }

    /// Takes in a user as it was saved, unless it has expired or is known already: what others say of it, or
    /// its sessions, count more. True: it was taken in, and the neighbours must be told.
    pub fn recall(
        &mut self,
        key: UserKey,
        backend: BackendSlot,
        stamp: Wall,
        now: Wall,
        snapshot: &Snapshot,
        admit: impl FnOnce() -> Result<(), Refusal>,
    ) -> bool {
        let stamp = at_most_now(stamp, now);
        let is_void = snapshot.is_idle(backend) || snapshot.expiry.is_over(stamp, now);
        if self.table.get(key).is_some() || is_void || admit().is_err() {
            return false;
        }
        let mut entry = Entry::new(key, backend, stamp);
        entry.set_queued(snapshot.tell);
        entry.set_remembered(true);
        self.insert(entry);
        true
    }

    /// From now on all users are only remembered.
    pub fn remember_all(&mut self) {
        self.remember_until(Wall(u64::MAX));
    }

    /// From now on the users who were last refreshed by `until` are only remembered.
    pub fn remember_until(&mut self, until: Wall) {
        self.table.retain(|entry| {
            if entry.stamp() <= until {
                entry.set_remembered(true);
            }
            true
        });
    }

    /// Forgets users that are only remembered: a complete ring knows better.
    pub fn forget_remembered(&mut self) {
        self.forget(|entry| entry.is_remembered());
    }

    /// Users that are remembered are now told to everybody: some proxies were not handed them. True: there
    /// are some.
    pub fn tell_remembered(&mut self) -> bool {
        let mut some = false;
        self.table.retain(|entry| {
            if entry.is_remembered() {
                entry.set_queued(true);
                some = true;
            }
            true
        });
        some
    }

    /// A lookup asked for a confirmation ([`super::Note::Confirm`]). Marks the user as weak and returns
    /// it, for a USER-WEAK line to everybody; `None`: there is nothing to confirm any more.
    pub fn confirm(&mut self, key: UserKey, now: Wall, snapshot: &Snapshot) -> Option<Entry> {
        let entry = self.table.get_mut(key)?;
        // While the ring is not whole the line could be lost; the lookup waits, and asks again.
        let wanted = snapshot.synced
            && !snapshot.alone
            && is_live(entry, now, snapshot)
            && !entry.is_weak()
            && !entry.is_killing()
            && snapshot.expiry.is_near(entry.stamp(), now)
            && snapshot.place(key) != Some(entry.backend());
        if !wanted {
            return None;
        }
        entry.set_weak(true);
        Some(*entry)
    }

    /// The confirmation did not come in time: a weak user is as others again. `true`: it was weak.
    pub fn give_up_confirmation(&mut self, key: UserKey) -> bool {
        match self.table.get_mut(key) {
            Some(entry) if entry.is_weak() => {
                entry.set_weak(false);
                true
            }
            _ => false,
        }
    }
}

/// A line about a user that is known here.
fn known(
    entry: &mut Entry,
    heard: &RemoteUpdate,
    stamp: Wall,
    now: Wall,
    snapshot: &Snapshot,
) -> UpdateResult {
    let mut hearing = UpdateResult::of(Outcome::Unchanged);
    let backend = choose(entry, heard, (stamp, now), snapshot, &mut hearing);
    let is_now = match heard.past {
        StaleSide::Ours | StaleSide::Outdated => true,
        StaleSide::Paused => backend != entry.backend() || stamp >= entry.stamp(),
        StaleSide::Neither | StaleSide::Theirs => stamp >= heard.started,
        StaleSide::Both => false,
    };
    if is_now {
        entry.set_remembered(false);
    }
    if backend != entry.backend() {
        entry.set_backend(backend);
        entry.set_decided_by(heard.from);
        hearing.outcome = Outcome::Changed;
        hearing.relocated = true;
    }
    let quarter = snapshot.expiry.seconds() / 4;
    let damped = heard.stamp.is_none() && entry.stamp().0 + quarter.min(DAMPING) >= now.0;
    if stamp > entry.stamp() && !damped {
        entry.set_stamp(stamp);
        hearing.outcome = Outcome::Changed;
    } else if heard.stamp.is_some() && stamp > entry.announced() {
        // Our stamp is not older, and the others do not know it. If it is newer, the sender is told as well.
        hearing.forced |= stamp < entry.stamp();
        entry.set_announced(entry.stamp());
        hearing.outcome = Outcome::Changed;
    }
    // Its confirmation came from a proxy whose clock is behind ours: the lookups that wait may go on
    // for this second. They would ask again at once, and get the same answer, for ever.
    if hearing.wake && snapshot.expiry.is_near(entry.stamp(), now) {
        entry.set_stamp(snapshot.expiry.nearest(now));
    }
    hearing.stored = Some(*entry);
    hearing
}

/// The user's backend after the line, with whatever else changes for that reason.
fn choose(
    entry: &mut Entry,
    heard: &RemoteUpdate,
    (stamp, now): (Wall, Wall),
    snapshot: &Snapshot,
    hearing: &mut UpdateResult,
) -> BackendSlot {
    let ours = entry.backend();
    let is_forgotten = LastFlush::of(ours, now, snapshot).is_clearly_after(entry.stamp());
    let is_remembered = entry.is_remembered() || is_forgotten;
    match (entry.is_weak(), heard.weak) {
        (true, false) => {
            entry.set_weak(false);
            hearing.wake = true;
            hearing.outcome = Outcome::Changed;
            heard.backend
        }
        (true, true) => heard.backend,
        (false, true) => {
            // A user that was here a moment ago needs no confirmation: what is known here counts.
            let recent = snapshot.expiry.is_recent(entry.stamp(), now);
            entry.set_weak(!recent);
            hearing.outcome = Outcome::Changed;
            if recent { ours } else { heard.backend }
        }
        (false, false) if heard.backend == ours => ours,
        (false, false) if heard.past == StaleSide::Outdated => heard.backend,
        // Also near its expiry: where users expire sooner than a move may take, proxies that are not told about the
        // move may have placed the user again.
        (false, false) if entry.is_killing() => ours,
        (false, false) if heard.past == StaleSide::Theirs && !is_remembered => ours,
        (false, false)
            if is_remembered && matches!(heard.past, StaleSide::Ours | StaleSide::Paused) =>
        {
            heard.backend
        }
        (false, false) if is_forgotten && heard.past != StaleSide::Both => {
            hearing.outcome = Outcome::Changed;
            hearing.kick = Some(heard.backend);
            heard.backend
        }
        (false, false) if is_remembered || heard.past == StaleSide::Both => {
            choose_later(entry, heard, stamp, snapshot, hearing)
        }
        (false, false) if snapshot.expiry.is_near(entry.stamp(), now) => heard.backend,
        (false, false) => {
            // A login of now counts more than what another proxy may only remember. In answer to that everybody goes by
            // the address, or two whose clocks differ would never agree.
            let is_later = heard.handed && stamp < heard.started && entry.stamp() >= heard.started;
            let winner = match is_later {
                true => ours,
                false => lower(ours, heard.backend, snapshot),
            };
            hearing.outcome = Outcome::Changed;
            hearing.forced = is_later || winner != ours;
            hearing.kick = Some(winner);
            winner
        }
    }
}

/// Of two places, of which at least one is only remembered, the later one.
fn choose_later(
    entry: &mut Entry,
    heard: &RemoteUpdate,
    stamp: Wall,
    snapshot: &Snapshot,
    hearing: &mut UpdateResult,
) -> BackendSlot {
    let ours = entry.backend();
    let winner = match stamp.cmp(&entry.stamp()) {
        Ordering::Greater if entry.is_remembered() => heard.backend,
        Ordering::Equal => lower(ours, heard.backend, snapshot),
        _ => ours,
    };
    hearing.outcome = Outcome::Changed;
    hearing.insists = winner == ours;
    hearing.forced = hearing.insists;
    if heard.past != StaleSide::Both {
        // Where proxies were apart, and not off, there may be sessions at both.
        hearing.kick = Some(winner);
        // Two whose clocks differ may both find theirs later: the next time the address decides.
        entry.set_remembered(heard.handed || winner != ours);
    }
    winner
}

/// Two proxies decided differently: the lower address wins, no matter who was first.
fn lower(ours: BackendSlot, theirs: BackendSlot, snapshot: &Snapshot) -> BackendSlot {
    match (snapshot.backend(ours), snapshot.backend(theirs)) {
        (Some(a), Some(b)) if ip_order(b.id, a.id).is_lt() => theirs,
        _ => ours,
    }
}
