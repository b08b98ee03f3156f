//! The certificates that clients get now: renewals, the log, and the default for clients without SNI.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::tls::certificate_files::{CertificateFileError, Content};
use crate::tls::certificate_pattern::Pattern;
use crate::tls::certificate_set::{CertificateSet, date};
use crate::tls::watch::{CertificateInUse, Impact};
use homing_core::Wall;
use homing_core::availability::CertificateWarning;
use homing_os::clock;
use homing_os::store::StoredFile;
use homing_settings::Certificate;
use homing_tls::chain::CertificateFacts;
use homing_tls::trust;

/// Where Debian, Red Hat and SUSE keep the CAs that the system trusts.
const ROOT_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];
/// Most earlier defaults that are remembered.
const MAX_DEFAULTS: usize = 16;
/// Names of a certificate in its log line.
const LOGGED_NAMES: usize = 5;
/// Most certificates of one impact whose coming expiry the log names. A broken ACME client leaves thousands overdue.
const MAX_URGENT: usize = 10;
/// Renewal has stalled if at least this many customers' certificates are overdue. One customer may have an RSA and an
/// ECDSA certificate for two names.
const MIN_STALLED: usize = 5;
/// Renewal has stalled only if one of this many is overdue. With lives of 90 days that leaves two weeks for a repair.
const STALLED_ONE_IN: usize = 10;

/// What the status and the metrics show of the certificates.
#[derive(Debug, Default)]
pub struct CertificateStatus {
    /// When the first of them expires. `None`: there is only the self-signed one.
    pub expires: Option<Wall>,
    /// What is wrong with them.
    pub warnings: BTreeSet<CertificateWarning>,
    /// The configured certificates, the first to expire at the front.
    pub files: Vec<CertificateInUse>,
    /// When each customer's certificate becomes overdue, in order.
    customer_renewals: Vec<Wall>,
    /// The set that this is about, and how many of its dates had passed.
    basis: (Weak<CertificateSet>, usize),
}

impl CertificateStatus {
    /// How many customers' certificates are overdue. `None`: so few that their own domains may be the cause.
    pub fn stalled_renewals(&self, now: Wall) -> Option<usize> {
        let overdue = self.customer_renewals.partition_point(|due| *due <= now);
        (overdue >= MIN_STALLED && overdue * STALLED_ONE_IN >= self.customer_renewals.len())
            .then_some(overdue)
    }

    /// Of each impact the certificate that expires first, and the few whose renewal is due first.
    pub(crate) fn most_urgent(&self) -> Vec<CertificateInUse> {
        let mut urgent = Vec::new();
        for impact in [Impact::Logins, Impact::Customer, Impact::None] {
            let mut files = Vec::from_iter(self.files.iter().filter(|file| file.impact == impact));
            urgent.extend(files.first().copied().cloned());
            files.sort_by_key(|file| file.expiry.renew_by);
            urgent.extend(files.into_iter().take(MAX_URGENT).cloned());
        }
        urgent
    }
}

/// Makes certificates of the files' contents, as a start would.
pub fn parse(contents: &[Content]) -> (CertificateSet, Vec<CertificateFileError>) {
    let none = CertificateSet::default();
    CertificateSet::of(contents, &none, system_roots, clock::wall())
}

fn system_roots() -> HashSet<String> {
    let bundles = ROOT_BUNDLES.map(Path::new).into_iter();
    let roots = bundles.flat_map(trust::certificates).flatten();
    let subject = |root| Some(CertificateFacts::of(&root)?.subject);
    roots.filter_map(subject).collect()
}

/// The certificates that clients are shown.
#[derive(Debug)]
pub struct Certificates {
    /// Serves until the configured files have been read, and if there are none.
    self_signed: CertificateSet,
    configured: ArcSwap<CertificateSet>,
    pairs: Vec<Certificate>,
    /// Files that have been the default for clients without SNI, the oldest first. The first that is there serves.
    defaults: Mutex<Vec<PathBuf>>,
    /// Where these names are kept for the next process.
    default_file: Option<StoredFile>,
}

impl Certificates {
    /// Begins with the self-signed certificate.
    pub fn new(
        self_signed: CertificateSet,
        pairs: Vec<Certificate>,
        default_file: Option<StoredFile>,
    ) -> Certificates {
        let path = default_file.iter().map(StoredFile::path);
        let text: String = path.flat_map(fs::read_to_string).collect();
        Certificates {
            self_signed,
            configured: ArcSwap::default(),
            pairs,
            defaults: Mutex::new(text.lines().map(PathBuf::from).collect()),
            default_file,
        }
    }

    /// The configured certificates that are in use.
    pub(crate) fn in_use(&self) -> Arc<CertificateSet> {
        self.configured.load_full()
    }

    /// The configured files.
    pub fn pairs(&self) -> &[Certificate] {
        &self.pairs
    }

