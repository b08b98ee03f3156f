//! Roll calls (docs/protocol/ring-extensions.md, roll calls).
//!
//! A roll call goes from right to right, behind every line that was sent before it. When it is home, each proxy that it
//! lists has followed all that the caller knew, and the caller all that those knew. Leases, held moves and receipts rest
//! on that. A proxy that has left its tier says so by a flag in its own roll calls.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::detour;
use super::grants::Grants;
use super::outcome::{EndingSessions, RollOutcome, has_signed};
use super::terms::{SILENT_AFTER, can_call_roll, fingerprint, guest_fingerprint};
use crate::Mono;
use crate::ring::driver::{ConnId, Table};
use crate::ring::mesh::Mesh;
use crate::ring::moves::UserMoves;
use crate::ring::tier::TierState;
use crate::ring::voters::Votes;
use homing_wire::ring::{
    Attendance, Command, Fingerprint, MAX_ROLL_PROXIES, MAX_ROLL_USERS, MemberId, Remark, RollCall,
    RollEntry, RollFlags,
};

/// The pause between roll calls that renew a lease, or that replace one that was lost.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause between roll calls while operators wait for them.
const SHORT_PAUSE: Duration = Duration::from_millis(125);
/// The pause between roll calls while fencing holds moves. A proxy in a crash loop loses or spoils many of them, and a
/// move's countdown needs a good one to begin, and another to end.
pub(crate) const HOLD_PAUSE: Duration = Duration::from_millis(250);
/// A proxy counts as having left for this long after its last roll call. A new process has not left, and sends none.
const LEFT_FOR: Duration = PAUSE.saturating_mul(4);

/// Sends this proxy's roll calls, and signs those of the others.
#[derive(Debug, Default)]
pub(crate) struct RollCalls {
    last_sent: Mono,
    grants: Grants,
    /// Ours that found no other proxy to pass. It is home at the next tick.
    returned: Option<RollCall>,
    /// The roll calls of other proxies that wait for what they must not overtake, the newest of each.
    parked: BTreeMap<MemberId, RollCall>,
    /// This proxy has left its tier.
    has_left: bool,
    /// Other proxies that have left, and when each said so last.
    absent: BTreeMap<MemberId, Mono>,
}

impl RollCalls {
    /// The leases that this proxy has granted.
    pub fn grants_mut(&mut self) -> &mut Grants {
        &mut self.grants
    }

    /// The process before this one may have granted a lease to anybody.
    pub fn presume_leases(&mut self, mesh: &Mesh) {
        let all = mesh.members().iter().map(|member| fingerprint(member.id));
        self.grants.presume(all, mesh.now().mono);
    }

    /// This process takes the vote of another one, which may have granted a lease to anybody until now.
    pub fn presume_earlier_grants(&mut self, mesh: &Mesh) {
        let all = mesh.listed().map(fingerprint);
        self.grants.presume_others(all, mesh.now().mono);
    }

    /// This proxy has left its tier, or has joined it again.
    pub fn set_has_left(&mut self, has_left: bool) {
        self.has_left = has_left;
    }

    /// The proxies that have left the tier, this one included.
    pub fn absent_proxies(&self, mesh: &Mesh) -> BTreeSet<MemberId> {
        let now = mesh.now().mono;
        let others = self
            .absent
            .iter()
            .filter(|(_, at)| now.duration_since(**at) < LEFT_FOR);
        let own = self.has_left.then(|| mesh.me());
        others.map(|(id, _)| *id).chain(own).collect()
    }

    /// When a roll call is sent or comes home by itself. `is_wanted`: operators wait for one.
    pub fn next_deadline(
        &self,
        is_wanted: bool,
        moves: &UserMoves,
        tier: &TierState,
    ) -> Option<Mono> {
        match self.returned {
            Some(_) => Some(tier.now().mono),
            None => self.next_call(is_wanted, moves, tier),
        }
    }

    /// When our next roll call is due. `None`: nobody needs one, or there is no way.
    fn next_call(&self, is_wanted: bool, moves: &UserMoves, tier: &TierState) -> Option<Mono> {
        let is_awaited = is_wanted || tier.awaits_roll_call();
        let is_needed = is_awaited
            || moves.held() > 0
            || tier.leases().needs_roll_calls(&tier.mesh)
            || self.has_left;
        // They show who is in a ring of names, and by which process.
        let is_needed = is_needed || tier.mesh.is_named();
        let pause = if is_awaited && tier.questions.roll_calls.is_empty() {
            SHORT_PAUSE
        } else if tier.has_fencing() && moves.held() > 0 {
            HOLD_PAUSE
        } else {
            PAUSE
        };
        (is_needed && has_way(tier)).then(|| self.last_sent + pause)
    }

