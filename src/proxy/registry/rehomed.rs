//! Ends the sessions that a new user map has displaced, in portions.

use std::sync::{Arc, Weak};

use homing_core::registry::GracefulEnd;
use homing_user_table::homes::UserMap;

use super::{LiveSession, Registry};

impl Registry {
    /// A reload has put `new` in force. Sessions whose tag `old` has given, and `new` does not, end gracefully, some
    /// hundred a second on each thread. Without a map everybody has the empty tag.
    ///
    /// The caller walks all sessions, without holding up their threads. A socketmap is not asked: its changes are found
    /// when a user logs in.
    pub fn map_changed(&self, old: Option<&dyn UserMap>, new: Option<&dyn UserMap>) {
        if old.map(UserMap::digest) == new.map(UserMap::digest) {
            return;
        }
        let snapshot = self.user_table.get().map(|table| table.snapshot());
        let home = |map: &dyn UserMap, mailbox: &[u8]| match &snapshot {
            Some(snapshot) => map.home(mailbox, snapshot),
            None => map.look_up(mailbox),
        };
        let naming = Arc::clone(&self.sessions.naming());
        let gives = |map: Option<&dyn UserMap>, live: &LiveSession| {
            let tag = live.about.tag.as_deref()?;
            let mailbox = live.mailbox(&naming.rules);
            match map {
                Some(map) => Some(home(map, &mailbox)?.ok()?.as_deref() == Some(tag)),
                None => Some(tag.is_empty()),
            }
        };
        // Those that still wait for their end may be at home again.
        let waiting = std::mem::take(&mut *self.rehomed.lock());
        let waiting = waiting.iter().filter_map(Weak::upgrade);
        let all = self.sessions.all().into_iter();
        let placed = all.filter(|live| gives(old, live) == Some(true));
        let displaced = waiting.chain(placed);
        let displaced = displaced.filter(|live| gives(new, live) == Some(false));
        let displaced = Vec::from_iter(displaced.map(|live| Arc::downgrade(&live)));
        *self.rehomed.lock() = displaced;
    }

    /// Ends the next `most` of the sessions that [`Registry::map_changed`] has found, once the other of two proxies has
    /// been reached. Until then their users could not log in again.
    pub(crate) fn end_rehomed(&self, most: usize) {
        let table = self.user_table.get();
        if table.is_some_and(|table| table.homes.has_unconfirmed_change()) {
            return;
        }
        let mut rehomed = self.rehomed.lock();
        let first = rehomed.len().saturating_sub(most);
        let next = rehomed.split_off(first);
        if first == 0 {
            *rehomed = Vec::new();
        }
        drop(rehomed);
        if !next.is_empty() {
            let alive = next.iter().filter_map(Weak::upgrade);
            self.tell_owners(alive.map(|live| {
                let manner = GracefulEnd::NewHome.manner(live.registered());
                live.set_manner(manner);
                (live, manner)
            }));
        }
    }
}
