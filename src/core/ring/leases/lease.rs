//! `director_fencing`: a proxy serves only under a lease from a majority (docs/guides/fencing.md;
//! docs/protocol/ring-extensions.md, fencing).
//!
//! A roll call that has passed a majority is a lease. Any two majorities share a proxy, and that one lists every
//! proxy whose roll call it has passed lately. So a majority knows who else may still serve, and waits for them.
//!
//! With fencing a proxy is handshaked exactly while it holds a lease, and synced only as part of a majority. `alone` has
//! the leases that do not expire.

use std::collections::BTreeSet;
use std::time::Duration;

use super::old_writers::{Countdown, OldWriters, Witnesses};
use super::outcome::{EndingSessions, RollOutcome, has_signed};
use super::partner::Partner;
use super::terms::{
    LEASE, MARGIN, RETRANSMIT, count_listed, fingerprint, is_majority, predecessor_fingerprint,
};
use crate::Mono;
use crate::ring::driver::{CommandError, Event, Notice};
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::ring::tier::questions::OpenQuestions;
use homing_wire::ring::{Attendance, Fingerprint, MemberId, Remark, RollFlags};

/// A roll call that was sent longer ago says nothing of who is in the ring now: two have been lost since.
const RECENT: Duration = Duration::from_secs(3);
/// A lease that has not been renewed for this long needs a reverse roll call.
const OVERDUE: Duration = Duration::from_secs(4);

/// The end of a lease that has none. It leaves room for sums.
const NEVER: Mono = Mono(u64::MAX / 2);

/// Fencing as operators see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FencingStatus {
    /// Seconds that the lease still lasts, rounded up; 0: there is none.
    pub lease_secs: u64,
    /// Proxies in the ring with this one, itself included.
    pub present: usize,
    /// Proxies in the list.
    pub proxies: usize,
    /// Proxies outside of the ring that may still serve. Moves wait for them.
    pub awaited: Vec<MemberId>,
    /// Users whose moves wait for a roll call.
    pub held_moves: usize,
    /// Homings that serve with fencing off. They make the promise void.
    pub unfenced: Vec<MemberId>,
    /// Dovecot's directors that roll calls have met. They serve without a lease too.
    pub directors: Vec<MemberId>,
    /// The other proxy of two, while this one serves without it and changes nobody's place.
    pub half_of: Option<MemberId>,
    /// The other proxy of two has said GOODBYE, or was added and has not started. This one is a majority.
    pub stopped: Option<MemberId>,
    /// A change of backends would now keep new users waiting, since a proxy has just stopped or started.
    pub is_unsettled: bool,
}

/// What follows from a roll call that is home.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Renewal {
    pub has_fencing: bool,
    /// The roll call has passed a majority. Without fencing any ring counts as one.
    pub is_majority: bool,
    /// The roll call has passed a majority, and every proxy that may hold a lease.
    pub has_passed_all: bool,
    /// What the roll call says of the sessions from before it.
    pub writers: Option<OldWriters>,
}

/// This proxy's lease, and what its roll calls have shown. Without fencing it permits everything.
#[derive(Debug, Default)]
pub(crate) struct Leases(Option<Lease>);

