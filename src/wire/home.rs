//! Where a user's home comes from, and why the user does not reach it. The two processes of an upgrade share the latter.

use serde::{Deserialize, Serialize};

/// Home records and map files are compared in this many groups of names. Proxies of all versions must agree on it.
pub const GROUPS: usize = 1025;

/// The kind of a line in a map file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MapLine {
    /// `ann@example.org`.
    Mailbox,
    /// `@example.org`.
    Domain,
    /// `*`.
    Everybody,
}

/// The kind of a [`HomeFailure`]. Upgrades carry it by its position, so new kinds go to the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum HomeFault {
    /// `user_map` has no line for the user.
    NoHome,
    /// The socketmap does not answer.
    MapFailed,
    /// An operator has suspended the user.
    Suspended,
    /// The proxies' maps give different tags, or their aliases different mailboxes.
    Disputed,
    /// A proxy of the ring cannot take part in a change of homes.
    Unsupported,
    /// The answer of the map or of the other proxies has not come in time.
    TimedOut,
    /// The name has no domain, and the settings do not say what that means.
    NoDomain,
}

impl HomeFault {
    /// Every kind; each stands at its own number.
    pub const ALL: [HomeFault; 7] = [
        HomeFault::NoHome,
        HomeFault::MapFailed,
        HomeFault::Suspended,
        HomeFault::Disputed,
        HomeFault::Unsupported,
        HomeFault::TimedOut,
        HomeFault::NoDomain,
    ];

    /// The fault in one word, for JSON and metrics.
    pub fn word(self) -> &'static str {
        match self {
            HomeFault::NoHome => "no_home",
            HomeFault::MapFailed => "map_failed",
            HomeFault::Suspended => "suspended",
            HomeFault::Disputed => "home_disputed",
            HomeFault::Unsupported => "home_unsupported",
            HomeFault::TimedOut => "home_timed_out",
            HomeFault::NoDomain => "no_domain",
        }
    }

    /// The fault in words, for lists of failed logins.
    pub fn text(self) -> &'static str {
        match self {
            HomeFault::NoHome => "the user has no home in user_map",
            HomeFault::MapFailed => "user_map did not answer",
            HomeFault::Suspended => "the user is suspended",
            HomeFault::Disputed => "the proxies' maps or aliases differ for the user",
            HomeFault::Unsupported => "the ring cannot change the user's home",
            HomeFault::TimedOut => "the user's home was not confirmed in time",
            HomeFault::NoDomain => "the name has no domain",
        }
    }

    /// Whether the settings ask for the refusal. The others are faults of the tier.
    pub fn is_intended(self) -> bool {
        matches!(
            self,
            HomeFault::NoHome | HomeFault::Suspended | HomeFault::NoDomain
        )
    }
}

/// Why a login, a delivery or a lookup gets no backend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{why}")]
pub struct HomeFailure {
    /// The failure's kind.
    pub fault: HomeFault,
    /// The words of the log.
    pub why: String,
}

impl HomeFailure {
    /// The search for the home has lasted too long.
    pub fn timed_out() -> HomeFailure {
        HomeFailure {
            fault: HomeFault::TimedOut,
            why: "the user's home was not confirmed in time: user_map or another proxy does not answer, or a \
                  session at the old tag has not ended"
                .to_owned(),
        }
    }
}
