//! Which connections are the left and the right (docs/protocol/ring.md, left and right).

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::time::Duration;

use super::connection::PeerConnection;
use super::{Mesh, MeshEvent};
use crate::ring::driver::{ConnId, Event, Level, Notice, Table};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Command, JoinKind, MemberId};

/// A peer whose CONNECT was not followed is left after this long, so that it can close the connection itself.
const REFUSED_CONNECT_PAUSE: Duration = Duration::from_secs(1);
/// A right that has gone may be in an upgrade, with sessions and tasks that go on. It is expected back for this long.
const ABSENCE: Duration = Duration::from_secs(5);

const REPLACED: &str = "Replacing with new incoming connection";

impl Mesh {
    pub fn left(&self) -> Option<ConnId> {
        self.left
    }

    pub fn right(&self) -> Option<ConnId> {
        self.right
    }

    pub fn left_member(&self) -> Option<MemberId> {
        self.member_at(self.left?)
    }

    pub fn right_member(&self) -> Option<MemberId> {
        self.member_at(self.right?)
    }

    /// The left and then the right, as far as they are there.
    pub fn neighbours(&self) -> impl Iterator<Item = &PeerConnection> {
        let ids = [self.left, self.right].into_iter().flatten();
        ids.filter_map(|id| self.connection(id))
    }

    pub(super) fn is_neighbour(&self, id: ConnId) -> bool {
        self.left == Some(id) || self.right == Some(id)
    }

    pub fn has_neighbour(&self) -> bool {
        self.left.is_some() || self.right.is_some()
    }

    pub fn has_both_neighbours(&self) -> bool {
        self.left.is_some() && self.right.is_some()
    }

    /// The right, if it has been sent all users that were placed by earlier backends. SYNCs and roll calls must come
    /// behind those.
    pub fn caught_up_right<T: Table>(&self, table: &T) -> Option<ConnId> {
        let is_fed = |right: &ConnId| {
            self.connection(*right)
                .is_some_and(|peer| !peer.exchange().repeats_users)
        };
        self.right.filter(|_| table.is_caught_up()).filter(is_fed)
    }

    /// The members that should be our neighbours, and whose places others have.
    pub fn skipped(&self) -> BTreeSet<MemberId> {
        let walk = self.members.walk().filter(|member| !member.removed);
        let walk: Vec<MemberId> = walk.map(|member| member.id).collect();
        let position = |who: Option<MemberId>| walk.iter().position(|id| Some(*id) == who);
        let left = position(self.left_member());
        let right = position(self.right_member());
        let is_skipped = |at: usize| match (left, right) {
            (None, None) => true,
            // The other one is being looked for.
            (Some(only), None) | (None, Some(only)) => {
                at != only && (at == 0 || at + 1 == walk.len())
            }
            (Some(left), Some(right)) => at < right && at != left || at > left && at != right,
        };
        (0..walk.len())
            .filter(|&at| is_skipped(at))
            .map(|at| walk[at])
            .collect()
    }

    /// HOST-HAND-END. If the block has replaced our backends, returns those that it has not named. The peer may be the
    /// informant then.
    pub fn end_backend_block(&mut self, id: ConnId) -> Option<BTreeSet<BackendId>> {
        let exchange = self.connections.get_mut(id)?.exchange_mut();
        exchange.has_replaced_backends = exchange.unnamed_backends.is_some();
        self.standing.mark_changed();
        exchange.unnamed_backends.take()
    }

    /// A SYNC of this member has had our hosts hash. If it is a neighbour that was joining, it has caught up.
    pub fn note_agreement(&mut self, who: MemberId) {
        // Also where it is no neighbour yet: its next line may be an operator's command.
        let is_distrusted =
            |peer: &PeerConnection| peer.exchange().is_distrusted && peer.member() == Some(who);
        for id in self.connections.ids(is_distrusted) {
            if let Some(exchange) = self.exchange_mut(id) {
                exchange.is_distrusted = false;
            }
        }
        for id in [self.left, self.right].into_iter().flatten() {
            if let Some(peer) = self.connections.get_mut(id)
                && peer.member() == Some(who)
            {
                peer.exchange_mut().has_agreed = true;
            }
        }
    }

    /// While this proxy joins: the peer that has sent us its backends, and that may be asked for users.
    pub fn informant(&self) -> Option<ConnId> {
        if self.standing.is_handshaked() {
            return None;
        }
        let knows_more = |peer: &PeerConnection| {
            !peer.is_dialler() && peer.is_homing() && peer.exchange().has_replaced_backends
        };
        let found = self.connections.iter().find(|(_, peer)| knows_more(peer));
        found.map(|(id, _)| id)
    }

    /// Whether the peer must take this proxy for one of a complete ring. Such a proxy has sessions of its own, and
    /// so has one that has begun alone: neither takes over what the other one has.
    pub fn speaks_for_a_ring(&self, id: ConnId) -> bool {
        let compares = |peer: &PeerConnection| peer.is_joining() && peer.is_homing();
        let is_compared =
            self.standing.recalls(self.now.mono) && self.connection(id).is_some_and(compares);
        self.standing.is_handshaked() && !is_compared
    }

