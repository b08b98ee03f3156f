//! What a client of the admin socket says, and what it is answered (docs/protocol/admin.md).
//!
//! Pure, as `core` is: bytes of a client go in, [`Work`] comes out; what came of it goes in, and bytes
//! for the client come out. The driver has the sockets, the ring thread and the user table.
//!
//! | module | what it is about |
//! |---|---|
//! | [`session`] | one client: its lines in order, one command at a time |
//! | [`work`] | from a command to what to do, and from what came of it to a reply |
//! | [`rows`] | the rows of lists |
//! | [`session_count`] | sessions that an order is about to end |
//! | [`last_order`] | who changed a backend last |
//! | [`plan`] | what a change of backends would move |
//! | [`dump`] | the backends as a file, and the steps back to it |
//! | [`in_service`] | which tags have a backend for new users |
//! | [`shares`] | whether the users of a tag are spread by weight |
//! | [`operator`] | orders and questions from end to end, for the command line and for HTTP |
//! | [`documents`] | what is told about backends, users and directors in JSON |
//! | [`http`] | routes, tokens, metrics and the page |
//!
//! A command that Dovecot does not know is added to [`homing_wire::admin::Command`], gets its [`Work`],
//! and is answered like the others: by a reply, by an answer of the ring, or by rows.

#![forbid(unsafe_code)]

pub mod documents;
pub mod dump;
pub mod http;
pub mod in_service;
pub mod last_order;
pub mod operator;
pub mod plan;
pub mod rows;
pub mod session;
pub mod session_count;
pub mod shares;
pub mod work;

pub use rows::UserList;
pub use session::{Fault, Session};
pub use session_count::{SessionCount, Uncounted, Whose};
pub use work::{Context, Work};
