//! The rows of lists. A row that operators also see as JSON is that document too.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::field::{FieldCodec, Flag, ZeroIsNone, bytes_json, ip_json, row_codec};
use super::pair_role::RoleField;
use super::{Network, PairRole, Unexpected};
use crate::dns_name::DnsName;
use crate::identity::{BackendId, MemberId};

/// A backend: a row of HOST-LIST.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// The backend's id.
    #[serde(rename = "ip")]
    pub id: BackendId,
    /// The backend's weight.
    #[serde(rename = "vhosts")]
    pub weight: u32,
    /// Users on the backend now.
    pub users: u64,
    /// The backend's tag, empty for none.
    #[serde(with = "bytes_json")]
    pub tag: Vec<u8>,
    /// The backend gets no new users.
    pub down: bool,
    /// When that last changed, seconds since 1970; 0: never.
    pub last_updown_change: u64,
    /// `None`: the backend's tag has no standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<PairRole>,
    /// The name that `id` stands for; `None`: the backend is known by its address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<DnsName>,
    /// Where a named backend is dialled now; `None`: nowhere, or it is not a named one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locator: Option<IpAddr>,
}

row_codec!(Host, "HOST-LIST": id, weight, users, tag, down = Flag("U", "D"), last_updown_change; role = RoleField, name, locator);

/// A backend of the settings, or of an SRV set, that is not in the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedHost {
    /// The backend's id.
    #[serde(rename = "ip")]
    pub id: BackendId,
    /// The name that `id` stands for; `None`: the backend is known by its address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<DnsName>,
}

row_codec!(RemovedHost, "HOST-LIST-REMOVED": id; name);

/// A row of USER-LIST.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRow {
    /// User hash.
    pub hash: u32,
    /// When the user will be forgotten, seconds since 1970.
    pub expires: u64,
    /// The user's backend.
    #[serde(rename = "ip")]
    pub backend: BackendId,
}

row_codec!(UserRow, "USER-LIST": hash, expires, backend);

/// A row of HOMING-DRAIN-LIST.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainRow {
    /// The backend.
    #[serde(rename = "ip")]
    pub backend: BackendId,
    /// Users a second.
    pub rate: u32,
    /// The drain's state, a word of docs/protocol/admin.md, drains.
    pub state: String,
    /// Users that have left, or are leaving.
    pub moved: u64,
    /// The backend's weight before; `None`: it had none.
    #[serde(rename = "vhosts")]
    pub weight: Option<u32>,
    /// When the drain began, seconds since 1970.
    pub begun: u64,
    /// The proxy that does the drain; `None`: the one that was asked, of the first release.
    #[serde(rename = "director")]
    pub proxy: Option<MemberId>,
    /// Users leave when their sessions are quiet, and then in any case, seconds since 1970; `None`: they do not wait.
    pub until: Option<u64>,
}

impl DrainRow {
    /// The state of [`DrainRow::is_held`].
    pub const HELD: &str = "held";

    /// Whether no user is left (docs/protocol/admin.md, drains).
    pub fn is_done(&self) -> bool {
        self.state == "done"
    }

    /// Whether users stay because their processes may still run.
    pub fn is_held(&self) -> bool {
        self.state == DrainRow::HELD
    }
}

row_codec!(DrainRow, "HOMING-DRAIN-LIST": backend, rate, state, moved, weight, begun; proxy, until);

