//! Accounts under a brute force attack (docs/guides/brute-force.md).

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Lists the accounts under attack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListAttacks {
    /// Only this user, however the name was typed.
    pub user: Option<String>,
    /// Only names that sort behind this one.
    pub cursor: Option<String>,
    /// Most items; without it, all.
    pub limit: Option<usize>,
    /// The newest items, in place of a part of the sorted list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub newest: bool,
}

/// A part of the list of attacks.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Attacks {
    /// The accounts under attack, sorted by name; with `newest`, by their last wrong password.
    pub items: Vec<AttackRow>,
    /// How many items all parts have together.
    #[serde(default)]
    pub total: usize,
    /// Where the next part begins, as `cursor`; null: this is the last one.
    pub next: Option<String>,
}

/// An account with many wrong passwords, at all proxies together. It need not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AttackRow {
    /// The account.
    pub user: String,
    /// When the attack was noticed, in seconds since 1970.
    pub since: u64,
    /// Different wrong passwords.
    pub guesses: u64,
    /// When the last one came, in seconds since 1970.
    pub last: u64,
    /// The address that it came from; of IPv6 the /64.
    pub client: IpAddr,
    /// Whether this proxy slows logins from addresses that the account has not lately used.
    pub is_slowed: bool,
}
