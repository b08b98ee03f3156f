//! Proxies that are known by name: where they are, and who is admitted
//! (docs/protocol/ring-extensions.md, named proxies).
//!
//! An address proves nothing here, and may lead to anybody. So a dialler says nothing until the other side has named
//! itself, and an acceptor says nothing but its greeting until TLS has proved a listed name.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Mesh;
use super::connection::PeerConnection;
use super::too_old::TOO_OLD;
use crate::members::{MeRefused, Rejection};
use crate::ring::driver::{CommandError, ConnId, Level, Output, Tls};
use homing_wire::dns_name::DnsName;
use homing_wire::ring::{Command, MemberId, RingLevel};

const DOVECOT: &str = "it is Dovecot's director, which cannot be in a ring of named proxies: replace it by Homing, or \
                       list addresses in the setting proxies";
/// For a peer of this version whose ring is of the other kind.
pub(super) const MIXED: &str = "one list of proxies has name: entries, and the other one has addresses: all proxies \
                                need the same list";
/// For a connection that was closed before its first line.
pub(super) const SILENT: &str = "it has closed the connection without a greeting. It is stopping, or it is Dovecot's \
                                 director or a Homing that lists addresses, which cannot be in a ring of named proxies";

impl Mesh {
    /// The names of the members that are not removed, this one included.
    pub fn names(&self) -> BTreeMap<MemberId, DnsName> {
        let named = |who| Some((who, self.members.name(who)?.clone()));
        self.listed().filter_map(named).collect()
    }

    /// Remembers a name, and tells the others if it is new.
    pub fn learn_name(&mut self, name: &DnsName) {
        if self.members.learn_name(name) {
            self.broadcast(&Command::Name(name.clone()), None);
        }
    }

    /// Whether an operator may add this proxy: it must be of the ring's kind.
    pub fn check_new_member(&self, who: MemberId) -> Result<(), CommandError> {
        match self.members.are_named() {
            true if self.members.name(who).is_none() => Err(CommandError::NeedsName),
            false if who.is_named() => Err(CommandError::NeedsAddress),
            _ => Ok(()),
        }
    }

    /// Tells the others the name of a proxy that has been added. One of them may have restarted since it was new.
    pub(super) fn repeat_name(&mut self, who: MemberId) {
        if let Some(name) = self.members.name(who).cloned() {
            self.broadcast(&Command::Name(name), None);
        }
    }

    /// Tells a peer all names, before any line that has their ids.
    pub(super) fn send_names(&mut self, id: ConnId) {
        for name in self.names().into_values() {
            self.send(id, &Command::Name(name));
        }
    }

    /// DNS has given an address for a member. Connections to the old one stay until they fail.
    pub fn located(&mut self, who: MemberId, locator: SocketAddr) {
        self.relocate_notices(who, locator);
        let has_waited = self.awaits_own_name();
        if self.members.locator(who) == locator || !self.members.relocate(who, locator) {
            return;
        }
        if who == self.me() {
            if has_waited {
                self.prolong_grace();
            }
            return;
        }
        let is_outdated =
            |peer: &PeerConnection| !peer.is_connected() && peer.member() == Some(who);
        self.close_where(is_outdated, "Its address has changed", Level::Debug);
        if let Some(member) = self.members.get_mut(who) {
            member.reached();
        }
    }

    /// The time for which a start looks for the others begins again.
    pub fn prolong_grace(&mut self) {
        if !self.standing.is_handshaked() {
            self.members.begin_grace(self.now.mono);
        }
    }

    /// Whether the start waits because the others cannot find this proxy yet. It would serve alone otherwise. The
    /// wait also ends when one of them has connected: the ring would be open behind that one.
    pub fn awaits_own_name(&self) -> bool {
        !self.members.is_located(self.me())
            && !self.standing.is_handshaked()
            && !self.connections.any(|peer| peer.member().is_some())
    }

    /// Whether peers must prove their names. The settings allow no ring of names without TLS; a simulator has none.
    fn demands_proof(&self) -> bool {
        self.members.are_named() && self.limits.tls != Tls::Off
    }

