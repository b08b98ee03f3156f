//! Large literals between two plain sockets go from one to the other in the kernel.

use super::buffers::Width;
use super::{Conn, SessionContext, Side, Stage};

/// A shorter rest of a literal is cheaper to copy.
const MIN_SPLICE: u64 = 32 * 1024;
/// Bytes of one splice, with wide and with deep buffers. A socket that can be written to has room for as many, so
/// nothing is left to be copied.
const WIDE_SPLICE: u64 = 64 * 1024;
const DEEP_SPLICE: u64 = 512 * 1024;

impl Conn {
    /// How many of the next bytes of `side` may be spliced at once. Zero: they are read.
    pub(super) fn spliceable(&self, side: Side) -> usize {
        let most = match self.buffers.width() {
            Width::Deep => DEEP_SPLICE,
            Width::Wide => WIDE_SPLICE,
            Width::Initial | Width::Narrow => return 0,
        };
        let opaque = match (&self.stage, side) {
            _ if self.ends().any(|it| it.has_tls()) => 0,
            (Stage::Relay(relay), Side::Client) => relay.scanner.opaque_from_client(),
            (Stage::Relay(relay), Side::Backend) => relay.scanner.opaque_from_backend(),
            _ => 0,
        };
        if opaque < MIN_SPLICE {
            0
        } else {
            opaque.min(most) as usize
        }
    }

    /// The wait for a splice from `side` is over.
    pub fn splice(&mut self, side: Side, context: &mut SessionContext<'_>) {
        let most = self.spliceable(side);
        let (Stage::Relay(relay), Some(backend)) = (&mut self.stage, &mut self.backend) else {
            return;
        };
        let (from, to) = match side {
            Side::Client => (&self.client, &mut **backend),
            Side::Backend => (&**backend, &mut self.client),
        };
        let count = context.io.splice(from.sock, to.sock, most) as u64;
        if count == 0 {
            return context.io.read(from.sock);
        }
        to.sent += count;
        match side {
            Side::Client => relay.scanner.skip_client(count),
            Side::Backend => relay.scanner.skip_backend(count),
        }
        self.note_activity(context.now);
    }
}
