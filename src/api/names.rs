//! The names of named backends and proxies. Replies on the admin socket have their ids, which a client replaces by them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

use homing_wire::dns_name::DnsName;

/// Asks for the names that a proxy knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListNames {}

/// The names of named backends and proxies.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Names {
    /// All backend names that the proxy has seen since its start, also of those that were removed. In no particular
    /// order.
    #[schemars(with = "Vec<String>")]
    pub names: Vec<DnsName>,
}

/// A name as an operator has written it. Its JSON keeps a final dot, which turns the search domains off.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct WrittenName(pub DnsName);

impl Serialize for WrittenName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0.written())
    }
}
