//! The last answers of a socketmap. They are used only while it fails (`user_map_outage_cache`).

use std::collections::HashMap;

use homing_core::Mono;

/// Most users in each of the two generations. A user takes the name, the tag and about 100 bytes.
const GENERATION: usize = 1_000_000;

struct CachedHome {
    tag: Box<[u8]>,
    answered: Mono,
}

/// A socketmap's answers, for use during an outage. Only homes are kept. A name that the server did not know must not
/// be rejected for good during an outage.
pub(super) struct OutageCache {
    /// How long an answer may be used, in nanoseconds.
    lifetime: u64,
    newer: HashMap<Box<[u8]>, CachedHome>,
    older: HashMap<Box<[u8]>, CachedHome>,
    newer_since: Mono,
}

impl OutageCache {
    pub fn new(lifetime: u64, now: Mono) -> OutageCache {
        OutageCache {
            lifetime,
            newer: HashMap::new(),
            older: HashMap::new(),
            newer_since: now,
        }
    }

    /// Takes the server's answer. `None`: the user has no home.
    pub fn note(&mut self, mailbox: &[u8], tag: Option<&[u8]>, now: Mono) {
        if self.newer.len() >= GENERATION || now.since(self.newer_since) >= self.lifetime {
            self.older = std::mem::take(&mut self.newer);
            self.newer_since = now;
        }
        self.older.remove(mailbox);
        let Some(tag) = tag else {
            self.newer.remove(mailbox);
            return;
        };
        let home = CachedHome {
            tag: tag.into(),
            answered: now,
        };
        self.newer.insert(mailbox.into(), home);
    }

    pub fn get(&self, mailbox: &[u8], now: Mono) -> Option<Box<[u8]>> {
        let home = self.newer.get(mailbox).or(self.older.get(mailbox))?;
        (now.since(home.answered) < self.lifetime).then(|| home.tag.clone())
    }
}

#[test]
fn an_answer_is_kept_for_its_lifetime_and_a_later_one_replaces_it() {
    let mut cache = OutageCache::new(10, Mono(0));
    cache.note(b"ann", Some(b"old"), Mono(9));
    cache.note(b"ben", Some(b"old"), Mono(9));
    cache.note(b"ben", None, Mono(12));
    assert_eq!(cache.get(b"ann", Mono(18)).as_deref(), Some(&b"old"[..]));
    assert_eq!(
        [cache.get(b"ann", Mono(19)), cache.get(b"ben", Mono(13))],
        [None, None]
    );
}
