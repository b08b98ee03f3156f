//! What is remembered of one proxy.

use std::collections::VecDeque;
use std::net::SocketAddr;

use super::{BACK_OFF, SECOND, SHORT_LIVED};
use crate::stamp::CoarseStamp;
use crate::{Mono, Wall};
use homing_wire::ring::{MemberId, Sync};

/// Pause before a Homing proxy that could not be reached is dialled again; it doubles with every
/// attempt up to the second value.
const HOMING_BACK_OFF: u64 = SECOND;
const HOMING_BACK_OFF_MAX: u64 = 4 * SECOND;
/// The most that is added to the pause before a dial. The amount is different for every pair of proxies: those that
/// lost the same one do not all come at the same moment.
const JITTER: u64 = SECOND;
/// Pause before the best right is dialled again while another one has its place.
const PREFERRED_PAUSE: u64 = 30 * SECOND;
/// Pause before the best right is dialled again if it was lost a moment ago: most are being restarted. A Dovecot that
/// is connected to by two others at once may not send the farther one away, and then the ring is open until that one
/// dials the nearer one.
const RESTART_PAUSE: u64 = 5 * SECOND;
/// Failures after which it counts as down, and not as being restarted.
const RESTARTS: u32 = 2;

/// Most copies of one USER-WEAK that are passed on. A healthy ring shows every proxy two, one
/// from each side; a line whose issuer has left would otherwise go round for ever.
const WEAK_COPIES: u8 = 4;

/// USER-WEAK lines of one proxy whose copies are counted; those are all that it can have under
/// way at one time, unless thousands of users come near their end in one second.
const WEAK_LINES: usize = 4096;

/// The number of a proxy's latest joins of which copies may still be under way.
const JOINS: usize = 16;

/// Most DIRECTOR lines about one proxy that are passed on in [`NAMED_PERIOD`]: two copies of each
/// come, one from each side. Only the proxy that is named stops them; while it has no connection
/// they would go round for ever, and where there are more than two connections, multiply.
///
/// A ring of ten that comes together, with a member that is started again at once, needs more than eight. A proxy that
/// misses the line takes what the member says for old news for up to two minutes.
const NAMED_LINES: u8 = 64;
const NAMED_PERIOD: u64 = 10 * SECOND;

/// One proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The proxy's id.
    pub id: MemberId,
    /// Where the proxy's ring listener is now. Unless it is named, its own connections come from the same host.
    pub(super) locator: SocketAddr,
    /// Highest sequence number taken from it; of this proxy, the last one given out.
    pub last_seq: u32,
    /// Which of the 64 numbers before it were here: the lowest bit is the one just before.
    earlier: u64,
    /// Round of the proxy's last SYNC.
    pub last_sync_seq: u32,
    /// The proxy's clock in its last SYNC.
    pub last_sync_time: u64,
    /// How many copies of that SYNC came.
    pub last_sync_count: u32,
    /// Highest round of any SYNC of it, also before it has started again: its clock is in the numbers.
    highest_sync_seq: u32,
    /// The hosts hash of its last SYNC that was not ours; 0: they agreed.
    pub desynced_hosts_hash: u32,
    /// [`crate::backends::Backends::changes`] when a SYNC of it last had our hosts hash.
    pub agreed: u64,
    /// When the proxy was last seen in our ring, by such a SYNC or by a PONG. It knows the commands until then.
    pub last_contact: Wall,
    /// By how many seconds its clock was ahead of ours at the last measurement. `None`: there was none.
    pub clock_lead: Option<i64>,
    /// The proxy's newest SYNC that could not be forwarded, as there is no right.
    pub parked: Option<Sync>,
    /// The proxy is being removed from the ring.
    pub removed: bool,
    /// When the proxy was dialled last.
    pub last_dialled: Option<Mono>,
    /// The proxy was dialled, or could not be reached, in the present search for a right
    /// ([`super::Members::begin_search`]).
    pub(super) tried: bool,
    /// The member is a Homing proxy, as far as we know: it was one when it said VERSION last. One that has
    /// not said it to us is taken for one while all that have are.
    pub homing: bool,
    /// The proxy has said VERSION to us.
    pub(super) met: bool,
    /// When the proxy could not be reached.
    network_failure: Option<Mono>,
    /// How often in a row.
    failures: u32,
    /// Spreads attempts of several proxies in time.
    jitter: u64,
    /// When the proxy sent garbage.
    protocol_failure: Option<Mono>,
    /// Copies of its USER-WEAK lines that were passed on, in order of their numbers.
    weak: VecDeque<(u32, u8)>,
    /// The last times that it joined a proxy, the newest first, by its own numbers.
    joined: VecDeque<u32>,
    /// The proxy's last questions about quiet sessions, the newest first.
    asked: VecDeque<u32>,
    /// Number of the last order of its operators that we know of.
    ordered: u32,
    /// Since when DIRECTOR lines that name it are counted, and how many were passed on.
    named: Option<(Mono, u8)>,
    rejection: Option<(Rejection, Mono)>,
}

