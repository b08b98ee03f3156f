//! `director_fencing`: a director serves only under a lease from a majority (docs/fencing.md; docs/protocol/ring.md,
//! fencing).
//!
//! A roll call that has passed a majority is a lease. Any two majorities share a director, and that one lists every
//! director whose roll call it has passed lately. So a majority knows who else may still serve, and waits for them.
//!
//! With fencing a director is handshaked exactly while it holds a lease, and synced only as part of a majority.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::event::Level;
use super::old_writers::{Countdown, Witnesses};
use super::roll_call::{LEASE, Outcome, RETRANSMIT, SILENT_AFTER, fingerprint, has_signed};
use super::{Conn, Event, Notice, OrderError, Ring, Table};
use crate::Mono;
use homing_wire::ring::{Attendance, Fingerprint, MemberId, Remark, RollFlags};

/// A roll call that was sent longer ago says nothing of who is in the ring now: two have been lost since.
const RECENT: u64 = 3 * Mono::SECOND;

/// What a director with fencing knows from its roll calls.
#[derive(Debug, Default)]
pub(super) struct Lease {
    /// When the lease expires that a majority has granted to this process.
    granted: Option<Mono>,
    /// The same for the process that this one has taken over from. It covers the time until this one has joined.
    inherited: Option<Mono>,
    /// Until then the kernel may still send what was written under an earlier lease, or by an earlier process.
    pub leftovers_until: Mono,
    /// That lease has expired in this process, so no held move may wait for its sessions any more.
    has_expired: bool,
    /// Roll calls before these serials were sent with other neighbours or directors, and with other backends.
    ring_since: u64,
    backends_since: u64,
    /// The ring as it is now has granted a lease.
    is_backed: bool,
    /// Every director that may serve has our backends, and we have the users that it placed by earlier ones.
    places_users: bool,
    /// The wait of new users for the directors that may serve by earlier backends.
    backends_countdown: Countdown,
    pub witnesses: Witnesses,
    /// Roll calls from this serial on were sent behind all users that we have placed by earlier backends.
    users_told_since: u64,
    /// The last roll call gave no lease, because sessions were being ended and the line had not said so.
    must_declare: bool,
    /// Directors that were last seen serving without a lease.
    pub unfenced: BTreeSet<MemberId>,
    /// Our SYNC is home, and counts as soon as the ring is known to be a majority.
    sync_waits: bool,
    /// The last roll call that came home: when it was sent, who was present, and who else may hold a lease.
    last_call: Mono,
    present: BTreeSet<Fingerprint>,
    awaited: BTreeSet<Fingerprint>,
    /// Users came from a director with a lease, while this one has none.
    has_informant: bool,
    /// What is wrong with other directors, as it was logged last.
    complaint: Option<Notice>,
}

impl Lease {
    fn new(now: Mono) -> Lease {
        Lease {
            leftovers_until: now.after(RETRANSMIT),
            ..Lease::default()
        }
    }

    /// Whether bytes of an earlier lease or process may still reach a backend, with a margin.
    pub fn is_new(&self, now: Mono) -> bool {
        now < self.leftovers_until.after(SILENT_AFTER - RETRANSMIT)
    }

    pub fn until(&self, has_joined: bool) -> Option<Mono> {
        match has_joined {
            true => self.granted,
            false => self.inherited,
        }
    }
}

/// Fencing as operators see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FencingStatus {
    /// Seconds that the lease still lasts, rounded up; 0: there is none.
    pub lease_secs: u64,
    /// Directors in the ring with this one, itself included.
    pub present: usize,
    /// Directors in the list.
    pub directors: usize,
    /// Directors outside of the ring that may still serve. Moves wait for them.
    pub awaited: Vec<MemberId>,
    /// Users whose moves wait for a roll call.
    pub held_moves: usize,
    /// Directors that serve without a lease: older ones, and those with fencing off. They make the promise void.
    pub unfenced: Vec<MemberId>,
}

impl Ring {
    /// Switches fencing on. Before the first snapshot is used, and before any input.
    pub fn enable_fencing(&mut self) {
        self.lease = Some(Lease::new(self.now.mono));
        self.director.confirm_earlier();
        self.snapshot = Arc::new(self.director.snapshot(self.standing()));
    }

