//! The list of all certificates that this process serves, trusts or is shown, for operators.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use homing_core::Wall;
use homing_tls::expiry::Expiry;
use homing_tls::inspection::Inspection;
use homing_wire::identity::BackendId;
use homing_wire::metrics::{Exposition, Kind};
use homing_wire::words::first_few;
use parking_lot::Mutex;

use crate::certificate_set::HiddenCertificate;

/// What a certificate is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Shown to other proxies.
    Ring,
    /// Shown to mail clients.
    Mail,
    /// Shown to HTTP clients.
    Http,
    /// Shown to backends and auth servers that ask for a client certificate.
    Client,
    /// Shown by a backend, at a port for logins or deliveries.
    Backend,
    /// Shown by one of a listener's own `backends`.
    Relay,
    /// Shown by a backend at its doveadm port.
    Doveadm,
    /// Shown by the server of `mail_auth`.
    Auth,
    /// The CA of this proxy's certificate for the ring.
    RingCa,
    /// A CA at which the chain of a backend, a relay or an auth server ends.
    BackendCa,
    /// A CA of the certificates of mail clients.
    ClientCa,
}

impl Purpose {
    /// The word in tables, JSON and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Purpose::Ring => "ring",
            Purpose::Mail => "mail",
            Purpose::Http => "http",
            Purpose::Client => "client",
            Purpose::Backend => "backend",
            Purpose::Relay => "relay",
            Purpose::Doveadm => "doveadm",
            Purpose::Auth => "auth",
            Purpose::RingCa => "ring-ca",
            Purpose::BackendCa => "backend-ca",
            Purpose::ClientCa => "client-ca",
        }
    }
}

/// What fails when a certificate expires. The worst sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// Logins or deliveries fail.
    Logins,
    /// The ring, monitoring or doveadm fails, or it depends on the peer what does.
    Operations,
    /// Only clients that ask for this certificate's host names fail.
    Customer,
    /// Nobody verifies the certificate, or another one replaces it.
    None,
}

impl Impact {
    /// The word in tables, JSON and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Impact::Logins => "logins",
            Impact::Operations => "operations",
            Impact::Customer => "customer",
            Impact::None => "none",
        }
    }
}

/// A certificate, and what depends on it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateInUse {
    /// What the certificate is for.
    pub purpose: Purpose,
    /// What fails at the expiry.
    pub impact: Impact,
    /// The dates and the names.
    pub expiry: Expiry,
    /// The file or directory on this host. `None`: a server has shown the certificate, or it is a CA of the system.
    pub file: Option<PathBuf>,
    /// The servers that show the certificate.
    pub servers: Vec<BackendId>,
    /// Set if mail clients get another certificate for one of the names.
    pub hidden: Option<Box<HiddenCertificate>>,
}

impl CertificateInUse {
    /// A certificate from a file of this host, with [`Impact::Operations`].
    pub fn of_file(purpose: Purpose, file: Option<&Path>, expiry: Expiry) -> CertificateInUse {
        CertificateInUse {
            purpose,
            impact: Impact::Operations,
            expiry,
            file: file.map(Path::to_owned),
            servers: Vec::new(),
            hidden: None,
        }
    }

    /// The chain that `server` has shown in a check, and its CA in `ca_file`. `impact` applies only if an expired chain
    /// fails the handshake. Empty: the server has shown nothing.
    pub fn shown_by(
        server: BackendId,
        inspection: &Inspection,
        purpose: Purpose,
        impact: Impact,
        ca_file: Option<&Path>,
    ) -> Vec<CertificateInUse> {
        let Some(shown) = inspection.shown().cloned() else {
            return Vec::new();
        };
        let chain = CertificateInUse {
            purpose,
            impact: if inspection.rejects_expired() {
                impact
            } else {
                Impact::None
            },
            expiry: shown.chain,
            file: None,
            servers: vec![server],
            hidden: None,
        };
        let authority = shown
            .authority
            .map(|expiry| CertificateInUse::of_file(Purpose::BackendCa, ca_file, expiry));
        [chain].into_iter().chain(authority).collect()
    }
}

/// Names the certificate so that an operator finds it: `imap.example.org at 10.2.0.11, 10.2.0.12`.
impl fmt::Display for CertificateInUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            self.expiry
                .names
                .first()
                .map_or("without a name", String::as_str),
        )?;
        if let Some(file) = &self.file {
            write!(f, " in {}", file.display())?;
        }
        if !self.servers.is_empty() {
            write!(f, " at {}", first_few(&self.servers, ", "))?;
        }
        match &self.expiry.intermediate {
            Some(subject) => write!(f, " (its intermediate \"{subject}\")"),
            None => Ok(()),
        }
    }
}

/// The part of the process that keeps some entries of the [`CertificateWatch`] current.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reporter {
    /// The thread `certificates`.
    MailFiles,
    /// Control, at the start and after a reload: the ring and HTTP.
    Configuration,
    /// The thread `mail-tls`.
    TlsChecks,
    /// The thread `health`.
    HealthChecks,
}

/// All certificates in use. Of those for mail clients it has only the first to expire, so its size does not depend on
/// the number of customers.
#[derive(Debug, Default)]
pub struct CertificateWatch(Mutex<BTreeMap<Reporter, Vec<CertificateInUse>>>);

impl CertificateWatch {
    /// Replaces all that `reporter` has reported before.
    pub fn report(&self, reporter: Reporter, certificates: Vec<CertificateInUse>) {
        self.0.lock().insert(reporter, certificates);
    }

    /// The certificates by purpose, impact and expiry. One that several servers show stands once, and each server
    /// counts with the worst impact that a check has found.
    pub fn list(&self) -> Vec<CertificateInUse> {
        let mut reported = Vec::from_iter(self.0.lock().values().flatten().cloned());
        reported.sort();
        let mut counted = BTreeSet::new();
        reported.retain(|one| {
            counted.insert((
                one.purpose,
                one.expiry.clone(),
                one.file.clone(),
                one.servers.clone(),
            ))
        });
        reported.dedup_by(|next, first| {
            let is_same = (next.purpose, next.impact, &next.expiry, &next.file)
                == (first.purpose, first.impact, &first.expiry, &first.file);
            if is_same {
                first.servers.append(&mut next.servers);
            }
            is_same
        });
        reported
    }

    pub(crate) fn write_metrics(&self, out: &mut Exposition) {
        let all = self.list();
        let mut write = |name, help, time: fn(&Expiry) -> Wall| {
            out.family(name, Kind::Gauge, help);
            for group in
                all.chunk_by(|one, next| (one.purpose, one.impact) == (next.purpose, next.impact))
            {
                let labels = [
                    ("purpose", group[0].purpose.name()),
                    ("impact", group[0].impact.name()),
                ];
                out.sample(&labels, group.iter().map(|one| time(&one.expiry).0).min());
            }
        };
        let help = "When the first certificate of a purpose expires, seconds since 1970.";
        write("homing_certificate_expiry_seconds", help, |expiry| {
            expiry.expires
        });
        let help = "When the first renewal of a purpose is overdue, seconds since 1970.";
        write("homing_certificate_renew_by_seconds", help, |expiry| {
            expiry.renew_by
        });
    }
}
