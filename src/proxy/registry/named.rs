//! Ends sessions by the full name of their mailbox: for a suspension, and when a user's home has changed.
//!
//! The user hash will not do. It collides at a large site, and with `director_username_hash = %d` a domain shares it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use homing_core::snapshot::Snapshot;
use homing_core::{TagId, UserHash};
use homing_mail::name::other_spellings;
use homing_user_table::UserTable;
use homing_user_table::homes::UserMap;
use homing_wire::identity::BackendId;

use super::session::GracefulEnd;
use super::{LiveSession, Registry};

impl Registry {
    /// Only the first call counts.
    pub(crate) fn attach_user_table(&self, user_table: &Arc<UserTable>) {
        let _ = self.user_table.set(Arc::clone(user_table));
    }

    /// The table by which the sessions are placed. `None`: the mail threads have not started yet.
    pub(crate) fn user_table(&self) -> Option<&Arc<UserTable>> {
        self.user_table.get()
    }

    /// The sessions that a move of this hash means: not those whose backend the ring has not chosen.
    ///
    /// With a `user_map` only those under the move's `tag`, if that is known. The others belong to another name, or to a
    /// user who has been migrated, and whose entry at the old home has not expired yet.
    pub(super) fn placed(
        &self,
        hash: UserHash,
        tag: impl FnOnce(&Snapshot) -> Option<TagId>,
    ) -> Vec<Arc<LiveSession>> {
        let table = self.user_table.get().filter(|it| it.homes.map().is_some());
        let snapshot = table.map(|it| it.snapshot());
        let meant = snapshot.as_deref().and_then(|it| Some((it, tag(it)?)));
        let is_meant = |own: &[u8]| meant.is_none_or(|(it, tag)| it.tag(own) == Some(tag));
        let mut all = self.sessions.of_hash(hash);
        all.retain(|it| it.about.tag.as_deref().is_some_and(is_meant));
        all
    }

    /// The sessions that a move of this hash to `home` ends.
    pub fn placed_beside(&self, hash: UserHash, home: BackendId) -> Vec<Arc<LiveSession>> {
        let mut all = self.placed(hash, |snapshot| {
            let mut backends = snapshot.backends.iter().flatten();
            Some(backends.find(|it| it.id == home)?.shown.tag)
        });
        all.retain(|it| it.about.backend != home);
        all
    }

    /// Counts the sessions and tasks of exactly this mailbox. `ends`: the sessions end gracefully; tasks finish by
    /// themselves. A second call ends nothing twice.
    ///
    /// Without `keep_tag` the user is suspended, and only sessions at a listener's own backends are spared. With it the
    /// user is to begin there, and only sessions that were placed under another tag count.
    ///
    /// In an upgrade the other process may have sessions that are not listed yet. They count as one.
    pub fn end_named(&self, mailbox: &[u8], keep_tag: Option<&[u8]>, ends: bool) -> usize {
        // Read first: the list may become whole behind the search.
        let unlisted = usize::from(!self.knows_all_tasks());
        let mut meant = self.sessions.of_mailbox(mailbox);
        for spelling in other_spellings(mailbox) {
            meant.extend(self.sessions.of_mailbox(&spelling));
        }
        meant.retain(|live| match keep_tag {
            Some(kept) => live.about.tag.as_deref().is_some_and(|tag| tag != kept),
            None => !live.about.is_relayed,
        });
        let count = meant.len() + unlisted;
        if ends {
            let cause = keep_tag.map_or(GracefulEnd::Suspension, |_| GracefulEnd::NewHome);
            self.end_gracefully(meant, cause);
        }
        count
    }

    fn end_gracefully(&self, mut sessions: Vec<Arc<LiveSession>>, cause: GracefulEnd) {
        sessions.retain(|it| !it.about.protocol.is_task() && !it.is_kicked.load(Ordering::SeqCst));
        sessions.iter().for_each(|it| it.set_graceful_end(cause));
        self.send_kicks(&sessions, true);
    }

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
            let (tag, mailbox) = (live.about.tag.as_deref()?, live.mailbox(&naming.rules));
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

    /// Ends the next `most` of the sessions that [`Registry::map_changed`] has found.
    pub(crate) fn end_rehomed(&self, most: usize) {
        let mut rehomed = self.rehomed.lock();
        let first = rehomed.len().saturating_sub(most);
        let next = rehomed.split_off(first);
        if first == 0 {
            *rehomed = Vec::new();
        }
        drop(rehomed);
        if !next.is_empty() {
            let alive = next.iter().filter_map(Weak::upgrade);
            self.end_gracefully(alive.collect(), GracefulEnd::NewHome);
        }
    }
}
