//! A Homing process without Dovecot, with everything that a test does to it.

pub mod auth;
pub mod client;
pub mod clock;
pub mod homing;
pub mod line;
pub mod nowhere;
pub mod peer;
pub mod secret_files;
pub mod upgrade_script;

pub use crate::heartbeat::Heartbeat;
pub use auth::{EchoAuth, listen};
pub use clock::{wait_for, wait_until};
pub use homing::{Homing, Site};
pub use peer::Peer;

use std::time::Duration;

/// Longest wait for what should come at once; only a hung program takes as long.
pub const SOON: Duration = crate::clock::PATIENCE;

/// This process may have as many descriptors as the machine allows.
pub fn many_descriptors() {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();
}
