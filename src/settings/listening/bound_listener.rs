//! Listeners, and the threads that accept from them.

use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;

use ipnet::IpNet;

use crate::ListenerKind;

/// Who may connect over TCP: clients of these networks. Empty on a path, where the mode decides.
#[derive(Clone, Debug, Default)]
pub struct Gate(pub Vec<IpNet>);

impl Gate {
    /// Whether a client with this address may.
    pub fn lets_in(&self, ip: IpAddr) -> bool {
        self.0.iter().any(|net| net.contains(&ip))
    }
}

/// A listening socket, or a FIFO that is read.
#[derive(Debug)]
pub struct BoundListener {
    /// The descriptor.
    pub fd: OwnedFd,
    /// What the listener speaks.
    pub kind: ListenerKind,
    /// Who may connect.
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
