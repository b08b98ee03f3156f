//! Messages to the health thread, and the state that it shows.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use crossbeam::channel::Sender;

use crate::ring_tls::Certificates;
use homing_core::availability::NoQuorum;
use homing_core::health::Row;
use homing_core::ring::Ticket;
use homing_os::mailbox::Mailbox;
use homing_settings::Config;
use homing_wire::health::MarkLine;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// Tickets of our requests begin here, so that they are none of an operator's, nor of [`crate::dns`].
/// The list of backends shows the result of a request. Its answer only says that it is over.
pub const FIRST_TICKET: u64 = Ticket::FIRST_OF_HEALTH.0;

/// A message to the thread.
pub enum Message {
    /// Accept other proxies from this listener, to be called by this number.
    Listen(usize, OwnedFd),
    /// No longer accept from a listener.
    Unlisten(usize),
    /// A reload has put this configuration in force, and has read its certificates for other proxies.
    Reloaded(Arc<Config>, Option<Arc<Certificates>>),
    /// An operator has taken a backend up or down.
    Hold(BackendId),
    /// An operator has removed a backend.
    Removed(BackendId),
    /// An operator wants a backend to have this weight.
    Weighed(BackendId, u32),
    /// An operator leaves a backend to health again.
    Release(BackendId),
    /// An operator says that a failed backend cannot write any more.
    OverruleFence(BackendId),
    /// The fence command has ended. The error says why it has failed.
    FenceEnded(Result<(), String>),
    /// The ring is done with one of our requests, whatever came of it.
    Answered(Ticket),
    /// Apply the earlier messages, and answer when [`HealthHandle::marks`] shows them.
    PublishMarks(Sender<()>),
    /// The process ends.
    Leave,
}

/// Where others leave messages for the thread, and read what it knows.
pub struct HealthHandle {
    pub(crate) mailbox: Mailbox<Message>,
    pub(crate) rows: ArcSwap<Vec<Row>>,
    pub(crate) marks: ArcSwap<Vec<MarkLine>>,
    pub(crate) silent: ArcSwap<Vec<MemberId>>,
    pub(crate) too_old: ArcSwap<Vec<MemberId>>,
    pub(crate) without_fence_command: ArcSwap<Vec<MemberId>>,
    pub(crate) no_quorum: ArcSwapOption<NoQuorum>,
    pub(crate) reaches_no_backend: AtomicBool,
}

impl HealthHandle {
    /// A handle with an empty mailbox and no rows.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn new() -> std::io::Result<HealthHandle> {
        Ok(HealthHandle {
            mailbox: Mailbox::new()?,
            rows: ArcSwap::default(),
            marks: ArcSwap::default(),
            silent: ArcSwap::default(),
            too_old: ArcSwap::default(),
            without_fence_command: ArcSwap::default(),
            no_quorum: ArcSwapOption::default(),
            reaches_no_backend: AtomicBool::new(false),
        })
    }

    /// Leaves a message.
    pub fn send(&self, message: Message) {
        self.mailbox.send(message);
    }

    /// Each check of each backend, as of a moment ago. For commands, metrics and pages alike.
    pub fn rows(&self) -> Arc<Vec<Row>> {
        self.rows.load_full()
    }

    /// Other proxies that have voted and say nothing any more, as of a moment ago.
    pub fn silent(&self) -> Arc<Vec<MemberId>> {
        self.silent.load_full()
    }

    /// Proxies whose votes are refused because their release is too old, as of a moment ago.
    pub fn too_old_voters(&self) -> Vec<MemberId> {
        self.too_old.load().to_vec()
    }

    /// Proxies that lack the fence command although others have it, as of a moment ago.
    pub fn proxies_without_fence_command(&self) -> Vec<MemberId> {
        self.without_fence_command.load().to_vec()
    }

    /// The votes, if they have been too few for a failover for some seconds.
    pub fn no_quorum(&self) -> Option<NoQuorum> {
        self.no_quorum.load().as_deref().copied()
    }

    /// Whether this proxy reaches no backend while most others do, as of a moment ago.
    pub fn reaches_no_backend(&self) -> bool {
        self.reaches_no_backend.load(Ordering::Relaxed)
    }

    /// Who has set which backend's state, as of a moment ago, by address. For the state on disk.
    pub fn marks(&self) -> Arc<Vec<MarkLine>> {
        self.marks.load_full()
    }
}