    /// `None`: fencing is off.
    pub(super) fn fencing(&self) -> Option<FencingStatus> {
        let (lease, now) = (self.lease.as_ref()?, self.now.mono);
        let is_recent = now.since(lease.last_call) < RECENT;
        let is_awaited = |id: &MemberId| is_recent && lease.awaited.contains(&fingerprint(*id));
        Some(FencingStatus {
            lease_secs: lease
                .until(self.standing.handshaked)
                .map_or(0, |at| at.since(now).div_ceil(Mono::SECOND)),
            present: if is_recent {
                self.count(&lease.present)
            } else {
                1
            },
            directors: self.voters().count(),
            awaited: self.voters().filter(is_awaited).collect(),
            held_moves: self.held.len(),
            unfenced: lease.unfenced.iter().copied().collect(),
        })
    }

    /// Whether fencing is on, and this director has no lease now.
    pub(super) fn is_fenced(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| {
            let until = lease.until(self.standing.handshaked);
            until.is_none_or(|until| until <= self.now.mono)
        })
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = MemberId> {
        self.members.iter().filter(|it| !it.removed).map(|it| it.id)
    }

    pub(super) fn count(&self, present: &BTreeSet<Fingerprint>) -> usize {
        self.voters()
            .filter(|&id| present.contains(&fingerprint(id)))
            .count()
    }

    /// The process before this one has handed over its sessions, and its lease with them. Before any input.
    pub fn inherit_lease(&mut self, until: Mono) {
        if let Some(lease) = &mut self.lease {
            lease.inherited = Some(until);
            lease.leftovers_until = Mono(0);
        }
    }

    /// The machine was suspended. Our clock has missed that time, and those of the others have not.
    pub(super) fn suspended(&mut self, time: u64) {
        self.rolls.abandon();
        if let Some(lease) = &mut self.lease {
            for until in [&mut lease.granted, &mut lease.inherited]
                .into_iter()
                .flatten()
            {
                until.0 = until.0.saturating_sub(time);
            }
            lease.last_call = Mono(0);
            lease.witnesses = Witnesses::default();
        }
    }

    /// When [`Ring::check_lease`] has something to do.
    pub(super) fn lease_deadline(&self) -> Option<Mono> {
        self.lease.as_ref()?.until(self.standing.handshaked)
    }

    /// The beginning of every input. Without a lease nothing that is known here counts against a majority any more.
    pub(super) fn check_lease<T: Table>(&mut self, table: &mut T) {
        if self.leaving
            || self
                .lease_deadline()
                .is_none_or(|until| self.now.mono < until)
        {
            return;
        }
        // The next lease may come before a mail thread has looked.
        table.end_all_sessions();
        self.say(Event::Notice(Notice::LeaseExpired));
        // An inherited lease: this process is joining already, and its handshakes go on.
        if let Some(lease) = self.lease.as_mut().filter(|_| !self.standing.handshaked) {
            (lease.inherited, lease.has_expired) = (None, true);
            lease.leftovers_until = self.now.mono.after(RETRANSMIT);
            return;
        }
        let unfenced = self.lease.take().map(|lease| lease.unfenced);
        self.lease = Some(Lease {
            has_expired: true,
            unfenced: unfenced.unwrap_or_default(),
            ..Lease::new(self.now.mono)
        });
        self.rolls.abandon();
        self.void_held_moves(self.now.mono, table);
        self.rejoin("Lease expired, joining again", table);
    }

    /// The end of every input. What a director with a lease has told one without is outdated once it is gone.
    pub(super) fn watch_informant<T: Table>(&mut self, table: &mut T) {
        let Some(had_one) = self.lease.as_ref().map(|lease| lease.has_informant) else {
            return;
        };
        let has_one = self.informant().is_some();
        if had_one && !has_one && !self.standing.handshaked {
            self.remember_users(table);
        }
        if !has_one && !self.standing.handshaked {
            self.void_old_moves(table);
        }
        if let Some(lease) = &mut self.lease {
            lease.has_informant = has_one;
        }
    }

    fn complain(&mut self, complaint: Option<Notice>) {
        let Some(lease) = &mut self.lease else {
            return;
        };
        let is_new = std::mem::replace(&mut lease.complaint, complaint) != complaint;
        if let Some(notice) = complaint.filter(|_| is_new) {
            self.say(Event::Notice(notice));
        }
    }

    /// A neighbour, or the list of directors, has changed.
    pub(super) fn doubt_majority(&mut self) {
        if let Some(lease) = &mut self.lease {
            (lease.is_backed, lease.ring_since) = (false, self.rolls.next);
            self.rolls.is_urgent = true;
        }
    }

