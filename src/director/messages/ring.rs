//! Messages to the ring thread, and its replies.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;

use super::health;
use crate::director_tls::Certificates;
use crate::sessions;
use homing_core::ring::{
    Answer, Draining, Input, Limits, Report, Request, RingView, Ticket, Whereabouts,
};
use homing_core::{UserHash, Wall};
use homing_net::mailbox::Mailbox;
use homing_proxy::config::LiveMailSettings;

/// What the ring tells those who asked, by their tickets.
pub type Replies = Mailbox<(Ticket, Reply)>;

/// The reply to one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// To [`Message::Request`]: now or later, unless the process ends before.
    Answer(Answer),
    /// To [`Message::Report`]: at once.
    Report(Report),
    /// To [`Message::ReportTls`]: at once, with the end of our certificate.
    ReportTls(Report, Option<Wall>),
    /// To [`Message::Drains`]: at once.
    Drains(Vec<Draining>),
    /// To [`Message::Why`]: at once. `None`: no backend ever had the tag.
    Why(UserHash, Vec<u8>, Option<Whereabouts>),
}

/// A message to the ring thread.
pub enum Message {
    /// Accept from this listener, to be called by this number.
    Listen(usize, OwnedFd),
    /// No longer accept from a listener.
    Unlisten(usize),
    /// No longer accept from any listener.
    StopListening,
    /// Tell the machine.
    Input(Input<'static>),
    /// An operator asks for something.
    Request(Ticket, Request),
    /// An operator has given an order: who and what.
    Ordered(String),
    /// An operator asks how the ring is.
    Report(Ticket),
    /// The same, and what is encrypted.
    ReportTls(Ticket),
    /// An operator asks which backends are being drained.
    Drains(Ticket),
    /// An operator asks why a user is where it is under a tag.
    Why(Ticket, UserHash, Vec<u8>),
    /// An order of the ring's is over.
    Over(sessions::Answer),
    /// After a reload.
    Tune(Box<LiveRingSettings>),
    /// Send a line for the log.
    Summary(Sender<String>),
    /// Send our place among the directors by address, from 0.
    Rank(Sender<usize>),
    /// Send where we stand.
    RingView(Sender<RingView>),
    /// The process ends: say goodbye.
    Leave,
}

/// What a reload changes for the ring.
#[derive(Clone, Debug)]
pub struct LiveRingSettings {
    /// For the machine.
    pub limits: Limits,
    /// For connections made from now on; those that are there stay as they are.
    pub certificates: Option<Arc<Certificates>>,
    /// How sessions are ended.
    pub sessions: sessions::Config,
    /// `resolve_interval`; not for the ring.
    pub resolve_interval: Duration,
    /// `state_interval`; not for the ring.
    pub state_interval: Duration,
    /// How backends are checked; not for the ring.
    pub health: health::Config,
    /// How mail readers are served; not for the ring.
    pub mail: LiveMailSettings,
}
