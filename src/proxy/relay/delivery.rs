//! Watches whether a backend acknowledges what a session has sent to it.

use std::time::Duration;

use homing_os::clock::nanos;
use homing_os::tcp;
use homing_tls::Stream;

use crate::registry::LiveSession;
use crate::sockets::keepalive::{SEND_LIMIT, keep_alive, keep_client_alive, probe_window};
use crate::sockets::lingering::untaken;
use crate::thread::client_end::ClientEnd;
use crate::thread::context::SessionContext;

/// From this age on the kernel looks whether a session's backend is still there. Short sessions are spared the calls.
pub(super) const LASTING: Duration = Duration::from_secs(10);
/// Rounds between two looks at unacknowledged data.
const LOOK_EVERY: u8 = 5;
/// A session ends whose backend has answered no packet for this long. Its client can then try another proxy.
const SILENCE_LIMIT: Duration = Duration::from_secs(45);

/// What is known of the bytes for the backend.
#[derive(Debug, Default)]
pub(super) struct DeliveryWatch {
    /// This many are acknowledged, modulo 2^16. A count that looks equal by chance is left to the kernel's limit.
    confirmed: u16,
    /// Rounds since more were sent.
    rounds: u8,
    /// The socket has the options for a backend that answers, but takes nothing.
    is_stalled: bool,
    /// The kernel notices a backend that is gone.
    is_kept_alive: bool,
}

impl DeliveryWatch {
    /// Whether the kernel watches the backend of an idle session.
    pub fn is_kept_alive(&self) -> bool {
        self.is_kept_alive
    }

    /// Has the kernel watch both peers, once the session `live` has lasted for [`LASTING`].
    pub fn keep_alive_if_lasting(
        &mut self,
        client: &ClientEnd,
        backend: &Stream,
        live: &LiveSession,
        context: &SessionContext<'_>,
    ) {
        if self.is_kept_alive || context.now.since(live.since) < nanos(LASTING) {
            return;
        }
        self.is_kept_alive = true;
        let idle = client.service.config.mail_client_keepalive;
        keep_client_alive(context.io.fd(client.stream.sock), idle);
        let socket = context.io.fd(backend.sock);
        keep_alive(socket);
        // With fencing the socket has a shorter limit from its start, which only the driver may lift.
        if !context.placement.permit().is_lease() {
            tcp::set_send_limit(socket, SEND_LIMIT);
        }
    }

    /// Whether the backend may not have acknowledged all that it was sent.
    pub fn is_awaited(&self, backend: &Stream) -> bool {
        self.rounds > 0 || self.confirmed != backend.sent as u16
    }

    /// The backend has responded to all that it was sent, so the kernel need not be asked.
    pub fn note_response(&mut self, backend: &Stream) {
        // The limits of a stalled socket are restored by the next look.
        if !self.is_stalled {
            self.confirmed = backend.sent as u16;
            self.rounds = 0;
        }
    }

    /// Whether the backend of the session `live` has been silent for too long. One that is only slow still acknowledges.
    /// Call it once a second: it counts rounds, and adapts the socket's limits.
    pub fn has_timed_out(
        &mut self,
        backend: &Stream,
        live: &LiveSession,
        context: &SessionContext<'_>,
    ) -> bool {
        let socket = context.io.fd(backend.sock);
        let is_fenced = context.placement.permit().is_lease();
        if !self.is_awaited(backend) {
            return false;
        }
        // It stays above the limit without overflow.
        self.rounds = self
            .rounds
            .checked_add(1)
            .unwrap_or(u8::MAX - LOOK_EVERY + 1);
        if !self.rounds.is_multiple_of(LOOK_EVERY) {
            return false;
        }
        if untaken(backend, context.io) == 0 {
            match self.is_stalled {
                true if is_fenced => keep_alive(socket),
                true => tcp::set_send_limit(socket, SEND_LIMIT),
                false => {}
            }
            self.confirmed = backend.sent as u16;
            self.rounds = 0;
            self.is_stalled = false;
            return false;
        }
        let delivery = tcp::delivery(socket);
        let silence = delivery
            .silence
            .min(Duration::from_secs(self.rounds.into()));
        if !delivery.is_unanswered {
            self.is_stalled = true;
            match is_fenced {
                true => probe_window(socket),
                false => tcp::set_send_limit(socket, SEND_LIMIT + delivery.stalled),
            }
        } else if silence >= SILENCE_LIMIT {
            return true;
        } else if silence >= Duration::from_secs(LOOK_EVERY.into()) / 2 {
            context.link.proxy.unreachable.suspect(live.about.address());
        }
        false
    }
}
