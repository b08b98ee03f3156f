//! Roll calls in a ring with Dovecot's director (docs/protocol/ring-extensions.md, fencing beside Dovecot).
//!
//! Dovecot cannot pass a roll call on. Its left sends the line back along the ring to its right, where it goes on as
//! usual. All listed proxies then count as present, since nothing shows who is behind Dovecot. It serves unfenced itself.

use super::terms::fingerprint;
use crate::ring::driver::ConnId;
use crate::ring::mesh::Mesh;
use homing_wire::ring::{Attendance, Command, MAX_ROLL_PROXIES, Remark, RollCall, RollEntry};

/// A detour would go round for ever if Dovecot left the ring meanwhile.
const MAX_HOPS: u8 = MAX_ROLL_PROXIES as u8;

/// Sends a roll call round our right, which is Dovecot. Returns it if the left is no Homing either.
pub(super) fn begin(mut call: RollCall, mesh: &mut Mesh) -> Option<RollCall> {
    list_if_dovecot(mesh.right(), &mut call, mesh);
    call.detour = Some(MAX_HOPS);
    follow(call, mesh)
}

/// Passes a roll call on to the left if it is on a detour. Returns it if it has none, or if that ends here.
pub(super) fn follow(mut call: RollCall, mesh: &mut Mesh) -> Option<RollCall> {
    let Some(hops) = call.detour.take() else {
        return Some(call);
    };
    let Some(left) = mesh.left().filter(|&left| mesh.is_homing_at(left)) else {
        list_if_dovecot(mesh.left(), &mut call, mesh);
        return Some(call);
    };
    call.detour = Some(hops.checked_sub(1)?);
    mesh.send(left, &Command::Roll(call));
    None
}

/// Beside Dovecot's director a start does not wait for proxies that have never called: they may be directors too.
pub(super) fn drop_presumed_leases(call: &mut RollCall) {
    let is_dovecot = |entry: &RollEntry| entry.attendance == Attendance::Dovecot;
    if call.proxies.iter().any(is_dovecot) {
        call.proxies
            .retain(|entry| entry.remark != Some(Remark::Presumed));
    }
}

fn list_if_dovecot(neighbour: Option<ConnId>, call: &mut RollCall, mesh: &Mesh) {
    let dovecot = neighbour.filter(|&id| !mesh.is_homing_at(id));
    let Some(proxy) = dovecot.and_then(|id| mesh.member_at(id)).map(fingerprint) else {
        return;
    };
    call.flags.unfenced = true;
    call.proxies.retain(|entry| entry.proxy != proxy);
    if call.proxies.len() < MAX_ROLL_PROXIES {
        call.proxies.push(RollEntry {
            proxy,
            attendance: Attendance::Dovecot,
            remark: None,
        });
    }
}
