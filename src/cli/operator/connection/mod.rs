//! How a command reaches its proxy.
//!
//! | module | what |
//! |---|---|
//! | `source` | what the options and the settings say of the proxy |
//! | `search` | the proxy of a configuration file with a typo |
//! | `place` | where proxies and backends are that an operator names |
//! | `backends` | which backends an argument means |
//! | `client` | one connection |

pub(super) mod backends;
pub(super) mod client;
pub(super) mod place;
mod search;
pub(super) mod source;
