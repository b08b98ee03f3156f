//! Logins that have failed, as they are told.

use schemars::JsonSchema;
use serde::Serialize;

use homing_core::ip_text::ip_text;
use homing_wire::admin::FailureRow;

/// A login that has failed at the asked director, once or several times for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FailedLogin {
    /// The login name.
    pub user: String,
    /// Its tag, empty for none.
    pub tag: String,
    /// Why, in one word.
    pub reason: String,
    /// The same in words.
    pub text: String,
    /// The words of the log.
    pub detail: String,
    /// How often.
    pub count: u64,
    /// The first time.
    pub first: u64,
    /// The last time.
    pub last: u64,
    /// `imap` and so on; empty where it is not known.
    pub protocol: String,
    /// Where the user connected from.
    pub client: Option<String>,
    /// The address that it has connected to: which proxy it was.
    pub proxy: Option<String>,
    /// The backend that was tried last.
    pub backend: Option<String>,
    /// Who served the client: `dovecot` or `proxy`, which is Homing's own.
    pub via: String,
}

impl FailedLogin {
    /// From a row of HOMING-FAILURES.
    pub fn of(row: FailureRow) -> FailedLogin {
        FailedLogin {
            user: row.user,
            tag: row.tag,
            reason: row.reason,
            text: row.text,
            detail: row.detail,
            count: row.count,
            first: row.first,
            last: row.last,
            protocol: row.protocol,
            client: row.client.map(ip_text),
            proxy: row.server.map(ip_text),
            backend: row.backend.map(ip_text),
            via: row.via,
        }
    }
}
