//! What follows when `backend disable` leaves users at a backend (docs/protocol/ring-extensions.md, unfinished disables).
//!
//! A record refuses their logins at all proxies, and one proxy repeats the flush until they have left.

use std::time::Duration;

use super::{BackendFlush, FlushCommand, Flushes};
use crate::backends::{Backend, disabling};
use crate::records::RecordKind;
use crate::ring::commands::mover::Mover;
use crate::ring::driver::{Table, Ticket};
use crate::ring::evidence::Serving;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use homing_wire::identity::BackendId;

/// The pause between two flushes.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

impl Flushes {
    /// Begins the next flush of the backends that are being disabled, if it is due and this proxy's task. The first one is
    /// due at once, since the status names the users who stay only after an attempt.
    pub fn retry_disabled(&mut self, is_upgrading: bool, tier: &mut TierState) {
        let now = tier.now().mono;
        let has_records = tier.records().count(RecordKind::Disabling) > 0;
        let is_running = self.active.iter().any(BackendFlush::is_retry);
        let timers = tier.mesh.timers_mut();
        if has_records && !is_running && timers.get(Timer::Disabling).is_some_and(|at| now < at) {
            return;
        }
        let is_our_task =
            has_records && !is_upgrading && tier.is_synced() && Serving::is_lowest(tier);
        let timers = tier.mesh.timers_mut();
        if !is_our_task {
            return timers.stop(Timer::Disabling);
        }
        timers.set(Timer::Disabling, now + RETRY_PAUSE);
        if is_running {
            return;
        }
        let can_be_emptied = |backend: &&Backend| {
            backend.is_being_disabled(tier.records()) && tier.has_substitute(backend)
        };
        let backends = tier.backends().iter().filter(can_be_emptied);
        let command = FlushCommand {
            ticket: Ticket::UNAWAITED,
            backends: backends.map(|backend| backend.id).collect(),
            is_named: false,
            max_moves: tier.limits().max_parallel_moves,
            has_own_limit: false,
            until: None,
            rate: None,
        };
        if !command.backends.is_empty() {
            // Without room it begins after the next pause.
            let _ = self.begin(command, 0, &mut tier.mesh);
        }
    }
}

impl BackendFlush {
    /// Whether [`Flushes::retry_disabled`] has begun it.
    pub(super) fn is_retry(&self) -> bool {
        self.ticket == Ticket::UNAWAITED
    }

    /// Whether an operator has named this backend, which is down, and wants its users to leave at once.
    pub(super) fn disables(&self, backend: BackendId, tier: &TierState) -> bool {
        self.is_named
            && self.ticket < Ticket::FIRST_OF_HOST_NAMES
            && self.is_forced_at(backend, tier)
    }

    /// The flush is done with a backend. Sets or lifts its record.
    pub(super) fn record_result<T: Table>(
        &mut self,
        backend: BackendId,
        has_users: bool,
        mover: &mut Mover<'_, T>,
    ) {
        let tier = &mut *mover.tier;
        if !has_users {
            (mover.records).lift(RecordKind::Disabling, &disabling::key(backend), tier);
        } else if self.disables(backend, tier)
            && self.needs_evidence(backend, tier)
            && let Some(record) = tier.backends().find(backend).map(Backend::disabling_record)
        {
            // Without room the users are served there, which opens no mailbox twice.
            self.has_locked_out |= mover.records.change(&record, tier).is_ok();
        }
    }
}