/// A check of a backend, as the asked proxy sees it, and what was decided about the backend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Health")]
pub struct HealthRow {
    /// The backend.
    #[serde(rename = "address", serialize_with = "ip_json")]
    pub backend: BackendId,
    /// The backend's tag, empty for none.
    pub tag: String,
    /// Name of the check; empty for a backend that health has taken down and that no check concerns any more.
    pub check: String,
    /// What the check says here: `up`, `down`, or `unknown`.
    pub state: String,
    /// Since when the check has had this state.
    pub since: u64,
    /// Proxies that say that the backend has failed, by all of their checks.
    pub votes_failed: u32,
    /// Proxies that say that the backend is good.
    pub votes_good: u32,
    /// Proxies that must agree.
    pub quorum: u32,
    /// `in-service`, `not-accepting`, `kept`, `floor`, `fence-pending`, `fence-failed`, `falling`, `down`, `rising`, `held` or `down-by-hand`.
    pub decision: String,
    /// The decision, in words.
    pub reason: String,
    /// Who decides about the backend's state: `auto`, `health` or `hand`.
    pub set_by: String,
    /// The backend's weight now.
    #[serde(rename = "vhosts")]
    pub current_weight: u32,
    /// The weight that an operator has given the backend.
    #[serde(rename = "weight")]
    pub full_weight: u32,
    /// Why the last probe failed.
    pub error: Option<String>,
    /// How long the last probe took, in microseconds; null: there was none, or an older proxy was asked.
    pub took_us: Option<u64>,
    /// The 99th percentile of the probe time, in microseconds.
    pub took_p99_us: Option<u64>,
    /// How long the last login at the backend took through Homing's own proxy; null: there was none.
    pub login_us: Option<u64>,
    /// The 99th percentile of the login time, in microseconds.
    pub login_p99_us: Option<u64>,
    /// The last change of the backend by an operator, as a line of the admin protocol; null: none since the asked
    /// proxy's start.
    #[serde(serialize_with = "super::field::command_json")]
    pub order: Option<String>,
    /// Who sent that command.
    pub ordered_by: Option<String>,
    /// When an operator last sent a command for the backend.
    pub ordered_at: Option<u64>,
    /// How long ago the last probe began that has a result, in microseconds; null: there was none.
    pub probe_age_us: Option<u64>,
}

row_codec!(HealthRow, "HOMING-HEALTH":
    backend, tag, check, state, since, votes_failed, votes_good, quorum, decision, reason, set_by, current_weight, full_weight, error;
    took_us, took_p99_us, login_us, login_p99_us, order, ordered_by, ordered_at = ZeroIsNone, probe_age_us);

/// A row of HOMING-MAIL-SESSIONS: a session of Homing's own proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MailSessionRow {
    /// The login name, as it was typed.
    pub user: String,
    /// The protocol, as the settings name it.
    pub protocol: String,
    /// The client's address.
    #[serde(serialize_with = "ip_json")]
    pub client: IpAddr,
    /// The backend.
    #[serde(serialize_with = "ip_json")]
    pub backend: BackendId,
    /// Since when the session lives, seconds since 1970.
    pub since: u64,
    /// Seconds since the last byte.
    #[serde(rename = "idle_seconds")]
    pub idle: u64,
    /// Bytes sent to the backend.
    #[serde(rename = "bytes_to_backend")]
    pub to_backend: u64,
    /// Bytes sent to the client.
    #[serde(rename = "bytes_to_client")]
    pub to_client: u64,
    /// Whether the client speaks TLS.
    pub tls: bool,
    /// The session's name in the logs.
    pub session: String,
    /// The auth service has named its backend, and moves leave it alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schemars(skip)]
    pub is_fixed: bool,
    /// The name of the command; missing unless the protocol is doveadm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

row_codec!(MailSessionRow, "HOMING-MAIL-SESSIONS":
    user, protocol, client, backend, since, idle, to_backend, to_client, tls = Flag("", "tls"), session;
    is_fixed = Flag("", "fixed"), command);

/// A row of HOMING-MAIL-TRUST: whether a backend takes clients' addresses from Homing's own proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustRow {
    /// The backend.
    pub backend: BackendId,
    /// `yes`, `no` or `unknown`.
    pub trust: String,
    /// The proxy's address, as the backend sees it; `None`: not known.
    pub own: Option<IpAddr>,
}

