//! Control's part in the placement rules: it asks the ring before they change, and closes the mail ports while they
//! keep this proxy from serving.

use std::rc::Rc;
use std::time::Duration;

use super::Shared;
use crate::tasks::next_period;
use homing_cluster::messages::ring::{RulesError, RulesQuestion};
use homing_cluster::ring_io::standbys;
use homing_core::placement_rules::RulesGate;
use homing_settings::Config;

/// Between two looks while the proxy serves. The snapshot holds logins back at once, so the ports may follow later.
const PAUSE: Duration = Duration::from_secs(1);
/// Between two looks while the proxy may begin to serve at any moment.
const SHORT_PAUSE: Duration = Duration::from_millis(20);

impl Shared {
    /// Whether `new` may replace the configuration in force. Only a change of rules waits for the ring thread.
    pub(super) fn check_rules(&self, new: &Config) -> Result<(), RulesError> {
        let current = self.lookups.user_table().config().current();
        let (rules, new_standbys) = (new.placement_rules(), standbys(new));
        if rules == current.placement_rules() && new_standbys == standbys(&current) {
            return Ok(());
        }
        RulesQuestion::Change(rules, new_standbys).ask(&self.ring.mailbox())
    }
}

/// Keeps the mail ports closed while the proxy waits, so that a load balancer that only connects passes it over too.
pub(super) async fn watch(shared: Rc<Shared>) {
    while !shared.stop.get() {
        let gate = shared.lookups.user_table().snapshot().rules_gate;
        shared.own.presence.set_waiting(gate == RulesGate::Blocked);
        next_period(if gate == RulesGate::Open {
            PAUSE
        } else {
            SHORT_PAUSE
        })
        .await;
    }
}
