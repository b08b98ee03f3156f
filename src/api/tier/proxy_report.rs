//! One proxy's answer to [`ShowTier`](super::ShowTier). It goes over the ring as JSON.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::disabled::Disabled;
use crate::ring_report::{MAX_ROW_BYTES, fitting};
use homing_wire::admin::FailureRow;
use homing_wire::identity::BackendId;
use homing_wire::traffic::{DeliveryRow, ProxyTraffic};

/// How a proxy is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProxyState {
    /// The version of the proxy's program.
    pub version: String,
    /// The commit from which that was built.
    #[serde(default)]
    pub commit: String,
    /// When the proxy's process began, seconds since 1970.
    pub started: u64,
    /// `serving`, `draining`, `drained`, `starting`, `waiting` or `fenced`.
    pub state: String,
    /// Whether the proxy has listeners for mail clients. A witness has none.
    pub serves_mail: bool,
    /// The proxy serves Dovecot's login processes, whose clients and sessions no figure counts. Absent if it does not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub serves_dovecot: bool,
    /// The proxy reaches no backend while most others do, so it has no room for clients. Absent if it reaches one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reaches_no_backend: bool,
    /// Of two such proxies one is a majority when the other has stopped. Absent without fencing, and before 2.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub says_goodbye: bool,
    /// The backends in service that a rebalance at this proxy has not finished yet. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance_backends_left: Option<u64>,
    /// Client connections, with or without a login.
    pub connections: u64,
    /// The proxy's limit on client connections.
    pub connection_limit: u64,
    /// The proxy's own answer to whether everybody can log in, with the worst reason.
    pub summary: String,
    /// Whether it accepts and makes only ring connections with TLS.
    pub has_encrypted_ring: bool,
    /// The certificates that the proxy serves, trusts or is shown.
    pub certificates: Vec<CertificateRow>,
    /// A sentence for each of the first TLS checks that fail.
    #[serde(default)]
    pub tls_faults: Vec<String>,
}

impl ProxyState {
    /// The `state` of a proxy that accepts clients.
    pub const SERVING: &'static str = "serving";
    /// The state of a proxy that has not joined its ring, or has lost it.
    pub const STARTING: &'static str = "starting";
}

/// A certificate of a proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateRow {
    /// Served: `mail`, `ring`, `http`, `client`. Shown by a server: `backend`, `relay`, `doveadm`, `auth`. Trusted:
    /// `ring-ca`, `backend-ca`, `client-ca`.
    pub purpose: String,
    /// The certificate's file. Empty if a server has shown it.
    pub file: String,
    /// The certificate's first few host names.
    pub names: Vec<String>,
    /// When the certificate expires, seconds since 1970.
    pub expires: u64,
    /// When warnings begin, seconds since 1970. A proxy of release 1.0 does not say it.
    #[serde(default)]
    pub renew_by: Option<u64>,
    /// What fails at the expiry: `logins`, `operations`, `customer` or `none`. A proxy of release 1.0 does not say it.
    #[serde(default)]
    pub impact: Option<String>,
    /// The subject of the intermediate that expires before the certificate itself, if one does.
    #[serde(default)]
    pub intermediate: Option<String>,
    /// The names or addresses of the servers that show the certificate.
    #[serde(default)]
    pub servers: Vec<String>,
    /// Dates in the chain cannot be read, so it may expire before `expires`. Absent if they can.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unreadable_dates: bool,
    /// The file that mail clients get instead of this valid one, for at least one name. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hidden_by: Option<String>,
}

/// How long logins at a backend take, from the password to its OK.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginTime {
    /// The backend at which the logins were timed.
    pub backend: BackendId,
    /// The 99th percentile of the last logins, in microseconds.
    pub p99_us: u64,
}

/// All that a proxy adds to the report of the tier. A field that another release lacks is empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyReport {
    /// The proxy's state.
    pub state: ProxyState,
    /// What passes through the proxy.
    pub traffic: ProxyTraffic,
    /// The login times, by backend.
    pub login_times: Vec<LoginTime>,
    /// The proxy's last failed logins and deliveries.
    pub failures: Vec<FailureRow>,
    /// How many failures the proxy remembers, of which `failures` has the newest.
    pub failures_kept: usize,
    /// The proxy's last deliveries.
    pub deliveries: Vec<DeliveryRow>,
    /// The proxies that it does not hear, each with the time since when.
    pub unreachable: Vec<(String, u64)>,
    /// Who has begun the drain of a backend.
    pub drain_operators: Vec<(BackendId, String)>,
    /// Who has disabled the backends that are down.
    pub disabled: Vec<(BackendId, Disabled)>,
    /// Each limit of its host that is nearly reached, as the rest of a sentence that begins with the proxy's name.
    pub limit_warnings: Vec<String>,
    /// Rows are missing, since an answer has no room for them.
    pub is_truncated: bool,
}

impl ProxyReport {
    /// Cuts the lists that grow with the number of backends and certificates, so that the ring carries the report.
    pub fn fit(mut self) -> ProxyReport {
        let backends = std::mem::take(&mut self.traffic.backends);
        let login_times = std::mem::take(&mut self.login_times);
        let drain_operators = std::mem::take(&mut self.drain_operators);
        let disabled = std::mem::take(&mut self.disabled);
        let certificates = std::mem::take(&mut self.state.certificates);
        let fixed = serde_json::to_vec(&self).map_or(0, |json| json.len());
        let mut room = MAX_ROW_BYTES.saturating_sub(fixed);
        self.traffic.backends = self.fitting(backends, &mut room);
        self.login_times = self.fitting(login_times, &mut room);
        self.drain_operators = self.fitting(drain_operators, &mut room);
        self.disabled = self.fitting(disabled, &mut room);
        self.state.certificates = self.fitting(certificates, &mut room);
        self
    }

    fn fitting<T: Serialize>(&mut self, rows: Vec<T>, room: &mut usize) -> Vec<T> {
        let (kept, is_whole) = fitting(rows.into_iter(), room);
        self.is_truncated |= !is_whole;
        kept
    }
}
