//! The record layer in memory, with a peer that has the keys. The fuzz target `tls_records` uses this too.
//!
//! | module | what it has |
//! |---|---|
//! | `handshake` | handshakes without chance, so that any number of sessions have the same keys |
//! | `peer` | seals and opens any record, with no code of Homing's |
//! | `twins` | the property: the record layer and rustls do the same |

mod handshake;
mod peer;
mod twins;

pub use handshake::{Setup, all_setups};
pub use peer::{ALERT, DATA, HANDSHAKE, Keys, key_update, message, ticket};
pub use twins::{beside_rustls, moved};
