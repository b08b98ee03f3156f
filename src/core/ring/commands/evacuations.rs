//! Evacuations: flushes of backends that are down, as all proxies know them
//! (docs/protocol/ring-extensions.md, evacuations).
//!
//! The proxy of such a flush repeats EVACUATE. Logins of the backend's users then wait everywhere, and their proxies
//! send MOVE-FIRST. Only the flush begins a move. So its limit holds for the whole tier, no two moves of a user cross,
//! and a line that is late or lost costs only time.
//!
//! An idle client of a frozen backend notices nothing, and does not log in. So each EVACUATE has all proxies disconnect
//! a share of the backend's clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::registry::EndSessions;
use crate::ring::driver::{BackendConnections, LocalProxy, Output, Table};
use crate::ring::mesh::Mesh;
use crate::ring::moves::gates::CLOSED_FOR;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use crate::{Mono, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Command, EvacuationLine, Hash, MemberId, MoveRequest};

/// How often EVACUATE is repeated, and MOVE-FIRST for a login that still waits.
pub(super) const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long an EVACUATE counts. One may be lost, and the next one late.
pub(super) const LIFETIME: Duration = Duration::from_secs(3);

/// A user who waits to leave a backend that this proxy flushes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitingUser {
    pub key: UserKey,
    pub backend: BackendId,
}

#[derive(Clone, Copy, Debug)]
struct Evacuation {
    /// The proxy that flushes the backend: the lowest, if several do.
    mover: MemberId,
    expires: Mono,
}

/// The evacuations of the tier, and the moves that this proxy has requested.
#[derive(Debug, Default)]
pub(crate) struct Evacuations {
    by_backend: BTreeMap<BackendId, Evacuation>,
    /// The users whose logins have waited here in this interval. Each has an entry in the user table.
    requested: BTreeSet<UserKey>,
    /// The shares of clients that are disconnected at the end of this input.
    due_shares: Vec<(BackendId, u32)>,
}

impl Evacuations {
    /// Tells all proxies that this one flushes `backend`, and which `share` of its clients they are to disconnect.
    pub(super) fn announce(
        &mut self,
        backend: BackendId,
        share: Option<u32>,
        tier: &mut TierState,
    ) {
        let line = EvacuationLine {
            share,
            ..own_line(backend, None, &tier.mesh)
        };
        self.follow(line, tier);
    }

    /// A login waits here for the move of its user. Returns the user if this proxy is the one to move it.
    pub fn request_move<T: Table>(
        &mut self,
        key: UserKey,
        tier: &mut TierState,
        table: &mut T,
    ) -> Option<WaitingUser> {
        let backend = tier.address_of(tier.peek(key, table)?.backend())?;
        let request = MoveRequest {
            mover: self.by_backend.get(&backend)?.mover,
            user: Hash::new(key.hash.0)?,
        };
        if !self.requested.insert(key) {
            return None;
        }
        self.follow(own_line(backend, Some(request), &tier.mesh), tier)
    }

    /// Handles a received EVACUATE or MOVE-FIRST line. Returns a user whom this proxy is asked to move.
    pub fn received(&mut self, line: EvacuationLine, tier: &mut TierState) -> Option<WaitingUser> {
        let mesh = &tier.mesh;
        if mesh.is_home(line.origin, line.turns) || !mesh.may_go_on(line.hops, line.turns) {
            return None;
        }
        self.follow(line, tier)
    }

    fn follow(&mut self, mut line: EvacuationLine, tier: &mut TierState) -> Option<WaitingUser> {
        let backend = line.backend;
        let tag = tier.backends().find(backend)?.tag;
        match line.request {
            None => {
                self.renew(backend, line.origin, tier);
                self.due_shares
                    .extend(line.share.map(|share| (backend, share)));
            }
            Some(request) if request.mover == tier.mesh.me() => {
                let hash = UserHash(request.user.get());
                let key = UserKey { tag, hash };
                return Some(WaitingUser { key, backend });
            }
            Some(_) => {}
        }
        line.hops += 1;
        let mesh = &mut tier.mesh;
        let next = mesh.next_in_round(line.origin, &mut line.turns)?;
        // A storm of logins must not fill a buffer and so break the ring.
        if mesh.connection(next)?.waiting() < mesh.limits().output_buffer / 2 {
            mesh.send(next, &Command::Evacuation(line));
        }
        None
    }

    fn renew(&mut self, backend: BackendId, mover: MemberId, tier: &mut TierState) {
        let now = tier.now().mono;
        let known = self.by_backend.get(&backend);
        if known.is_some_and(|known| known.mover < mover && now < known.expires) {
            return;
        }
        let expires = (now + LIFETIME).max(known.map_or(now, |known| known.expires));
        self.by_backend
            .insert(backend, Evacuation { mover, expires });
        tier.show_evacuating(backend, true);
        tier.mesh
            .timers_mut()
            .start(Timer::Evacuations, now + REPEAT_INTERVAL);
    }

    /// If the backend's logins wait already, holds them up as long as a user's gate would, and ends its sessions.
    /// Returns whether they wait, and it has no connection from here.
    pub fn close<T: Table>(
        &mut self,
        backend: BackendId,
        tier: &mut TierState,
        table: &mut T,
    ) -> bool {
        let is_down = tier.backends().find(backend).is_some_and(|it| it.down);
        let Some(evacuation) = self.by_backend.get_mut(&backend).filter(|_| is_down) else {
            return false;
        };
        evacuation.expires = tier.now().mono + CLOSED_FOR;
        tier.refresh(table);
        // No kick reaches a session whose user a forced flush has forgotten.
        table.proxy().end_sessions(EndSessions::Vacated {
            backend,
            spares_tasks: false,
        });
        !table.proxy().has_connections_at(backend)
    }

    /// Ends the evacuations that nobody has repeated, and has the lookups that still wait ask again.
    pub fn tick(&mut self, tier: &mut TierState) {
        let now = tier.now().mono;
        if !tier.mesh.timers_mut().take_due(Timer::Evacuations, now) {
            return;
        }
        for (backend, _) in self
            .by_backend
            .extract_if(.., |_, known| known.expires <= now)
        {
            tier.show_evacuating(backend, false);
        }
        for key in std::mem::take(&mut self.requested) {
            tier.mesh.emit(Output::Wake(key));
        }
        if !self.by_backend.is_empty() {
            tier.mesh
                .timers_mut()
                .set(Timer::Evacuations, now + REPEAT_INTERVAL);
        }
    }

    /// Disconnects the announced shares of clients, if their next logins wait for a move. One snapshot serves all
    /// backends of a range.
    pub fn disconnect_clients<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        if self.due_shares.is_empty() {
            return;
        }
        // Logins must see the evacuation before a client comes back.
        tier.refresh(table);
        let served = tier.served_tags();
        for (backend, share) in self.due_shares.drain(..) {
            let known = tier.backends().find(backend);
            if known.is_some_and(|known| known.down && served.contains(&known.tag)) {
                let evacuated = EndSessions::Evacuated { backend, share };
                table.proxy().end_sessions(evacuated);
            }
        }
    }
}

fn own_line(backend: BackendId, request: Option<MoveRequest>, mesh: &Mesh) -> EvacuationLine {
    EvacuationLine {
        origin: mesh.me(),
        turns: 0,
        hops: 0,
        backend,
        request,
        share: None,
    }
}
