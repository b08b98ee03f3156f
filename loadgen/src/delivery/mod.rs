//! Deliveries by LMTP and submission, and the check that their mails arrive.
//!
//! | module | what it is |
//! |---|---|
//! | `senders` | the connections |
//! | `dialogue` | what is said |
//! | `message` | the test mail, and its mark |
//! | `ledger` | which mails were acknowledged, noticed and found |
//! | `inbox` | the IMAP session that notices or finds them |

mod dialogue;
pub(crate) mod inbox;
pub(crate) mod ledger;
mod message;
pub(crate) mod senders;