row_codec!(TrustRow, "HOMING-MAIL-TRUST": backend, trust, own);

/// A login that has failed at the asked proxy, once or several times for the same reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "FailedLogin")]
pub struct FailureRow {
    /// The login name.
    pub user: String,
    /// The user's tag, empty for none.
    pub tag: String,
    /// The reason, in one word.
    pub reason: String,
    /// The reason, in words.
    pub text: String,
    /// The words of the log.
    pub detail: String,
    /// How often the login has failed.
    pub count: u64,
    /// The time of the first failure.
    pub first: u64,
    /// The time of the last failure.
    pub last: u64,
    /// `imap` and so on; empty where it is not known.
    pub protocol: String,
    /// Where the user connected from.
    #[serde(serialize_with = "ip_json")]
    pub client: Option<IpAddr>,
    /// The address that the client has connected to: which proxy it was.
    #[serde(serialize_with = "ip_json")]
    pub proxy: Option<IpAddr>,
    /// The backend that was tried last.
    #[serde(serialize_with = "ip_json")]
    pub backend: Option<BackendId>,
    /// Who served the client: `dovecot` or `proxy`, which is Homing's own.
    pub via: String,
}

row_codec!(FailureRow, "HOMING-FAILURES":
    user, tag, reason, text, detail, count, first, last, protocol, client, proxy, backend, via);

/// Clients that Homing's own proxy turns away.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Ban")]
pub struct BanRow {
    /// The banned network.
    #[schemars(with = "String")]
    pub network: Network,
    /// When the ban began, seconds since 1970.
    pub since: u64,
    /// Seconds until the ban expires.
    pub seconds_left: u64,
    /// Why, in the operator's words.
    pub why: String,
    /// The operator.
    pub by: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_read_as_they_were_written() {
        let row = FailureRow {
            user: "a\tb".to_owned(),
            count: 3,
            client: Some([192, 0, 2, 7].into()),
            via: "proxy".to_owned(),
            ..FailureRow::default()
        };
        let mut line = Vec::new();
        row.write(&mut line);
        assert_eq!(line.pop(), Some(b'\n'));
        assert_eq!(FailureRow::read(&line), Ok(row));
        let row = TrustRow {
            backend: [10, 0, 0, 1].into(),
            trust: "no".to_owned(),
            own: None,
        };
        line.clear();
        row.write(&mut line);
        assert_eq!(line, b"10.0.0.1\tno\t\n");
        assert_eq!(TrustRow::read(&line[..line.len() - 1]), Ok(row));
    }

    #[test]
    fn only_empty_later_fields_at_the_end_are_left_out() {
        let again = |line: &str| {
            let mut out = Vec::new();
            match line.starts_with("ann") {
                true => MailSessionRow::read(line.as_bytes())
                    .unwrap()
                    .write(&mut out),
                false => DrainRow::read(line.as_bytes()).unwrap().write(&mut out),
            }
            assert_eq!(out, format!("{line}\n").as_bytes());
        };
        again("10.0.0.1\t20\tdraining\t1\t\t5");
        again("10.0.0.1\t20\tdraining\t1\t100\t5\t10.0.0.9:9090");
        again("10.0.0.1\t20\tdraining\t1\t100\t5\t\t77");
        again("ann\timap\t192.0.2.7\t10.0.0.1\t1\t2\t3\t4\t\t");
        again("ann\timap\t192.0.2.7\t10.0.0.1\t1\t2\t3\t4\ttls\tid\tfixed");
    }

    #[test]
    fn a_health_row_of_the_first_release_is_read() {
        let line = "10.0.0.1\t\timap\tup\t1\t0\t1\t1\tin-service\tgood\tauto\t100\t100\t";
        let mut out = Vec::new();
        HealthRow::read(line.as_bytes()).unwrap().write(&mut out);
        assert_eq!(out, format!("{line}\t\t\t\t\t\t\t0\n").as_bytes());
    }
}
