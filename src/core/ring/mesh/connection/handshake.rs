//! The steps of a connection from TCP to DONE, and what the peer has proved on the way.

use std::time::Duration;

use super::{PeerConnection, PeerVersion};
use crate::Mono;
use crate::ring::driver::{Now, Tls};
use homing_wire::line::Splitter;
use homing_wire::ring::{Command, MemberId, ProcessToken, Role, Stage};

/// How a connection goes on when the peer's VERSION has said whether it offers TLS.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TlsStep {
    /// The driver begins TLS. Lines are ignored until it is done.
    Begin,
    /// TLS is required, and cannot begin.
    Refuse,
    /// There will be no TLS, so the greeting that has waited for it is due.
    Greet,
    /// The connection stays as it is.
    Continue,
}

impl PeerConnection {
    /// The dial has succeeded.
    pub fn connected(&mut self, now: Mono) {
        self.is_connected = true;
        self.heard(now);
    }

    /// Whether TCP is through.
    pub fn is_connected(&self) -> bool {
        self.is_connected
    }

    /// Our VERSION and ME are written next, and other lines may follow them.
    pub fn begin_greeting(&mut self) {
        self.is_greeted = true;
    }

    /// Whether our lines are written.
    pub fn is_greeted(&self) -> bool {
        self.is_greeted
    }

    /// Discards our further lines until [`PeerConnection::accept_version`].
    pub fn mute_until_version(&mut self) {
        self.is_greeted = false;
    }

    pub fn awaits_version(&self) -> bool {
        self.stage == Stage::Version
    }

    /// Notes a line that may begin the next stage of the handshake.
    pub fn line_read(&mut self, command: &Command<'_>) {
        self.stage = self.stage.after(command);
    }

    /// Decides about TLS, by our setting and the peer's first line.
    pub fn negotiate_tls(&mut self, tls: Tls, is_offered: bool) -> TlsStep {
        // A dialler that has spoken, since TLS was off when it connected, cannot begin TLS any more.
        let has_waited = self.is_dialler() && !self.is_greeted;
        match tls {
            _ if self.is_secure => TlsStep::Continue,
            _ if has_waited && is_offered && tls != Tls::Off => {
                self.is_securing = true;
                TlsStep::Begin
            }
            Tls::Required => TlsStep::Refuse,
            _ if has_waited => TlsStep::Greet,
            _ => TlsStep::Continue,
        }
    }

    /// Begins TLS behind the ME of a named proxy. The time limit for a greeting still applies.
    pub fn begin_tls_after_me(&mut self) {
        self.is_securing = true;
        self.stage = Stage::Me;
    }

    /// TLS has begun. Nothing that was said before it counts, so the handshake starts again.
    pub fn secured(&mut self, now: Mono) {
        self.is_securing = false;
        self.is_secure = true;
        self.stage = Stage::Version;
        self.splitter = Splitter::default();
        self.heard(now);
    }

    /// Whether TLS protects the lines.
    pub fn is_secure(&self) -> bool {
        self.is_secure
    }

    /// The peer's certificate is valid for the names of these members.
    pub fn certify(&mut self, members: &[MemberId]) {
        self.proven = members.to_vec();
    }

    /// Whether the peer has proved that it may call itself `who`.
    pub fn has_proved(&self, who: MemberId) -> bool {
        self.proven.contains(&who)
    }

    /// Whether the peer has dialled us, and has proved no name of the list.
    pub fn is_foreign(&self) -> bool {
        !self.is_dialler() && self.proven.is_empty()
    }

    /// TLS is settled, so the peer gets all lines from now on that this version understands.
    pub fn accept_version(&mut self, version: PeerVersion) {
        self.version = version;
        self.is_greeted = true;
    }

    /// PROCESS.
    pub fn token_received(&mut self, token: ProcessToken) {
        self.token = Some(token);
    }

    /// What a named dialler has said in PROCESS.
    pub fn token(&self) -> Option<ProcessToken> {
        self.token
    }

    /// The ME of a proxy that has dialled us has passed all checks.
    pub fn admit_as(&mut self, who: MemberId) {
        self.member = Some(who);
    }

    /// ME has shown the peer's clock. Returns by how much it is ahead, if that begins a correction.
    pub fn measure_clock(&mut self, time: u64, now: Now) -> Option<i64> {
        self.clock.measure(time, self.since, now)
    }

    /// The last of our users is written, so the wait for the peer's DONE begins.
    pub fn await_done(&mut self, now: Mono) {
        self.all_users_sent = Some(now);
    }

    /// Only DONE is left of our side of the handshake.
    pub fn owe_done(&mut self, now: Mono) {
        self.owes_done = Some(now);
        self.round_trip = None;
    }

    /// What the last PING took, if it was sent behind the table while DONE was held back.
    pub fn round_trip(&self) -> Option<Duration> {
        self.round_trip
    }

    /// Since when our DONE is held back.
    pub fn owes_done(&self) -> Option<Mono> {
        self.owes_done
    }

    pub fn done_sent(&mut self, now: Mono) {
        self.owes_done = None;
        if self.is_dialler() {
            self.await_done(now);
        }
    }

    pub fn table_received(&mut self) {
        self.has_sent_table = true;
    }

    /// Whether the peer has dialled us, and has sent the last of its users.
    pub fn has_sent_table(&self) -> bool {
        self.has_sent_table
    }

    /// Handles a received DONE line. Returns which side of the connection this proxy is.
    pub fn establish(&mut self, now: Mono) -> Role {
        self.established = Some(now);
        self.exchange.ignores_backends = false;
        self.role
    }

    pub fn established_at(&self) -> Option<Mono> {
        self.established
    }

    /// Whether the peer may stay, has spoken `within` this time, and was not done with its handshake before that.
    pub fn is_arriving(&self, within: Duration, now: Mono) -> bool {
        let is_recent = |at: Mono| now.duration_since(at) < within;
        !self.is_sent_away() && is_recent(self.last_input) && self.established.is_none_or(is_recent)
    }
}