    /// The backends have changed.
    pub(super) fn doubt_backends(&mut self) {
        if let Some(lease) = &mut self.lease {
            (lease.places_users, lease.backends_since) = (false, self.rolls.next);
            lease.backends_countdown = Countdown::default();
            lease.users_told_since = self.rolls.next;
            self.rolls.is_urgent = true;
            self.stale = true;
        }
    }

    /// A new round of SYNC begins.
    pub(super) fn forget_waiting_sync(&mut self) {
        if let Some(lease) = &mut self.lease {
            lease.sync_waits = false;
        }
    }

    /// Our SYNC is home. `false`: the ring may be a minority, and a roll call decides.
    pub(super) fn may_be_synced(&mut self) -> bool {
        let Some(lease) = &mut self.lease else {
            return true;
        };
        let may = lease.is_backed && lease.granted.is_some_and(|until| self.now.mono < until);
        lease.sync_waits = !may;
        // The ring is closed now, and may not have been for our last roll call.
        self.rolls.is_urgent |= !may || !lease.places_users;
        // Two minorities may be a majority together.
        self.arm_preferred();
        may
    }

    /// Whether new users may be placed, as far as fencing has a say.
    pub(super) fn may_place_users(&self) -> bool {
        self.lease.as_ref().is_none_or(|lease| lease.places_users)
    }

    /// Whether a line that goes round the ring now passes every director that may serve.
    pub(super) fn reaches_all_that_serve(&self) -> bool {
        self.lease.as_ref().is_none_or(|lease| {
            lease.is_backed
                && lease.awaited.is_empty()
                && self.now.mono.since(lease.last_call) < RECENT
        })
    }

    pub(super) fn sign_for_lease(&self, flags: &mut RollFlags) {
        let Some(lease) = &self.lease else {
            flags.unfenced = true;
            return;
        };
        flags.has_holder |= self.standing.handshaked;
        flags.places_users |= self.standing.handshaked && lease.places_users;
        let has_leftovers = self.now.mono < lease.leftovers_until;
        flags.ending_others |= has_leftovers;
        flags.just_fenced |= has_leftovers && lease.has_expired;
    }

    /// Whether sessions go on here that a change has outdated.
    fn is_ending<T: Table>(&self, table: &mut T) -> bool {
        let (users, has_others) = self.sessions_being_ended(table);
        !users.is_empty() || has_others
    }

    /// Whether our next roll call asks for a lease that also covers sessions that are being ended, or that the others do
    /// not know yet. They wait for such a lease in full. So a new process asks for none: in a crash loop they would
    /// wait for ever. Its first lease lasts until it is no longer new.
    pub(super) fn declares_ending<T: Table>(&mut self, table: &mut T) -> bool {
        let has_told_users = self.right_for_syncs(table).is_some();
        let is_ending = self.lease.is_some() && self.is_ending(table);
        let Some(lease) = &mut self.lease else {
            return false;
        };
        if !has_told_users {
            lease.users_told_since = self.rolls.next + 1;
        }
        !lease.is_new(self.now.mono) && (lease.must_declare || is_ending || !has_told_users)
    }

    /// Whether a roll call may extend the lease: the others know of all sessions that this would prolong. A
    /// director without a lease has no sessions, and one with other backends may have ignored a move.
    fn has_declared_all<T: Table>(&self, outcome: &Outcome, table: &mut T) -> bool {
        let flags = outcome.call.flags;
        let is_behind_users = |lease: &Lease| outcome.serial >= lease.users_told_since;
        let is_current = !flags.backends_differ && self.lease.as_ref().is_some_and(is_behind_users);
        flags.caller_is_ending || self.is_fenced() || is_current && !self.is_ending(table)
    }

    /// Notes which directors serve without a lease. One that is absent stays what it was last.
    fn note_unfenced(&mut self, outcome: &Outcome) {
        let flags = outcome.call.flags;
        let Some(lease) = self.lease.as_ref().filter(|_| !flags.cut_short) else {
            return;
        };
        let is_unfenced = |id: &MemberId| {
            let mut entries = outcome.call.directors.iter();
            match entries.find(|entry| entry.director == fingerprint(*id)) {
                Some(entry) if entry.attendance == Attendance::Older => true,
                Some(entry) if entry.remark == Some(Remark::Unfenced) => true,
                Some(entry) if has_signed(entry) && (flags.has_remarks || !flags.unfenced) => false,
                _ => lease.unfenced.contains(id),
            }
        };
        let unfenced: BTreeSet<MemberId> = self.voters().filter(is_unfenced).collect();
        let added = unfenced.difference(&lease.unfenced).copied();
        let mut notices: Vec<Notice> = added.map(Notice::PromiseVoid).collect();
        if unfenced.is_empty() && !lease.unfenced.is_empty() {
            notices.push(Notice::PromiseHolds);
        }
        for notice in notices {
            self.say(Event::Notice(notice));
        }
        if let Some(lease) = &mut self.lease {
            lease.unfenced = unfenced;
        }
    }

