//! A proxy's state in bytes: backends and users, for a file that outlives a power cut. Nothing in it
//! belongs to one process or one machine's byte order, so that it can as well go from process to process.
//!
//! ```text
//! "HOMSTATE", version u32
//! section*: kind [u8; 4], length u32, payload, CRC-32 of kind, length and payload u32
//! ```
//!
//! All numbers are little-endian. Sections, in this order:
//!
//! | kind | how many | payload |
//! |---|---|---|
//! | `HEAD` | 1 | when u64, seconds since 1970, `director_user_expire` u32, `auth_master_user_separator` u16 (256 + byte; 0: none), `director_username_hash` text |
//! | `BACK` | any | backends: length of the rest u16, weight u32, flags u8 (1 down, 2 a mark follows, 4 stamps follow), time of the last change of up and down u64, family u8 (4 or 6), address, tag text, host name text, the mark if there is one, the stamps if there are some; what follows in that length is for later versions |
//! | `GONE` | any | removed backends: address (family u8 and bytes), when u64 |
//! | `FLSH` | any | backends that were being flushed: address |
//! | `DRAN` | any | drains: length of the rest u16, number u32, rate u32, state u32, weight before u32 (2³²−1: none), begun u64, users moved u64, address, the proxy that does it: address, port u16; and until when it is graceful u64 (0: it is not, and may be left out) |
//! | `LIST` | any | `director_mail_servers` as last read: length of the rest u16, weight u32, address, tag text, host name text |
//! | `SKEW` | 0 or 1 | none: a neighbour's clock differed from the writer's |
//! | `PART` | 0 or 1 | the other proxy of two, which may be serving as a half: address, port u16 |
//! | `USER` | any | groups: index of the backend among all u16, users u16, then for each user its hash u32 and when it was last refreshed u32, seconds since 1970 |
//! | `LAST` | 1 | backends u32, users u64 |
//!
//! A mark (docs/protocol/health.md) is: kind u8, the operator's weight u32 (2³²−1: not another one), since when u64,
//! version u64,
//! and who has set it: family u8, address, port u16. The kinds are 0 auto, 1 held, 2 falling, 3 down, 4 and more rising
//! at step 0 and more.
//!
//! Stamps are when the backend was last ordered to be as it is u64, and when its users were last forgotten
//! u64, seconds since 1970. Files of the first release have neither stamps nor `GONE`, `FLSH`, `DRAN` and `LIST`; it skips them.
//!
//! A text is its length u16 and its bytes. Sections of other kinds are skipped, so that a later version can
//! add some without changing the version's number. A section has at most [`MAX_SECTION`] bytes. There is
//! nothing behind `LAST`: what has none was cut off.

mod decode;
mod encode;
mod listed;
mod placing;

pub use decode::{Decoder, Fault};
pub use encode::{Encoder, Placed};
pub use listed::{Change, Listed, follow};
pub use placing::Places;

use super::backends::HostLine;
use super::future::{as_evidence, at_most_now, is_evidence};
use super::user_hash::Template;
use super::{UserHash, Wall};
use homing_wire::health::{Kind, MarkLine};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Drain, MemberId, Stamps};

/// What a state begins with.
pub const MAGIC: &[u8; 8] = b"HOMSTATE";

/// The version that is written; others are not read.
pub const VERSION: u32 = 1;

/// Most bytes of a section's payload: what a reader must hold at a time.
pub const MAX_SECTION: usize = 1 << 20;

const HEAD: [u8; 4] = *b"HEAD";
const BACKENDS: [u8; 4] = *b"BACK";
const USERS: [u8; 4] = *b"USER";
const GONE: [u8; 4] = *b"GONE";
const FLUSHING: [u8; 4] = *b"FLSH";
const DRAINS: [u8; 4] = *b"DRAN";
const LISTED: [u8; 4] = *b"LIST";
const SKEW: [u8; 4] = *b"SKEW";
const PARTNER: [u8; 4] = *b"PART";
const LAST: [u8; 4] = *b"LAST";

const DOWN: u8 = 1;
const MARKED: u8 = 2;
const STAMPED: u8 = 4;
/// The saved weight of a drain whose backend had no weight before.
const NO_DRAIN_WEIGHT: u32 = u32::MAX;
/// The code of a mark at the first step of a slow start. `NO_WEIGHT` stands for a mark without a weight.
const RISING: u8 = 4;
const NO_WEIGHT: u32 = u32::MAX;

/// When a state was made, and with which of the settings that decide what its users mean.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// When the state was made.
    pub created: Wall,
    /// `director_user_expire`, in seconds.
    pub expire_secs: u32,
    /// `director_username_hash`: the text of the [`Template`]. At most 65535 bytes.
    pub username_hash: String,
    /// First byte of `auth_master_user_separator`.
    pub master_user_separator: Option<u8>,
    /// `director_mail_servers` as it was last read; `None`: the first release has written this.
    pub listed: Option<Vec<Listed>>,
    /// A neighbour's clock differed from the writer's, so the times of the state may be wrong.
    pub clocks_differ: bool,
    /// See [`Snapshot::partner`](crate::snapshot::Snapshot::partner).
    pub partner: Option<MemberId>,
}

