//! Sessions that go to the next process in an upgrade, and those that come from the last one.

use std::os::fd::AsFd;

use homing_core::Mono;
use homing_os::wiping_allocator::make_slot;

use super::Worker;
use super::connection::Connection;
use crate::backend::resets::{ResetReason, reset};
use crate::messages::ThreadCommand;
use crate::messages::upgrade::{Parcel, Portion};
use crate::registry::KickCommand;
use crate::relay::Relay;
use crate::token::Token;
use crate::upgrade::crash_point;

impl Worker {
    /// Once a turn: brings the next portion on its way.
    pub(super) fn depart(&mut self, now: Mono) {
        if let Some(departures) = self
            .state
            .departures_mut()
            .filter(|departures| departures.has_work())
        {
            let context = &mut self.thread.context(now);
            if let Some(successor) = context.link.succession.successor() {
                departures.advance(&mut self.conns, successor, context);
            }
        }
    }

    /// Once a turn: goes on with the sessions of the next portion that has come.
    pub(super) fn adopt(&mut self, now: Mono) {
        let Some(Portion { sessions, sender }) = self.portions.pop_front() else {
            return;
        };
        self.resize_budget();
        for (parcel, service) in sessions {
            self.heed_permit();
            if self.is_fenced {
                let Parcel {
                    sockets: [_, backend],
                    ..
                } = &parcel;
                reset(backend.as_fd(), ResetReason::Lease);
                continue;
            }
            make_slot(&mut self.conns);
            let key = self.conns.vacant_key();
            let live = parcel.entered.share();
            match Relay::arrive(parcel, key, service, &mut self.thread.context(now)) {
                Ok(relay) => _ = self.conns.insert(Connection::Relay(relay)),
                Err(error) => {
                    let user = live.row().user;
                    let id = &live.position.id;
                    tracing::error!(
                        "upgrade: a session is lost: {error}: user=<{user}>, session=<{id}>"
                    );
                    continue;
                }
            }
            self.keys_used = self.keys_used.max(key + 1);
            let client = Token::Client(key);
            if let Some(is_graceful) = live.move_to(self.thread.link.owner(client)) {
                self.kicks.push_back(KickCommand {
                    client,
                    number: live.position.number,
                    is_graceful,
                });
            }
            match self.thread.placement.is_local() {
                true => self.with_relay(key, now, Relay::check_for_event),
                false => self.settle(key, now),
            }
        }
        crash_point("adopted");
        let link = &self.thread.link;
        link.send_to(link.registry.last_thread(), ThreadCommand::Adopted(sender));
    }
}
