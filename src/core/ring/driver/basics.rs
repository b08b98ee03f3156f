//! Values that every part of the ring uses.

use crate::{Mono, Wall};

/// One TCP connection to another proxy, for as long as the process lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

/// The clocks, read once for each input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// The monotonic clock, for timeouts.
    pub mono: Mono,
    /// The wall clock, for the time stamps of users.
    pub wall: Wall,
    /// The system's clock, for bans, certificates and events. Unlike `wall` it follows a correction at once.
    pub date: Wall,
}

/// How long this proxy may relay and log users in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// For ever: no other proxy counts on this one.
    Always,
    /// The driver feeds [`crate::ring::Input::Stalled`] if `stall` nanoseconds pass between two of its turns.
    Watched {
        /// The mail threads may go on for so long from the beginning of the driver's turn.
        stall: u64,
        /// The mail threads must wait, because the ring thread is catching up.
        is_paused: bool,
    },
    /// With fencing: until the lease expires. `None`: there is none.
    Leased(Option<Mono>),
    /// No relaying and no logins: an authenticated majority refuses this named proxy.
    Excluded,
}
