//! Connects a client's deliveries when their backends admit them.

use homing_mail::lmtp::ClientFields;
use homing_mail::routed::{Event, HoldId, RoutedProtocol, UpstreamFailure, UpstreamId};

use super::client::Client;
use super::context::RoutedContext;
use crate::limits::backend_slots::{Admission, BackendSlot};

/// A delivery that has its slot, and no connection yet. It needs no cancelling: it ends when its hold has no place.
pub(super) struct PendingDial {
    upstream: UpstreamId,
    hold: HoldId,
    /// `Some`: an idle connection will do.
    fields: Option<ClientFields>,
    slot: BackendSlot,
}

impl Client {
    /// Connects to the backend of a hold. A delivery needs a slot there, and may have to wait for its admission.
    pub fn dial_when_admitted(
        &mut self,
        upstream: UpstreamId,
        hold: HoldId,
        fields: Option<ClientFields>,
        env: &mut RoutedContext<'_>,
    ) {
        let is_delivery = self.service.spec.protocol == RoutedProtocol::Lmtp;
        let target = self.holds.get(&hold).and_then(|held| held.target());
        let Some(target) = target.filter(|_| is_delivery) else {
            return self.dial(upstream, hold, env);
        };
        let limit = self.service.config.lmtp_backend_max_connections;
        let slots = &env.link.proxy.routed.backend_slots;
        let Some(slot) = slots.take(target.address.id(), limit) else {
            return self.tell(Event::Failed(upstream, UpstreamFailure::Busy), env);
        };
        let dial = PendingDial {
            upstream,
            hold,
            fields,
            slot,
        };
        self.try_dial(dial, env);
    }

    /// Asks again for the admission of each delivery that waits.
    pub fn tick_dials(&mut self, env: &mut RoutedContext<'_>) {
        for dial in std::mem::take(&mut self.pending_dials) {
            self.try_dial(dial, env);
        }
    }

    fn try_dial(&mut self, mut dial: PendingDial, env: &mut RoutedContext<'_>) {
        let hold = self.holds.get(&dial.hold);
        if hold.and_then(|held| held.target()).is_none() {
            // It fails, and tells the dialogue so.
            return self.dial(dial.upstream, dial.hold, env);
        }
        match dial.slot.admit(env.now) {
            Admission::Granted => {
                self.connect_delivery(dial.upstream, dial.hold, dial.fields, dial.slot, env)
            }
            Admission::Pending => self.pending_dials.push(dial),
            Admission::Denied => {
                self.tell(Event::Failed(dial.upstream, UpstreamFailure::Hung), env)
            }
        }
    }
}