    /// A roll call of ours is home. Returns whether it has passed a majority; without fencing any ring counts as one.
    pub(super) fn renew_lease<T: Table>(&mut self, outcome: &Outcome, table: &mut T) -> bool {
        let flags = outcome.call.flags;
        let mut present = outcome.present();
        let has_older = outcome.listed(Attendance::Older).next().is_some();
        present.extend(outcome.listed(Attendance::Older));
        let unfenced = (flags.unfenced && !has_older).then_some(Notice::Unfenced);
        self.complain(flags.cut_short.then_some(Notice::CannotFence).or(unfenced));
        self.note_unfenced(outcome);
        let is_majority =
            !flags.cut_short && is_majority(self.count(&present), self.voters().count());
        let is_granted = is_majority && self.is_up_to_date(outcome);
        let has_declared_all = self.has_declared_all(outcome, table);
        let writers = outcome.writers;
        let Some(lease) = &mut self.lease else {
            return true;
        };
        (lease.last_call, lease.present) = (outcome.sent, present);
        lease.awaited = outcome.listed(Attendance::Leased).collect();
        lease.is_backed = is_granted && outcome.serial >= lease.ring_since;
        if is_granted {
            lease.must_declare = !has_declared_all;
            if has_declared_all {
                lease.granted = lease.granted.max(Some(outcome.sent.after(LEASE)));
            }
            let agree = outcome.serial >= lease.backends_since && !flags.backends_differ;
            // Sessions that are being ended may be of users whom nobody knows any more.
            let is_clear = outcome.is_complete() && !(flags.ending_others && flags.has_holder);
            let countdown = &mut lease.backends_countdown;
            let is_silent = agree && writers.is_some_and(|writers| countdown.is_over(writers));
            if agree && !lease.places_users && (is_clear || is_silent || flags.places_users) {
                lease.places_users = true;
                self.stale = true;
            }
        }
        if lease.is_backed && lease.sync_waits && self.may_be_synced() {
            self.become_synced();
        } else if !is_majority && self.standing.synced {
            self.new_round();
        }
        is_majority
    }

    /// Whether this director knows all that any director with a lease may know. One without a lease must have been told by
    /// one with. If there is none in the ring, nobody holds moves any more, so all writes under earlier leases
    /// must be over.
    fn is_up_to_date(&self, outcome: &Outcome) -> bool {
        let left = self.left.and_then(|id| self.conns.get(id));
        // While fencing is being switched on, nothing is promised yet.
        self.standing.handshaked
            || outcome.call.flags.unfenced
            || match outcome.call.flags.has_holder {
                true => left.is_some_and(|conn| conn.gave_hosts),
                false => outcome.is_complete() && !outcome.call.flags.just_fenced,
            }
    }

    /// This director has got its first lease. A right that has none must be told so in a new handshake.
    pub(super) fn begin_lease(&mut self) {
        self.say(Event::Notice(Notice::LeaseGranted));
        let was_told_less = |conn: &Conn| conn.is_dialler() && conn.joining && conn.offered;
        for id in self.conns.ids(was_told_less) {
            self.close(id, "Lease granted, connecting again", Level::Debug);
        }
    }

    /// With fencing a command needs a majority, also of the list without `removed` and with `added` more directors.
    pub(super) fn require_majority(
        &self,
        added: usize,
        removed: Option<MemberId>,
    ) -> Result<(), OrderError> {
        let Some(lease) = &self.lease else {
            return Ok(());
        };
        let is_recent = self.now.mono.since(lease.last_call) < RECENT;
        if !self.standing.handshaked || !lease.is_backed || !is_recent {
            return Err(OrderError::NoMajority);
        }
        let staying = || self.voters().filter(|&id| Some(id) != removed);
        let present = staying().filter(|&id| lease.present.contains(&fingerprint(id)));
        match is_majority(present.count(), staying().count() + added) {
            true => Ok(()),
            false => Err(OrderError::LosesMajority),
        }
    }
}

/// One director is never a majority: it has no ring that a roll call could go round.
pub(super) fn is_majority(present: usize, directors: usize) -> bool {
    present > directors.max(2) / 2
}
