//! The thread `mail-probe`, which keeps what the listeners offer up to date.
//!
//! | module | what it does |
//! |---|---|
//! | `capabilities` | the thread, and its questions to backends |
//! | `common_offer` | what clients are offered of the answers |
//! | `auth_offers` | what Dovecot's auth offers clients |
//! | `utf8_offers` | whether the backends have SMTPUTF8 in LMTP |
//! | `client_authorities` | renewed CAs and CRLs for clients' certificates |

mod auth_offers;
pub(crate) mod capabilities;
mod client_authorities;
mod common_offer;
mod utf8_offers;
