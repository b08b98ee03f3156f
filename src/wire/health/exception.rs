//! Why health does not restore the service at a backend. Proxies report it for the verdict of the tier.

use serde::{Deserialize, Serialize};

/// What keeps a failed backend in service, or a working one out of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryException {
    /// A manual override keeps the backend in service, whether or not it fails now.
    HeldUp,
    /// A manual override keeps the backend out of service.
    HeldDown,
    /// An exception of a later release.
    #[serde(other)]
    Unknown,
}
