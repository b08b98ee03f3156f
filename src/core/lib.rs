//! The vocabulary of the proxy's decisions, and the decisions.
//!
//! Pure: no socket, clock, random number, thread, lock, async or unsafe code. Time, seeds and
//! events come in as values, effects go out as values, so that production and a simulator run the
//! same code. `LIFECYCLE.md` beside this file tells the life of a login from beginning to end.
//!
//! | module | what it decides |
//! |---|---|
//! | [`user_hash`] | which number a user name has |
//! | [`ip_text`] | how an address is written, and compared |
//! | [`backends`] | the list of backends, its hash, its slots |
//! | [`snapshot_builder`] | what is decided once for all cores |
//! | [`members`] | the proxies of a ring, in their order |
//! | [`moves`] | how a user moves to another backend, and everybody waits until it can |
//! | [`host_names`] | what becomes of backends whose host name has other addresses |
//! | [`health`] | which backends do not work, and what is ordered then |
//! | [`hash_ring`] | which backend a new user gets |
//! | [`pairs`] | which side of a tag with a standby serves |
//! | [`placement_rules`] | whether a proxy may begin to serve beside others whose settings differ |
//! | [`promotion`] | at which side the storage of such a tag is promoted |
//! | [`admission`] | how many new users are let in |
//! | [`snapshot`] | what every lookup reads: backends, rings, ring state |
//! | [`expiry`] | when a user is forgotten |
//! | [`evidence`] | whether a user's processes at a backend are gone |
//! | [`half`] | whom one of two proxies serves while it does not hear the other |
//! | [`users`] | the user table: who lives where, since when, in which state |
//! | [`lookup`] | what an auth reply asks for, and how the answer is written |
//! | [`parking`] | lookups that must wait |
//! | [`ring`] | the machine of the proxy ring |
//! | [`records`] | suspensions, failovers, bans and locators, which all proxies keep |
//! | `removals` | proxies whose removal outranks the settings |
//! | `stamp` | which of two changes is the later one |
//! | `future` | what a time in the future counts as |
//! | [`bans`] | which networks are banned |
//! | [`suspension`] | the reason of a suspension, and who has given it |
//! | [`home_records`] | the homes that Homing has changed |
//! | [`renamed`] | mailboxes whose record is under a former name |
//! | [`appended_file`] | the files to which changes of records are appended |
//! | [`homes`] | what the ring knows of the user maps of its proxies |
//! | [`registry`] | which of this proxy's sessions may begin, which must end, and when a user is quiet |
//! | [`sessions`] | how sessions at Dovecot's login processes are ended |
//! | [`failures`] | which logins have failed, and why |
//! | [`times`] | how long the last checks and logins took |
//! | [`outcomes`] | which users were served or have failed in the last minute |
//! | [`regular_users`] | the users whom each backend has in its busiest hour |
//! | [`rejected_logins`] | the known clients that each backend has rejected lately |
//! | [`listener_faults`] | connections that have failed before they named a user |
//! | [`delayed_logins`] | the addresses at which many right passwords have waited |
//! | [`earlier_rings`] | where new users go while a lost proxy may have placed them |
//! | [`findings`] | all that the status can say |
//! | [`availability`] | which findings a proxy's own state has |
//! | [`first_lease`] | whether the new process of an upgrade can get a lease |
//! | [`split`] | which proxies this one does not reach, and when that is logged |
//! | [`stats`] | what serving cores count |
//! | [`kick_cause`] | why the ring ends a session |
//! | [`backend_lookups`] | when named backends and SRV sets are looked up |
//! | [`locators`] | where backends are now |
//! | [`log_limit`] | how many lines of one cause the log gets |
//! | [`state`] | backends and users in bytes, for a start after a power cut |

#![forbid(unsafe_code)]

use std::fmt;

