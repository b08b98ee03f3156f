//! What operators see of certificates, CRLs and TLS checks.

use std::fmt;

use arc_swap::ArcSwap;
use crossbeam::atomic::AtomicCell;
use homing_core::Mono;
use homing_mail::Protocol;
use homing_wire::identity::BackendService;
use homing_wire::metrics::Exposition;

use super::certificate_set::CertificateStatus;
use super::client_authorities::CrlStatus;
use super::watch::CertificateWatch;

/// What a TLS check stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckedService {
    /// Logins at a backend of the ring.
    Logins(Protocol),
    /// Deliveries by LMTP.
    Deliveries,
    /// Logins at one of a listener's own `backends`.
    Relay(Protocol),
    /// Requests to the server of `mail_auth`.
    AuthServer,
    /// Kicks, migrations and the commands of doveadm clients.
    Doveadm,
}

impl CheckedService {
    /// Whether the server is a backend of the ring, and so has health checks.
    pub fn is_of_backend(self) -> bool {
        !matches!(self, CheckedService::Relay(_) | CheckedService::AuthServer)
    }

    /// The protocol or the setting, for messages.
    pub fn name(self) -> &'static str {
        match self {
            CheckedService::Logins(protocol) | CheckedService::Relay(protocol) => protocol.name(),
            CheckedService::Deliveries => "lmtp",
            CheckedService::AuthServer => "mail_auth",
            CheckedService::Doveadm => "doveadm",
        }
    }
}

/// How a check fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The server responds, but TLS fails.
    Tls,
    /// A relay or an auth server cannot be reached, and clients have no other.
    Unreachable,
    /// A relay or an auth server cannot be reached, and clients use another.
    Bypassed,
}

/// A service that fails this proxy's check.
#[derive(Clone, Debug)]
pub struct TlsFault {
    /// What fails.
    pub service: CheckedService,
    /// The server and its port.
    pub address: BackendService,
    /// Whether TLS fails, or the connection.
    pub kind: FaultKind,
    /// When the first check failed.
    pub since: Mono,
    /// The cause of the last failure, and the remedy.
    pub why: String,
}

impl TlsFault {
    /// Names the check in messages.
    pub fn check(&self) -> String {
        let subject = if self.kind == FaultKind::Tls {
            "TLS"
        } else {
            "connection"
        };
        format!(
            "the {subject} check of {} at {}",
            self.service.name(),
            self.address
        )
    }
}

impl fmt::Display for TlsFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} fails: {}", self.check(), self.why)
    }
}

/// Why the scanner reports no changes of certificates. Clients still get those that were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScannerFault {
    /// The scanner is silent, and may go on.
    #[error(
        "renewed certificates are not noticed: the file system of ssl_server_cert_file does not respond"
    )]
    Hung,
    /// The scanner's stream is closed or damaged.
    #[error(
        "renewed certificates are not noticed: the keeper process no longer reports them: restart Homing"
    )]
    Ended,
}

/// The results of the last checks of files and servers, for threads that may not wait for either.
#[derive(Default)]
pub struct TlsStatus {
    /// The certificates that the proxy presents to clients.
    pub certificates: ArcSwap<CertificateStatus>,
    /// Why changes of the certificates for clients are not noticed. `None`: they are.
    pub scanner_fault: AtomicCell<Option<ScannerFault>>,
    /// The CRLs for the certificates of clients.
    pub crls: ArcSwap<CrlStatus>,
    /// The expiry of each certificate that the process serves, trusts or is shown.
    pub watch: CertificateWatch,
    /// The TLS checks that fail.
    pub faults: ArcSwap<Vec<TlsFault>>,
}

impl TlsStatus {
    /// Adds the metrics of certificates, CRLs and TLS checks to a scrape.
    pub fn write_metrics(&self, out: &mut Exposition) {
        let certificates = self.certificates.load();
        let help = "Certificates for mail clients that are in use.";
        out.gauge("homing_mail_certificates", help, certificates.count);
        let help = "Certificates for mail clients that are unusable, expired, incomplete or badly renewed.";
        out.gauge(
            "homing_mail_certificate_warnings",
            help,
            certificates.warning_count,
        );
        let end = certificates.expires.map(|end| end.0);
        let help = "When the first certificate for mail clients expires, seconds since 1970.";
        out.gauge("homing_mail_certificate_expiry_seconds", help, end);
        let end = self.crls.load().expires.map(|end| end.0);
        let help = "When the first CRL for client certificates expires, seconds since 1970.";
        out.gauge("homing_mail_crl_expiry_seconds", help, end);
        self.watch.write_metrics(out);
        let help =
            "Ports of backends, relays and auth servers that respond, but fail their TLS check.";
        out.gauge(
            "homing_mail_tls_checks_failing",
            help,
            self.faults
                .load()
                .iter()
                .filter(|fault| fault.kind == FaultKind::Tls)
                .count(),
        );
    }
}
