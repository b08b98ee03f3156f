//! Roll calls (docs/protocol/ring.md, roll calls).
//!
//! A roll call goes from right to right, behind every line that was sent before it. When it is home, each director that it
//! lists has followed all that the caller knew, and the caller all that those knew. Leases, held moves and receipts rest
//! on that. A proxy that has left its tier says so by a flag in its own roll calls.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::grants::Grants;
use super::old_writers::OldWriters;
use super::{ConnId, Ring, Table};
use crate::Mono;
use homing_wire::ring::{
    Attendance, Command, Fingerprint, HOMING_REMARKS, HOMING_ROLL, Hash, MAX_ROLL_DIRECTORS,
    MAX_ROLL_USERS, MemberId, Remark, RollCall, RollEntry, RollFlags,
};

/// A lease lasts this long from the sending of its roll call. A ring closes round a dead director in 8 s, plus 1.5 s for
/// each further one and a handshake. The others must not lose their leases meanwhile.
pub(super) const LEASE: u64 = 20 * Mono::SECOND;
/// The kernel of a fenced proxy may retransmit for this long after its lease.
pub const RETRANSMIT: u64 = 10 * Mono::SECOND;
/// Bytes may reach a backend for this long after a lease or a process has ended. The margin is for clocks that run at
/// different speeds, and for a write that began just before the end of the lease.
pub(super) const SILENT_AFTER: u64 = RETRANSMIT + 2 * Mono::SECOND;
/// A director counts as leased for this long after its roll call has passed.
pub(super) const FENCED_AFTER: u64 = LEASE + SILENT_AFTER;

/// Between roll calls that renew a lease, or that replace one that was lost.
const PAUSE: u64 = Mono::SECOND;
/// Between roll calls while operators wait for them.
const SHORT_PAUSE: u64 = Mono::SECOND / 8;
/// Most own roll calls that are waited for. Changes of backends cause more than one a second.
const MAX_UNDER_WAY: usize = 64;
/// A proxy counts as having left for this long after its last roll call. A new process has not left, and sends none.
const LEFT_FOR: u64 = 4 * PAUSE;

pub(super) fn fingerprint(director: MemberId) -> Fingerprint {
    Fingerprint(crc32fast::hash(&director.octets()))
}

/// Whether the roll call has passed the director of this entry.
pub(super) fn has_signed(entry: &RollEntry) -> bool {
    matches!(entry.attendance, Attendance::Present | Attendance::Busy)
}

/// A roll call of ours that is home.
#[derive(Debug)]
pub(super) struct Outcome {
    /// Counts our roll calls. The line has the lower 32 bits.
    pub serial: u64,
    pub sent: Mono,
    pub home: Mono,
    pub call: RollCall,
    /// What it says of the sessions from before it.
    pub writers: Option<OldWriters>,
}

impl Outcome {
    /// The directors that are listed in this way.
    pub fn listed(&self, as_what: Attendance) -> impl Iterator<Item = Fingerprint> {
        let listed = self.call.directors.iter();
        let listed = listed.filter(move |entry| entry.attendance == as_what);
        listed.map(|entry| entry.director)
    }

    /// The directors that the line has passed, the caller included.
    pub fn present(&self) -> BTreeSet<Fingerprint> {
        let present = self.listed(Attendance::Present);
        present.chain(self.listed(Attendance::Busy)).collect()
    }

    /// Whether the line has passed every director that may hold a lease.
    pub fn is_complete(&self) -> bool {
        !self.call.flags.cut_short && self.listed(Attendance::Leased).next().is_none()
    }
}

#[derive(Debug)]
pub(super) struct RollCalls {
    /// Serial of our next one.
    pub next: u64,
    /// Ours that are not home, the oldest first.
    under_way: VecDeque<(u64, Mono)>,
    last_sent: Mono,
    /// One is sent at the end of this input.
    pub is_urgent: bool,
    pub grants: Grants,
    /// Ours that found no other director to pass. It is home at the next tick.
    pub returned: Option<RollCall>,
    /// Those of others that wait for what they must not overtake, the newest of each.
    parked: BTreeMap<MemberId, RollCall>,
    /// Our proxy has left its tier.
    has_left: bool,
    /// Other proxies that have left, and when each said so last.
    absent: BTreeMap<MemberId, Mono>,
}

impl RollCalls {
    /// `first` should be random: lines of the process before may still be under way.
    pub fn new(first: u32) -> RollCalls {
        RollCalls {
            next: first.into(),
            under_way: VecDeque::new(),
            last_sent: Mono(0),
            is_urgent: false,
            grants: Grants::default(),
            returned: None,
            parked: BTreeMap::new(),
            has_left: false,
            absent: BTreeMap::new(),
        }
    }

