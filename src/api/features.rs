//! What a daemon can do, and how the command line learns that (docs/protocol/admin.md, features).

use serde::{Deserialize, Serialize};

/// The greeting of a client that wants the [`Features`]. Other daemons ignore its minor version.
pub const CLIENT_GREETING: &[u8] = b"VERSION\tdirector-doveadm\t1\t1000";
const PREFIX: &[u8] = b"HOMING-FEATURES\t";

/// The questions that a daemon understands, and those that are worth asking now. The default is Dovecot's director.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Features {
    /// The daemon knows drains, health checks and counts of sessions.
    pub is_homing: bool,
    /// The daemon knows failed logins, bans and `HOMING-LEAVE`.
    pub knows_logins: bool,
    /// The daemon knows `HOMING-CONFIRMED`.
    pub confirms: bool,
    /// The daemon knows `HOMING-REQUEST`.
    pub reads_requests: bool,
    /// `HOMING-REQUEST` may carry an [operation](crate::operator::Operation).
    pub runs_operations: bool,
    /// The line of a restore may be [longer than others](crate::Session::line_limit).
    pub reads_dumps: bool,
    /// The daemon knows [`ShowVerdict`](crate::verdict::ShowVerdict).
    pub gives_verdict: bool,
    /// The findings of the verdict have all that the rows of `HOMING-LOGINS` say.
    pub gives_notes: bool,
    /// `HOMING-REQUEST` may carry the client's [command line](crate::command_line::ReportInvocation).
    pub reads_invocations: bool,
    /// `HOMING-REQUEST` may carry [who has logged in](crate::command_line::ReportLoginUid).
    pub reads_login_uids: bool,
    /// The daemon knows paced and deferred drains, the rate of a flush, and
    /// [`ShowMoveRates`](crate::move_rates::ShowMoveRates).
    pub paces: bool,
    /// `HOST-RESET-USERS` may name a range of backends.
    pub flushes_ranges: bool,
    /// The line of `DisableBackends` may be as long as that of a restore.
    pub reads_long_ranges: bool,
    /// The daemon's `health_floor`.
    pub health_floor: Option<u32>,
    /// The daemon serves mail clients, and has no listener for Dovecot's processes.
    pub is_mail_only: bool,
    /// The daemon has a `user_map` or a suspension.
    pub has_homes: bool,
    /// How many accounts are under a brute force attack.
    pub attacks: usize,
}

impl Features {
    /// Appends the line that answers [`CLIENT_GREETING`].
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(PREFIX);
        out.extend_from_slice(serde_json::json!(self).to_string().as_bytes());
        out.push(b'\n');
    }

    /// Reads the line behind a daemon's greeting. `None`: the daemon announces nothing, and the line is a reply.
    pub fn read(line: &[u8]) -> Option<Features> {
        serde_json::from_slice(line.strip_prefix(PREFIX)?).ok()
    }
}
