//! The end of a connection, and what it says of its member.

use super::connection::PeerConnection;
use super::names::SILENT;
use super::{Mesh, MeshEvent};
use crate::members::{MeRefused, Rejection};
use crate::ring::driver::{ConnId, Event, Level, Output};
use homing_wire::name_text::decode_text;
use homing_wire::ring::{Command, MemberId, RingError, Verdict};

impl Mesh {
    /// Closes a connection, with a QUIT that says why.
    pub fn close(&mut self, id: ConnId, why: &str, level: Level) {
        self.write_news();
        let Some(mut peer) = self.connections.remove(id) else {
            return;
        };
        // A QUIT always fits: its text is cut.
        let _ = peer.write(
            &Command::Quit(why.as_bytes().into()),
            self.standing.min_version(),
        );
        self.log(Event::Closed {
            proxy: peer.member(),
            address: peer.address(),
            why: why.to_owned(),
            level,
        });
        match peer.take_segments(self.me(), true) {
            Some((carrier, segments)) => self.send_segments(carrier, segments),
            None => self.emit(Output::Close(id, peer.into_unwritten())),
        }
        self.gone(id);
    }

    pub fn close_where(
        &mut self,
        wanted: impl Fn(&PeerConnection) -> bool,
        why: &str,
        level: Level,
    ) {
        for id in self.connections.ids(wanted) {
            self.close(id, why, level);
        }
    }

    /// Closes working connections that need a new handshake. Their proxies may be dialled again without a pause, since
    /// new users wait meanwhile. So no peer may be able to cause this again and again.
    pub fn reconnect_where(&mut self, wanted: impl Fn(&PeerConnection) -> bool, why: &str) {
        for id in self.connections.ids(wanted) {
            if let Some(member) = self.member_at(id).and_then(|who| self.members.get_mut(who)) {
                member.last_dialled = None;
            }
            self.close(id, why, Level::Debug);
        }
    }

    /// The process ends. Every peer is told so, and no neighbour is looked for.
    pub fn leave(&mut self) {
        self.left = None;
        self.right = None;
        self.close_where(|_| true, "Shutting down", Level::Debug);
    }

    /// Closes a connection for a line that nobody can follow. A sender of garbage is not accepted for a while.
    pub fn refuse(&mut self, id: ConnId, error: &RingError) {
        if error.verdict() == Verdict::Garbage {
            self.blame(id);
        }
        self.close(id, &format!("Invalid input: {error}"), Level::Error);
    }

    /// The member at the other end has broken the protocol.
    pub(super) fn blame(&mut self, id: ConnId) {
        if let Some(member) = self.member_at(id).and_then(|who| self.members.get_mut(who)) {
            member.protocol_failed(self.now.mono);
        }
    }

    /// Handles a received QUIT line.
    pub fn quit_received(&mut self, id: ConnId, text: &[u8]) {
        let text = String::from_utf8_lossy(text).replace(char::is_control, "");
        if MeRefused::is_exclusion(&text) && self.is_authenticated(id) {
            self.note_rejection(id, Some(Rejection::RefusesUs));
        }
        self.log(Event::Quit(self.member_at(id), decode_text(&text)));
        self.note_turned_away(id);
        self.close(id, "it has quit", Level::Debug);
    }

    /// The other end has closed the connection, or it has failed.
    pub fn ended(&mut self, id: ConnId) {
        self.note_lost(id);
        let Some(peer) = self.connections.remove(id).filter(|peer| !peer.is_notice()) else {
            return;
        };
        let is_turned_away = peer.is_dialler() && peer.is_connected() && peer.awaits_version();
        if is_turned_away && !self.members.are_named() {
            self.turned_away = peer.member();
        } else if is_turned_away && !peer.is_secure() {
            self.log(Event::Closed {
                proxy: peer.member(),
                address: peer.address(),
                why: SILENT.to_owned(),
                level: Level::Warning,
            });
            return self.gone(id);
        }
        self.log(Event::Lost {
            proxy: peer.member(),
            address: peer.address(),
            neighbour: self.is_neighbour(id),
        });
        self.gone(id);
    }

    /// A connection ends by itself or by a timeout, which counts against its member.
    pub(super) fn note_lost(&mut self, id: ConnId) {
        if self.connection(id).is_some_and(|peer| !peer.is_connected()) {
            self.note_rejection(id, None);
        }
        if let Some(peer) = self.connections.get(id)
            && let Some(member) = peer.member().and_then(|who| self.members.get_mut(who))
        {
            member.connection_lost(peer.established_at(), self.now.mono);
        }
    }

    /// A proxy that we dialled rejects us before the end of the handshake. It will do so again.
    pub(super) fn note_turned_away(&mut self, id: ConnId) {
        let dialled = self
            .connection(id)
            .filter(|peer| peer.is_dialler() && !peer.is_established());
        if let Some(member) = dialled.and_then(|peer| peer.member()) {
            self.note_unreached(member);
        }
    }

    /// A member could not be reached, and is not dialled for a while.
    pub fn note_unreached(&mut self, who: MemberId) {
        if let Some(member) = self.members.get_mut(who) {
            member.network_failed(self.now.mono);
        }
    }

    fn gone(&mut self, id: ConnId) {
        self.standing.mark_changed();
        self.end_tunnels_over(id);
        if self.left == Some(id) {
            self.left = None;
        } else if self.right == Some(id) {
            self.right = None;
            self.members.begin_search();
        } else {
            return;
        }
        self.has_gap = true;
        self.become_unsynced();
        self.events.push_back(MeshEvent::NeighbourLost);
    }
}
