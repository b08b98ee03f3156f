//! What the ring knows of the user maps and the aliases of its proxies (docs/guides/local-disks.md, while maps differ).

use std::fmt;

use thiserror::Error;

use crate::home_records::HomeRecords;
use homing_wire::home::GROUPS;
use homing_wire::ring::MemberId;

/// The digest of a proxy that places users and has no `user_map`.
pub const NO_MAP: u64 = 0;
/// The digest of a proxy that serves mail clients and has no aliases.
pub const NO_ALIASES: u64 = 0;

/// Why a map that requires home records serves nobody.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum MissingRecords {
    /// No proxy has any.
    #[error(
        "user_map requires home records, and no proxy has them. Start a proxy that has them, or restore their file. \
         If this site never had any, run `homing user home --init`"
    )]
    Lost,
    /// There are only the home records of a backup.
    #[error(
        "the home records are from a backup, and may lack later changes. Start a proxy that has the current ones. Or \
         suspend the users whose home has changed since, run `homing user home --init`, and set their homes again"
    )]
    Restored,
}

impl MissingRecords {
    /// The reason, for records that are not initialised.
    pub fn of(records: &HomeRecords) -> MissingRecords {
        match records.digest() {
            0 => MissingRecords::Lost,
            _ => MissingRecords::Restored,
        }
    }
}

/// The result of the last comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HomesState {
    /// Whether all proxies have the same map.
    pub maps: MapAgreement,
    /// The digest that this proxy had then. `maps` says nothing of a map with another one.
    pub digest: u64,
    /// Whether all proxies have the same aliases.
    pub aliases: AliasAgreement,
    /// Why homes cannot change, and no tag can fail over.
    pub unsupported: Option<Unsupported>,
    /// This proxy has a map, and may lack home records that others have. Logins wait.
    pub awaits_records: bool,
    /// This proxy serves by records that it has not compared with those of all others since its start.
    pub has_uncompared_records: bool,
    /// A proxy with another map has gone, and cannot be asked any more.
    pub open_dispute: Option<OpenDispute>,
    /// This proxy is one of two, and the other one may be serving alone at any moment.
    pub has_partner: bool,
    /// The generation of the map and the rules for names with which this proxy has last reached the other one.
    pub joint_generation: u64,
}

/// The groups of names in which the map of a missing proxy differed from this one's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenDispute {
    /// The first such proxy.
    pub proxy: MemberId,
    groups: [u64; GROUPS.div_ceil(64)],
}

impl OpenDispute {
    pub(crate) fn new(proxy: MemberId, differing: impl Iterator<Item = usize>) -> OpenDispute {
        let mut groups = [0; GROUPS.div_ceil(64)];
        for group in differing {
            groups[group / 64] |= 1 << (group % 64);
        }
        OpenDispute { proxy, groups }
    }

    /// Whether the maps differed in this group.
    pub fn concerns(&self, group: usize) -> bool {
        self.groups[group / 64] & (1 << (group % 64)) != 0
    }
}

/// Whether all proxies that can be reached have the same map.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MapAgreement {
    /// All have the same map, or none has a map.
    #[default]
    Agree,
    /// This proxy has just started or read its map, and waits for the comparison.
    Unknown,
    /// This proxy has another map.
    Differ(MemberId),
}

/// Whether all proxies that can be reached have the same aliases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AliasAgreement {
    /// All had this digest at the last comparison. A proxy with another one has changed since.
    On(u64),
    /// Some proxy has other aliases than this one.
    Differ,
}

/// Proxies without aliases compare nothing, until one with aliases does.
impl Default for AliasAgreement {
    fn default() -> AliasAgreement {
        AliasAgreement::On(NO_ALIASES)
    }
}

/// Why a ring cannot change homes, suspend users or switch tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsupported {
    /// This proxy would forget it at a restart.
    NoStatePath(MemberId),
    /// This member is Dovecot's director, and would not get the record.
    Dovecot(MemberId),
}

/// A proxy in a message. One without a ring has no address.
pub struct ProxyName(pub MemberId);

impl fmt::Display for ProxyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.wire_form().port() {
            0 => f.write_str("this proxy"),
            _ => write!(f, "proxy {}", self.0),
        }
    }
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Unsupported::NoStatePath(id) => {
                let who = ProxyName(id);
                write!(
                    f,
                    "{who} has no state_path: set it, and restart Homing there"
                )
            }
            Unsupported::Dovecot(id) => {
                let who = ProxyName(id);
                write!(
                    f,
                    "{who} is Dovecot's director: replace it by Homing, or remove it"
                )
            }
        }
    }
}

/// What the ring needs to know of this proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalHomes {
    /// A `user_map` or a standby is configured, so the maps are compared every second.
    pub is_used: bool,
    /// The map's digest, or [`NO_MAP`]. `None`: this proxy places no users, as a witness.
    pub digest: Option<u64>,
    /// The digest of the aliases, or [`NO_ALIASES`]. `None`: this proxy serves no mail clients.
    pub aliases: Option<u64>,
    /// Records survive a restart.
    pub has_state_path: bool,
    /// Counts how often an operator has confirmed the map in force. That ends an [`OpenDispute`].
    pub confirmations: u64,
}

impl LocalHomes {
    /// Whether a `user_map` is in force.
    pub fn has_map(&self) -> bool {
        self.digest.is_some_and(|digest| digest != NO_MAP)
    }

    /// Whether all proxies are known to have this proxy's aliases, or it needs none.
    pub(crate) fn has_common_aliases(&self, state: &HomesState) -> bool {
        self.aliases
            .is_none_or(|digest| state.aliases == AliasAgreement::On(digest))
    }
}

/// The ring's answer to a [`homing_wire::ring::HomeQuestion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HomeVerdict {
    /// No proxy disputes the tag, and none has a session of the user at another one.
    Clear,
    /// The map of a proxy gives the user another home, or its aliases give the name another mailbox.
    Disputed,
    /// Sessions are still ending, or the line was lost.
    AskAgain,
    /// The user has sessions at another tag, and this ring cannot end them.
    Unsupported(Unsupported),
}
