//! Tags that change sides, and named backends that change their address. Logins there wait until a roll call shows that
//! all proxies have ended the old sessions.

use std::collections::BTreeMap;

use super::TierState;
use crate::UserKey;
use crate::locators::LocatorState;
use crate::ring::driver::{Kick, Table};
use crate::ring::leases::{Renewal, RollOutcome, Rule, Situation};
use crate::ring::locators::{LocatorChanges, Verification};
use crate::ring::standbys::Switches;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

impl TierState {
    pub fn switches(&self) -> &Switches {
        &self.switches
    }

    pub fn locators(&self) -> &LocatorChanges {
        &self.locators
    }

    /// Whether a closed tag or backend waits for a roll call.
    pub fn awaits_roll_call(&self) -> bool {
        self.switches.awaits_roll_call() || self.locators.awaits_roll_call()
    }

    /// Notes which proxies have confirmed each closure. `is_ending`: this proxy is still ending sessions.
    pub fn confirm_closures(&mut self, outcome: &RollOutcome, renewal: Renewal, is_ending: bool) {
        self.switches
            .roll_call_is_home(outcome, renewal, &self.mesh);
        self.locators
            .roll_call_is_home(outcome, renewal, is_ending, &self.mesh);
    }

    /// `dovecot`: a neighbour that cannot dial named backends.
    pub fn show_locators(&mut self, dovecot: Option<MemberId>) {
        let shown = self.locators.shown().beside(dovecot);
        self.is_stale |= self.builder.set_locators(shown);
    }

    /// Closes the named backends to which the records and the list give another address by now.
    pub fn follow_locators(&mut self) {
        let start = self.barrier_start();
        self.locators.begin(start, &self.builder, &mut self.mesh);
    }

    /// As [`TierState::follow_locators`], if the records of locators have changed.
    pub fn follow_locator_records(&mut self) {
        if self.locators.is_outdated(&self.builder) {
            self.follow_locators();
        }
    }

    /// Goes on with the locators of the process before an upgrade, whose records are here already.
    pub fn restore_locators(&mut self, states: &BTreeMap<BackendId, LocatorState>) {
        self.locators.restore(states, self.barrier_start());
        self.follow_locators();
    }

    /// Takes what DNS says of addresses from before this process.
    pub fn verify_locators(&mut self, verification: Verification) {
        self.locators.verify(verification, &mut self.mesh);
    }

    /// Ends the sessions at backends whose address has changed. The snapshot that closes them must be published: either
    /// a login sees that, or this sees the login.
    pub fn end_relocated_sessions<T: Table>(&mut self, table: &mut T) {
        for (backend, address) in self.locators.end_sessions(table) {
            let listed = self.backends().find(backend);
            if let Some(name) = listed.and_then(|listed| listed.name.clone()) {
                self.begin_kick(Kick::AtAddress { name, address });
            }
        }
    }

    /// Opens the backends whose change is over. Returns whether there are any.
    pub fn open_backends(&mut self, situation: &Situation) -> bool {
        self.locators
            .open(situation, &mut self.questions, &mut self.mesh)
    }

    /// With a `state_path` a closed tag also waits until its record is on disk.
    pub fn set_has_state_path(&mut self, has_state_path: bool) {
        self.switches.set_has_state_path(has_state_path);
    }

    /// A login process has a session of this user at a backend that does not serve.
    pub fn add_stray(&mut self, key: UserKey) {
        self.switches.add_stray(key, &mut self.mesh);
    }

    /// Takes a user whose stray sessions must end, if another kick may begin.
    pub fn next_stray(&mut self) -> Option<UserKey> {
        self.may_kick().then(|| self.switches.take_stray())?
    }

    /// Ends this proxy's sessions at the side of a closed tag that does not serve, if that is due.
    pub fn end_switched_sessions<T: Table>(&mut self, tag: &[u8], table: &mut T) {
        let backends = self.builder.backends();
        self.switches
            .end_sessions(tag, backends, &self.snapshot, &self.mesh, table);
    }

    /// The rule by which a closed tag has become ready to open. `None`: the tag still waits.
    pub fn advance_switch(&mut self, tag: &[u8], situation: &Situation) -> Option<Rule> {
        let records = self.builder.records();
        self.switches
            .advance(tag, situation, records, &mut self.questions, &mut self.mesh)
    }

    /// Closes all tags that have a standby. A proxy that starts or rejoins may have missed the beginning of a switch.
    pub fn close_pairs(&mut self) {
        let start = self.barrier_start();
        self.is_stale |= self.switches.close_all(start, &mut self.builder);
    }

    /// Lets logins into a tag whose switch is over.
    pub fn open_tag(&mut self, tag: &[u8]) {
        self.switches.open(tag, &mut self.builder);
        self.is_stale = true;
    }
}
