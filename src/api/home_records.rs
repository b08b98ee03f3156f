//! Requests about the homes that Homing has changed (docs/guides/home-records.md).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Lists the home records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListHomes {
    /// The `next` of the part before.
    pub cursor: Option<String>,
}

/// A part of the list of home records.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HomeList {
    /// The home records, unsorted.
    pub items: Vec<RecordedHome>,
    /// Where the next part begins, as `cursor`; null: this is the last one.
    pub next: Option<String>,
}

/// A user whose home is a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordedHome {
    /// The mailbox.
    pub user: String,
    /// The user's home; empty for the backends without a tag.
    pub tag: String,
    /// When the record was set, seconds since 1970.
    pub since: u64,
}

/// Sets or removes home records, without waiting for disks and other proxies. A user whose home changes by that must
/// be suspended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeHomes {
    /// Login names, 100 at most.
    pub users: Vec<String>,
    /// The users' new home; null: their records are removed.
    pub tag: Option<String>,
    /// A last copy has just mirrored their mail. The way back may then delete folders that they remove meanwhile.
    #[serde(default)]
    pub copied: bool,
}

impl ChangeHomes {
    /// Most users of one change. Each is a line for every proxy.
    pub const MAX_USERS: usize = 100;
}

/// Marks the home records as those of this site, so that a map may require them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InitHomes {
    /// Initialise the records even if the map requires records already. Users whose records were lost then go to their
    /// old homes.
    #[serde(default)]
    pub force: bool,
}

/// The home records of one proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordsState {
    /// The home records are initialised, also on the proxy's disk.
    pub is_initialised: bool,
    /// The proxy may lack records that others have, and serves nobody yet.
    pub is_awaited: bool,
}