    /// Our roll calls that are under way count for nothing any more.
    pub fn abandon(&mut self) {
        self.under_way.clear();
    }
}

impl Ring {
    /// The process before this one may have granted a lease to anybody.
    pub(super) fn presume_leases(&mut self) {
        let all = self.members.iter().map(|member| fingerprint(member.id));
        self.rolls.grants.presume(all, self.now.mono);
    }

    /// Our proxy has left its tier, or has joined it again.
    pub(super) fn set_has_left(&mut self, has_left: bool) {
        self.rolls.has_left = has_left;
    }

    /// The directors whose proxies have left the tier, this one included.
    pub(super) fn absent_proxies(&self) -> BTreeSet<MemberId> {
        let others = self.rolls.absent.iter();
        let others = others.filter(|(_, at)| self.now.mono.since(**at) < LEFT_FOR);
        let own = self.rolls.has_left.then(|| self.members.me());
        others.map(|(id, _)| *id).chain(own).collect()
    }

    fn note_absence(&mut self, call: &RollCall) {
        let now = self.now.mono;
        let absent = &mut self.rolls.absent;
        absent.retain(|id, at| *id != call.caller && now.since(*at) < LEFT_FOR);
        if call.flags.caller_has_left {
            absent.insert(call.caller, now);
        }
    }

    /// Whether our right can be sent a roll call.
    pub(super) fn can_call_roll(&self) -> bool {
        let right = self.right.and_then(|id| self.conns.get(id));
        right.is_some_and(|conn| conn.homing >= HOMING_ROLL)
    }

    /// When our next roll call is due; `None`: nobody needs one, or there is no way.
    pub(super) fn next_roll_call(&self) -> Option<Mono> {
        let is_awaited = !self.receipts.is_empty() || self.switches.awaits_roll_call();
        let pause = match is_awaited && self.rolls.under_way.is_empty() {
            true => SHORT_PAUSE,
            false => PAUSE,
        };
        let is_needed =
            is_awaited || !self.held.is_empty() || self.lease.is_some() || self.rolls.has_left;
        let has_way = self.can_call_roll() || self.lease.is_some() && self.right.is_some();
        (is_needed && has_way).then(|| self.rolls.last_sent.after(pause))
    }

    /// The end of every input.
    pub(super) fn call_roll<T: Table>(&mut self, table: &mut T) {
        self.release_roll_calls(table);
        let (now, is_urgent) = (self.now.mono, std::mem::take(&mut self.rolls.is_urgent));
        let is_due = self
            .next_roll_call()
            .is_some_and(|at| is_urgent || at <= now);
        if !is_due {
            return;
        }
        let caller_is_ending = self.declares_ending(table);
        let rolls = &mut self.rolls;
        let serial = rolls.next;
        (rolls.next, rolls.last_sent) = (serial + 1, now);
        if rolls.under_way.len() == MAX_UNDER_WAY {
            rolls.under_way.pop_front();
        }
        rolls.under_way.push_back((serial, now));
        let call = RollCall {
            caller: self.members.me(),
            number: serial as u32,
            hosts_hash: self.director.backends().hosts_hash(),
            flags: RollFlags {
                caller_has_left: self.rolls.has_left,
                has_remarks: self.lease.is_some(),
                caller_is_ending,
                ..RollFlags::default()
            },
            directors: Vec::new(),
            ending: Vec::new(),
            detour: None,
        };
        self.pass_on_roll_call(call);
    }

    /// Sends a roll call to the right, or round it if that director is too old.
    fn pass_on_roll_call(&mut self, call: RollCall) {
        match self.right.filter(|_| self.can_call_roll()) {
            Some(right) => self.send_roll_call(right, call),
            None => self.begin_detour(call),
        }
    }

    /// Sends a roll call in the form that the peer can read.
    pub(super) fn send_roll_call(&mut self, id: ConnId, call: RollCall) {
        let call = match self.knows_remarks(id) {
            true => call,
            false => call.without_remarks(),
        };
        self.send(id, &Command::Roll(call));
    }

    /// Whether the peer reads the remarks and the detour of a roll call.
    pub(super) fn knows_remarks(&self, id: ConnId) -> bool {
        let conn = self.conns.get(id);
        conn.is_some_and(|conn| conn.homing >= HOMING_REMARKS)
    }

    /// ROLL.
    pub(super) fn roll_call_received<T: Table>(
        &mut self,
        id: ConnId,
        call: &RollCall,
        table: &mut T,
    ) {
        let from = match call.flags.cut_short || call.detour.is_some() {
            true => self.right,
            false => self.left,
        };
        if from != Some(id) || self.members.get(call.caller).is_none_or(|it| it.removed) {
            return;
        }
        let Some(call) = self.follow_detour(call.clone()) else {
            return;
        };
        match call.caller == self.members.me() {
            true => self.roll_call_is_home(call, table),
            false => self.take_roll_call(call),
        }
    }

