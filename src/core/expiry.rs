//! When users are forgotten (docs/protocol/login.md, expiry).

use crate::Wall;
use homing_wire::upgrade_state::StoredHorizon;

/// Bits in which an entry of the user table keeps for how long a refresh has not been announced.
pub(crate) const UNANNOUNCED_BITS: u32 = 4;

/// Seconds for which a refresh may remain unannounced, at most.
pub(crate) const MAX_UNANNOUNCED: u64 = (1 << UNANNOUNCED_BITS) - 1;

/// The times after which a user is forgotten or must be confirmed, all in seconds
/// (docs/protocol/login.md, expiry).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    expire: u64,
    near: u64,
    horizon: Horizon,
}

/// The times at which expiry stands still unless the other proxy of two is heard again. They are deadlines, so they hold
/// also if the ring's thread is late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Horizon {
    /// No user expires later. The other proxy doubts all users who have expired by then.
    pub expiry: Wall,
    /// No user comes near its expiry later. The other proxy expires no others.
    pub doubt: Wall,
}

impl Horizon {
    /// Expiry follows the clock.
    pub const NONE: Horizon = Horizon {
        expiry: Wall(u64::MAX),
        doubt: Wall(u64::MAX),
    };
}

impl From<Horizon> for StoredHorizon {
    fn from(Horizon { expiry, doubt }: Horizon) -> StoredHorizon {
        StoredHorizon {
            expiry: expiry.0,
            doubt: doubt.0,
        }
    }
}

impl From<StoredHorizon> for Horizon {
    fn from(StoredHorizon { expiry, doubt }: StoredHorizon) -> Horizon {
        Horizon {
            expiry: Wall(expiry),
            doubt: Wall(doubt),
        }
    }
}

/// A weak user outlives its expiry by this many seconds, so that a confirmation that is still on
/// its way round the ring finds it.
const WEAK_EXTRA: u64 = 30;

impl Expiry {
    /// The expiry times for `director_user_expire` in seconds. The near-expiry window is a tenth of it, but at
    /// least 3 s and at most 30 s.
    pub fn new(expire_secs: u32) -> Expiry {
        let expire = u64::from(expire_secs);
        Expiry {
            expire,
            near: (expire / 10).clamp(3, 30),
            horizon: Horizon::NONE,
        }
    }

    /// The same times, which stand still at `horizon`.
    #[must_use]
    pub fn until(self, horizon: Horizon) -> Expiry {
        Expiry { horizon, ..self }
    }

    /// See [`Horizon`].
    pub fn horizon(self) -> Horizon {
        self.horizon
    }

    /// The expiry times with fencing. A proxy that is cut off serves for 30 s more, and may know a refresh that is 15 s
    /// later than the others know. So the near-expiry window is 60 s, and at most a third of the time.
    #[must_use]
    pub(crate) fn fenced(self) -> Expiry {
        let near = self.near.max((self.expire / 3).min(60));
        Expiry { near, ..self }
    }

    /// Seconds that must have passed since the other proxies were told about a user until they are told about
    /// it again only because it has logged in: a sixtieth of its time, 15 at most. Until then they would
    /// forget it so much sooner; once it is quiet, a sweep tells them the rest.
    pub fn announce_interval(self) -> u64 {
        (self.expire / 60).clamp(1, MAX_UNANNOUNCED)
    }

    /// Seconds of a refresh that a proxy may ignore if it has corrected the time: half of the near-expiry window, and
    /// 10 at most.
    pub(crate) fn tolerance(self) -> u64 {
        (self.near / 2).min(10)
    }

    /// `director_user_expire` in seconds.
    pub fn seconds(self) -> u64 {
        self.expire
    }

    /// Whether a user refreshed at `stamp` is forgotten at `now`.
    pub fn is_over(self, stamp: Wall, now: Wall) -> bool {
        stamp.0 + self.expire <= now.min(self.horizon.expiry).0
    }

    /// Whether a user refreshed at `stamp` is so near its end that another proxy, whose clock
    /// runs a little ahead, may have forgotten it.
    pub fn is_near(self, stamp: Wall, now: Wall) -> bool {
        stamp.0 + self.expire.saturating_sub(self.near) < now.min(self.horizon.doubt).0
    }

    /// The earliest time stamp that is not near its end.
    pub(crate) fn nearest(self, now: Wall) -> Wall {
        Wall(now.0.saturating_sub(self.expire.saturating_sub(self.near)))
    }

    /// Whether a user refreshed at `stamp` was here so lately that nobody can have forgotten it.
    pub fn is_recent(self, stamp: Wall, now: Wall) -> bool {
        stamp.0 + self.expire / 2 >= now.0
    }

    pub(crate) fn is_weak_over(self, stamp: Wall, now: Wall) -> bool {
        stamp.0 + self.expire + WEAK_EXTRA <= now.min(self.horizon.expiry).0
    }
}
