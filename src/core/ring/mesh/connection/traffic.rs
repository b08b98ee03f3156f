//! The bytes of a connection in both directions.

use super::PeerConnection;
use crate::Mono;
use crate::ring::driver::Now;
use crate::ring::mesh::flood::MOST_HANDED;
use homing_wire::admin::{ConnStatus, Traffic};
use homing_wire::line::Splitter;
use homing_wire::ring::{Command, DoesNotFit, RingLevel, Role, Versions};

impl PeerConnection {
    /// Bytes on their way to the other end, as far as this machine knows.
    pub fn waiting(&self) -> usize {
        self.out.len() + self.unsent
    }

    /// Whether a command may be written: the peer understands it, and has our first lines.
    pub fn takes(&self, min_minor: u32, min_level: RingLevel) -> bool {
        let is_understood = self.version.minor >= min_minor && self.version.level >= min_level;
        self.is_connected && self.is_greeted && is_understood
    }

    /// What decides the form of a line for this peer. `ring_minor`: the lowest version in the ring.
    pub fn versions(&self, ring_minor: u32) -> Versions {
        Versions {
            peer: self.version.minor,
            ring: ring_minor,
            level: self.version.level,
        }
    }

    /// Appends a line, if the peer understands it.
    pub fn write(&mut self, command: &Command<'_>, ring_minor: u32) -> Result<(), DoesNotFit> {
        if !self.takes(command.min_minor(), command.min_level()) {
            return Ok(());
        }
        let before = self.out.len();
        let written = command.write(self.versions(ring_minor), &mut self.out);
        self.tally.added(self.out.len() - before, self.waiting());
        written
    }

    /// Appends a line that is already in this peer's form.
    pub fn write_bytes(&mut self, line: &[u8]) {
        self.out.extend_from_slice(line);
        self.tally.added(line.len(), self.waiting());
    }

    /// The bytes that wait for the driver, which drains what it takes.
    pub fn unwritten(&mut self) -> Option<&mut Vec<u8>> {
        Some(&mut self.out).filter(|out| !out.is_empty())
    }

    /// The last bytes of a connection that is closed.
    pub fn into_unwritten(self) -> Vec<u8> {
        self.out
    }

    /// The driver has read this many bytes. Lends the splitter for them, unless they are discarded.
    pub fn begin_read(&mut self, bytes: usize, now: Now) -> Option<Splitter> {
        self.heard(now.mono);
        self.tally.read(bytes, now.wall);
        self.probed = None;
        (!self.is_sent_away()).then(|| std::mem::take(&mut self.splitter))
    }

    /// Takes the splitter back, and charges the peer for its lines. Returns false if it has said too much.
    pub fn end_read(&mut self, splitter: Splitter, points: u64, now: Mono) -> bool {
        self.splitter = splitter;
        let is_endless = !self.is_dialler() && self.tally.users > MOST_HANDED;
        self.meter.spend(points, now) && !is_endless
    }

    /// Whether we have only read for so long that the peer must be sent KEEPALIVE.
    pub fn needs_keepalive(&mut self, now: Mono) -> bool {
        self.keepalive.is_due(&self.tally, now)
    }

    /// The driver has written, and `unsent` bytes still wait.
    pub fn written(&mut self, unsent: usize, now: Now) {
        if self.unsent > 0 && self.all_users_sent.is_some() {
            // Perhaps these were the last users.
            self.all_users_sent = Some(now.mono);
        }
        if unsent < self.unsent {
            // The other end takes it in, however slowly.
            self.progress = now.mono;
        }
        self.unsent = unsent;
        self.tally.written(self.waiting(), now.wall);
    }

    /// Counts users of the handshake, in either direction.
    pub fn count_users(&mut self, users: usize) {
        self.tally.users += users as u64;
    }

    /// Whether the handshake has carried any user.
    pub fn has_carried_users(&self) -> bool {
        self.tally.users > 0
    }

    /// The connection's part of a row of DIRECTOR-LIST.
    pub fn traffic(&self) -> Traffic {
        let tally = &self.tally;
        Traffic {
            status: match (self.is_established(), self.role) {
                (false, Role::Acceptor) => ConnStatus::Receiving(tally.users),
                (false, Role::Dialler) => ConnStatus::Sending(tally.users),
                (true, _) if self.is_synced => ConnStatus::Synced,
                (true, _) => ConnStatus::Syncing,
            },
            ping_ms: u64::try_from(tally.ping.as_millis()).unwrap_or(u64::MAX),
            bytes_in: tally.bytes_in,
            bytes_out: tally.bytes_out,
            buffered: self.waiting() as u64,
            peak: tally.peak,
            last_read: tally.last_read,
            last_write: tally.last_write,
            tls: self.is_secure,
        }
    }
}