    /// Whether the peer of a connection has proved who it is, as far as a ring of names demands that.
    pub(super) fn is_authenticated(&self, id: ConnId) -> bool {
        let needs_no_proof = self.members.are_named() && !self.demands_proof();
        needs_no_proof || self.connection(id).is_some_and(|peer| peer.is_secure())
    }

    /// Whether a connection is still before the TLS that named proxies must have.
    pub(super) fn is_before_proof(&self, id: ConnId) -> bool {
        self.demands_proof() && self.connection(id).is_some_and(|peer| !peer.is_secure())
    }

    /// VERSION outside of TLS. A dialler waits for ME; a named proxy would have sent an acceptor STARTTLS instead.
    pub(super) fn version_before_proof(&mut self, id: ConnId, level: RingLevel) {
        let is_dialler = self.connection(id).is_some_and(PeerConnection::is_dialler);
        match level {
            RingLevel::Dovecot => self.reject_program(id, DOVECOT),
            _ if is_dialler => {}
            RingLevel::TooOld => self.reject_program(id, TOO_OLD),
            _ => self.reject_program(id, MIXED),
        }
    }

    /// ME outside of TLS. It proves nothing, but shows a stale address before the other side knows who dials.
    pub(super) fn me_before_proof(&mut self, id: ConnId, who: MemberId) {
        let me = self.me();
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        if peer.member() == Some(who) {
            peer.begin_tls_after_me();
            return self.emit(Output::Secure(id));
        }
        if !who.is_named() {
            return self.reject_program(id, MIXED);
        }
        let found = match who == me {
            true => "this proxy itself".to_owned(),
            false => format!("director {who}"),
        };
        let address = peer.address();
        let why = format!(
            "its address {address} leads to {found}: the DNS answer is stale, or the lists have different ports"
        );
        self.note_rejection(id, None);
        self.note_turned_away(id);
        self.close(id, &why, Level::Warning);
    }

    fn reject_program(&mut self, id: ConnId, why: &str) {
        self.note_rejection(id, Some(Rejection::Unauthenticated));
        self.note_turned_away(id);
        self.close(id, why, Level::Error);
    }

    /// The certificate of a connection is valid for the names of these members.
    pub fn proven(&mut self, id: ConnId, members: &[MemberId]) {
        if let Some(peer) = self.connections.get_mut(id) {
            peer.certify(members);
        }
    }

    /// Whether an accepted peer has a valid certificate, but for no name of the list.
    pub(super) fn proves_no_member(&self, id: ConnId) -> bool {
        self.demands_proof() && self.connection(id).is_some_and(PeerConnection::is_foreign)
    }

    /// Whether an accepted peer may call itself `who`.
    pub(super) fn check_proof(&self, id: ConnId, who: MemberId) -> Result<(), MeRefused> {
        let is_proven = |peer: &PeerConnection| peer.has_proved(who);
        match !self.demands_proof() || self.connection(id).is_some_and(is_proven) {
            true => Ok(()),
            false => Err(MeRefused::OtherName),
        }
    }

    /// TLS has failed. `refuses_us`: the peer has rejected our certificate.
    pub fn tls_failed(&mut self, id: ConnId, refuses_us: bool) {
        let is_authenticated = self.connection(id).is_some_and(|peer| peer.is_secure());
        match (is_authenticated, refuses_us) {
            (true, true) => self.note_rejection(id, Some(Rejection::RefusesUs)),
            (true, false) => {}
            (false, _) => self.note_rejection(id, Some(Rejection::Unauthenticated)),
        }
    }

    /// Notes how a member has answered our dial. Other connections say nothing about that.
    pub(super) fn note_rejection(&mut self, id: ConnId, rejection: Option<Rejection>) {
        let dialled = self
            .connection(id)
            .filter(|peer| peer.is_dialler() && !peer.is_established());
        let who = dialled.and_then(|peer| peer.member());
        if let Some(member) = who.and_then(|who| self.members.get_mut(who)) {
            member.set_rejection(rejection.map(|rejection| (rejection, self.now.mono)));
        }
    }
}
