//! The way from the mail proxy's tests with a wrong password to the ring thread.

use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::bounded;

use crate::messages::ring::Message;
use homing_core::records::RecordChange;
use homing_core::ring::{Request, RingView, Ticket};
use homing_os::mailbox::Mailbox;
use homing_proxy::RecordRing;

/// A turn of the ring thread takes milliseconds.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The ring thread's mailbox.
pub(super) struct RingMailbox(pub Arc<Mailbox<Message>>);

impl RecordRing for RingMailbox {
    fn change(&self, change: RecordChange) {
        let request = Request::Record(change);
        self.0.send(Message::Request(Ticket::UNAWAITED, request));
    }

    fn view(&self) -> Option<RingView> {
        let (sender, receiver) = bounded(1);
        self.0.send(Message::RingView(sender));
        receiver.recv_timeout(ANSWER_LIMIT).ok()
    }
}
