//! What a proxy counts of its traffic, as it reports that to the other proxies and to operators.

use std::net::IpAddr;
use std::ops::AddAssign;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::ip_json;
use crate::identity::BackendId;

/// Logins, deliveries and bytes over some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TrafficCounts {
    /// Successful logins.
    pub logins: u64,
    /// Logins, deliveries and doveadm commands that were rejected or have failed.
    pub failures: u64,
    /// Recipients whose mail a backend has accepted.
    pub deliveries: u64,
    /// Bytes from clients to backends.
    pub bytes_to_backend: u64,
    /// Bytes from backends to clients.
    pub bytes_to_client: u64,
}

impl TrafficCounts {
    /// Bytes in both directions.
    pub fn bytes(&self) -> u64 {
        self.bytes_to_backend.saturating_add(self.bytes_to_client)
    }

    /// What has been added since these counters stood at `earlier`.
    pub fn since(self, earlier: TrafficCounts) -> TrafficCounts {
        self.combine(earlier, u64::saturating_sub)
    }

    fn combine(self, other: TrafficCounts, operation: impl Fn(u64, u64) -> u64) -> TrafficCounts {
        let (own, other) = (self.to_array(), other.to_array());
        TrafficCounts::from_array(std::array::from_fn(|at| operation(own[at], other[at])))
    }

    fn to_array(self) -> [u64; 5] {
        [
            self.logins,
            self.failures,
            self.deliveries,
            self.bytes_to_backend,
            self.bytes_to_client,
        ]
    }

    fn from_array(counts: [u64; 5]) -> TrafficCounts {
        let [
            logins,
            failures,
            deliveries,
            bytes_to_backend,
            bytes_to_client,
        ] = counts;
        TrafficCounts {
            logins,
            failures,
            deliveries,
            bytes_to_backend,
            bytes_to_client,
        }
    }
}

/// The sum saturates, since the counts of another proxy may be any numbers.
impl AddAssign for TrafficCounts {
    fn add_assign(&mut self, other: TrafficCounts) {
        *self = self.combine(other, u64::saturating_add);
    }
}

/// The traffic of one proxy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ProxyTraffic {
    /// The length of the period that the `recent` counts cover.
    pub seconds: f64,
    /// The traffic by backend and protocol.
    pub backends: Vec<BackendTraffic>,
    /// The users with the most bytes, sessions or logins.
    pub users: Vec<ConsumerTraffic>,
    /// The client addresses with the most bytes, sessions or logins. An IPv6 address stands for its /64.
    pub clients: Vec<ConsumerTraffic>,
}

/// The traffic of one protocol at one backend. Its JSON is an array, so that a report has room for 2,000 of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "PackedTraffic", into = "PackedTraffic")]
pub struct BackendTraffic {
    /// `None`: failures before a backend was chosen.
    pub backend: Option<BackendId>,
    /// `imap`, `lmtp` and so on.
    pub protocol: String,
    /// Sessions that are open.
    pub sessions: u64,
    /// The counts since the start of the process.
    pub total: TrafficCounts,
    /// The counts within [`ProxyTraffic::seconds`].
    pub recent: TrafficCounts,
}

type PackedTraffic = (Option<BackendId>, String, u64, [u64; 5], [u64; 5]);

impl From<BackendTraffic> for PackedTraffic {
    fn from(row: BackendTraffic) -> PackedTraffic {
        (
            row.backend,
            row.protocol,
            row.sessions,
            row.total.to_array(),
            row.recent.to_array(),
        )
    }
}

impl From<PackedTraffic> for BackendTraffic {
    fn from(packed: PackedTraffic) -> BackendTraffic {
        let (backend, protocol, sessions, total, recent) = packed;
        BackendTraffic {
            backend,
            protocol,
            sessions,
            total: TrafficCounts::from_array(total),
            recent: TrafficCounts::from_array(recent),
        }
    }
}

/// The traffic of one user or one client address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerTraffic {
    /// The mailbox, or the address.
    pub name: String,
    /// Sessions that are open.
    pub sessions: u64,
    /// The counts within [`ProxyTraffic::seconds`].
    pub recent: TrafficCounts,
}

/// The end of the delivery to one recipient.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeliveryRow {
    /// When the delivery ended, seconds since 1970.
    pub at: u64,
    /// The recipient, as the client has named it.
    pub user: String,
    /// The mail server that has sent the message.
    #[serde(serialize_with = "ip_json")]
    pub client: IpAddr,
    /// Where the message went; null: the recipient got no backend.
    #[serde(serialize_with = "ip_json")]
    pub backend: Option<BackendId>,
    /// `ok`, `refused`, `failed` or `in_doubt`.
    pub result: String,
    /// The words of the log, with the backend's response.
    pub detail: String,
    /// The session's id in the logs.
    pub session: String,
}
