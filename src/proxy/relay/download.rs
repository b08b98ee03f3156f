//! Counts the progress of a client's download as activity of its session.
//!
//! The kernel takes a response long before a slow client has it. Such a client is not silent meanwhile, and one that has
//! vanished is.

use homing_os::tcp;

use super::session::Relay;
use crate::sockets::lingering::untaken;
use crate::thread::context::SessionContext;

/// How far a client has come with the bytes that were sent to it. Packed, since each idle session has one.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C, packed)]
pub(super) struct DownloadWatch {
    /// The bytes that the client had taken at the last look, modulo 2^32.
    taken: u32,
    /// The kernel may still hold bytes that the process before has sent to the client.
    is_inherited: bool,
}

impl DownloadWatch {
    /// The watch of a session that an upgrade has brought.
    pub const INHERITED: DownloadWatch = DownloadWatch {
        taken: 0,
        is_inherited: true,
    };

    /// Whether the client has taken bytes since the last call. Of all that were `sent`, some are `left`.
    fn advances(&mut self, sent: u64, left: u64) -> bool {
        // TLS makes `left` a little too large, which does no harm.
        let taken = sent.wrapping_sub(left) as u32;
        // An upgrade has brought an idle session, whose last acknowledgement is that of a keepalive.
        let is_idle = self.is_inherited && self.taken == 0 && left == 0;
        let has_taken_more = self.taken != taken;
        self.taken = taken;
        self.is_inherited &= left > 0;
        has_taken_more && !is_idle
    }
}

impl Relay {
    /// Whether bulk data may wait for the client, so that the session needs a look each second.
    pub(super) fn may_download(&self) -> bool {
        self.client.buffers.is_charged() || self.download.is_inherited
    }

    /// Dates the session's activity to the client's last acknowledgement, if it has taken bytes since the last call. The
    /// acknowledgement of a window probe is no progress.
    ///
    /// Call it once a second, before the buffers are measured. A session without bulk data is spared the system calls.
    pub(super) fn note_download(&mut self, context: &SessionContext<'_>) {
        if !self.may_download() {
            return;
        }
        let client = &self.client.stream;
        let left = untaken(client, context.io) as u64;
        if self.download.advances(client.sent, left) {
            let silence = tcp::delivery(context.io.fd(client.sock)).silence;
            let active = self.entered.live().active().max(context.now - silence);
            self.entered.touch(active, self.backend.sent, client.sent);
        }
    }
}
