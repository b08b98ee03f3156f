//! What operators are told about the ring: the rows of DIRECTOR-LIST (docs/protocol/admin.md, rows), and other views.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Ring;
use super::drains::Draining;
use super::driver::{ConnId, Now, Table};
use super::mesh::{Mesh, PeerConnection};
use super::tier::settings::other_standbys;
use super::views::{Report, RingView, Whereabouts};
use crate::availability::LONG_WAIT;
use crate::members::Member;
use crate::split::Split;
use crate::users::shard_of;
use crate::{UserKey, Wall};
use homing_wire::admin::{ConnKind, DirectorRow, RingStatus};
use homing_wire::ring::MemberId;

impl Ring {
    /// Our left neighbour.
    pub fn left(&self) -> Option<MemberId> {
        self.tier.mesh.left_member()
    }

    /// Our right neighbour.
    pub fn right(&self) -> Option<MemberId> {
        self.tier.mesh.right_member()
    }

    /// The proxy that [`Entry::decided_by`](crate::users::Entry::decided_by) names. `None`: this one.
    pub fn decider(&self, number: u16) -> Option<MemberId> {
        self.tier.decider(number)
    }

    /// All drains of the ring, by address.
    pub fn drains(&self) -> Vec<Draining> {
        self.tier.drains().shown(&self.tier.mesh)
    }

    /// Where this proxy stands.
    pub fn view(&self) -> RingView {
        let mesh = &self.tier.mesh;
        let proxies: BTreeSet<MemberId> = mesh.listed().collect();
        let named = self
            .backends()
            .iter()
            .filter_map(|backend| Some((backend.id, backend.name.clone()?)));
        let needs_vote = self.votes.are_needed(&self.tier);
        RingView {
            me: mesh.me(),
            joined: proxies.len() == 1 || mesh.has_both_neighbours(),
            proxies,
            locators: mesh.locators(),
            member_names: mesh.names(),
            neighbours: mesh
                .neighbours()
                .filter_map(|peer| Some((peer.member()?, peer.is_homing())))
                .collect(),
            has_older_neighbour: mesh.neighbours().any(PeerConnection::is_older),
            heard: mesh
                .neighbours()
                .filter_map(|peer| Some((peer.member()?, peer.last_input())))
                .collect(),
            skipped: mesh.skipped(),
            absent: self.roll_calls.absent_proxies(mesh),
            certificate_expires: None,
            handshaked: self.tier.is_handshaked(),
            tunnel: mesh.tunnelled_right(),
            fencing: self.tier.leases().status(self.moves.held(), mesh),
            split: self.split(),
            vote_obstacle: self.votes.obstacle(mesh).filter(|_| needs_vote),
            overdue_moves: self.moves.held_longer_than(LONG_WAIT, mesh.now().mono),
            held_users: self.held_users(),
            held_hash_ring: self.held_hash_ring(),
            rules: self
                .rules
                .as_ref()
                .map(|rules| rules.status().clone())
                .unwrap_or_default(),
            other_standbys: other_standbys(&self.tier),
            drained: self.tier.drains().backends().collect(),
            names: named.collect(),
        }
    }

    /// What keeps this proxy apart from others of its list.
    pub fn split(&self) -> Split {
        let mesh = &self.tier.mesh;
        let leases = self.tier.leases();
        // A start also waits for a partner that has not confirmed its removal.
        let unlisted = leases
            .partner()
            .filter(|&partner| !mesh.is_listed(partner) && leases.is_fenced(mesh));
        Split {
            proxies: mesh.listed().chain(unlisted).count(),
            unreached: mesh.unreached().into_iter().chain(unlisted).collect(),
            rejections: mesh.rejections(),
            partner: leases.partner(),
            is_excluded: self.is_excluded,
            removed_by: mesh.removals().remover_of(mesh.me()),
            mutual_removal: mesh.removals().rival_of(mesh.me()),
        }
    }

    /// What is known of a user. Changes nothing.
    pub fn whereabouts<T: Table>(&self, key: UserKey, now: Now, table: &mut T) -> Whereabouts {
        let entry = table.with(shard_of(key.hash), |shard| {
            shard.peek(key, now.wall, self.snapshot()).copied()
        });
        let moving = self.moves.running().iter().find(|moving| moving.key == key);
        let backend = entry.and_then(|entry| self.tier.address_of(entry.backend()));
        Whereabouts {
            entry,
            decider: entry.and_then(|entry| self.decider(entry.decided_by())),
            moving: moving.map(|moving| (moving, now.mono.duration_since(moving.since).as_secs())),
            drain: self
                .drains()
                .into_iter()
                .find(|drain| Some(drain.backend) == backend),
        }
    }

    /// The ring as it is now: connections whose peers have not said who they are, then all proxies in their order.
    pub fn report(&self, now: Now) -> Report {
        let mut rows = Vec::new();
        let mut by_member: BTreeMap<MemberId, Vec<(ConnId, &PeerConnection)>> = BTreeMap::new();
        for (id, peer) in self.tier.mesh.connections() {
            match peer.member() {
                Some(member) => by_member.entry(member).or_default().push((id, peer)),
                None => rows.push(DirectorRow::Stranger(peer.traffic())),
            }
        }
        for member in self.members().iter() {
            let connections = by_member.remove(&member.id).unwrap_or_default();
            rows.extend(self.rows_of(member, &connections, now));
        }
        rows
    }

    fn rows_of(
        &self,
        member: &Member,
        connections: &[(ConnId, &PeerConnection)],
        now: Now,
    ) -> Vec<DirectorRow> {
        let mesh = &self.tier.mesh;
        let proxy = member.id;
        let failed_ago = member.last_failed().map(|at| now.mono.duration_since(at));
        let last_failed = failed_ago.map_or(0, |ago| now.date.0.saturating_sub(ago.as_secs()));
        if proxy == mesh.me() {
            return vec![DirectorRow::Ourselves {
                proxy,
                last_failed,
                ring: ring_status(mesh, now.wall),
                sync_ms: milliseconds(self.tier.rounds().took()),
            }];
        }
        if connections.is_empty() {
            return vec![DirectorRow::Unconnected {
                proxy,
                removed: member.removed,
                last_failed,
            }];
        }
        let rows = connections
            .iter()
            .map(|&(id, peer)| DirectorRow::Connection {
                proxy,
                kind: kind_of(id, peer, mesh),
                last_failed,
                traffic: peer.traffic(),
            });
        rows.collect()
    }
}

fn kind_of(id: ConnId, peer: &PeerConnection, mesh: &Mesh) -> ConnKind {
    if mesh.left() == Some(id) {
        ConnKind::Left
    } else if mesh.right() == Some(id) {
        ConnKind::Right
    } else if peer.is_dialler() {
        ConnKind::Out
    } else {
        ConnKind::In
    }
}

fn ring_status(mesh: &Mesh, now: Wall) -> RingStatus {
    let standing = mesh.standing();
    if !standing.is_handshaked() {
        return RingStatus::Handshaking;
    }
    if standing.is_synced() && !standing.is_open() {
        // In a ring of addresses doveadm and its scripts expect what Dovecot's director says.
        if mesh.is_named() && !mesh.has_neighbour() && mesh.listed().count() > 1 {
            return RingStatus::Alone;
        }
        return RingStatus::Synced;
    }
    let since = standing.sync_since().unwrap_or(now);
    RingStatus::Syncing(now.0.saturating_sub(since.0))
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
