//! Watches whether a backend acknowledges what a session has sent to it.

use std::time::Duration;

use homing_core::Mono;
use homing_net::tcp;

use super::closing::untaken;
use super::{Conn, SessionContext, Stage};
use crate::backend::closing::ResetReason;
use crate::backend::link::{SEND_LIMIT, keep_alive, probe_window};

/// From this age on the kernel looks whether a session's backend is still there. Short sessions are spared the calls.
pub(super) const LASTING: u64 = 10 * Mono::SECOND;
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
}

impl Conn {
    /// Whether the backend may not have acknowledged all that it was sent.
    pub(super) fn awaits_delivery(&self) -> bool {
        let (watch, mut backend) = (&self.delivery, self.backend.iter());
        backend.any(|it| watch.rounds > 0 || watch.confirmed != it.sent as u16)
    }

    /// Once a second. Ends a session whose backend is silent; one that is only slow still acknowledges.
    pub(super) fn watch_delivery(&mut self, context: &mut SessionContext<'_>) {
        let awaits_delivery = self.awaits_delivery();
        let (Stage::Relay(relay), Some(backend)) = (&mut self.stage, &self.backend) else {
            return;
        };
        let (fd, live) = (context.io.fd(backend.sock), relay.entered.live());
        // With fencing the socket has a shorter limit from its start, which must never be moved.
        let is_fenced = context.placement.permit().is_lease();
        if !relay.is_kept_alive && context.now.since(live.since) >= LASTING {
            relay.is_kept_alive = true;
            keep_alive(&fd);
            if !is_fenced {
                tcp::set_send_limit(fd, SEND_LIMIT);
            }
        }
        if !awaits_delivery {
            return;
        }
        let watch = &mut self.delivery;
        // It stays above the limit without overflow.
        watch.rounds = watch
            .rounds
            .checked_add(1)
            .unwrap_or(u8::MAX - LOOK_EVERY + 1);
        if !watch.rounds.is_multiple_of(LOOK_EVERY) {
            return;
        }
        if untaken(backend, context.io) == 0 {
            match watch.is_stalled {
                true if is_fenced => keep_alive(&fd),
                true => tcp::set_send_limit(fd, SEND_LIMIT),
                false => {}
            }
            let confirmed = backend.sent as u16;
            *watch = DeliveryWatch {
                confirmed,
                ..DeliveryWatch::default()
            };
            return;
        }
        let delivery = tcp::delivery(fd);
        let silence = delivery
            .silence
            .min(Duration::from_secs(watch.rounds.into()));
        if !delivery.is_unanswered {
            watch.is_stalled = true;
            match is_fenced {
                true => probe_window(&fd),
                false => tcp::set_send_limit(fd, SEND_LIMIT + delivery.stalled),
            }
        } else if silence >= SILENCE_LIMIT {
            self.abort(
                "Disconnected by proxy: Connection to the backend timed out",
                ResetReason::Timeout,
                context,
            );
        } else if silence >= Duration::from_secs(LOOK_EVERY.into()) / 2 {
            context
                .link
                .registry
                .unreachable
                .suspect(live.about.address());
        }
    }
}
