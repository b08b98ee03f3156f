//! How a command reaches its director.
//!
//! | module | what |
//! |---|---|
//! | `source` | what the options and the settings say of the director |
//! | `place` | where directors and backends are that an operator names |
//! | `backends` | which backends an argument means |
//! | `client` | one connection |

pub(super) mod backends;
pub(super) mod client;
pub(super) mod place;
pub(super) mod source;
