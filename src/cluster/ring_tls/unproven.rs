//! A limit on connections that have not proved a name yet. Anybody may open them to a named proxy.

use std::net::IpAddr;

/// A proxy needs one for a few milliseconds. With the members' own connections this stays below the other limits.
const MAX_UNPROVEN: usize = 32;

/// Which of these connections, oldest first, must make room for a new one: the oldest from the address that has most.
/// The new one is never refused, since idle connections of strangers would then keep the members out.
pub(crate) fn to_evict<Id>(unproven: impl Iterator<Item = (Id, IpAddr)>) -> Option<Id> {
    let mut all = Vec::from_iter(unproven);
    if all.len() < MAX_UNPROVEN {
        return None;
    }
    let from_its_address = |at: &usize| all.iter().filter(|other| other.1 == all[*at].1).count();
    let at = (0..all.len()).rev().max_by_key(from_its_address)?;
    Some(all.swap_remove(at).0)
}
