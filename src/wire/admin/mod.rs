//! What `doveadm director`, poolmon and their like say to a director, and what it answers (docs/protocol/admin.md).
//!
//! Lines are cut by [`super::line::Splitter`] with [`MAX_LINE`]. The first one must be a
//! [`handshake`], each other one a command for [`parse`]. There is no reply that says "bad command":
//! after an [`AdminError`] the connection is closed.

mod arguments;
mod command;
mod error;
mod field;
pub mod histograms;
mod network;
mod pair_role;
mod proxies;
mod replies;
mod rows;
mod waiting;

pub use arguments::{RangeEnd, Rate, TextArg, User, Weight, Whose};
pub use command::{Command, handshake, parse};
pub use error::{AdminError, Unexpected};
pub use field::ip_json;
pub use network::{InvalidNetwork, Network};
pub use pair_role::PairRole;
pub use proxies::{ConnKind, ConnStatus, DirectorRow, Peer, RingStatus, Traffic};
pub use replies::{Fact, LookupRow, Misplaced, Reply, read_ok, write_ok};
pub use rows::{
    BanRow, DrainRow, FailureRow, HealthRow, Host, LoginsRow, MailSessionRow, RemovedHost,
    TrustRow, UserRow,
};
pub use waiting::{waiting_causes, waiting_line};

/// Said before anything is read. poolmon compares it with exactly this.
pub const GREETING: &[u8] = b"VERSION\tdirector-doveadm\t1\t0\n";

/// Most bytes of a line, LF included. A longer one ends the connection.
pub const MAX_LINE: usize = 1024;

/// Most virtual nodes that an operator may give to a backend; above it [`Reply::WeightTooHigh`].
pub const MAX_WEIGHT: u32 = 1000;

/// Ends every list, also one without rows.
pub const END_OF_LIST: u8 = b'\n';

/// The fact of how many logins of a user have failed. A proxy that tells it knows [`Command::Logins`] and
/// [`Command::Failures`]: others would hang up.
pub const FAILED: &str = "failed logins";

/// A fact of user hash 0. A proxy that tells it knows [`Command::Confirmations`].
pub const CONFIRMS: &str = "confirms";

/// A fact of user hash 0. A proxy that tells it knows [`Command::Request`].
pub const REQUESTS: &str = "requests";
/// A fact of user hash 0: the proxy serves mail clients, and has no listener for Dovecot's processes.
pub const MAIL_ONLY: &str = "mail only";
/// A fact of user hash 0: the proxy has a `user_map` or a suspension, and answers the request `FindTag`.
pub const HOMES: &str = "homes";
/// A fact of hash 0: how many accounts are under a brute force attack, if any.
pub const ATTACKS: &str = "attacks";

/// What an operator wants of the mail proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// Accept no more connections. Sessions end within this many seconds; `None`: they go on.
    Leave(Option<u32>),
    /// Accept mail clients again.
    Join,
}

#[cfg(test)]
mod row_tests;
#[cfg(test)]
mod tests;