impl Head {
    /// A copy of the head for a state that is made at another time.
    pub fn at(&self, created: Wall) -> Head {
        Head {
            created,
            ..self.clone()
        }
    }
}

/// A backend of a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedBackend {
    /// The backend's id.
    pub id: BackendId,
    /// Host name it was configured by; without blanks and control characters.
    pub name: Option<String>,
    /// Tag; empty for none.
    pub tag: Vec<u8>,
    /// The backend's weight.
    pub weight: u32,
    /// Out of service.
    pub down: bool,
    /// Who has set its state, and its weight, if health or an operator has; of this backend.
    pub mark: Option<MarkLine>,
    /// When `down` last changed; 0: never.
    pub last_updown_change: Wall,
    /// When it was last ordered to be as it is, and when its users were last forgotten.
    pub stamps: Stamps,
}

impl SavedBackend {
    /// An operator has said that it is up or down, and nothing else may change that.
    pub fn by_hand(&self) -> bool {
        self.mark.is_some_and(|line| line.mark.kind == Kind::Held)
    }

    /// Whether none of its times is so far in the future that the writer's clock must have been ahead of `now`.
    pub(crate) fn has_plausible_times(&self, now: Wall) -> bool {
        let Stamps { ordered, emptied } = self.stamps;
        let latest = Wall(ordered.max(emptied)).max(self.last_updown_change);
        is_evidence(latest, now)
    }

    /// The backend with its times as they count at `now`.
    pub(crate) fn read_at(&self, now: Wall) -> SavedBackend {
        SavedBackend {
            last_updown_change: at_most_now(self.last_updown_change, now),
            stamps: Stamps {
                ordered: at_most_now(Wall(self.stamps.ordered), now).0,
                emptied: as_evidence(Wall(self.stamps.emptied), now).0,
            },
            ..self.clone()
        }
    }

    /// The backend as a HOST line of another proxy would give it.
    pub fn as_line(&self) -> HostLine<'_> {
        HostLine {
            id: self.id,
            weight: self.weight,
            tag: &self.tag,
            down: self.down,
            changed: self.last_updown_change,
            name: self.name.as_deref(),
            stamps: Some(self.stamps),
        }
    }
}

/// A user of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavedUser {
    hash: u32,
    stamp: u32,
}

impl SavedUser {
    /// `stamp`: when it was last refreshed; times after February 2106 are clamped.
    pub fn new(hash: UserHash, stamp: Wall) -> SavedUser {
        SavedUser {
            hash: hash.0,
            stamp: u32::try_from(stamp.0).unwrap_or(u32::MAX),
        }
    }

    /// The user's hash; never 0 in a [`Saved`].
    pub fn hash(self) -> UserHash {
        UserHash(self.hash)
    }

    /// When the user was last refreshed.
    pub fn stamp(self) -> Wall {
        Wall(u64::from(self.stamp))
    }
}

/// A whole state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saved {
    /// When the state was made, and with which settings.
    pub head: Head,
    /// All backends, in no order that means anything.
    pub backends: Vec<SavedBackend>,
    /// Backends that were removed, and when that was ordered.
    pub gone: Vec<(BackendId, Wall)>,
    /// Backends that were being flushed.
    pub flushing: Vec<BackendId>,
    /// Backends that were being drained.
    pub drains: Vec<Drain>,
    /// The users of each backend, by its place in `backends`.
    pub users: Vec<Vec<SavedUser>>,
}

impl Saved {
    /// How many users there are, expired ones included.
    pub fn user_count(&self) -> u64 {
        self.users.iter().map(|users| users.len() as u64).sum()
    }

    /// How many seconds ago it was made; `None`: in the future, by this clock.
    pub fn age(&self, now: Wall) -> Option<u64> {
        now.0.checked_sub(self.head.created.0)
    }

    /// Why its users mean nothing to a proxy with these settings; `None`: they are right.
    pub fn misfit(&self, username_hash: &str, separator: Option<u8>) -> Option<String> {
        let head = &self.head;
        let same = |text: &str| {
            let parse = |text| Template::parse(text, &|_| None).ok();
            text == username_hash || parse(text).is_some_and(|it| Some(it) == parse(username_hash))
        };
        if !same(&head.username_hash) {
            return Some(format!(
                "it was made with director_username_hash = {}, which is {username_hash} now",
                head.username_hash
            ));
        }
        if head.master_user_separator != separator {
            return Some("it was made with another auth_master_user_separator".to_owned());
        }
        None
    }
}

#[cfg(test)]
mod tests;
