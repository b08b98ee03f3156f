//! The wait until all proxies have ended the sessions that a change of many users has outdated.

use std::collections::BTreeSet;
use std::time::Duration;

use super::lease::Renewal;
use super::old_writers::Countdown;
use super::outcome::RollOutcome;
use super::terms::{can_call_roll, count_listed};
use crate::Mono;
use crate::ring::mesh::Mesh;
use crate::ring::tier::TierState;
use homing_wire::ring::{Attendance, Fingerprint};

/// How often a proxy looks whether its own sessions have ended.
pub(crate) const LOOK: Duration = Duration::from_millis(50);

/// What the state of the ring means for each [`Confirmation`].
pub(crate) struct Situation {
    /// No roll call is possible, and none is needed: only this proxy's sessions count.
    pub has_nobody_to_ask: bool,
    /// So it is, and they have ended.
    is_done_alone: bool,
    is_synced: bool,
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
            is_synced,
            limit: is_unfenced.then(|| tier.limits().move_limit),
            now: tier.now().mono,
        }
    }
}

/// One such wait: for a tag that changes sides, or for a backend that changes its address.
#[derive(Debug)]
pub(crate) struct Confirmation {
    /// False: this proxy has only joined the ring, and asks whether the others are waiting.
    pub is_known: bool,
    pub begun: Mono,
    /// A roll call was asked for since the ring is synced.
    is_called: bool,
    /// No proxy is waited for any more.
    pub is_clear: bool,
    /// Serial of the first roll call that was sent behind the change.
    since: u64,
    confirmed: BTreeSet<Fingerprint>,
    countdown: Countdown,
}

impl Confirmation {
    pub fn new(is_known: bool, first_roll_call: u64, now: Mono) -> Confirmation {
        Confirmation {
            is_known,
            begun: now,
            is_called: false,
            is_clear: false,
            since: first_roll_call,
            confirmed: BTreeSet::new(),
            countdown: Countdown::default(),
        }
    }

    /// Whether proxies that join must wait too.
    pub fn is_under_way(&self) -> bool {
        self.is_known && !self.is_clear
    }

    /// Ends the wait if no roll call can or need do that. Returns whether a roll call must be urged.
    #[must_use]
    pub fn advance(&mut self, situation: &Situation) -> bool {
        let is_late = self.end(situation).is_some_and(|end| end <= situation.now);
        self.is_clear |= situation.is_done_alone || is_late;
        situation.is_synced && !std::mem::replace(&mut self.is_called, true)
    }

    /// When the wait ends in any case.
    pub fn end(&self, situation: &Situation) -> Option<Mono> {
        situation.limit.map(|limit| self.begun + limit)
    }

    /// Notes which proxies have confirmed the change, and whether any is still waited for.
    pub fn roll_call_is_home(
        &mut self,
        outcome: &RollOutcome,
        renewal: Renewal,
        has_fencing: bool,
        mesh: &Mesh,
    ) {
        if outcome.serial < self.since {
            return;
        }
        let flags = outcome.call.flags;
        let names_nobody = outcome.call.ending.is_empty();
        let is_safe =
            !has_fencing || renewal.is_majority && outcome.is_complete() && !flags.ending_others;
        let writers = renewal.writers.filter(|_| names_nobody);
        self.confirmed.extend(outcome.listed(Attendance::Present));
        // A proxy that cannot write its disk never confirms. Any later majority has one that has.
        let is_late = outcome.home.duration_since(self.begun) >= mesh.limits().move_limit;
        let is_most =
            2 * count_listed(&self.confirmed, mesh) > mesh.listed().count() && names_nobody;
        let is_confirmed = outcome.present().is_subset(&self.confirmed) || is_late && is_most;
        let is_silent =
            is_confirmed && writers.is_some_and(|writers| self.countdown.is_over(writers));
        self.is_clear |= match self.is_known {
            _ if flags.cut_short => !has_fencing,
            true => is_safe && is_confirmed || is_silent,
            false => renewal.is_majority && !flags.switching,
        };
    }
}
