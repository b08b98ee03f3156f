//! The names of named backends and proxies. Replies on the admin socket have their ids, which a client replaces by them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use homing_wire::dns_name::DnsName;

/// Asks for the names that a proxy knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListNames {}

/// The names of named backends and proxies.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Names {
    /// All that the proxy has seen since its start, also of those that were removed. In no particular order.
    #[schemars(with = "Vec<String>")]
    pub names: Vec<DnsName>,
}
