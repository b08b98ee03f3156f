//! What this proxy says of the pace of planned moves, and when it asks the others.

use crate::ring::Ring;
use crate::ring::timers::Timer;
use homing_wire::ring::{PaceFlags, PaceQuestion};

impl Ring {
    /// Asks the ring while a drain or a rebalance runs here, or an operator waits for the answer.
    pub(super) fn advance_pace(&mut self) {
        let tier = &self.tier;
        if self.pace.has_askers() || tier.drains().active() > 0 || self.flushes.has_planned(tier) {
            self.pace.advance(self.pace_flags(), &mut self.tier);
        } else {
            self.tier.mesh.timers_mut().stop(Timer::Pace);
        }
    }

    pub(super) fn pace_received(&mut self, question: PaceQuestion) {
        self.pace
            .received(question, self.pace_flags(), &mut self.tier);
    }

    fn pace_flags(&self) -> PaceFlags {
        let (tier, limits) = (&self.tier, self.tier.limits());
        // Without fencing a missing proxy may serve on. The log of moves must hold all that it misses.
        let misses_proxy = !tier.has_fencing() && !tier.mesh.skipped().is_empty();
        // Each kick wakes every login process.
        let serves_lookups = self
            .rules
            .as_ref()
            .is_some_and(|rules| rules.serves_lookups());
        PaceFlags {
            needs_limit: limits.has_move_limit
                || limits.flush_script
                || serves_lookups
                || misses_proxy
                || self.flushes.has_evacuation(tier),
            is_upgrading: self.interrupted.pauses_other_proxies(tier.now().mono),
            has_paced_command: tier.drains().has_paced() || self.flushes.has_paced(),
        }
    }
}
