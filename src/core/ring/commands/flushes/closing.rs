//! With `director_fencing`: how a flush closes a backend that is down, if no other one can take its users
//! (docs/protocol/ring-extensions.md, closing the last backend).
//!
//! Users who stay in the table log in there again. Forgotten ones are placed without a wait for their sessions.
//! So the flush kicks them, and forgets them only when all may leave, each proxy has confirmed the kicks or has lost its
//! lease, and a [`LastCheck`] has found no connection. Some proxies cannot answer that, so the kicks are repeated behind
//! HOST-FLUSH, and confirmed once more.

use std::collections::BTreeSet;
use std::time::Duration;

use super::last_check::LastCheck;
use super::{BackendFlush, Findings, MAX_STRANDED, add_late_users, kick_everywhere};
use crate::evidence::Obstacle;
use crate::ring::backends::{BackendLines, Fate};
use crate::ring::commands::mover::Mover;
use crate::ring::driver::Table;
use crate::ring::leases::{Barrier, FENCED_AFTER, Renewal, RollOutcome, Rule};
use crate::ring::mesh::Mesh;
use crate::ring::moves::leaving::still_on;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use crate::{UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::Fingerprint;

/// The longest wait for one backend. It covers the lease of a proxy that was cut off, and a break of the ring.
const LONGEST_WAIT: Duration = FENCED_AFTER.saturating_add(Duration::from_secs(13));

/// The kicks of a backend's stranded users, which wait for the confirmation of all proxies.
#[derive(Debug)]
pub(super) struct Closing {
    users: Vec<UserHash>,
    /// HOST-FLUSH was sent ahead of the kicks.
    has_forgotten: bool,
    barrier: Barrier,
    /// Serial of the roll call that follows the kicks.
    first_roll_call: u64,
    /// The proxies that this roll call has passed. Any other one may have missed the kicks.
    reached: BTreeSet<Fingerprint>,
    /// The kicks must be sent again, since a confirmation would not cover all sessions.
    is_outdated: bool,
    pub last_check: LastCheck,
}

impl Closing {
    /// Kicks the users at all proxies.
    fn kick(users: Vec<UserHash>, has_forgotten: bool, tier: &mut TierState) -> Closing {
        for &user in &users {
            kick_everywhere(user, tier);
        }
        tier.questions.urge_roll_call();
        let start = tier.barrier_start();
        Closing {
            users,
            has_forgotten,
            barrier: Barrier::new(Rule::Switch, start, None),
            first_roll_call: start.first_roll_call,
            reached: BTreeSet::new(),
            is_outdated: false,
            last_check: LastCheck::Unasked,
        }
    }

    /// A proxy without a ring has nobody to wait for.
    fn is_confirmed(&self, tier: &TierState) -> bool {
        (self.barrier.is_clear() || !tier.has_fencing()) && !self.is_outdated
    }

    /// What the records have against forgetting the users of the backend.
    fn obstacle<T: Table>(&self, backend: BackendId, mover: &mut Mover<'_, T>) -> Option<Obstacle> {
        let (evidence, tag) = (mover.evidence, mover.tier.backends().find(backend)?.tag);
        // The list lacks users beyond `MAX_STRANDED`, and those who have come since.
        let named = evidence.given_up().users_at(backend).find(|&hash| {
            still_on(backend, UserKey { tag, hash }, mover.tier, mover.table).is_some()
        });
        let user = named.or(self.users.first().copied())?;
        Some(evidence.obstacle(user, backend, mover.tier.now().mono)?.0)
    }

    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome, renewal: Renewal, mesh: &Mesh) {
        if outcome.serial == self.first_roll_call {
            self.reached = outcome.present();
        } else if outcome.serial > self.first_roll_call {
            self.is_outdated |= !outcome.present().is_subset(&self.reached);
        }
        self.barrier.roll_call_is_home(outcome, renewal, mesh);
    }

    /// No EVACUATE holds up logins while the ring is not synced. HOST-FLUSH itself begins a sync, and needs none.
    pub fn ring_is_unsynced(&mut self) {
        self.is_outdated |= !self.has_forgotten;
    }
}

impl BackendFlush {
    /// Whether the flush is to close this backend. Its users' logins wait meanwhile.
    pub(super) fn closes(&self, backend: BackendId, tier: &TierState) -> bool {
        tier.requires_evidence() && self.is_last_disabled(backend, tier)
    }

