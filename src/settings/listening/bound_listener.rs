//! Listeners, and the threads that accept from them.

use std::io;
use std::os::fd::OwnedFd;

pub use super::gate::{Gate, NotAllowed};
use crate::ListenerKind;

/// A listening socket, or a FIFO that is read.
#[derive(Debug)]
pub struct BoundListener {
    /// The descriptor.
    pub fd: OwnedFd,
    /// What the listener speaks.
    pub kind: ListenerKind,
    /// Who may connect. Ring and health listeners have no list: they accept only the other proxies.
    pub gate: Gate,
    /// The listener has no connections: it is read itself.
    pub is_fifo: bool,
}

impl BoundListener {
    /// A socket to which everybody may connect who can reach it.
    pub fn open(fd: OwnedFd, kind: ListenerKind) -> BoundListener {
        BoundListener {
            fd,
            kind,
            gate: Gate::default(),
            is_fifo: false,
        }
    }
}

/// A thread, or several, that accept from listeners.
pub trait Service {
    /// Accepts from now on. `number`: for [`Service::unlisten`].
    ///
    /// # Errors
    /// Out of descriptors.
    fn listen(&self, number: usize, listener: BoundListener) -> io::Result<()>;

    /// No longer accepts from a listener; its connections live on.
    fn unlisten(&self, number: usize);
}
