//! Why health does not restore the service at a backend. Proxies report it for the verdict of the tier.

use serde::{Deserialize, Serialize};

/// What keeps a failed backend in service, or a working one out of it: an exception to R1 of ARCHITECTURE.md.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryException {
    /// A manual override keeps the backend in service, whether or not it fails now.
    HeldUp,
    /// A manual override keeps the backend out of service.
    HeldDown,
    /// The failed backend is the only one of its tag.
    NoSubstitute,
    /// The other side of the failed backend's pair may lack mail, or needs a command.
    Pair,
    /// Too few backends of the tag would be left.
    Floor,
    /// Some proxies see the backend fail, but no quorum does.
    SplitVote,
    /// Too many backends of the tag fail at once.
    SharedFailure,
    /// Too few proxies are heard, or a member of the ring does not vote.
    NoQuorum,
    /// `health_act` is off, or no check votes.
    Passive,
    /// Only checks with `failover = false` fail.
    AlertOnly,
    /// The backend rejects a check that another one has passed, so it would neither return nor take over a pair.
    RejectedCheck,
    /// An exception of a later release.
    #[serde(other)]
    Unknown,
}
