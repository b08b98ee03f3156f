//! Finds the sessions that are not where their user lives.
//!
//! A move reaches its sessions as a kick, and the ring names users that it has displaced without one. Four more changes
//! are noticed here: a backend's users are forgotten, the ring closes again, the clock is set, and the rules for names
//! change. The slow sweep is the safety net behind all of that, for logins too. It also refreshes the users of idle sessions.

use std::sync::Arc;

use homing_core::Mono;

use super::Worker;
use super::sweep_plan::PlannedCheck;
use crate::registry::{LiveSession, SessionOwner};
use crate::relay::Relay;
use crate::token::Token;

/// Sessions of a backend that are fetched from the index at a time.
const PAGE: usize = 256;

impl Worker {
    /// Once a tick: looks what has changed, and plans the checks.
    pub(super) fn plan_checks(&mut self, now: Mono) {
        let snapshot = self.thread.placement.snapshot();
        let renames = self.thread.link.registry.sessions.naming().version;
        self.sweep.update(snapshot, renames, self.keys_used, now);
    }

    /// Plans the check of one session, or of all.
    pub(super) fn plan_check(&mut self, key: Option<usize>) {
        match key {
            _ if !self.thread.placement.is_local() => {}
            Some(key) => self.sweep.add(key),
            None => self.sweep.add_all(self.keys_used),
        }
    }

    fn may_rename(&self) -> bool {
        self.sweep.has_renamed() && self.thread.placement.may_rename()
    }

    pub(super) fn has_checks(&self) -> bool {
        self.thread.placement.is_local() && (self.sweep.has_checks() || self.may_rename())
    }

    /// Does the next planned check. False: there is none.
    pub(super) fn check_next(&mut self, now: Mono) -> bool {
        if !self.thread.placement.is_local() {
            return false;
        }
        match self.sweep.next_check(self.may_rename()) {
            None => return false,
            Some(PlannedCheck::Session(key)) => self.with_relay(key, now, Relay::check_for_event),
            Some(PlannedCheck::Backend { backend, after }) => {
                let link = &self.thread.link;
                let page = link
                    .registry
                    .sessions
                    .page(None, Some(backend), &after, PAGE);
                let own_key = |live: &Arc<LiveSession>| match live.owner() {
                    SessionOwner::Thread {
                        thread,
                        client: Token::Client(key),
                    } if thread == link.thread => Some(key),
                    _ => None,
                };
                for key in page.iter().filter_map(own_key) {
                    self.sweep.add(key);
                }
                if let Some(last) = page.last() {
                    self.sweep.add_backend(backend, last.position.clone());
                }
            }
            Some(PlannedCheck::Routine(key)) => {
                // Nothing of a session in its place changes, so its sockets are left alone.
                let conn = self.conns.get_mut(key);
                if conn.is_some_and(|conn| conn.sweep(&mut self.thread.context(now))) {
                    self.settle(key, now);
                }
            }
        }
        true
    }
}
