//! Backends, records and all else that a snapshot shows. A change that logins must see makes the snapshot stale.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::TierState;
use crate::backends::{Backend, BackendError, Backends, HostLine, Merged};
use crate::home_records::HomeRecords;
use crate::homes::HomesState;
use crate::pairs::Standbys;
use crate::records::Records;
use crate::ring::backends::joining::withholds_stamps;
use crate::ring::drains::Drains;
use crate::ring::driver::ConnId;
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::{BackendSlot, Wall};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Broadcast, Command, Drain, Host, MemberId, Origin, Stamps};

impl TierState {
    pub fn backends(&self) -> &Backends {
        self.builder.backends()
    }

    pub fn records(&self) -> &Records {
        self.builder.records()
    }

    pub fn home_records(&self) -> &Arc<HomeRecords> {
        self.builder.home_records()
    }

    /// Whether the proxies agree on their user maps.
    pub fn homes(&self) -> HomesState {
        self.builder.homes()
    }

    pub fn standbys(&self) -> &Standbys {
        self.builder.standbys()
    }

    pub fn change_backends(&mut self) -> &mut Backends {
        self.is_stale = true;
        self.builder.change_backends()
    }

    pub fn change_records(&mut self) -> &mut Records {
        self.is_stale = true;
        self.builder.change_records()
    }

    pub fn change_home_records(&mut self) -> &mut HomeRecords {
        self.is_stale = true;
        self.builder.change_home_records()
    }

    /// Takes what a line says of a backend, by [`Backends::merge`].
    pub fn merge_backend(
        &mut self,
        line: &HostLine<'_>,
        agreed: u64,
    ) -> Result<Merged, BackendError> {
        let backends = self.builder.change_backends();
        let merged = backends.merge(line, self.mesh.has_neighbour(), agreed)?;
        self.is_stale |= matches!(merged, Merged::Changed { .. });
        Ok(merged)
    }

    /// Makes a backend's present state the latest command about it. No login needs a new snapshot for that.
    pub fn stamp_backend(&mut self, id: BackendId) {
        let now = self.now().wall;
        self.builder.change_backends().stamp(id, now);
    }

    /// Remembers when a backend was removed that is not in the list. No login needs a new snapshot for that.
    pub fn note_removal(&mut self, id: BackendId, when: Wall) {
        let now = self.now().wall;
        self.builder.change_backends().note_removal(id, when, now);
    }

    /// Notes that a backend was changed here. `in_ring`: other proxies must still agree.
    pub fn note_own_change(&mut self, id: BackendId, in_ring: bool) {
        self.builder.mark_backends().mark_ordered(id, in_ring);
    }

    /// Frees the slot of a removed or emptied backend, which no user entry names any more.
    pub fn release_slot(&mut self, slot: BackendSlot) {
        let released = self.builder.mark_backends().release_slot(slot);
        debug_assert!(released.is_ok(), "only retired slots are released");
    }

    pub fn show_homes(&mut self, homes: HomesState) {
        if homes != self.homes() {
            self.builder.set_homes(homes);
            self.is_stale = true;
        }
    }

    /// Notes for the disk whether a neighbour's clock differs. Without a neighbour the last answer stays.
    pub fn show_clocks(&mut self) {
        if let Some(differ) = self.mesh.neighbour_clocks_differ() {
            self.is_stale |= self.builder.set_clocks_differ(differ);
        }
    }

    pub fn show_flushing(&mut self, backends: BTreeSet<BackendId>) {
        if !backends.iter().eq(self.builder.flushing()) {
            self.builder.set_flushing(backends.into_iter().collect());
            self.is_stale = true;
        }
    }

    pub fn show_evacuating(&mut self, backend: BackendId, is_evacuating: bool) {
        self.is_stale |= self.builder.set_evacuating(backend, is_evacuating);
    }

    /// Follows the records of lost proxies' hash rings. If that gives new users other backends, they wait until all
    /// proxies agree, as after a change of weights.
    pub fn follow_lost_rings(&mut self) {
        if self.builder.follow_lost_rings() && self.is_handshaked() {
            self.sync_ring();
        }
    }

