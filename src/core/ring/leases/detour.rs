//! Roll calls in a ring with a proxy that is too old for them (docs/protocol/ring.md, fencing with
//! proxies below level 8).
//!
//! Such a proxy cannot pass a roll call on. Its left sends the line back along the ring to its right, where it goes on
//! as usual. The older proxy counts as present, so the others keep their leases. It serves unfenced itself.

use super::terms::fingerprint;
use crate::ring::driver::ConnId;
use crate::ring::mesh::Mesh;
use homing_wire::ring::{Attendance, Command, MAX_ROLL_PROXIES, RingLevel, RollCall, RollEntry};

/// A detour would go round for ever if the older proxy left the ring meanwhile.
const MAX_HOPS: u8 = MAX_ROLL_PROXIES as u8;

/// Sends a roll call in the form that the peer can read.
pub(super) fn send(id: ConnId, call: RollCall, mesh: &mut Mesh) {
    let call = match mesh.peer_knows(id, RingLevel::REMARKS) {
        true => call,
        false => call.without_remarks(),
    };
    mesh.send(id, &Command::Roll(call));
}

/// Sends a roll call round our right, which is too old for it. Returns it if the left is too old as well.
pub(super) fn begin(mut call: RollCall, mesh: &mut Mesh) -> Option<RollCall> {
    list_if_older(mesh.right(), &mut call, mesh);
    call.detour = Some(MAX_HOPS);
    follow(call, mesh)
}

/// Passes a roll call on to the left if it is on a detour. Returns it if it has none, or if that ends here.
pub(super) fn follow(mut call: RollCall, mesh: &mut Mesh) -> Option<RollCall> {
    let Some(hops) = call.detour.take() else {
        return Some(call);
    };
    let Some(left) = mesh
        .left()
        .filter(|&left| mesh.peer_knows(left, RingLevel::REMARKS))
    else {
        list_if_older(mesh.left(), &mut call, mesh);
        return Some(call);
    };
    call.detour = Some(hops.checked_sub(1)?);
    send(left, call, mesh);
    None
}

fn list_if_older(neighbour: Option<ConnId>, call: &mut RollCall, mesh: &Mesh) {
    let older = neighbour.filter(|&id| !mesh.peer_knows(id, RingLevel::ROLL));
    let Some(proxy) = older.and_then(|id| mesh.member_at(id)).map(fingerprint) else {
        return;
    };
    call.flags.unfenced = true;
    call.proxies.retain(|entry| entry.proxy != proxy);
    if call.proxies.len() < MAX_ROLL_PROXIES {
        call.proxies.push(RollEntry {
            proxy,
            attendance: Attendance::Older,
            remark: None,
        });
    }
}