    /// A roll call of another director has arrived.
    fn take_roll_call(&mut self, mut call: RollCall) {
        if !call.flags.cut_short {
            self.note_absence(&call);
        }
        let me = fingerprint(self.members.me());
        let is_me = |entry: &RollEntry| entry.director == me && has_signed(entry);
        // So a line whose caller has gone does not go round for ever, in either direction.
        match (call.flags.cut_short, call.directors.iter().position(is_me)) {
            (false, None) => drop(self.rolls.parked.insert(call.caller, call)),
            (true, Some(at)) => {
                call.directors.remove(at);
                self.send_back(call);
            }
            (false, Some(_)) | (true, None) => {}
        }
    }

    fn send_back(&mut self, mut call: RollCall) {
        call.flags.cut_short = true;
        if let Some(left) = self.left {
            self.send_roll_call(left, call);
        }
    }

    /// Passes on the roll calls of others. Like SYNC they come behind all users that were placed by older backends.
    fn release_roll_calls<T: Table>(&mut self, table: &mut T) {
        if self.right.is_none() {
            return self.rolls.parked.clear();
        }
        if self.right_for_syncs(table).is_none() {
            return;
        }
        for call in std::mem::take(&mut self.rolls.parked).into_values() {
            let mut signed = call.clone();
            let has_way = self.can_call_roll() || call.flags.has_remarks;
            if has_way && self.sign(&mut signed, table) {
                self.rolls.grants.grant(&call, self.now.mono);
                self.pass_on_roll_call(signed);
            } else {
                self.send_back(call);
            }
        }
    }

    /// Adds what this director has to say. `false`: the line has no room for it.
    fn sign<T: Table>(&mut self, call: &mut RollCall, table: &mut T) -> bool {
        let (now, me) = (self.now.mono, fingerprint(self.members.me()));
        let (users, has_others) = self.sessions_being_ended(table);
        let attendance = match users.is_empty() && !has_others && !self.has_unsaved_switch() {
            true => Attendance::Present,
            false => Attendance::Busy,
        };
        let own = RollEntry {
            director: me,
            attendance,
            remark: self.own_remark(),
        };
        self.rolls.grants.sign(call, own, now);
        call.ending.extend(users);
        call.ending.sort_unstable();
        call.ending.dedup();
        let has_unlisted = has_others || call.ending.len() > MAX_ROLL_USERS;
        call.flags.ending_others |= has_unlisted;
        call.flags.has_lasting_sessions |= has_unlisted;
        call.ending.truncate(MAX_ROLL_USERS);
        call.flags.backends_differ |= call.hosts_hash != self.director.backends().hosts_hash();
        call.flags.switching |= self.switches.is_under_way();
        self.sign_for_lease(&mut call.flags);
        call.directors.len() <= MAX_ROLL_DIRECTORS
    }

    fn own_remark(&self) -> Option<Remark> {
        let now = self.now.mono;
        let Some(lease) = &self.lease else {
            return Some(Remark::Unfenced);
        };
        if lease.is_new(now) {
            return Some(Remark::New);
        }
        (!self.rolls.grants.are_complete(now)).then_some(Remark::Restarted)
    }

    /// The users whose sessions this director is still ending, and whether it ends some whose users it does not know.
    pub(super) fn sessions_being_ended<T: Table>(&self, table: &mut T) -> (Vec<Hash>, bool) {
        let kicked = self.moves.iter().filter(|it| it.state.has_kick());
        let users = kicked.map(|it| it.key.hash).chain(table.ending());
        let users = users.filter_map(|hash| Hash::new(hash.0));
        let has_others = self.requests.is_kicking() || self.switches.has_sessions();
        (users.collect(), has_others)
    }

    pub(super) fn roll_call_is_home<T: Table>(&mut self, mut call: RollCall, table: &mut T) {
        let under_way = &mut self.rolls.under_way;
        let Some(at) = under_way.iter().position(|it| it.0 as u32 == call.number) else {
            return;
        };
        let (serial, sent) = under_way[at];
        under_way.drain(..=at);
        self.sign(&mut call, table);
        let mut outcome = Outcome {
            serial,
            sent,
            home: self.now.mono,
            call,
            writers: None,
        };
        outcome.writers = self.old_writers(&outcome);
        let is_majority = self.renew_lease(&outcome, table);
        self.release_moves(&outcome, is_majority, table);
        self.note_receipts(&outcome);
        self.note_switches(&outcome, is_majority);
    }
}
