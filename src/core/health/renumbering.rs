//! Checks are known by their position in the configuration, which a reload may change.

use std::collections::BTreeMap;

use super::{Plan, Probe};

/// The new number of each old check; `None`: it was changed or removed.
pub(super) struct Renumbering(Vec<Option<usize>>);

impl Renumbering {
    pub fn between(old: &[Plan], new: &[Plan]) -> Renumbering {
        let number = |plan| new.iter().position(|other| other == plan);
        Renumbering(old.iter().map(number).collect())
    }

    pub fn of(&self, check: usize) -> Option<usize> {
        *self.0.get(check)?
    }

    /// Keeps the entries of unchanged checks, under their new numbers.
    pub fn apply<V>(&self, entries: &mut BTreeMap<Probe, V>) {
        let renumber = |(probe, value): (Probe, V)| {
            let check = self.of(probe.check)?;
            Some((Probe { check, ..probe }, value))
        };
        let old = std::mem::take(entries);
        entries.extend(old.into_iter().filter_map(renumber));
    }
}
