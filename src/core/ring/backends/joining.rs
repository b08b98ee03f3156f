//! A proxy that joins a ring undoes none of its commands
//! (docs/protocol/ring-extensions.md, commands while a proxy joins).
//!
//! The ring stays closed past a proxy until its handshakes are over, and acknowledges commands without it. So no SYNC
//! orders these commands against what that proxy reads and writes meanwhile.

use std::time::Duration;

use crate::Mono;
use crate::backends::{HostLine, MAX_BACKENDS, MAX_REJECTIONS};
use crate::ring::driver::ConnId;
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::ring::tier::TierState;
use homing_wire::identity::BackendId;
use homing_wire::ring::Origin;

/// How late a line may be. Homing proxies give up a silent neighbour sooner.
const LONGEST_LAG: Duration = Duration::from_secs(10);

/// Whether the peer has said that it is in a complete ring. Dovecot's director does not say.
pub(super) fn is_in_a_ring(peer: &PeerConnection) -> bool {
    peer.is_homing() && !peer.is_joining()
}

/// Whether lines from the time of the handshake may still be under way.
fn is_young(peer: &PeerConnection, now: Mono) -> bool {
    peer.established_at()
        .is_none_or(|since| now.duration_since(since) < LONGEST_LAG)
}

fn has_met_dovecot(mesh: &Mesh) -> bool {
    let mut members = mesh.members().iter();
    members.any(|member| !member.homing && member.id != mesh.me())
}

/// Whether a joining peer gets our block without stamps. A list that has just come from Dovecot's director lacks those
/// of the last commands, so the peer would take its saved state for the later one.
pub(crate) fn withholds_stamps(id: ConnId, mesh: &Mesh) -> bool {
    let now = mesh.now().mono;
    mesh.connection(id).is_some_and(PeerConnection::is_joining)
        && mesh.has_connection(|source| {
            source.exchange().has_sent_unstamped_list && is_young(source, now)
        })
}

/// Whether this proxy has lately joined by dialling the peer. Its lines go against the SYNCs, so none waits for them.
fn is_first_right(peer: &PeerConnection, now: Mono) -> bool {
    peer.exchange().has_offered_as_joiner && is_young(peer, now)
}

/// Whether a line counts whatever this joining proxy has saved. Its right may be Dovecot's director in a complete ring,
/// which would take the result of a crossing for a command. If no ring is complete, the saved state is restored later.
pub(super) fn overrides_saved(id: ConnId, line: &HostLine<'_>, mesh: &Mesh) -> bool {
    line.stamps.is_none()
        && !mesh.standing().is_handshaked()
        && mesh.connection(id).is_some_and(PeerConnection::is_dialler)
}

/// Notes that this proxy, which joins or has just joined, has followed a command that came over this connection.
pub(super) fn note_command(
    id: ConnId,
    backend: BackendId,
    origin: Option<Origin>,
    tier: &mut TierState,
) {
    // A HOST line of Dovecot's director may come from its settings. A removal is always a command.
    let is_removal = tier.backends().find(backend).is_none();
    let is_command =
        |peer: &PeerConnection| is_in_a_ring(peer) || (is_removal && !peer.is_joining());
    let mesh = &mut tier.mesh;
    let is_noted = |peer: &PeerConnection| {
        (is_command(peer) && !mesh.standing().is_handshaked())
            || (peer.exchange().has_replaced_backends && is_young(peer, mesh.now().mono))
    };
    if mesh.connection(id).is_some_and(is_noted)
        && let Some(Origin { proxy, seq }) = origin
        && let Some(exchange) = mesh.exchange_mut(id)
        && exchange.commands.len() < MAX_BACKENDS
    {
        exchange
            .commands
            .entry(backend)
            .or_default()
            .insert(proxy, seq);
    }
}

/// Whether a command is left to another connection, which has brought it already or will bring it in its order.
pub(super) fn skips(
    id: ConnId,
    backend: BackendId,
    origin: Option<Origin>,
    mesh: &mut Mesh,
) -> bool {
    origin.is_some_and(|origin| {
        is_copy(id, backend, origin, mesh)
            || awaits_from_left(id, backend, origin, mesh)
            || repeats_left(id, backend, origin, mesh)
    })
}

