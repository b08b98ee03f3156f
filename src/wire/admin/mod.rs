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
pub(crate) use command::parse_logged;
pub use command::{Command, handshake, parse};
pub use error::{AdminError, Unexpected};
pub use field::ip_json;
pub use network::{InvalidNetwork, Network};
pub use pair_role::PairRole;
pub use proxies::{ConnKind, ConnStatus, DirectorRow, Peer, RingStatus, Traffic};
pub use replies::{Fact, LookupRow, Misplaced, Reply, read_ok, write_ok};
pub use rows::{
    BanRow, DrainRow, FailureRow, HealthRow, Host, MailSessionRow, RemovedHost, TrustRow, UserRow,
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

/// The fact of how many logins of a user have failed. Dovecot's director has none, and would hang up on
/// [`Command::Failures`].
pub const FAILED: &str = "failed logins";

/// The fact that a user stays at a disabled backend, which refuses her logins. Its value is `yes`.
pub const LOCKED_OUT: &str = "locked out";

/// The code by which a fact names the proxy that was asked.
pub const THIS_PROXY: &str = "this director";
/// The code by which a fact names any other proxy.
pub const ANOTHER_PROXY: &str = "another director";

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
