//! The way from the mail proxy's tests with a wrong password to the ring thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Sender, bounded};

use crate::messages::ring::Message;
use homing_core::records::RecordChange;
use homing_core::ring::{Request, RingView, Ticket};
use homing_os::mailbox::Mailbox;
use homing_proxy::RecordRing;

/// A turn of the ring thread takes milliseconds, and a roll call some more for each proxy.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The ring thread's mailbox.
pub(super) struct RingMailbox(pub Arc<Mailbox<Message>>);

impl RecordRing for RingMailbox {
    fn change(&self, change: RecordChange) {
        let request = Request::Record(change);
        self.0.send(Message::Request(Ticket::UNAWAITED, request));
    }

    fn wait_for_roll_call(&self) {
        let (sender, receiver) = bounded(1);
        self.0.send(Message::RollCall(sender));
        // The answer also waits for the sessions of moves, which may take long. The roll call is home by then.
        let _ = receiver.recv_timeout(ANSWER_LIMIT);
    }

    fn view(&self) -> Option<RingView> {
        let (sender, receiver) = bounded(1);
        self.0.send(Message::RingView(sender));
        receiver.recv_timeout(ANSWER_LIMIT).ok()
    }
}

/// Each [`Message::RollCall`] that is not answered. The ring answers all, and limits their number.
#[derive(Default)]
pub(super) struct AwaitedRollCalls(BTreeMap<Ticket, Sender<()>>);

impl AwaitedRollCalls {
    /// Returns a free ticket. These count down from [`Ticket::UNAWAITED`], far above those of operators.
    pub fn add(&mut self, sender: Sender<()>) -> Ticket {
        let lowest = self.0.keys().next().unwrap_or(&Ticket::UNAWAITED);
        let ticket = Ticket(lowest.0 - 1);
        self.0.insert(ticket, sender);
        ticket
    }

    pub fn has(&self, ticket: Ticket) -> bool {
        self.0.contains_key(&ticket)
    }

    pub fn end(&mut self, ticket: Ticket) {
        if let Some(sender) = self.0.remove(&ticket) {
            // Its receiver may have stopped waiting.
            let _ = sender.try_send(());
        }
    }
}