    /// Notes the loss of the right for [`Mesh::misses_right`]. It is called once for each input.
    pub fn watch_right(&mut self) {
        let before = std::mem::replace(&mut self.watched_right, self.right);
        if before.is_some() && self.right.is_none() {
            self.right_absent_until = self.now.mono + ABSENCE;
        }
    }

    /// Whether the right has just gone. It may be in an upgrade, with sessions and tasks that go on.
    pub fn misses_right(&self) -> bool {
        let has_lost_right = self.watched_right.is_some() && self.right.is_none()
            || self.now.mono < self.right_absent_until;
        has_lost_right && self.right_member() != self.members.preferred_right()
    }

    /// All proxies agree, or there are no others.
    pub fn become_synced(&mut self) {
        self.set_neighbours_synced(true);
        self.standing.set_synced(self.now.wall);
        if self.right.is_some() {
            self.standing.set_begun_alone_until(None);
        }
        self.members.purge();
        self.arm_preferred();
    }

    pub fn become_unsynced(&mut self) {
        if self.standing.is_synced() {
            self.log(Event::NotSynced);
            self.standing.set_unsynced(self.now.wall);
        }
    }

    /// Neighbours that are not synced are pinged more often.
    pub fn set_neighbours_synced(&mut self, is_synced: bool) {
        for id in [self.left, self.right].into_iter().flatten() {
            if let Some(peer) = self.connections.get_mut(id) {
                peer.pace_pings(is_synced);
            }
        }
    }

    /// Reports a missing left again. The others take a new SYNC of ours for a sign that both neighbours are there.
    pub fn note_missing_left(&mut self) {
        self.has_gap |= self.left.is_none();
    }

    /// Whether the others must be told now that one neighbour is missing.
    pub fn take_gap(&mut self) -> bool {
        std::mem::take(&mut self.has_gap) && self.left.is_some() != self.right.is_some()
    }

    /// ME on a connection that was accepted.
    pub(super) fn met(&mut self, id: ConnId, who: MemberId) {
        let proof = self.check_proof(id, who).and(self.check_process(id, who));
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        let listed = self.members.check_me(who, peer.address(), self.now.mono);
        // It has been muted since its VERSION, and must get the QUIT.
        if peer.is_too_old() {
            peer.begin_greeting();
        }
        if let Err(error) = listed.and(proof) {
            return self.close(id, &error.to_string(), Level::Warning);
        }
        peer.admit_as(who);
        if peer.is_too_old() {
            return self.reject_too_old(id, who);
        }
        let has_stalled = peer.join_kind() == Some(JoinKind::Stalled);
        self.members.restarted(who);
        if let Some(member) = self.members.get_mut(who) {
            member.removed = false;
        }
        self.members.note_program(who, peer.is_homing());
        self.forget_too_old(who);
        self.close_older(id, who);
        match self.left.zip(self.left_member()) {
            None => {
                if let Some(member) = self.members.get_mut(who) {
                    member.reached();
                }
                // A connection that is about to be closed does not count.
                if !self
                    .connections
                    .any(|peer| peer.is_dialler() && !peer.is_closing())
                {
                    self.connect();
                }
            }
            Some((left, old)) if old == who => self.close(left, REPLACED, Level::Info),
            Some((left, old)) if self.members.is_better_left(who, old) => {
                // CONNECT would cost a left that is joining its right, at each attempt. JOINED tells it too.
                if !has_stalled || !self.is_homing_at(left) {
                    self.send(left, &Command::Connect(who));
                }
            }
            Some((left, _)) => {
                if let Some(peer) = self.connections.get_mut(left) {
                    peer.challenge();
                }
                self.ping(left);
            }
        }
    }

    /// A proxy dials another one once at a time, so its earlier connections are of no use. They would stay for 40 s,
    /// and a proxy that dials and is killed all the time would fill the memory.
    fn close_older(&mut self, id: ConnId, who: MemberId) {
        for other in self
            .connections
            .ids(|peer| !peer.is_dialler() && peer.member() == Some(who))
        {
            if other != id && self.left != Some(other) {
                self.close(other, REPLACED, Level::Info);
            }
        }
    }

    /// The left has answered although another proxy wants its place. The others are sent to it.
    pub(super) fn left_is_there(&mut self) {
        let Some(left) = self.left_member() else {
            return;
        };
        let is_worse = |peer: &PeerConnection| {
            !peer.is_dialler()
                && !peer.is_sent_away()
                && peer
                    .member()
                    .is_some_and(|other| self.members.is_better_left(left, other))
        };
        for id in self.connections.ids(is_worse) {
            self.send_away(id, left);
        }
    }

    fn send_away(&mut self, id: ConnId, to: MemberId) {
        self.send(id, &Command::Connect(to));
        if let Some(peer) = self.connections.get_mut(id) {
            peer.send_away(self.now.mono);
        }
    }

