//! A map that all threads read at each login, without a lock. A new key copies it, so its keys must change seldom.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;

/// Values are shared, and change through their own atomics or locks.
#[derive(Debug)]
pub(crate) struct SharedMap<K, V>(ArcSwap<BTreeMap<K, Arc<V>>>);

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap(ArcSwap::default())
    }
}

impl<K: Copy + Ord, V: Default> SharedMap<K, V> {
    pub fn get(&self, key: K) -> Option<Arc<V>> {
        self.0.load().get(&key).cloned()
    }

    /// Threads that add the same key at once get the same value.
    pub fn get_or_default(&self, key: K) -> Arc<V> {
        self.get(key).unwrap_or_else(|| {
            let mut value = Arc::default();
            self.0.rcu(|old| {
                let mut new = BTreeMap::clone(old);
                value = Arc::clone(new.entry(key).or_default());
                new
            });
            value
        })
    }

    /// The entries of this moment.
    pub fn entries(&self) -> Arc<BTreeMap<K, Arc<V>>> {
        self.0.load_full()
    }

    /// A value that is removed stays valid for its holders.
    pub fn retain(&self, is_kept: impl Fn(K, &V) -> bool) {
        self.0.rcu(|old| {
            let mut new = BTreeMap::clone(old);
            new.retain(|key, value| is_kept(*key, value));
            new
        });
    }
}
