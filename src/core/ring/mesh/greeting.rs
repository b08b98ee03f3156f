//! The first lines of a connection: VERSION, the start of TLS, and ME (docs/protocol/ring.md, connections).

use std::net::IpAddr;

use super::Mesh;
use super::clocks::{CLOCK_DIFFERENCE, Correction};
use super::connection::{PeerConnection, PeerVersion, TlsStep};
use super::names::MIXED;
use super::notices::REMOVED;
use super::too_old::WAITING;
use crate::members::MeRefused;
use crate::ring::driver::{ConnId, Event, Level, Output, Tls};
use homing_wire::ring::{Command, MINOR, MINOR_OPTIONS, MemberId, RingLevel, Role};

/// Most connections whose peer has not said who it is. In a ring of addresses only listed ones get so far. A proxy
/// needs one, and a few more after it has lost some without our knowing.
const MAX_STRANGERS: usize = 64;

impl Mesh {
    /// Why no connection is accepted from this address now.
    pub(super) fn refusal_of(&self, source: IpAddr) -> Option<&'static str> {
        let strangers = self
            .connections
            .values()
            .filter(|peer| !peer.is_introduced());
        if !self.members.admits(source) && !self.has_removed_at(source) {
            Some("it is not in the list of proxies")
        } else if self.awaits_too_old() {
            Some(WAITING)
        } else if strangers.count() >= MAX_STRANGERS {
            Some("too many connections have not said who they are")
        } else {
            None
        }
    }

    /// Somebody has connected to the ring listener.
    pub fn accepted(&mut self, id: ConnId, source: IpAddr) {
        if let Some(why) = self.refusal_of(source) {
            self.log(Event::Refused(source, why));
            self.emit(Output::Close(id, Vec::new()));
            return;
        }
        let peer = PeerConnection::accepted(source, self.now.mono);
        self.connections.insert(id, peer);
        self.introduce(id);
    }

    /// A dial has succeeded.
    pub fn connected(&mut self, id: ConnId) {
        if self
            .connection(id)
            .is_some_and(|peer| peer.knocks_for().is_some())
        {
            return self.close(id, "Its host is there", Level::Debug);
        }
        if self.is_answered_probe(id) {
            return self.close(id, "Our right has answered meanwhile", Level::Debug);
        }
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        peer.connected(self.now.mono);
        if let Some(to) = peer.member() {
            // The tunnel's ME could replace this connection at the other end.
            let is_needless =
                |other: &PeerConnection| other.is_tunnel_to(to) && !other.is_established();
            self.close_where(is_needless, "Reached directly", Level::Debug);
        }
        // Whether the other side knows TLS is in its first line.
        if self.limits.tls == Tls::Off && !self.redials_too_old(id) {
            self.introduce(id);
        }
    }

    /// TLS has begun with a proxy whose certificate was checked. Both sides greet again.
    pub fn secured(&mut self, id: ConnId) {
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        peer.secured(self.now.mono);
        self.introduce(id);
        if self.proves_no_member(id)
            && let Some(peer) = self.connections.get_mut(id)
        {
            // It gets no broadcasts. It is told why at its VERSION, which says whether it can read a QUIT.
            peer.mute_until_version();
        }
    }

    /// Sends VERSION and ME. A dialler adds all proxies that it knows.
    pub(super) fn introduce(&mut self, id: ConnId) {
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        peer.begin_greeting();
        let is_dialler = peer.is_dialler();
        let offers_tls = self.limits.tls != Tls::Off && !peer.is_secure();
        let recalls = self.standing.recalls(self.now.mono);
        let version = Command::Version {
            minor: MINOR,
            homing: RingLevel::OWN as u32,
            tls: offers_tls,
            joining: self.join_kind(),
            recalls,
            alone: self.standing.began_alone() && !recalls,
        };
        let me = Command::Me {
            id: self.me(),
            time: Some(self.now.wall.0),
        };
        self.send(id, &version);
        self.send_token(id);
        self.send(id, &me);
        self.standing.mark_changed();
        if is_dialler {
            self.send_names(id);
            for member in self.listed().collect::<Vec<_>>() {
                self.send(id, &Command::Director(member));
            }
        } else if offers_tls && let Some(peer) = self.connections.get_mut(id) {
            // Broadcasts must not go out in clear text when the dialler is about to begin TLS.
            peer.mute_until_version();
        }
    }

    /// Handles a received VERSION line. Returns whether the handshake goes on now: TLS may begin first, or the peer is
    /// rejected.
    pub fn version_received(&mut self, id: ConnId, version: PeerVersion, offers_tls: bool) -> bool {
        let is_too_old = version.level == RingLevel::TooOld;
        // That it is still too old needs no proof by TLS.
        if is_too_old && self.redials_too_old(id) {
            self.too_old_version_received(id, version);
            return false;
        }
        if self.is_before_proof(id) {
            self.version_before_proof(id, version.level);
            return false;
        }
        if !self.settle_tls(id, offers_tls) {
            return false;
        }
        if is_too_old && !self.is_notice(id) {
            self.too_old_version_received(id, version);
            return false;
        }
        let Some(peer) = self.connections.get_mut(id) else {
            return false;
        };
        peer.accept_version(version);
        let is_dialler = peer.is_dialler();
        let is_removed = !is_dialler && !self.members.admits(peer.address());
        if peer.is_notice() {
            self.give_notice(id, version.level);
            return false;
        }
        if let Some(member) = peer.member() {
            self.members.note_program(member, peer.is_homing());
            self.forget_too_old(member);
        }
        if is_removed {
            self.send_removals(id);
            self.close(id, REMOVED, Level::Debug);
            return false;
        }
        if self.proves_no_member(id) {
            self.send_removals(id);
            self.close(id, &MeRefused::UnlistedName.to_string(), Level::Warning);
            return false;
        }
        if !is_dialler {
            self.send_names(id);
        }
        true
    }

    /// Decides about TLS now that the peer's first line is there. Returns whether the connection goes on as it is.
    fn settle_tls(&mut self, id: ConnId, is_offered: bool) -> bool {
        let Some(peer) = self.connections.get_mut(id) else {
            return false;
        };
        let step = peer.negotiate_tls(self.limits.tls, is_offered);
        match step {
            TlsStep::Begin => self.emit(Output::Secure(id)),
            TlsStep::Refuse => {
                self.note_turned_away(id);
                let why = "no TLS, which director_ring_tls_required demands";
                self.close(id, why, Level::Error);
            }
            TlsStep::Greet => self.introduce(id),
            TlsStep::Continue => {}
        }
        matches!(step, TlsStep::Greet | TlsStep::Continue)
    }

    /// Handles a received ME line.
    pub fn me_received(&mut self, id: ConnId, who: MemberId, time: Option<u64>) {
        if self.is_before_proof(id) {
            return self.me_before_proof(id, who);
        }
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        let role = peer.context().role;
        let dialled = peer.member();
        if let Some(time) = time {
            // Of two lines about clocks that follow each other only the first is logged.
            if let Some((member, ahead)) = dialled.zip(peer.measure_clock(time, self.now)) {
                self.log(Event::Corrected(member, ahead));
            }
            let apart = time.abs_diff(self.now.wall.0);
            if apart > CLOCK_DIFFERENCE {
                self.log(Event::Clock(who, apart));
            }
        }
        match role {
            Role::Acceptor => self.met(id, who),
            Role::Dialler if dialled == Some(who) => {}
            Role::Dialler => {
                // A proxy that answers under another name will do so again.
                if let Some(dialled) = dialled {
                    self.note_unreached(dialled);
                }
                let why = match who.is_named() == self.members.are_named() {
                    true => "Remote director says that it is another one",
                    false => MIXED,
                };
                self.close(id, why, Level::Error);
            }
        }
    }

    /// What is added to the times that a peer says.
    pub fn correction(&self, id: ConnId) -> Correction {
        let peer = self.connection(id);
        peer.map_or(Correction::default(), PeerConnection::correction)
    }

    /// All our users are written to a proxy that we have dialled. Sends the end of the handshake.
    pub fn end_table(&mut self, id: ConnId) {
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        // An earlier Dovecot cannot say whether it hashes consistently, and is never done.
        if peer.context().peer_minor < MINOR_OPTIONS {
            return peer.await_done(self.now.mono);
        }
        self.send(id, &Command::Options);
        self.finish_handshake(id);
    }

    /// Handles a received DONE line. Returns which side of the connection this proxy is.
    pub fn establish(&mut self, id: ConnId) -> Option<Role> {
        let peer = self.connections.get_mut(id)?;
        if let Some(member) = peer.member().and_then(|who| self.members.get_mut(who)) {
            member.reached();
            member.set_rejection(None);
        }
        Some(peer.establish(self.now.mono))
    }
}
