//! The wait until a roll call shows that all proxies have ended the sessions that a change has outdated.

use std::collections::BTreeSet;
use std::time::Duration;

use super::lease::Renewal;
use super::old_writers::Countdown;
use super::outcome::RollOutcome;
use super::terms::{can_call_roll, count_listed, fingerprint};
use crate::ring::mesh::Mesh;
use crate::ring::tier::TierState;
use crate::{Mono, UserHash};
use homing_wire::ring::{Attendance, Fingerprint, MemberId};

/// How often a proxy looks whether its own sessions have ended.
pub(crate) const LOOK: Duration = Duration::from_millis(50);

/// What the state of the ring means for the barriers of tags and backends.
pub(crate) struct Situation {
    /// No roll call is possible, and none is needed: only this proxy's sessions count.
    pub has_nobody_to_ask: bool,
    /// There is nobody to ask, and this proxy's sessions have ended.
    is_done_alone: bool,
    /// A proxy that starts serves only beside a majority, and so learns what that has saved.
    pub has_fencing: bool,
    is_synced: bool,
    /// This process has taken over from a half, which knew of no switch. None can complete without it.
    is_settled_half: bool,
    /// Without fencing `move_timeout` ends the wait, as it ends a move.
    limit: Option<Duration>,
    now: Mono,
}

impl Situation {
    /// `have_sessions_ended` says whether this proxy has none left to end.
    pub fn of(tier: &TierState, have_sessions_ended: impl FnOnce() -> bool) -> Situation {
        let is_synced = tier.is_synced();
        let is_unfenced = !tier.has_fencing() && tier.is_handshaked();
        let has_nobody_to_ask = is_unfenced && is_synced && !can_call_roll(&tier.mesh);
        Situation {
            has_nobody_to_ask,
            is_done_alone: has_nobody_to_ask && have_sessions_ended(),
            has_fencing: tier.has_fencing(),
            is_synced,
            is_settled_half: tier.is_settled_half(),
            limit: is_unfenced.then(|| tier.limits().move_limit),
            now: tier.now().mono,
        }
    }
}

/// What a [`Barrier`] protects, and so which roll call clears it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A user changes its backend. Proxies that are busy with the moves of other users do not delay it.
    Move(UserHash),
    /// A tag changes sides, or a backend its address. Each proxy must once have had nothing left to end or to save.
    Switch,
    /// This proxy has joined the ring, and asks whether the others are in the middle of a switch.
    Join,
    /// An operator asks who has confirmed the commands so far. Absent proxies are reported, and not waited for.
    Receipt,
}

/// The moment of a change, from which its [`Barrier`] waits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BarrierStart {
    /// Serial of the first roll call that is sent behind the change. Earlier ones confirm nothing.
    pub first_roll_call: u64,
    pub at: Mono,
}

/// One change that waits for the other proxies.
#[derive(Debug)]
pub(crate) struct Barrier {
    rule: Rule,
    start: BarrierStart,
    deadline: Option<Mono>,
    confirmed: BTreeSet<Fingerprint>,
    countdown: Countdown,
    /// A roll call was asked for since the ring is synced.
    is_called: bool,
    /// No proxy is waited for any more.
    is_clear: bool,
}

impl Barrier {
    pub fn new(rule: Rule, start: BarrierStart, deadline: Option<Mono>) -> Barrier {
        Barrier {
            rule,
            start,
            deadline,
            confirmed: BTreeSet::new(),
            countdown: Countdown::default(),
            is_called: false,
            is_clear: false,
        }
    }

    pub fn rule(&self) -> Rule {
        self.rule
    }

    /// When this proxy learnt of the change.
    pub fn begun(&self) -> Mono {
        self.start.at
    }