    pub fn drains(&self) -> &Drains {
        &self.drains
    }

    /// Lends the drains for a change that [`TierState::show_drains`] will find, and the mesh that announces it.
    pub fn change_drains(&mut self) -> (&mut Drains, &mut Mesh) {
        self.has_changed_drains = true;
        (&mut self.drains, &mut self.mesh)
    }

    /// Puts changed drains into the next snapshot.
    pub fn show_drains(&mut self) {
        if std::mem::take(&mut self.has_changed_drains) {
            self.is_stale |= self.drains.show(&mut self.builder);
        }
    }

    /// Sends all drains to a proxy that has been sent the backends.
    pub fn offer_drains(&mut self, id: ConnId) {
        self.drains.offer(id, &mut self.mesh);
    }

    /// DRAIN.
    pub fn drain_received(&mut self, id: ConnId, line: &Drain) {
        self.has_changed_drains = true;
        self.drains
            .received(id, line, self.builder.backends(), &mut self.mesh);
    }

    /// Ends the drains whose backend has gone, or has a weight again.
    pub fn end_void_drains(&mut self) {
        self.has_changed_drains = true;
        self.drains
            .end_void(self.builder.backends(), &mut self.mesh);
    }

    /// Tells all proxies but one of a backend as it is stored. Without an origin the command is ours.
    pub fn announce_backend(
        &mut self,
        id: BackendId,
        origin: Option<Origin>,
        except: Option<MemberId>,
    ) {
        self.announce_backend_to(id, origin, |peer| peer.is_other_than(except));
    }

    /// As [`TierState::announce_backend`], to the wanted peers.
    pub fn announce_backend_to(
        &mut self,
        id: BackendId,
        origin: Option<Origin>,
        wanted: impl Fn(&PeerConnection) -> bool,
    ) {
        let origin = origin.unwrap_or_else(|| self.mesh.own_origin());
        let backends = self.builder.backends();
        if let Some(backend) = backends.find(id) {
            let line = Command::Broadcast(origin, Broadcast::Host(host_line(backends, backend)));
            self.mesh.write_news();
            self.mesh.multicast(&line, wanted);
        }
    }

    /// Sends all backends to a proxy that we have dialled. No other line may come between them.
    pub fn offer_backends(&mut self, id: ConnId) {
        let mesh = &mut self.mesh;
        let backends = self.builder.backends();
        let is_complete = mesh.speaks_for_a_ring(id);
        if let Some(exchange) = mesh.exchange_mut(id) {
            exchange.has_offered_as_joiner = !is_complete;
        }
        mesh.send_ahead(id, &Command::HostHandStart(is_complete));
        let has_stamps = !(is_complete && withholds_stamps(id, mesh));
        for backend in backends.iter() {
            let mut line = host_line(backends, backend);
            line.stamps = line.stamps.filter(|_| has_stamps);
            mesh.send_ahead(id, &Command::HandHost(line));
        }
        mesh.send_ahead(id, &Command::HostHandEnd(is_complete));
        // Behind the block, in which only HOST may be.
        for (backend_id, when) in backends.gone() {
            mesh.send_ahead(
                id,
                &Command::BackendGone {
                    backend: backend_id,
                    when: when.0,
                },
            );
        }
    }

    /// Sends all records to a peer. They are the first lines behind VERSION in both directions, so a proxy that joins
    /// has them before it places a user.
    pub fn offer_records(&mut self, id: ConnId) {
        for line in self.builder.records().lines() {
            self.mesh.send(id, &Command::Record(line));
        }
    }
}

/// A backend as lines have it.
fn host_line<'a>(backends: &'a Backends, backend: &'a Backend) -> Host<'a> {
    Host {
        id: backend.id,
        weight: backend.weight,
        tag: backends.tag_name(backend.tag).into(),
        down: backend.down,
        changed: backend.last_updown_change.0,
        name: backend.name.as_deref().map(|name| name.as_bytes().into()),
        stamps: Some(Stamps {
            ordered: backend.ordered.0,
            emptied: backend.emptied.0,
        }),
    }
}