    /// Takes what is in the files for handshakes from now on. Faults and new certificates are logged.
    pub fn renew(&self, mut contents: Vec<Content>) {
        let mut defaults = self.defaults.lock();
        // Only a pattern leaves the default open.
        let pattern = self
            .pairs
            .first()
            .filter(|pair| Pattern::new(pair).is_some());
        let place = |file: &PathBuf| {
            let is_it =
                |it: &Content| it.pair.cert == *file && pattern.is_some_and(|pair| it.is_of(pair));
            contents.iter().position(is_it)
        };
        if let Some(at) = defaults.iter().find_map(place) {
            contents[..=at].rotate_right(1);
        }
        let before = self.configured.load_full();
        let (set, faults) = CertificateSet::of(&contents, &before, system_roots, clock::wall());
        for error in faults {
            tracing::error!("the certificate for mail clients stays as it was: {error}");
        }
        let Some(first) = set.iter().next() else {
            return;
        };
        if pattern.is_some() && !defaults.contains(&first.file) {
            defaults.truncate(MAX_DEFAULTS - 1);
            defaults.push(first.file.clone());
            self.keep_defaults(&defaults);
        }
        if before.iter().next().is_some_and(|it| it.file != first.file) {
            let file = first.file.display();
            tracing::warn!("clients without SNI get the certificate {file} from now on");
        }
        log_new(&set, &before);
        self.configured.store(Arc::new(set));
    }

    fn keep_defaults(&self, defaults: &[PathBuf]) {
        let lines: Vec<_> = defaults
            .iter()
            .map(|it| format!("{}\n", it.display()))
            .collect();
        if let Some(file) = &self.default_file
            && let Err(error) = file.write(lines.concat())
        {
            tracing::warn!("{file}: {error}: a restart may change the default certificate");
        }
    }

    /// Logs the warnings that `before` has not had. They change with the time too. `None`: `before` still holds.
    pub fn status(&self, before: &CertificateStatus) -> Option<CertificateStatus> {
        let (set, now) = (self.configured.load_full(), clock::wall());
        let basis = (Arc::downgrade(&set), set.dates_passed(now));
        if basis.0.ptr_eq(&before.basis.0) && basis.1 == before.basis.1 {
            return None;
        }
        let warnings = set.warnings(now);
        for warning in warnings.difference(&before.warnings) {
            tracing::warn!("{warning}");
        }
        let expires = set.expires();
        let files = set.files();
        let of_customers = files.iter().filter(|file| file.impact == Impact::Customer);
        let mut customer_renewals = Vec::from_iter(of_customers.map(|file| file.expiry.renew_by));
        customer_renewals.sort_unstable();
        Some(CertificateStatus {
            expires,
            warnings,
            files,
            customer_renewals,
            basis,
        })
    }

    /// A file whose good certificate only this process still has, and what is wrong with it.
    pub fn unusable_renewal(&self) -> Option<(PathBuf, String)> {
        let set = self.configured.load();
        let (old, why) = set.kept(clock::wall()).next()?;
        Some((old.file.clone(), why))
    }
}

fn log_new(set: &CertificateSet, before: &CertificateSet) {
    let known = before.iter().map(|one| (&one.file, &one.key.cert));
    let known: HashSet<_> = known.collect();
    for (at, one) in set.iter().enumerate() {
        if known.contains(&(&one.file, &one.key.cert)) {
            continue;
        }
        let names = match one.names.split_at_checked(LOGGED_NAMES) {
            Some((first, more @ [_, ..])) => format!("{} and {} more", first.join(" "), more.len()),
            _ if one.names.is_empty() => "no DNS name".to_owned(),
            _ => one.names.join(" "),
        };
        let (file, expires) = (one.file.display(), date(one.expires));
        let role = if at == 0 { " (default)" } else { "" };
        tracing::info!("certificate {file}{role} for {names} expires {expires}");
    }
    tracing::info!("certificates for mail clients: {}", set.iter().count());
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let schemes = hello.signature_schemes();
        let can_sign = |key: &CertifiedKey| key.key.choose_scheme(schemes).is_some();
        let configured = self.configured.load();
        let set = match configured.is_empty() {
            true => &self.self_signed,
            false => &configured,
        };
        let one = set.choose(hello.server_name(), can_sign, clock::wall())?;
        Some(Arc::clone(&one.key))
    }
}

#[cfg(test)]
mod tests {
    use homing_os::store::{FileKind, Store};

    use super::*;

    #[test]
    fn the_stored_default_is_read() {
        let state = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/state/state");
        let file = Store::at(state).file(FileKind::DEFAULT_CERTIFICATES);
        let certificates = Certificates::new(CertificateSet::default(), Vec::new(), Some(file));
        let stored = "/etc/letsencrypt/live/mail.example.org/fullchain.pem";
        assert_eq!(*certificates.defaults.lock(), [Path::new(stored)]);
    }
}