/// Notes a command from the left, and returns whether one from the right has come from the left before. Beside
/// Dovecot's director each new connection looks like a restart, and resets the numbers by which copies are known. After
/// a real restart the left sends the command too, so that copy is awaited.
fn repeats_left(id: ConnId, backend: BackendId, origin: Origin, mesh: &mut Mesh) -> bool {
    let is_from_right = mesh.right() == Some(id);
    let Some(left) = mesh.left().filter(|_| has_met_dovecot(mesh)) else {
        return false;
    };
    let Some(exchange) = mesh.exchange_mut(left) else {
        return false;
    };
    let numbers = &mut exchange.command_numbers;
    if id == left {
        if numbers.len() >= MAX_BACKENDS {
            numbers.clear();
        }
        numbers.insert((backend, origin.proxy), origin.seq);
        return false;
    }
    let last = numbers.get(&(backend, origin.proxy));
    let is_repeated = is_from_right
        && last.is_some_and(|last| origin.seq <= *last)
        && exchange.awaited_commands.len() < MAX_BACKENDS;
    if is_repeated {
        exchange.awaited_commands.insert((origin.proxy, origin.seq));
    }
    is_repeated
}

/// Once the left has sent a command about a backend, one from the right may be an earlier one that the left's block
/// has included. If it is a later one, the left sends it too. Returns whether that copy is now awaited.
fn awaits_from_left(id: ConnId, backend: BackendId, origin: Origin, mesh: &mut Mesh) -> bool {
    let now = mesh.now().mono;
    if mesh
        .connection(id)
        .is_some_and(|peer| is_first_right(peer, now))
        && let Some(left) = mesh.left().or_else(|| mesh.informant())
        && let Some(exchange) = mesh.exchange_mut(left)
        && exchange.commands.contains_key(&backend)
        && exchange.awaited_commands.len() < MAX_BACKENDS
    {
        exchange.awaited_commands.insert((origin.proxy, origin.seq));
        return true;
    }
    false
}

/// Whether a line with a known number counts all the same, because its first copy was left to this connection.
pub(crate) fn take_awaited(id: ConnId, origin: Origin, mesh: &mut Mesh) -> bool {
    mesh.exchange_mut(id).is_some_and(|exchange| {
        exchange
            .awaited_commands
            .remove(&(origin.proxy, origin.seq))
    })
}

/// Whether this joining proxy has followed this command over another connection. Its number does not tell: each
/// handshake resets the numbers.
fn is_copy(id: ConnId, backend: BackendId, origin: Origin, mesh: &Mesh) -> bool {
    if mesh.standing().is_handshaked() {
        return false;
    }
    mesh.connections()
        .filter(|(other, _)| *other != id)
        .filter_map(|(_, peer)| peer.exchange().commands.get(&backend)?.get(&origin.proxy))
        .any(|last| origin.seq <= *last)
}

/// Whether a proxy of the ring has sent this joining one a command about the backend. A block from another proxy may
/// be older than that. If it is newer, the first one will send the later command too.
pub(super) fn has_followed(backend: BackendId, mesh: &Mesh) -> bool {
    mesh.has_connection(|peer| peer.exchange().commands.contains_key(&backend))
}

/// As [`has_followed`], while blocks from that time may still be under way.
pub(super) fn has_just_followed(backend: BackendId, mesh: &Mesh) -> bool {
    let now = mesh.now().mono;
    mesh.has_connection(|peer| {
        is_young(peer, now) && peer.exchange().commands.contains_key(&backend)
    })
}

/// Whether a line with an older stamp is a command that a later one has overtaken on another connection. Its sender will
/// send the later one too, which then counts as a copy.
pub(super) fn is_overtaken(id: ConnId, backend: BackendId, mesh: &Mesh) -> bool {
    let now = mesh.now().mono;
    let mut others = mesh.connections().filter(|(other, _)| *other != id);
    !has_met_dovecot(mesh)
        && others
            .any(|(_, peer)| is_young(peer, now) && peer.exchange().commands.contains_key(&backend))
}

/// Whether lines on this connection may be older than commands which have come another way.
fn may_lag(peer: &PeerConnection, now: Mono) -> bool {
    let still_joins = peer.is_joining() && !peer.exchange().has_agreed;
    still_joins || (is_first_right(peer, now) && is_in_a_ring(peer))
}

/// Whether a line that is older than the last command is rejected, because its connection [`may_lag`]. Counts the
/// rejection.
pub(super) fn rejects(
    id: ConnId,
    line: &HostLine<'_>,
    origin: Option<Origin>,
    tier: &mut TierState,
) -> bool {
    let is_outdated = !tier.backends().is_as_told(line);
    let mesh = &mut tier.mesh;
    let now = mesh.now().mono;
    if !is_outdated || !mesh.connection(id).is_some_and(|peer| may_lag(peer, now)) {
        return false;
    }
    // A command that has lost its stamp at Dovecot's director leaves a joining proxy with the stamp of an earlier one.
    let has_its_stamp =
        origin.map(|origin| origin.proxy) == mesh.member_at(id) || !has_met_dovecot(mesh);
    let Some(exchange) = mesh.exchange_mut(id).filter(|_| has_its_stamp) else {
        return false;
    };
    let rejections = exchange.rejections.entry(line.id).or_default();
    *rejections = rejections.saturating_add(1);
    *rejections <= MAX_REJECTIONS
}
