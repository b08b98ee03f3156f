//! The grammar of single values: text to value, and back.
//!
//! | module | what |
//! |---|---|
//! | `kinds` | times, sizes, numbers |
//! | `address` | addresses as Dovecot reads them |
//! | `backend_list` | backends by address, range, network or name, with or without a port |
//! | `backend_name` | `name:HOST` |
//! | `ranges` | ranges of addresses, and what looks like one |
//! | `items` | lists that are written as one string |
//! | `log_level` | the value of `log_level` |
//! | `written` | how places and backends are written |

pub mod address;
pub(crate) mod backend_list;
pub(crate) mod backend_name;
pub(crate) mod items;
pub mod kinds;
pub mod log_level;
pub(crate) mod ranges;
pub(crate) mod written;
