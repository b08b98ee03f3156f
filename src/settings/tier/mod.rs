//! The settings of the tier: its proxies, its backends, and where users live.
//!
//! | module | what |
//! |---|---|
//! | `server_address` | the auth server, the socketmap and relays, as DNS has them now |
//! | `servers` | the two server lists |
//! | `named_proxies` | a list of proxies that are known by name |
//! | `lookups` | their host names, looked up side by side |
//! | `network` | what settings need to know of this machine and its network |
//! | `families` | what does not fit this machine's address families |
//! | `fencing` | what `director_fencing` needs of the other settings |
//! | `health` | the `[[health_check]]` tables |
//! | `witness_checks` | the default checks that a witness takes from the proxies |
//! | `named_backends` | `name:` and `srv:` among the backends |
//! | `placement_rules` | the settings that decide on which backend a user is |
//! | `tags` | the `[[tag]]` tables |
//! | `user_map` | where the homes of users are written |

pub(crate) mod families;
pub(crate) mod fencing;
pub mod health;
pub(crate) mod lookups;
pub(crate) mod named_backends;
pub(crate) mod named_proxies;
pub mod network;
pub(crate) mod placement_rules;
pub(crate) mod server_address;
pub(crate) mod servers;
pub(crate) mod tags;
pub mod user_map;
mod witness_checks;
