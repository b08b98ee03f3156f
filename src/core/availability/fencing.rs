//! This proxy's lease, and proxies that serve without one.

use crate::findings::{self, Statement};
use crate::ring::FencingStatus;
use homing_wire::ring::MemberId;

/// What is wrong with the lease, or why this proxy needs no other for it.
pub(super) fn of_lease(status: &FencingStatus) -> Option<Statement> {
    let (present, all) = (status.present, status.proxies);
    if status.lease_secs == 0 {
        Some(findings::lease_expired(present, all))
    } else if let Some(other) = status.half_of {
        Some(findings::half(other))
    } else if let Some(other) = status.stopped {
        Some(findings::partner_stopped(other))
    } else if let Some(proxy) = status.awaited.first() {
        Some(findings::lease_awaited(proxy, status.held_moves))
    } else {
        // One of two is about to be a half.
        (all > 2 && 2 * present <= all).then(|| findings::lease_expires(status.lease_secs))
    }
}

/// Everybody can log in, but a partition may put a user on two backends. Only a Homing can be given a lease.
pub(super) fn of_unfenced(status: &FencingStatus) -> impl Iterator<Item = Statement> {
    let names = |proxies: &[MemberId]| {
        let names = Vec::from_iter(proxies.iter().map(ToString::to_string));
        (!names.is_empty()).then(|| names.join(", "))
    };
    let void = names(&status.unfenced).map(findings::fencing_void);
    void.into_iter()
        .chain(names(&status.directors).map(findings::directors_unfenced))
}