/// Why a proxy that answers does not become a neighbour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The proxy has proved who it is, and does not list us or rejects our certificate.
    RefusesUs,
    /// The proxy has not proved who it is: its secret is another one, its certificate is invalid, or it knows no names.
    Unauthenticated,
    /// The proxy runs a release that cannot be in this ring.
    TooOld,
}

impl Member {
    /// A proxy of whom nothing is known.
    pub fn new(id: MemberId) -> Member {
        Member {
            id,
            locator: id.default_locator(),
            last_seq: 0,
            earlier: 0,
            last_sync_seq: 0,
            last_sync_time: 0,
            last_sync_count: 0,
            highest_sync_seq: 0,
            desynced_hosts_hash: 0,
            agreed: 0,
            last_contact: Wall(0),
            clock_lead: None,
            parked: None,
            removed: false,
            last_dialled: None,
            tried: false,
            homing: true,
            met: false,
            network_failure: None,
            failures: 0,
            jitter: 0,
            protocol_failure: None,
            weak: VecDeque::new(),
            joined: VecDeque::new(),
            asked: VecDeque::new(),
            ordered: 0,
            named: None,
            rejection: None,
        }
    }

    /// How our last dial of it was rejected, and when. `None`: a handshake has succeeded since, or it was not there.
    pub fn rejection(&self) -> Option<(Rejection, Mono)> {
        self.rejection
    }

    /// Sets or clears [`Member::rejection`].
    pub fn set_rejection(&mut self, rejection: Option<(Rejection, Mono)>) {
        self.rejection = rejection;
    }

    /// Records that the proxy's next command has come, with this number.
    pub(super) fn take_next(&mut self, seq: u32) {
        let ahead = seq - self.last_seq;
        // The numbers that are left out have not been here, also those before the first one after a start: what was under
        // way then may still come.
        let before = (u128::from(self.earlier) << 1) | 1;
        self.earlier = before.checked_shl(ahead - 1).unwrap_or(0) as u64;
        self.last_seq = seq;
    }

    /// Takes a number below the last one; `false`: it was here, or is too old.
    pub(super) fn take_overtaken(&mut self, seq: u32) -> bool {
        let behind = self.last_seq - seq;
        let bit = behind.checked_sub(1).and_then(|at| 1_u64.checked_shl(at));
        let is_new = bit.is_some_and(|bit| self.earlier & bit == 0);
        self.earlier |= bit.unwrap_or(0);
        is_new
    }

    /// The numbers of its commands are not known any more.
    pub(super) fn forget_commands(&mut self) {
        self.last_seq = 0;
        self.earlier = 0;
    }

    pub(super) fn restarted(&mut self) {
        self.forget_commands();
        self.last_sync_seq = 0;
        self.last_sync_time = 0;
        self.last_sync_count = 0;
        // Each new connection looks like a restart, and must not make the next command look like a crossing one. After
        // a real restart the stamps of a Homing proxy show which lines are outdated.
        if !self.homing {
            self.agreed = 0;
        }
        self.weak.clear();
    }

    /// A SYNC of it is here.
    pub(super) fn heard_sync(&mut self, seq: u32) {
        self.highest_sync_seq = self.highest_sync_seq.max(seq);
    }

    /// Whether it has both neighbours again that it did not have in this round of it.
    pub fn is_closed_since(&self, round: u32) -> bool {
        self.highest_sync_seq > round
    }

    /// Records that the proxy could not be connected to.
    pub fn network_failed(&mut self, now: Mono) {
        self.network_failure = Some(now);
        self.failures = self.failures.saturating_add(1);
    }

    /// What is different from proxy to proxy, at random.
    pub(super) fn set_jitter(&mut self, seed: u64) {
        self.jitter = seed % JITTER;
    }

    /// How long it is left alone after it could not be reached. A Dovecot director does the same to
    /// us, and counts on it; one of ours is soon tried again, since nothing is lost by that.
    fn back_off(&self) -> u64 {
        if !self.homing {
            return BACK_OFF;
        }
        let doubled = HOMING_BACK_OFF << self.failures.saturating_sub(1).min(8);
        doubled.min(HOMING_BACK_OFF_MAX) + self.jitter
    }

    /// When it is dialled again although there is another right.
    pub fn try_again_at(&self, now: Mono) -> Mono {
        if self.homing {
            return now.after(self.back_off());
        }
        let is_restarting = (1..=RESTARTS).contains(&self.failures);
        now.after(match is_restarting {
            true => RESTART_PAUSE,
            false => PREFERRED_PAUSE,
        })
    }

