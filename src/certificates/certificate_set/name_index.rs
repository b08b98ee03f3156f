//! Finds certificates by a host name, in about 25 bytes for each name.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use super::ServerCertificate;

/// Lists of certificates by the keyed hash of a name. `*.example.org` is the same as `.example.org`.
#[derive(Clone, Debug, Default)]
pub(super) struct NameIndex {
    hasher: RandomState,
    /// Most names have one certificate, which needs no allocation here.
    single: BTreeMap<u64, Arc<ServerCertificate>>,
    several: BTreeMap<u64, Vec<Arc<ServerCertificate>>>,
}

impl NameIndex {
    pub fn get(&self, name: &str) -> &[Arc<ServerCertificate>] {
        let hash = self.hash(name);
        match self.single.get(&hash) {
            Some(one) => std::slice::from_ref(one),
            None => self.several.get(&hash).map_or(&[], Vec::as_slice),
        }
    }

    /// Adds `one` to the list of `name`, behind those for which `precedes` holds.
    pub fn insert(
        &mut self,
        name: &str,
        one: &Arc<ServerCertificate>,
        precedes: impl Fn(&ServerCertificate) -> bool,
    ) {
        let hash = self.hash(name);
        match self.single.entry(hash) {
            Entry::Vacant(vacant) if !self.several.contains_key(&hash) => {
                vacant.insert(Arc::clone(one));
            }
            _ => self.edit(hash, |list| {
                list.insert(
                    list.partition_point(|other| precedes(other)),
                    Arc::clone(one),
                );
            }),
        }
    }

    pub fn remove(&mut self, name: &str, one: &Arc<ServerCertificate>) {
        self.edit(self.hash(name), |list| {
            list.retain(|other| !Arc::ptr_eq(other, one))
        });
    }

    fn edit(&mut self, hash: u64, change: impl FnOnce(&mut Vec<Arc<ServerCertificate>>)) {
        let mut list = self.several.remove(&hash).unwrap_or_default();
        list.extend(self.single.remove(&hash));
        change(&mut list);
        if list.len() > 1 {
            self.several.insert(hash, list);
        } else if let Some(one) = list.pop() {
            self.single.insert(hash, one);
        }
    }

    fn hash(&self, name: &str) -> u64 {
        self.hasher.hash_one(name.strip_prefix('*').unwrap_or(name))
    }
}