    /// An accepted connection has completed its handshake. It becomes the left, waits, or is sent away.
    pub fn assign_left(&mut self, id: ConnId) {
        let Some(who) = self.member_at(id) else {
            return;
        };
        let Some(left) = self.left else {
            return self.take_left(id, who);
        };
        let Some(old) = self.member_at(left).filter(|_| left != id) else {
            return;
        };
        if old == who {
            self.close(left, REPLACED, Level::Info);
            self.take_left(id, who);
        } else if self
            .connection(left)
            .is_some_and(|peer| peer.is_challenged())
        {
            // The left's answer decides.
        } else if self.members.is_better_left(old, who) {
            self.send_away(id, old);
        } else if let Some(peer) = self.connections.get_mut(left) {
            // The new one waits: the present left was told to go to it.
            peer.displace(self.now.mono);
        }
    }

    /// Our left was told to leave for a better one, and is still there.
    pub(super) fn displace(&mut self, id: ConnId) {
        let displaced = self.member_at(id);
        let is_better =
            |other| displaced.is_some_and(|left| self.members.is_better_left(other, left));
        let waits = |peer: &PeerConnection| {
            !peer.is_dialler() && peer.is_established() && peer.member().is_some_and(is_better)
        };
        if self.left == Some(id) && self.connections.any(waits) {
            self.close(id, "CONNECT requested, but it stayed", Level::Info);
        }
    }

    fn take_left(&mut self, id: ConnId, who: MemberId) {
        self.left = Some(id);
        self.log(Event::Left(who));
        self.assigned(id, MeshEvent::LeftFound);
    }

    /// A dialled connection has completed its handshake. It becomes the right, or is closed.
    pub fn assign_right(&mut self, id: ConnId) {
        let Some(who) = self.member_at(id) else {
            return;
        };
        if let Some(right) = self.right {
            // A second connection to the same member is only made when the first is silent.
            let old = self.member_at(right);
            if !old.is_none_or(|old| old == who || self.members.is_better_right(who, old)) {
                return self.close(id, "We have a better right", Level::Info);
            }
            self.close(right, "Replacing with better right", Level::Info);
        }
        self.right = Some(id);
        self.log(Event::Right(who));
        if self.is_tunnelled(who) {
            self.log(Event::Notice(Notice::Tunnel(who)));
        }
        self.end_search(who);
        self.assigned(id, MeshEvent::RightFound);
    }

    fn assigned(&mut self, id: ConnId, event: MeshEvent) {
        if let Some(peer) = self.connections.get_mut(id) {
            peer.become_neighbour(self.now.mono);
        }
        self.standing.mark_changed();
        self.events.push_back(event);
    }

    /// CONNECT: the peer knows a proxy that should be our right rather than itself.
    pub fn connect_requested(&mut self, id: ConnId, to: MemberId) {
        let is_listed = self.learn_of(to) && self.is_listed(to);
        let is_better = self
            .right_member()
            .is_none_or(|right| self.members.is_better_right(to, right));
        if to == self.me() || !is_listed || !is_better {
            return self.close_soon(id, REFUSED_CONNECT_PAUSE);
        }
        if let Some(member) = self.members.get_mut(to) {
            member.reached();
        }
        // A right that is a Homing proxy stays until the better one is done, which closes it: two that are left at the
        // same time on two sides would cut off everybody between them. Not while we join: two of three that start together
        // would be a complete ring before the third, which would then forget what it has saved.
        let right = self.right.and_then(|right| self.connection(right));
        let stays = self.standing.is_handshaked() && right.is_some_and(PeerConnection::is_homing);
        if self.right != Some(id) || !stays {
            // A proxy that is not our right reads no more on this connection. While we wait for it, we would dial
            // nobody else.
            self.close_soon(id, Duration::ZERO);
        }
        if let Some(right) = self.right.filter(|&right| right != id && !stays) {
            self.close(right, "CONNECT requested", Level::Info);
        }
        match stays {
            true => self.dial_better(to),
            false => self.dial(to),
        }
        // It may name the next better one only, and from one to the next each step takes a handshake.
        let best = self.members.preferred_right().filter(|&best| best != to);
        let is_homing =
            |&best: &MemberId| self.members.get(best).is_some_and(|member| member.homing);
        if let Some(best) = best.filter(is_homing) {
            self.dial_better(best);
        }
    }

    fn close_soon(&mut self, id: ConnId, pause: Duration) {
        if let Some(peer) = self.connections.get_mut(id) {
            peer.plan_close(self.now.mono + pause);
        }
    }

    /// Takes a left among the peers that wait for the place, and dials for a right if there is none.
    pub fn find_neighbours(&mut self) {
        self.stay_out_while_waiting();
        if self.left.is_none() {
            let waits = |peer: &PeerConnection| {
                !peer.is_dialler() && peer.is_established() && !peer.is_sent_away()
            };
            let mut waiting = self.connections.ids(waits);
            // The best first: the others are then sent to where they belong.
            waiting.sort_by(|&first, &second| {
                match self.member_at(first).zip(self.member_at(second)) {
                    Some((first, second)) => self.members.order(first, second),
                    None => Ordering::Equal,
                }
            });
            for id in waiting {
                self.assign_left(id);
            }
        }
        self.find_right();
    }
}