    /// When it last could not be reached, or sent garbage, as far as that still counts.
    pub fn last_failed(&self) -> Option<Mono> {
        self.network_failure.max(self.protocol_failure)
    }

    /// When it may be dialled again, if it may not be now.
    pub(super) fn dialled_from(&self) -> Option<Mono> {
        let network = self.network_failure.map(|at| at.after(self.back_off()));
        let protocol = self.protocol_failure.map(|at| at.after(BACK_OFF));
        network.max(protocol)
    }

    /// Records that the proxy sent garbage.
    pub fn protocol_failed(&mut self, now: Mono) {
        self.protocol_failure = Some(now);
    }

    /// A connection to it ended by itself: by EOF, a read error, or a timeout. That is a failure if
    /// it was established for less than 40 s, or never.
    pub fn connection_lost(&mut self, established: Option<Mono>, now: Mono) {
        self.tried |= established.is_none();
        if established.is_none_or(|since| now.since(since) < SHORT_LIVED) {
            self.network_failed(now);
        }
    }

    /// Records that the proxy is there, and forgets that it could not be reached.
    pub fn reached(&mut self) {
        self.network_failure = None;
        self.failures = 0;
        self.tried = false;
    }

    /// Records that the proxy is being dialled, with the result still unknown.
    pub fn dialled(&mut self, now: Mono) {
        self.network_failure = None;
        self.last_dialled = Some(now);
        self.tried = true;
    }

    pub(super) fn forgive(&mut self) {
        self.network_failure = None;
        self.protocol_failure = None;
        self.tried = false;
    }

    /// Whether the proxy sent garbage less than a minute ago.
    pub fn sent_garbage_lately(&self, now: Mono) -> bool {
        is_recent(self.protocol_failure, now)
    }

    /// Whether the proxy may be dialled.
    pub fn may_be_dialled(&self, now: Mono) -> bool {
        !self.removed && self.dialled_from().is_none_or(|from| from <= now)
    }

    /// Records that the proxy has joined another, with this number; `false`: that is known. Numbers are only compared,
    /// so that a clock may be set back.
    pub fn has_joined(&mut self, number: u32) -> bool {
        is_new(number, &mut self.joined)
    }

    /// Records that the proxy asks who is quiet, with this number; `false`: the question was here before.
    pub fn has_asked(&mut self, number: u32) -> bool {
        is_new(number, &mut self.asked)
    }

    /// An operator has given it a command, with this number; `false`: that is known.
    pub fn has_ordered(&mut self, number: u32) -> bool {
        let is_new = number > self.ordered;
        self.ordered = self.ordered.max(number);
        is_new
    }

    /// The number of its next command. The clock is in it: a process that starts again goes on above the one before.
    pub fn next_ordered(&mut self, now: Wall) -> u32 {
        self.ordered = CoarseStamp::after(self.ordered.into(), now).to_u32();
        self.ordered
    }

    /// When the proxy joined last.
    pub fn joined(&self) -> Option<u32> {
        self.joined.front().copied()
    }

    /// Whether a DIRECTOR line that names it may be passed on.
    pub fn pass_name(&mut self, now: Mono) -> bool {
        let (since, lines) = self
            .named
            .filter(|(since, _)| now.since(*since) < NAMED_PERIOD)
            .unwrap_or((now, 0));
        self.named = Some((since, lines.saturating_add(1)));
        lines < NAMED_LINES
    }

    /// Whether a USER-WEAK line of this proxy may be passed on once more.
    pub fn pass_weak(&mut self, seq: u32) -> bool {
        match self.weak.binary_search_by_key(&seq, |line| line.0) {
            Ok(at) => {
                let copies = &mut self.weak[at].1;
                *copies = copies.saturating_add(1);
                *copies <= WEAK_COPIES
            }
            // Older than all that are counted, and there are too many to count.
            Err(0) if self.weak.len() == WEAK_LINES => false,
            Err(at) => {
                self.weak.insert(at, (seq, 1));
                if self.weak.len() > WEAK_LINES {
                    self.weak.pop_front();
                }
                true
            }
        }
    }
}

/// Notes a number among the last ones; `false`: it is there.
fn is_new(number: u32, last: &mut VecDeque<u32>) -> bool {
    let is_new = !last.contains(&number);
    if is_new {
        last.truncate(JOINS - 1);
        last.push_front(number);
    }
    is_new
}

fn is_recent(stamp: Option<Mono>, now: Mono) -> bool {
    stamp.is_some_and(|stamp| now.since(stamp) < BACK_OFF)
}
