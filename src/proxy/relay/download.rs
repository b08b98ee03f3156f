//! Counts the progress of a client's download as activity of its session.
//!
//! The kernel takes a response long before a slow client has it. Such a client is not silent meanwhile, and one that has
//! vanished is.

use homing_os::tcp;

use super::session::Relay;
use crate::sockets::lingering::untaken;
use crate::thread::context::SessionContext;

impl Relay {
    /// Whether bulk data may wait for the client, so that the session needs a look each second.
    pub(super) fn may_download(&self) -> bool {
        self.client.buffers.is_charged() || self.inherits_download
    }

    /// Dates the session's activity to the client's last acknowledgement, if it has taken bytes since the last call.
    /// Call it once a second, before the buffers are measured. A session without bulk data is spared the system calls.
    pub(super) fn note_download(&mut self, context: &SessionContext<'_>) {
        if !self.may_download() {
            return;
        }
        let client = &self.client.stream;
        let left = untaken(client, context.io) as u64;
        let was_inherited = self.inherits_download;
        self.inherits_download &= left > 0;
        // The acknowledgement of a window probe is no progress. TLS makes `left` a little too large, which does no harm.
        let taken = client.sent.wrapping_sub(left) as u32;
        let before = std::mem::replace(&mut self.taken, taken);
        // The first look after an upgrade shows no progress: an idle client's last acknowledgement is a keepalive's.
        if before == taken || was_inherited && before == 0 && left == 0 {
            return;
        }
        let silence = tcp::delivery(context.io.fd(client.sock)).silence;
        let active = self.entered.live().active().max(context.now - silence);
        self.entered.touch(active, self.backend.sent, client.sent);
    }
}
