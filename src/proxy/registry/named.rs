//! The sessions of one mailbox by its full name. Another name with the same hash is left alone.

use std::sync::atomic::Ordering;

use super::Registry;

impl Registry {
    /// Counts the sessions and tasks of a mailbox, but for those at `keep_tag`. With `ends` the sessions end gracefully.
    /// Tasks end by themselves.
    pub fn end_named(&self, mailbox: &[u8], keep_tag: Option<&[u8]>, ends: bool) -> usize {
        let naming = self.sessions.naming();
        let mut all = self.sessions.of_hash(naming.hash(mailbox));
        all.retain(|it| {
            let is_kept = keep_tag.is_some()
                && it
                    .about
                    .tag
                    .as_deref()
                    .is_none_or(|tag| Some(tag) == keep_tag);
            !is_kept && naming.rules.mailbox(&it.about.user) == mailbox
        });
        let count = all.len() + usize::from(!self.knows_all_tasks());
        all.retain(|it| {
            ends && !it.about.protocol.is_task() && !it.is_kicked.load(Ordering::SeqCst)
        });
        for live in &all {
            live.may_finish.store(true, Ordering::Relaxed);
        }
        self.send_kicks(&all, true);
        count
    }
}