#[derive(Debug, Default)]
pub(super) struct Lease {
    /// When the lease expires that a majority has granted to this process.
    pub granted: Option<Mono>,
    pub partner: Partner,
    /// [`Partner::is_absent`] at the last change of the partner or the list.
    pub decides_alone: bool,
    /// When the lease would expire without reverse roll calls. From then on users may be unknown here that have sessions.
    informed_until: Option<Mono>,
    /// The proxies of the last roll call that has passed a majority.
    last_majority: BTreeSet<Fingerprint>,
    /// When the lease of the process before an upgrade expires. It covers the time until this one has joined.
    pub restored: Option<Mono>,
    /// Until then the kernel may still send what was written under an earlier lease, or by an earlier process.
    leftovers_until: Mono,
    /// The earlier lease has expired in this process, so no held move may wait for its sessions any more.
    has_expired: bool,
    /// Roll calls before this serial were sent with other neighbours or proxies.
    ring_since: u64,
    /// Roll calls before this serial were sent with other backends.
    backends_since: u64,
    /// The ring as it is now has granted a lease.
    is_backed: bool,
    /// Every proxy that may serve has our backends, and we have the users that it placed by earlier ones.
    places_users: bool,
    /// The last roll call would not have ended the wait of new users after a change of backends.
    is_unsettled: bool,
    /// The wait of new users for the proxies that may serve by earlier backends.
    backends_countdown: Countdown,
    witnesses: Witnesses,
    /// Roll calls from this serial on were sent behind all users that we have placed by earlier backends.
    users_told_since: u64,
    /// The last roll call gave no lease, because sessions were being ended and the line had not said so.
    must_declare: bool,
    /// Proxies that were last seen serving without a lease.
    unfenced: BTreeSet<MemberId>,
    /// Those of them that a roll call has met as Dovecot's directors. They need not have been our neighbours.
    directors: BTreeSet<MemberId>,
    /// When the last roll call that came home was sent.
    last_call: Mono,
    /// The proxies that the last roll call has passed.
    present: BTreeSet<Fingerprint>,
    /// The other proxies that may hold a lease, by the last roll call.
    awaited: BTreeSet<Fingerprint>,
    /// Users came from a proxy with a lease, while this one has none.
    has_informant: bool,
    /// What is wrong with other proxies, as it was logged last.
    complaint: Option<Notice>,
}

impl Leases {
    /// Switches fencing on, before any input.
    pub fn enable(&mut self, mesh: &mut Mesh) {
        let mut lease = Lease::default();
        lease.change_partner(mesh, |_, _| {});
        lease.begin(mesh.now().mono);
        self.0 = Some(lease);
        mesh.standing_mut().require_majority();
    }

    pub(super) fn lease(&self) -> Option<&Lease> {
        self.0.as_ref()
    }

    pub(super) fn lease_mut(&mut self) -> Option<&mut Lease> {
        self.0.as_mut()
    }

    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// When the lease expires. `None`: there is none, or fencing is off.
    pub fn until(&self, mesh: &Mesh) -> Option<Mono> {
        let lease = self.0.as_ref()?;
        let is_handshaked = mesh.standing().is_handshaked();
        if lease.is_permanent() {
            (is_handshaked || lease.restored.is_some()).then_some(NEVER)
        } else if is_handshaked {
            lease.granted
        } else {
            lease.restored
        }
    }

