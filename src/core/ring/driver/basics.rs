//! Values that every part of the ring uses.

use crate::{Mono, Wall};

/// One TCP connection to another proxy, for as long as the process lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

/// The two clocks, read once for each input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// For timeouts.
    pub mono: Mono,
    /// For the time stamps of users.
    pub wall: Wall,
}

/// How long this proxy may relay and log users in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// For ever: no other proxy counts on this one.
    Always,
    /// The driver feeds [`crate::ring::Input::Stalled`] if `stall` nanoseconds pass between two of its turns.
    Watched {
        /// The proxy may go on for so long from the beginning of the driver's turn.
        stall: u64,
        /// It must wait instead: the proxy is catching up.
        is_paused: bool,
    },
    /// With fencing: until the lease expires. `None`: there is none.
    Leased(Option<Mono>),
    /// Not at all: an authenticated majority refuses this named proxy.
    Excluded,
}
