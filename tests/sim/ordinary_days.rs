//! The last stage of a seed with health checks: one event of an ordinary day, at a tier that is at rest.
//!
//! The seed knows that the event is harmless, so R2 forbids every fence command. The other judges go on as before.

use std::num::NonZeroU32;

use homing_core::ring::{Request, TierCommand};
use homing_wire::identity::BackendId;

use crate::failover::Site;
use crate::farm::Defect;
use crate::options::SECOND;
use crate::trace::say;

/// The events. Those after `Reboot` are among the earlier stages of these seeds, or only in `overlaps`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrdinaryEvent {
    /// The check's account expires at one backend. Later its passdb may really fail, which moves nobody either.
    ExpiredAccount,
    /// A backup stalls a backend for less than the check bears.
    Stall,
    /// A mail server restarts in less than 30 s.
    Restart,
    /// All backends lose power, and return one by one.
    PowerCut,
    /// A backend is drained, and reboots.
    Reboot,
    /// The check's account expires at all backends.
    AccountExpiredEverywhere,
    /// A backend reaches the limit of its login processes.
    LoginLimit,
    /// A backend reaches the limit of its mail processes.
    SessionLimit,
    /// All proxies restart.
    ProxiesRestart,
}

impl Site<'_> {
    pub fn pass_ordinary_day(&mut self) {
        let weights = self.intentions.weights.iter();
        let serving = Vec::from_iter(
            weights
                .filter(|(_, weight)| **weight > 0)
                .map(|(id, _)| *id),
        );
        if serving.len() < 2 || self.world.violation.is_some() {
            return;
        }
        let mut events = vec![OrdinaryEvent::ExpiredAccount, OrdinaryEvent::Stall];
        if self.threads.policy.fence_limit.is_some() {
            events.push(OrdinaryEvent::Restart);
            if !self.world.options.has_standby {
                events.extend([OrdinaryEvent::PowerCut, OrdinaryEvent::Reboot]);
            }
        }
        let event = self.world.rng.pick(&events);
        let backend = self.world.rng.pick(&serving);
        say!(self.world, "{backend}: {event:?}");
        self.world.farm.harmless_event = Some(event);
        match event {
            OrdinaryEvent::ExpiredAccount => self.expire_account(backend),
            OrdinaryEvent::Stall => {
                self.world.farm.defects.insert(backend, Defect::Frozen);
                self.pass(self.threads.policy.checks[0].rhythm.interval);
                self.world.farm.accusers.clear();
                self.world.farm.repair(backend);
            }
            OrdinaryEvent::Restart => {
                self.stop(backend, Defect::Stopped);
                self.repair_within(backend, 29 * SECOND);
            }
            OrdinaryEvent::PowerCut => self.cut_power(&serving),
            OrdinaryEvent::Reboot => self.drain_and_reboot(backend),
            other => unreachable!("{other:?} is not drawn"),
        }
        self.note_change();
        self.expect_recovery();
    }

    fn stop(&mut self, backend: BackendId, defect: Defect) {
        self.world.farm.defects.insert(backend, defect);
        self.world.end_sessions_at(backend);
    }

    fn repair_within(&mut self, backend: BackendId, longest: u64) {
        let time = self.world.rng.between(longest / 3, longest);
        self.pass(time);
        say!(self.world, "{backend} is back");
        self.world.farm.repair(backend);
    }

    fn expire_account(&mut self, backend: BackendId) {
        self.world.farm.expired_accounts.insert(backend);
        self.pass(2 * self.detection_time());
        if self.world.rng.percent(50) {
            say!(self.world, "{backend} loses its passdb");
            self.world.farm.empty_passdbs.insert(backend);
        }
    }

    fn cut_power(&mut self, backends: &[BackendId]) {
        for &backend in backends {
            self.stop(backend, Defect::Frozen);
        }
        self.pass(self.detection_time());
        for &backend in backends {
            self.repair_within(backend, 50 * SECOND);
        }
    }

    /// Drains a backend, and gives its sessions half a minute to end.
    pub fn drain(&mut self, backend: BackendId) {
        let drain = TierCommand::Drain(backend, NonZeroU32::new(10).unwrap().into());
        self.world.ask(0, &Request::Command(drain));
        self.intentions.weights.insert(backend, 0);
        self.pass(30 * SECOND);
    }

    fn drain_and_reboot(&mut self, backend: BackendId) {
        self.drain(backend);
        self.stop(backend, Defect::Frozen);
        self.note_change();
        self.expect_recovery();
        self.world.farm.repair(backend);
    }
}
