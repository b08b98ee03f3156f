//! RULES: the proxies tell each other by which rules they place users
//! (docs/protocol/ring-extensions.md, placement rules).
//!
//! [`crate::placement_rules`] decides what follows from that.
//!
//! | module | what it is about |
//! |---|---|
//! | `keeper` | this proxy's line, and when it begins to serve |
//! | `peers` | the lines of the others, and whether they still count |
//! | `standbys` | the commands that wait until all proxies have the same standby |

mod keeper;
mod peers;
mod standbys;

use super::Ring;
use super::driver::{ConnId, Table};
use crate::pairs::Standbys;
use crate::placement_rules::{ConfiguredRules, Refusal, Service};
use homing_wire::ring::{Command, PlacementRule, RulesLine};

pub(super) use keeper::RulesKeeper;
pub use keeper::RulesStatus;

impl Ring {
    /// Has this proxy compare its placement rules with those of the others. Call it behind [`Ring::enable_fencing`],
    /// before the first snapshot is used.
    pub fn enable_rules(&mut self, rules: ConfiguredRules) {
        self.rules = Some(RulesKeeper::new(rules, &mut self.tier));
        self.tier.rebuild_first_snapshot();
    }

    /// Takes the [`crate::snapshot::Snapshot::served_rules`] of an earlier process. Behind [`Ring::enable_rules`], and
    /// before any input.
    pub fn recall_rules(&mut self, saved: Vec<PlacementRule>) {
        if let Some(keeper) = &mut self.rules {
            keeper.recall(saved);
        }
    }

    /// Takes the rules of a reload, behind [`Ring::set_standbys`]. An input must follow.
    pub fn set_rules(&mut self, rules: ConfiguredRules) {
        if let Some(keeper) = &mut self.rules {
            keeper.configure(rules, &mut self.tier);
        }
    }

    /// Whether a reload or an upgrade may put these settings in force. Call it behind [`super::Input::Rules`].
    ///
    /// # Errors
    /// A user could then be on two backends.
    pub fn check_rules(&self, new: &ConfiguredRules, standbys: &Standbys) -> Result<(), Refusal> {
        match &self.rules {
            Some(keeper) if new.service != Service::Witness => {
                keeper.check_change(&self.tier.rules_of(new, standbys), &self.tier)
            }
            _ => Ok(()),
        }
    }

    /// An operator wants this proxy to accept clients, even if its file has changed since it last served. Call it
    /// behind [`super::Input::Rules`]. An input must follow.
    ///
    /// # Errors
    /// Another proxy serves by other rules, and none by those of this one.
    pub fn confirm_rules(&mut self) -> Result<(), Refusal> {
        let keeper = self.rules.as_mut();
        keeper.map_or(Ok(()), |keeper| keeper.confirm(&self.tier))
    }

    /// What a new neighbour or the next process is told: this proxy's line, and then those of the others.
    pub fn rules_lines(&self) -> Vec<RulesLine> {
        let keeper = self.rules.as_ref();
        keeper.map_or_else(Vec::new, |keeper| keeper.lines(&self.tier))
    }

    /// Takes the [`Ring::rules_lines`] of the process before. Before any input, and behind
    /// the lease and the records.
    pub fn restore_rules<T: Table>(&mut self, lines: &[RulesLine], table: &mut T) {
        if let Some(keeper) = &mut self.rules {
            keeper.restore(lines, &mut self.tier);
            self.tier.refresh(table);
        }
    }

    pub(super) fn offer_rules(&mut self, id: ConnId) {
        for line in self.rules_lines() {
            self.tier.mesh.send(id, &Command::Rules(line));
        }
    }

    pub(super) fn request_rules_review(&mut self) {
        if let Some(keeper) = &mut self.rules {
            keeper.request_review();
        }
    }

    pub(super) fn review_rules<T: Table>(&mut self, table: &mut T) {
        if let Some(keeper) = &mut self.rules
            && keeper.is_review_due(&self.tier)
        {
            let drained = self.roll_calls.absent_proxies(&self.tier.mesh);
            keeper.review(
                drained.contains(&self.tier.mesh.me()),
                &mut self.tier,
                table,
            );
        }
    }
}