    /// When the lease expires, or this proxy becomes a half. `None`: neither will happen.
    pub fn next_deadline(&self, mesh: &Mesh) -> Option<Mono> {
        let end = self.until(mesh).filter(|&until| until != NEVER);
        let informed_until = self.0.as_ref()?.informed_until;
        [end, informed_until, self.half_from()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Whether fencing is on, and this proxy has no lease now.
    pub fn is_fenced(&self, mesh: &Mesh) -> bool {
        self.is_enabled()
            && self
                .until(mesh)
                .is_none_or(|until| until <= mesh.now().mono)
    }

    /// When a reverse roll call must ask for an extension. A process that has just started asks for none, as for no lease
    /// that covers unknown sessions ([`Leases::declares_ending`]). After an upgrade it goes on from the one before.
    pub(super) fn extension_due(&self, mesh: &Mesh) -> Option<Mono> {
        let lease = self.0.as_ref().filter(|lease| !lease.is_permanent())?;
        let until = self.until(mesh)?;
        Some((until + OVERDUE - LEASE).max(lease.leftovers_until + MARGIN))
    }

    /// A reverse roll call that was sent at this time has passed a majority.
    pub fn extend(&mut self, sent: Mono) {
        if let Some(lease) = &mut self.0 {
            lease.granted = lease.granted.map(|until| until.max(sent + LEASE));
            lease.restored = lease.restored.map(|until| until.max(sent + LEASE));
        }
    }

    /// False if a majority has closed the ring without this proxy. Its lease must expire then, so that moves go on.
    pub(super) fn may_extend_lease_of(&self, proxy: MemberId) -> bool {
        self.0.as_ref().is_none_or(|lease| {
            lease.last_majority.is_empty() || lease.last_majority.contains(&fingerprint(proxy))
        })
    }

    /// Returns true once when only reverse roll calls keep the lease. One of two has the horizon of expiry instead.
    pub fn take_outdated(&mut self, now: Mono) -> bool {
        self.0.as_mut().is_some_and(|lease| {
            let is_over = lease.informed_until.take_if(|until| *until <= now);
            is_over.is_some() && !lease.is_permanent()
        })
    }

    /// Whether roll calls must go on. The only proxy of its list needs one only after a change.
    pub(super) fn needs_roll_calls(&self, mesh: &Mesh) -> bool {
        self.0.as_ref().is_some_and(|lease| {
            let is_settled = lease.is_backed && lease.places_users && lease.awaited.is_empty();
            !(is_settled && lease.decides_alone && mesh.listed().count() == 1)
        })
    }

    /// Whether new users may be placed, as far as fencing has a say.
    pub fn may_place_users(&self) -> bool {
        self.0.as_ref().is_none_or(|lease| lease.places_users)
    }

    /// Whether a roll call of the ring as it is now has passed a majority.
    pub fn is_backed(&self) -> bool {
        self.0.as_ref().is_some_and(|lease| lease.is_backed)
    }

    /// Whether the ring as it is now has granted a lease that still lasts.
    pub fn backs_ring(&self, now: Mono) -> bool {
        let lasts =
            |lease: &Lease| lease.is_permanent() || lease.granted.is_some_and(|until| now < until);
        self.is_backed() && self.0.as_ref().is_some_and(lasts)
    }

    /// Whether a line that goes round the ring now passes every proxy that may serve.
    pub fn reaches_all_that_serve(&self, now: Mono) -> bool {
        let reaches_all =
            |lease: &Lease| lease.is_backed && lease.awaited.is_empty() && lease.is_recent(now);
        self.0.as_ref().is_none_or(reaches_all)
    }

    /// With fencing a command needs a majority, also of the list without `removed` and with `added` more proxies.
    pub fn require_majority(
        &self,
        added: usize,
        removed: Option<MemberId>,
        mesh: &Mesh,
    ) -> Result<(), CommandError> {
        let Some(lease) = &self.0 else {
            return Ok(());
        };
        if let Some(missing) = self.half_of() {
            return Err(CommandError::Half(missing));
        }
        if !mesh.standing().is_handshaked() || !lease.is_backed || !lease.is_recent(mesh.now().mono)
        {
            return Err(CommandError::NoMajority);
        }
        let staying = || mesh.listed().filter(|&id| Some(id) != removed);
        let present = staying().filter(|&id| lease.present.contains(&fingerprint(id)));
        let proxies = staying().count() + added;
        if proxies <= 1
            || lease.decides_alone && proxies == 2
            || is_majority(present.count(), proxies)
        {
            Ok(())
        } else {
            Err(CommandError::LosesMajority)
        }
    }

    /// The state of fencing. `None`: fencing is off.
    pub fn status(&self, held_moves: usize, mesh: &Mesh) -> Option<FencingStatus> {
        let lease = self.0.as_ref()?;
        let now = mesh.now().mono;
        let is_recent = lease.is_recent(now);
        let is_awaited = |id: &MemberId| {
            let processes = [fingerprint(*id), predecessor_fingerprint(*id)];
            is_recent
                && processes
                    .iter()
                    .any(|process| lease.awaited.contains(process))
        };
        let (unfenced, directors) = self
            .unfenced()
            .partition(|&proxy| lease.is_homing(proxy, mesh));
        Some(FencingStatus {
            lease_secs: self
                .until(mesh)
                .map_or(0, |at| at.since(now).div_ceil(Mono::SECOND))
                .min(LEASE.as_secs()),
            present: if is_recent && !lease.decides_alone {
                count_listed(&lease.present, mesh)
            } else {
                1
            },
            proxies: mesh.listed().count(),
            awaited: mesh.listed().filter(is_awaited).collect(),
            held_moves,
            unfenced,
            directors,
            half_of: self.half_of().filter(|&other| mesh.is_listed(other)),
            stopped: lease
                .partner
                .stopped()
                .filter(|&other| mesh.is_listed(other)),
            is_unsettled: !lease.decides_alone && (lease.is_unsettled || !lease.is_backed),
        })
    }

    /// The proxies that were last seen serving without a lease.
    pub fn unfenced(&self) -> impl Iterator<Item = MemberId> {
        self.0.iter().flat_map(|lease| &lease.unfenced).copied()
    }

    /// Until when the kernel may still send what was written under an earlier lease, or by an earlier process.
    pub fn leftovers_until(&self) -> Mono {
        self.0
            .as_ref()
            .map_or(Mono(0), |lease| lease.leftovers_until)
    }

    /// The process before this one has handed over its sessions, and its lease with them.
    pub fn restore(&mut self, until: Mono) {
        if let Some(lease) = &mut self.0 {
            lease.restored = Some(until);
        }
    }

    /// Takes [`Leases::leftovers_until`] and [`Leases::unfenced`] of the process before. Without them this one counts as
    /// new, since that process may have followed a crash a moment ago.
    pub fn restore_knowledge(
        &mut self,
        leftovers_until: Mono,
        unfenced: impl Iterator<Item = MemberId>,
    ) {
        if let Some(lease) = &mut self.0 {
            lease.leftovers_until = match lease.restored {
                Some(_) => leftovers_until,
                None => lease.leftovers_until.max(leftovers_until),
            };
            lease.unfenced.extend(unfenced);
        }
    }

    /// This process takes the vote of another one now, and signs roll calls as if it had just started.
    pub fn count_as_new(&mut self, now: Mono) {
        if let Some(lease) = &mut self.0 {
            lease.leftovers_until = now + RETRANSMIT;
        }
    }

    /// The machine was suspended. Our clock has missed that time, and those of the others have not.
    pub fn suspended(&mut self, time: Duration) {
        if let Some(lease) = &mut self.0 {
            lease.granted = lease.granted.map(|until| until - time);
            lease.restored = lease.restored.map(|until| until - time);
            lease.informed_until = lease.informed_until.map(|until| until - time);
            lease.last_call = Mono(0);
            lease.witnesses = Witnesses::default();
        }
    }

    /// The lease has expired. What the roll calls have shown counts no more, unless the lease was an inherited one:
    /// that process is joining already, and goes on.
    pub fn expire(&mut self, mesh: &mut Mesh) {
        self.forbid_half(mesh);
        let Some(lease) = &mut self.0 else {
            return;
        };
        mesh.log(Event::Notice(Notice::LeaseExpired));
        if mesh.standing().is_handshaked() {
            *lease = Lease {
                unfenced: std::mem::take(&mut lease.unfenced),
                directors: std::mem::take(&mut lease.directors),
                partner: std::mem::take(&mut lease.partner),
                decides_alone: lease.decides_alone,
                ..Lease::default()
            };
        }
        lease.restored = None;
        lease.has_expired = true;
        lease.leftovers_until = mesh.now().mono + RETRANSMIT;
    }

    /// This proxy has joined a ring. With fencing it has its first lease now, which a right without one must learn in
    /// a new handshake.
    pub fn begin(&self, mesh: &mut Mesh) {
        if self.is_enabled() {
            if !self.is_half() && !self.decides_alone() {
                mesh.log(Event::Notice(Notice::LeaseGranted));
            }
            let was_told_less = |peer: &PeerConnection| {
                peer.is_dialler() && peer.is_joining() && peer.exchange().has_our_backends
            };
            mesh.reconnect_where(was_told_less, "Lease granted, connecting again");
        }
    }

    /// Notes whether a proxy with a lease informs this one. Returns whether one did before.
    pub fn set_has_informant(&mut self, has_informant: bool) -> bool {
        let lease = self.0.as_mut();
        lease.is_some_and(|lease| std::mem::replace(&mut lease.has_informant, has_informant))
    }

    /// A neighbour, or the list of proxies, has changed.
    pub fn doubt_majority(&mut self, questions: &mut OpenQuestions) {
        if let Some(lease) = &mut self.0 {
            lease.is_backed = false;
            lease.ring_since = questions.roll_calls.next_serial();
            questions.urge_roll_call();
        }
    }

    /// The backends have changed.
    pub fn doubt_backends(&mut self, questions: &mut OpenQuestions) {
        if let Some(lease) = &mut self.0 {
            // Nobody else can go by the earlier backends.
            lease.places_users &=
                lease.decides_alone && lease.is_backed && lease.awaited.is_empty();
            lease.backends_since = questions.roll_calls.next_serial();
            lease.users_told_since = lease.backends_since;
            lease.backends_countdown = Countdown::default();
            questions.urge_roll_call();
        }
    }

    /// Whether bytes of an earlier lease or process may still reach a backend, with a margin.
    pub(super) fn is_new(&self, now: Mono) -> bool {
        self.0
            .as_ref()
            .is_some_and(|lease| now < lease.leftovers_until + MARGIN)
    }

    /// Sets the flags of a roll call that concern this proxy's lease.
    pub fn sign(&self, flags: &mut RollFlags, mesh: &Mesh) {
        let Some(lease) = &self.0 else {
            flags.unfenced = true;
            return;
        };
        let has_lease = mesh.standing().is_handshaked();
        let has_leftovers = mesh.now().mono < lease.leftovers_until;
        flags.has_holder |= has_lease;
        flags.places_users |= has_lease && lease.places_users;
        flags.ending_others |= has_leftovers;
        flags.just_fenced |= has_leftovers && lease.has_expired;
    }

    /// The roll call with this serial is sent ahead of users that the others do not know yet.
    pub fn note_untold_users(&mut self, serial: u64) {
        if let Some(lease) = &mut self.0 {
            lease.users_told_since = serial + 1;
        }
    }

    /// Whether our next roll call asks for a lease that also covers sessions that are being ended, or that the others do
    /// not know yet. They wait for such a lease in full. So a new process asks for none: in a crash loop they would
    /// wait for ever. Its first lease lasts until it is no longer new.
    pub(super) fn declares_ending(&self, has_such_sessions: bool, now: Mono) -> bool {
        let must_declare = |lease: &Lease| lease.must_declare || has_such_sessions;
        !self.is_new(now) && self.0.as_ref().is_some_and(must_declare)
    }

    /// A roll call of ours is home. It extends the lease if it has passed a majority.
    pub fn renew(
        &mut self,
        outcome: &RollOutcome,
        ending: &EndingSessions,
        mesh: &mut Mesh,
    ) -> Renewal {
        let is_fenced = self.is_fenced(mesh);
        let Some(lease) = &mut self.0 else {
            return Renewal {
                has_fencing: false,
                is_majority: true,
                has_passed_all: outcome.is_complete(),
                writers: None,
            };
        };
        let flags = outcome.call.flags;
        let writers = lease.witnesses.old_writers(outcome, mesh);
        lease.complain(outcome, mesh);
        lease.note_unfenced(outcome, mesh);
        lease.last_call = outcome.sent;
        lease.is_unsettled = !is_clear(outcome);
        lease.present = outcome.seen();
        // Nothing shows who is behind Dovecot's director, and the ring has no promise anyway.
        if outcome.has_dovecot() {
            lease.present.extend(mesh.listed().map(fingerprint));
        }
        lease.awaited = outcome.listed(Attendance::Leased).collect();
        let has_most = is_majority(count_listed(&lease.present, mesh), mesh.listed().count());
        let is_majority = !flags.cut_short
            && (has_most || lease.decides_alone)
            && lease.partner.is_passed_by(outcome);
        let is_granted = is_majority && outcome.may_get_lease && is_up_to_date(outcome, mesh);
        lease.is_backed = is_granted && outcome.serial >= lease.ring_since;
        if is_majority {
            lease.last_majority.clone_from(&lease.present);
        }
        if is_granted {
            lease.informed_until = Some(outcome.sent + LEASE);
            // The others must know of all sessions that the lease would prolong. A proxy without a lease has none,
            // and one with other backends may have ignored a move.
            let is_current = !flags.backends_differ && outcome.serial >= lease.users_told_since;
            let has_declared_all =
                flags.caller_is_ending || is_fenced || is_current && ending.is_empty();
            lease.must_declare = !has_declared_all;
            if has_declared_all {
                lease.granted = lease.granted.max(Some(outcome.sent + LEASE));
            }
            lease.note_backends(outcome, writers);
        }
        if lease.is_backed {
            lease.change_partner(mesh, |partner, mesh| partner.lease_granted(outcome, mesh));
        }
        Renewal {
            has_fencing: true,
            is_majority,
            has_passed_all: is_majority && outcome.is_complete(),
            writers,
        }
    }
}

impl Lease {
    /// The process starts. A proxy without others waits for nothing.
    pub(super) fn begin(&mut self, now: Mono) {
        self.is_backed = self.decides_alone;
        self.places_users = self.decides_alone;
        if !self.decides_alone {
            self.leftovers_until = now + RETRANSMIT;
        }
    }

    /// Whether the last roll call shows who is in the ring now.
    fn is_recent(&self, now: Mono) -> bool {
        self.decides_alone || now.duration_since(self.last_call) < RECENT
    }

    /// Lets new users be placed if a roll call shows that no proxy serves by earlier backends.
    fn note_backends(&mut self, outcome: &RollOutcome, writers: Option<OldWriters>) {
        let flags = outcome.call.flags;
        if outcome.serial < self.backends_since || flags.backends_differ {
            return;
        }
        let is_silent = self.backends_countdown.is_over(writers);
        self.places_users |= is_clear(outcome) || is_silent || flags.places_users;
    }

    /// Logs once that a roll call was cut short, or that a proxy has fencing off.
    fn complain(&mut self, outcome: &RollOutcome, mesh: &mut Mesh) {
        let flags = outcome.call.flags;
        let unfenced = (flags.unfenced && !outcome.has_dovecot()).then_some(Notice::Unfenced);
        let complaint = flags.cut_short.then_some(Notice::CannotFence).or(unfenced);
        let is_new = std::mem::replace(&mut self.complaint, complaint) != complaint;
        if let Some(notice) = complaint.filter(|_| is_new) {
            mesh.log(Event::Notice(notice));
        }
    }

    /// Notes which proxies serve without a lease. One that is absent stays what it was last.
    fn note_unfenced(&mut self, outcome: &RollOutcome, mesh: &mut Mesh) {
        let flags = outcome.call.flags;
        if flags.cut_short {
            return;
        }
        let is_unfenced = |id: &MemberId| {
            let mut entries = outcome.call.proxies.iter();
            match entries.find(|entry| entry.proxy == fingerprint(*id)) {
                Some(entry) if entry.attendance == Attendance::Dovecot => true,
                Some(entry) if entry.remark == Some(Remark::Unfenced) => true,
                Some(entry) if has_signed(entry) && (flags.has_remarks || !flags.unfenced) => false,
                _ => self.unfenced.contains(id),
            }
        };
        let unfenced: BTreeSet<MemberId> = mesh.listed().filter(is_unfenced).collect();
        let is_director = |id: &MemberId| {
            let mut entries = outcome.call.proxies.iter();
            match entries.find(|entry| entry.proxy == fingerprint(*id)) {
                Some(entry) if entry.attendance == Attendance::Dovecot => true,
                Some(entry) if has_signed(entry) => false,
                _ => self.directors.contains(id),
            }
        };
        self.directors = unfenced.iter().copied().filter(is_director).collect();
        for &added in unfenced.difference(&self.unfenced) {
            mesh.log(Event::Notice(if self.is_homing(added, mesh) {
                Notice::PromiseVoid(added)
            } else {
                Notice::DirectorHasNoLease(added)
            }));
        }
        if unfenced.is_empty() && !self.unfenced.is_empty() {
            mesh.log(Event::Notice(Notice::PromiseHolds));
        }
        self.unfenced = unfenced;
    }

    fn is_homing(&self, proxy: MemberId, mesh: &Mesh) -> bool {
        let member = mesh.members().get(proxy);
        member.is_some_and(|member| member.homing) && !self.directors.contains(&proxy)
    }
}

/// Whether a roll call has passed every proxy that may write to a backend. Sessions that are being ended count too: they
/// may be of users whom nobody knows any more.
fn is_clear(outcome: &RollOutcome) -> bool {
    let flags = outcome.call.flags;
    outcome.is_complete() && !(flags.ending_others && flags.has_holder)
}

/// Whether this proxy knows all that any proxy with a lease may know. One without a lease must have been told by
/// one with. If there is none in the ring, nobody holds moves any more, so all writes under earlier leases must be over.
fn is_up_to_date(outcome: &RollOutcome, mesh: &Mesh) -> bool {
    let flags = outcome.call.flags;
    let left = mesh.left().and_then(|id| mesh.connection(id));
    // While fencing is being switched on, nothing is promised yet.
    mesh.standing().is_handshaked()
        || flags.unfenced
        || match flags.has_holder {
            true => left.is_some_and(|peer| peer.exchange().has_replaced_backends),
            false => outcome.is_complete() && !flags.just_fenced,
        }
}
