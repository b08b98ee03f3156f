//! What a proxy watches so that the verdict can warn before an outage.

use serde::{Deserialize, Serialize};

use homing_wire::identity::BackendId;

/// The certificates, TLS checks and configured backends of one proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Watched {
    /// Certificates in any order, with at most [`Watched::MAX_CUSTOMERS`] of single customers.
    pub certificates: Vec<WatchedCertificate>,
    /// Servers whose checks fail only because of TLS, and relays and auth servers that cannot be reached.
    pub tls_failures: Vec<TlsCheckFailure>,
    /// Backends of this proxy's configuration that the ring lacks, as `homing backend add` takes them.
    pub missing_backends: Vec<String>,
    /// Configured backends that the ring has with another tag, in the same form.
    pub retagged_backends: Vec<String>,
    /// Backends of the ring that this proxy's configuration has dropped.
    pub unlisted_backends: Vec<BackendId>,
    /// What to do about silent voters that this proxy's configuration lacks.
    pub stale_voters: Option<String>,
    /// The aliases by which this proxy places users. `None`: it serves no mail clients, or is too old to tell.
    pub aliases: Option<AliasesInForce>,
    /// The system's clock at this proxy, seconds since 1970. `None`: its release does not tell.
    pub date: Option<u64>,
}

/// The content of one proxy's `username_alias_file`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AliasesInForce {
    /// Equal for files with the same aliases.
    pub digest: u64,
    /// For how many seconds the process has had these aliases.
    pub age: u64,
}

impl Watched {
    /// Most certificates of single customers in a report: those that expire first. A hoster may have 100,000.
    pub const MAX_CUSTOMERS: usize = 5;
}

/// What a certificate is for, which decides who suffers when it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CertificateUse {
    /// Served to the mail clients of the whole site.
    Mail,
    /// Served only for the host names of one customer. The verdict lists it, and keeps its answer.
    Customer,
    /// Shown by the proxy to other proxies, to backends or to HTTP clients.
    Internal,
    /// A CA or a CRL by which the proxy verifies its peers.
    Trusted,
    /// Shown by a backend.
    Backend {
        /// The backend that has shown the certificate.
        backend: BackendId,
        /// Whether logins verify the certificate. If not, the verdict only lists it.
        is_verified: bool,
    },
}

/// A certificate, and how long it is valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchedCertificate {
    /// What the certificate is for.
    pub used_for: CertificateUse,
    /// The file, or the subject of a backend's certificate.
    pub name: String,
    /// From when on the certificate should have been renewed, seconds since 1970.
    pub renew_by: u64,
    /// When the first certificate of the chain expires, seconds since 1970.
    pub expires: u64,
    /// Why peers reject the certificate, if not for its expiry.
    pub defect: Option<String>,
}

/// What the proxy needs a checked server for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckedService {
    /// Logins at a backend, in any protocol.
    Logins,
    /// LMTP at a backend.
    Deliveries,
    /// Submission at a relay.
    Relay,
    /// The check of passwords.
    AuthServer,
    /// Kicks and migrations at a backend.
    Doveadm,
}

/// How a check fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureKind {
    /// The server responds, but TLS fails.
    Tls,
    /// A relay or an auth server cannot be reached, and clients have no other.
    Unreachable,
    /// A relay or an auth server cannot be reached, and clients use another.
    Bypassed,
}

/// A server that fails a check which stands for the proxy's clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsCheckFailure {
    /// The backend, relay or auth server that is checked.
    pub backend: BackendId,
    /// What the server is needed for.
    pub service: CheckedService,
    /// Whether TLS fails, or the connection.
    pub kind: FailureKind,
    /// The protocol of the checked port, if the service is a login.
    pub protocol: Option<String>,
    /// When the check first failed so, seconds since 1970.
    pub since: u64,
    /// The failure in a few words, such as "its certificate has expired".
    pub why: String,
}