    /// Whether the users of a backend that is down lose it although they get no other. Only an operator who has named
    /// it orders that.
    pub(super) fn is_last_disabled(&self, backend: BackendId, tier: &TierState) -> bool {
        let known = tier.backends().find(backend);
        self.disables(backend, tier) && known.is_some_and(|known| !tier.has_substitute(known))
    }

    /// Begins the departure of a stranded user whom the flush is to forget. She needs the same evidence as for a move,
    /// since she would get any backend that comes up.
    pub(super) fn ask_before_forgetting<T: Table>(
        &mut self,
        key: UserKey,
        backend: BackendId,
        mover: &mut Mover<'_, T>,
    ) {
        if self.closes(backend, mover.tier) && self.needs_evidence(backend, mover.tier) {
            let departures = mover.moves.departures_mut();
            departures.begin(key, backend, None, self.ticket.rules(), mover.tier);
            self.holding.follow(key, departures);
        }
    }

    /// Kicks the stranded users of the backend, and begins to wait for the confirmations.
    pub(super) fn begin_closing<T: Table>(
        &mut self,
        mut users: Vec<UserHash>,
        backend: BackendId,
        mover: &mut Mover<'_, T>,
    ) {
        // Users beyond the list may have logged in since their kicks. Only another pass reaches them.
        if std::mem::take(&mut self.findings.has_missed_announcement) && users.len() == MAX_STRANDED
        {
            return;
        }
        let latest = mover.tier.now().mono + LONGEST_WAIT;
        self.findings.closing_deadline.get_or_insert(latest);
        add_late_users(&mut users, backend, mover.tier, mover.table);
        self.closing = Some(Closing::kick(users, false, mover.tier));
    }

    /// Takes the next step of closing the present backend. Returns whether the flush waits for confirmations. If not,
    /// its next pass finds the remaining users.
    pub(super) fn awaits_closing<T: Table>(
        &mut self,
        lines: &mut BackendLines,
        mover: &mut Mover<'_, T>,
    ) -> bool {
        let (Some(mut closing), Some(&backend), Some(deadline)) = (
            self.closing.take(),
            self.backends.front(),
            self.findings.closing_deadline,
        ) else {
            return false;
        };
        if !self.closes(backend, mover.tier) {
            return false;
        }
        closing.is_outdated |= self.findings.has_missed_announcement && !closing.has_forgotten;
        let is_confirmed = closing.is_confirmed(mover.tier);
        if is_confirmed && closing.has_forgotten {
            return false;
        }
        let now = mover.tier.now().mono;
        // A forgotten user would get any backend that comes up.
        let needs_evidence = self.needs_evidence(backend, mover.tier);
        let kept = (is_confirmed && needs_evidence).then(|| closing.obstacle(backend, mover));
        let kept = kept.flatten();
        if kept.is_some() || deadline <= now {
            match kept {
                Some(obstacle) => self.holding.add_all(backend, closing.users.len(), obstacle),
                None => self.unconfirmed = Some(backend),
            }
            self.not_emptied.push(backend);
            self.record_result(backend, true, mover);
            self.findings = Findings::default();
            self.backends.pop_front();
            return false;
        }
        if closing.is_outdated {
            self.findings.has_missed_announcement = true;
            self.begin_closing(closing.users, backend, mover);
        } else if !is_confirmed {
            self.closing = Some(closing);
        } else if !needs_evidence {
            self.forget(closing.users, backend, lines, mover);
        } else {
            match closing.last_check.advance(backend, mover.tier) {
                None => self.closing = Some(closing),
                Some(true) => self.forget(closing.users, backend, lines, mover),
                Some(false) => self.begin_closing(closing.users, backend, mover),
            }
        }
        let timers = mover.tier.mesh.timers_mut();
        timers.advance(Timer::Flushes, deadline);
        self.closing.is_some()
    }

    fn forget<T: Table>(
        &mut self,
        mut users: Vec<UserHash>,
        backend: BackendId,
        lines: &mut BackendLines,
        mover: &mut Mover<'_, T>,
    ) {
        let (now, tier) = (mover.tier.now().mono, &mut *mover.tier);
        add_late_users(&mut users, backend, tier, mover.table);
        // The kicks come before SYNC, after which the users may be placed again.
        tier.begin_batch();
        lines.drop_backend(backend, Fate::Emptied, None, None, tier);
        self.closing = Some(Closing::kick(users, true, tier));
        tier.end_batch();
        // Without a ring no roll call brings the next turn.
        tier.mesh.timers_mut().advance(Timer::Flushes, now);
    }
}