    /// When the wait ends even without a confirmation. With fencing only a receipt has such a limit.
    pub fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    pub fn is_overdue(&self, now: Mono) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }

    pub fn is_clear(&self) -> bool {
        self.is_clear
    }

    /// Whether proxies that join must wait too.
    pub fn is_switching(&self) -> bool {
        self.rule == Rule::Switch && !self.is_clear
    }

    /// The listed proxies that have not confirmed the change.
    pub fn unconfirmed(&self, mesh: &Mesh) -> Vec<MemberId> {
        let is_missing = |id: &MemberId| !self.confirmed.contains(&fingerprint(*id));
        mesh.listed().filter(is_missing).collect()
    }

    /// Whether most listed proxies have confirmed the change. Any later majority then has one of them.
    pub fn has_majority(&self, mesh: &Mesh) -> bool {
        2 * count_listed(&self.confirmed, mesh) > mesh.listed().count()
    }

    /// Turns a join into a switch if the roll call reports one. The others may restart, and forget their own wait.
    pub fn adopt_switch(&mut self, outcome: &RollOutcome) {
        if outcome.call.flags.switching && !self.is_clear {
            self.rule = Rule::Switch;
        }
    }

    /// Clears a switch or a join if no roll call can or need do that. Returns whether a roll call must be urged.
    #[must_use]
    pub fn advance(&mut self, situation: &Situation) -> bool {
        self.deadline = situation.limit.map(|limit| self.begun() + limit);
        self.is_clear |= situation.is_done_alone || self.is_overdue(situation.now);
        self.is_clear |= self.rule == Rule::Join && situation.is_settled_half;
        situation.is_synced && !std::mem::replace(&mut self.is_called, true)
    }

    /// Clears a receipt where no roll call can ask. Only proxies known to be outside of the ring stay unconfirmed.
    pub fn presume_confirmed(&mut self, mesh: &Mesh) {
        let skipped = mesh.skipped();
        let members = mesh.members().iter().map(|member| member.id);
        let in_ring = members.filter(|id| !skipped.contains(id));
        self.confirmed.extend(in_ring.map(fingerprint));
        self.is_clear = true;
    }

    /// Judges a roll call of ours by the barrier's rule.
    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome, renewal: Renewal, mesh: &Mesh) {
        let flags = outcome.call.flags;
        match self.rule {
            // A ring that cannot carry a roll call will not carry the next one either.
            Rule::Move(_) if flags.cut_short && !renewal.has_fencing => self.is_clear = true,
            Rule::Receipt if flags.cut_short || outcome.has_dovecot() => {
                self.presume_confirmed(mesh)
            }
            _ if outcome.serial < self.start.first_roll_call => {}
            Rule::Move(user) => self.is_clear |= self.judge_move(user, outcome, renewal),
            Rule::Switch | Rule::Join => self.is_clear |= self.judge_switch(outcome, renewal, mesh),
            Rule::Receipt => self.is_clear = self.collect_confirmations(outcome),
        }
    }

    /// Returns whether all proxies that the roll call has passed have confirmed, in it or in an earlier one.
    fn collect_confirmations(&mut self, outcome: &RollOutcome) -> bool {
        self.confirmed.extend(outcome.listed(Attendance::Present));
        outcome.present().is_subset(&self.confirmed)
    }

    fn judge_move(&mut self, user: UserHash, outcome: &RollOutcome, renewal: Renewal) -> bool {
        let flags = outcome.call.flags;
        let is_ending = outcome.call.ending.iter().any(|hash| hash.get() == user.0);
        // A proxy that does not know the new backend has ignored the move.
        let is_safe = !renewal.has_fencing || renewal.has_passed_all && !flags.backends_differ;
        let writers = renewal.writers.map(|all| all.while_ending(is_ending));
        self.countdown.is_over(writers) || is_safe && !flags.ending_others && !is_ending
    }

    /// A join collects confirmations too, since it may become a switch.
    fn judge_switch(&mut self, outcome: &RollOutcome, renewal: Renewal, mesh: &Mesh) -> bool {
        let flags = outcome.call.flags;
        let names_nobody = outcome.call.ending.is_empty();
        let have_all_confirmed = self.collect_confirmations(outcome);
        // A proxy that cannot write its disk never confirms.
        let is_late = outcome.home.duration_since(self.begun()) >= mesh.limits().move_limit;
        let is_confirmed = have_all_confirmed || is_late && self.has_majority(mesh) && names_nobody;
        let is_safe = !renewal.has_fencing || renewal.has_passed_all && !flags.ending_others;
        let is_silent = is_confirmed && names_nobody && self.countdown.is_over(renewal.writers);
        match self.rule {
            _ if flags.cut_short => !renewal.has_fencing,
            Rule::Join => renewal.is_majority && !flags.switching,
            _ => is_safe && is_confirmed || is_silent,
        }
    }
}