    /// Sends a roll call of ours if one is due. `is_wanted`: operators wait for one.
    pub fn call<T: Table>(
        &mut self,
        is_wanted: bool,
        moves: &UserMoves,
        votes: &Votes,
        tier: &mut TierState,
        table: &mut T,
    ) {
        let now = tier.now().mono;
        let is_urgent = tier.questions.take_roll_call_urgency();
        let is_due = match self.next_call(is_wanted, moves, tier) {
            Some(at) => is_urgent || at <= now,
            None => is_urgent && tier.has_fencing() && has_way(tier),
        };
        if !is_due {
            return;
        }
        let has_untold_users = tier.mesh.caught_up_right(table).is_none();
        let is_ending = tier.has_fencing() && !moves.ending_sessions(tier, table).is_empty();
        self.last_sent = now;
        let number = tier.open_roll_call(has_untold_users);
        let flags = RollFlags {
            caller_has_left: self.has_left,
            has_remarks: tier.has_fencing(),
            caller_is_ending: tier
                .leases()
                .declares_ending(is_ending || has_untold_users, now),
            ..RollFlags::default()
        };
        let call = new_call(number, flags, votes, tier);
        if tier.mesh.right().is_some() {
            self.pass_on(call, &mut tier.mesh);
        } else {
            self.returned = Some(call);
        }
    }

    /// Sends a roll call to the right, or round it if that is Dovecot's director.
    fn pass_on(&mut self, call: RollCall, mesh: &mut Mesh) {
        if let Some(right) = mesh.right().filter(|_| can_call_roll(mesh)) {
            mesh.send(right, &Command::Roll(call));
        } else if let Some(call) = detour::begin(call, mesh).filter(|call| call.caller == mesh.me())
        {
            self.returned = Some(call);
        }
    }

    /// A roll call of ours goes nowhere between two Dovecots, or if this proxy decides alone. It counts at a tick, as if
    /// it had come over a connection: what follows from it is then settled like any input.
    pub fn take_returned(&mut self) -> Option<RollCall> {
        self.returned.take()
    }

    /// Handles a received ROLL line. Returns it if it is ours, and home.
    pub fn received(&mut self, id: ConnId, call: &RollCall, mesh: &mut Mesh) -> Option<RollCall> {
        let from = match call.flags.cut_short || call.detour.is_some() {
            true => mesh.right(),
            false => mesh.left(),
        };
        if from != Some(id) || !is_of_known_caller(call, mesh) {
            return None;
        }
        let mut call = detour::follow(call.clone(), mesh)?;
        if call.caller == mesh.me() {
            return Some(call);
        }
        let me = [fingerprint(mesh.me()), guest_fingerprint(mesh)];
        let is_me = |entry: &RollEntry| me.contains(&entry.proxy) && has_signed(entry);
        let signed_at = call.proxies.iter().position(is_me);
        // So a line whose caller has gone does not go round for ever, in either direction.
        if !call.flags.cut_short {
            self.note_absence(&call, mesh.now().mono);
            if signed_at.is_none() {
                self.parked.insert(call.caller, call);
            }
        } else if let Some(at) = signed_at {
            call.proxies.remove(at);
            send_back(call, mesh);
        }
        None
    }

    fn note_absence(&mut self, call: &RollCall, now: Mono) {
        self.absent
            .retain(|id, at| *id != call.caller && now.duration_since(*at) < LEFT_FOR);
        if call.flags.caller_has_left {
            self.absent.insert(call.caller, now);
        }
    }

    /// Signs the roll calls of others, and passes them on. Like SYNC they come behind all users that were placed by older
    /// backends.
    pub fn release_parked<T: Table>(
        &mut self,
        moves: &UserMoves,
        votes: &Votes,
        tier: &mut TierState,
        table: &mut T,
    ) {
        if tier.mesh.right().is_none() {
            return self.parked.clear();
        }
        if tier.mesh.caught_up_right(table).is_none() {
            return;
        }
        for call in std::mem::take(&mut self.parked).into_values() {
            let mut signed = call.clone();
            let has_way = can_call_roll(&tier.mesh) || call.flags.has_remarks;
            if has_way
                && self.sign(
                    &mut signed,
                    &moves.ending_sessions(tier, table),
                    votes,
                    tier,
                )
            {
                self.grants.grant(&call, tier.now().mono);
                self.pass_on(signed, &mut tier.mesh);
            } else {
                send_back(call, &mut tier.mesh);
            }
        }
    }

