//! How long a lease lasts, and who is a majority.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::ring::mesh::Mesh;
use homing_wire::ring::{Fingerprint, MemberId};

/// A lease lasts this long from the sending of its roll call. A dead neighbour is given up after 8 s, and the next
/// living proxy is found within 5 s more. A reverse roll call can then extend the lease.
pub const LEASE: Duration = Duration::from_secs(20);
/// The kernel of a fenced proxy may retransmit for this long after its lease.
pub const RETRANSMIT: Duration = Duration::from_secs(10);
/// For clocks that run at different speeds, and for a write that began just before the end of a lease.
pub(crate) const MARGIN: Duration = Duration::from_secs(2);
/// Bytes may reach a backend for this long after a lease or a process has ended.
pub(crate) const SILENT_AFTER: Duration = RETRANSMIT.saturating_add(MARGIN);
/// A proxy counts as leased for this long after its roll call has passed.
pub(crate) const FENCED_AFTER: Duration = LEASE.saturating_add(SILENT_AFTER);

/// What stands for a proxy in a roll call.
pub(crate) fn fingerprint(proxy: MemberId) -> Fingerprint {
    Fingerprint(crc32fast::hash(&proxy.octets()))
}

/// What stands for this process in a roll call if it may not vote. No majority counts it, and it hides no lease of its name.
pub(super) fn guest_fingerprint(mesh: &Mesh) -> Fingerprint {
    let mut octets = mesh.me().octets();
    octets.extend(mesh.token().0.get().to_be_bytes());
    Fingerprint(crc32fast::hash(&octets))
}

/// What stands for the earlier processes of a named proxy. Its present one cannot sign for them.
pub(crate) fn predecessor_fingerprint(proxy: MemberId) -> Fingerprint {
    Fingerprint(!fingerprint(proxy).0)
}

/// Whether a roll call that has passed so many proxies has passed a majority. One proxy decides alone only if no other
/// can serve ([`super::Leases::decides_alone`]).
pub(crate) fn is_majority(present: usize, proxies: usize) -> bool {
    present > proxies.max(2) / 2
}

/// How many listed proxies are among `present`.
pub(super) fn count_listed(present: &BTreeSet<Fingerprint>, mesh: &Mesh) -> usize {
    mesh.listed()
        .filter(|&id| present.contains(&fingerprint(id)))
        .count()
}

/// Whether our right can be sent a roll call.
pub(crate) fn can_call_roll(mesh: &Mesh) -> bool {
    mesh.right().is_some_and(|right| mesh.is_homing_at(right))
}
