//! Counts the progress of a client's download as activity of its session.
//!
//! The kernel takes a response long before a slow client has it. Such a client is not silent meanwhile, and one that has
//! vanished is.

use homing_os::tcp;

use super::session::Relay;
use crate::sockets::lingering::untaken;
use crate::thread::context::SessionContext;

impl Relay {
    /// Dates the session's activity to the client's last acknowledgement, if it has taken bytes since the last call.
    /// Call it once a second, before the buffers are measured. A session without bulk data is spared the system calls.
    pub(super) fn note_download(&mut self, context: &SessionContext<'_>) {
        if !self.client.buffers.is_charged() {
            return;
        }
        let client = &self.client.stream;
        let left = untaken(client, context.io) as u64;
        // The acknowledgement of a window probe is no progress. TLS makes `left` a little too large, which does no harm.
        let taken = client.sent.wrapping_sub(left) as u32;
        if std::mem::replace(&mut self.taken, taken) == taken {
            return;
        }
        let silence = tcp::delivery(context.io.fd(client.sock)).silence;
        let active = self.entered.live().active().max(context.now - silence);
        self.entered.touch(active, self.backend.sent, client.sent);
    }
}