    /// Signs a roll call of ours that is home. `None`: it is not waited for, or outdated.
    pub fn close(
        &mut self,
        mut call: RollCall,
        ending: &EndingSessions,
        votes: &Votes,
        tier: &mut TierState,
    ) -> Option<RollOutcome> {
        let question = tier.questions.close_roll_call(call.number)?;
        // One grant of an extended lease may have expired before the line came by, and the next one followed behind it.
        if tier.has_fencing() && tier.now().mono.duration_since(question.sent) >= SILENT_AFTER {
            return None;
        }
        self.sign(&mut call, ending, votes, tier);
        detour::drop_presumed_leases(&mut call);
        self.grants.note_listed(&call, tier.now().mono);
        Some(RollOutcome {
            serial: question.serial,
            sent: question.sent,
            home: tier.now().mono,
            may_get_lease: votes.may_get_lease(&call, &tier.mesh),
            call,
        })
    }

    /// Adds what this proxy has to say. Returns false if the line has no room for it.
    fn sign(
        &mut self,
        call: &mut RollCall,
        ending: &EndingSessions,
        votes: &Votes,
        tier: &TierState,
    ) -> bool {
        let own = RollEntry {
            proxy: match tier.leases().may_grant(call.caller, &tier.mesh) {
                true => signature(call, votes, &tier.mesh),
                false => guest_fingerprint(&tier.mesh),
            },
            attendance: match ending.is_empty() && !tier.switches().has_unsaved(tier.records()) {
                true => Attendance::Present,
                false => Attendance::Busy,
            },
            remark: self.own_remark(tier),
        };
        let now = tier.now().mono;
        self.grants.sign(call, own, now);
        if call.voters.is_some() {
            for (proxy, wait) in votes.predecessors(now) {
                self.grants.list_predecessor(proxy, wait, call, now);
            }
        }
        call.ending.extend(&ending.users);
        call.ending.sort_unstable();
        call.ending.dedup();
        let has_unlisted = ending.has_others || call.ending.len() > MAX_ROLL_USERS;
        call.flags.ending_others |= has_unlisted;
        call.flags.has_lasting_sessions |= has_unlisted;
        call.ending.truncate(MAX_ROLL_USERS);
        call.flags.backends_differ |= call.hosts_hash != tier.backends().hosts_hash();
        call.flags.switching |= tier.switches().is_under_way() || tier.locators().is_under_way();
        call.flags.has_partner |= tier.leases().confirms_partner(call.caller, &tier.mesh);
        tier.leases().sign(&mut call.flags, &tier.mesh);
        call.proxies.len() <= MAX_ROLL_PROXIES
    }

    fn own_remark(&self, tier: &TierState) -> Option<Remark> {
        let now = tier.now().mono;
        if !tier.has_fencing() {
            Some(Remark::Unfenced)
        } else if tier.leases().is_new(now) {
            Some(Remark::New)
        } else {
            (!self.grants.are_complete(now)).then_some(Remark::Restarted)
        }
    }
}

/// Whether a roll call of ours can come home.
fn has_way(tier: &TierState) -> bool {
    can_call_roll(&tier.mesh)
        || tier.has_fencing() && tier.mesh.right().is_some()
        || tier.leases().decides_alone()
}

/// A roll call of ours that nobody has signed. The only proxy of a list needs no vote.
pub(super) fn new_call(number: u32, flags: RollFlags, votes: &Votes, tier: &TierState) -> RollCall {
    let is_named = tier.mesh.is_named();
    RollCall {
        caller: tier.mesh.me(),
        number,
        hosts_hash: tier.backends().hosts_hash(),
        flags,
        proxies: Vec::new(),
        ending: Vec::new(),
        detour: None,
        process: is_named.then(|| tier.mesh.token()),
        voters: votes.are_needed(tier).then(|| votes.version()),
    }
}

/// Whether the caller is listed, and is no other process under our name. Notes the process of a named caller.
pub(super) fn is_of_known_caller(call: &RollCall, mesh: &mut Mesh) -> bool {
    if !mesh.is_listed(call.caller) {
        return false;
    }
    if let Some(token) = call.process {
        if call.caller == mesh.me() && token != mesh.token() {
            return false;
        }
        mesh.note_caller(call.caller, token);
    }
    true
}

/// What stands for this process in a roll call.
pub(super) fn signature(call: &RollCall, votes: &Votes, mesh: &Mesh) -> Fingerprint {
    if votes.counts_in(call, mesh) {
        fingerprint(mesh.me())
    } else {
        guest_fingerprint(mesh)
    }
}

/// A roll call cannot go on, and returns to its caller from left to left.
fn send_back(mut call: RollCall, mesh: &mut Mesh) {
    call.flags.cut_short = true;
    if let Some(left) = mesh.left() {
        mesh.send(left, &Command::Roll(call));
    }
}
