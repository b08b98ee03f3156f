//! For how long one port of a backend has taken no connections, as logins and health checks have seen it.

use std::time::Duration;

use homing_core::Mono;

/// After a longer gap between two failures the backend may have worked meanwhile, and be restarting again. The default
/// health check leaves gaps of up to 11 s.
const MAX_GAP: Duration = Duration::from_secs(15);

/// A series of failed connections without a greeting between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Absence {
    first: Mono,
    last: Mono,
}

impl Absence {
    /// The series that a failure at `now` continues or begins.
    pub(super) fn after(earlier: Option<Absence>, now: Mono) -> Absence {
        let earlier = earlier.filter(|absence| absence.is_current(now));
        Absence {
            first: earlier.map_or(now, |absence| absence.first),
            last: earlier.map_or(now, |absence| absence.last.max(now)),
        }
    }

    /// Whether a failure at `now` would continue this series.
    pub(super) fn is_current(self, now: Mono) -> bool {
        now.duration_since(self.last) <= MAX_GAP
    }

    /// The time from the first failure to the last.
    pub fn length(self) -> Duration {
        self.last.duration_since(self.first)
    }

    /// The length if one more connection fails at `now`.
    pub fn length_at(self, now: Mono) -> Duration {
        Absence::after(Some(self), now).length()
    }
}