pub mod admission;
pub mod appended_file;
pub mod availability;
pub mod backend_lookups;
pub mod backends;
pub mod bans;
pub mod delayed_logins;
pub mod earlier_rings;
pub mod evidence;
pub mod expiry;
pub mod failures;
pub mod findings;
pub mod first_lease;
mod future;
pub mod half;
pub mod hash_ring;
pub mod health;
pub mod home_records;
pub mod homes;
pub mod host_names;
pub mod kick_cause;
pub mod listener_faults;
pub mod locators;
pub mod log_limit;
pub mod lookup;
pub mod members;
pub mod moves;
pub mod outcomes;
pub mod pairs;
pub mod parking;
pub mod placement_rules;
pub mod promotion;
pub mod records;
pub mod registry;
pub mod regular_users;
pub mod rejected_logins;
mod removals;
pub mod renamed;
pub mod ring;
pub mod sessions;
pub mod snapshot;
pub mod snapshot_builder;
pub mod split;
mod stamp;
pub mod state;
pub mod stats;
pub mod suspension;
pub mod times;
pub mod user_hash;
pub mod users;

pub use homing_wire::time::{Mono, Wall};
pub use homing_wire::{identity, ip_text, words};

/// First 32 bits of MD5 over the expanded `director_username_hash`; never 0
/// (docs/protocol/placement.md, user hash).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserHash(pub u32);

/// Index of a backend in a [`snapshot::Snapshot`] and in user entries. Slots of removed backends
/// are reused only after no user entry names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BackendSlot(pub u16);

/// Index of a backend tag; 0 is the empty tag, i.e. "no tag".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TagId(pub u16);

/// A user's identity: the hash under one tag. Names that share a hash share a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserKey {
    /// The tag of the user's backends.
    pub tag: TagId,
    /// User hash.
    pub hash: UserHash,
}

/// Who serves a mail client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// One of Dovecot's processes, which asks Homing as its director. Nobody sees what is under way in its sessions.
    Dovecot,
    /// Homing's own proxy, which sees what is under way in its sessions.
    Proxy,
}

impl Via {
    /// The login's path in one word, for JSON and tables.
    pub fn word(self) -> &'static str {
        match self {
            Via::Dovecot => "dovecot",
            Via::Proxy => "proxy",
        }
    }
}

/// Why a lookup waits (docs/protocol/login.md, delays). The words are those of Dovecot's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DelayReason {
    /// No ring handshake has finished since this proxy started.
    NotHandshaked,
    /// The user must be assigned or confirmed, and the ring is not synced.
    NotSynced,
    /// The assignment is being confirmed round the ring.
    Weak,
    /// The user is being moved or its sessions are being ended.
    Killing,
    /// The tag has no usable backend, or the user must stay at a disabled one.
    NoBackend,
    /// `user_map` or the ring has not said yet where the user's home is.
    Home,
}

impl DelayReason {
    /// Every reason, in the order of [`DelayReason::index`].
    pub const ALL: [DelayReason; 6] = [
        DelayReason::NotHandshaked,
        DelayReason::NotSynced,
        DelayReason::Weak,
        DelayReason::Killing,
        DelayReason::NoBackend,
        DelayReason::Home,
    ];

    /// Position in [`DelayReason::ALL`], for counters by reason.
    pub fn index(self) -> usize {
        self as usize
    }
}

impl fmt::Display for DelayReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DelayReason::NotHandshaked => "ring not handshaked",
            DelayReason::NotSynced => "ring not synced",
            DelayReason::Weak => "weak user",
            DelayReason::Killing => "kill waiting",
            DelayReason::NoBackend => "no hosts",
            DelayReason::Home => "home unknown",
        })
    }
}

/// Why a login is refused at once with a temporary failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Refusal {
    /// `user_table_limit` users are known already.
    TableFull,
    /// More new users per second than `new_user_rate`.
    TooManyNewUsers,
    /// No backend has the user's tag ([`snapshot::Snapshot::lacks_tag`]).
    NoSuchTag,
    /// This proxy waits for other placement rules to end, and cannot close the ports of Dovecot's processes.
    OtherRules,
}

impl Refusal {
    /// Every refusal, in the order of [`Refusal::index`].
    pub const ALL: [Refusal; 4] = [
        Refusal::TableFull,
        Refusal::TooManyNewUsers,
        Refusal::NoSuchTag,
        Refusal::OtherRules,
    ];

    /// Position in [`Refusal::ALL`], for counters by cause.
    pub fn index(self) -> usize {
        self as usize
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Refusal::TableFull => "user table is full (user_table_limit)",
            Refusal::TooManyNewUsers => "too many new users per second (new_user_rate)",
            Refusal::NoSuchTag => "no backend has the tag (director_tag)",
            Refusal::OtherRules => {
                "placement rules differ from those of another proxy (see homing status)"
            }
        })
    }
}
