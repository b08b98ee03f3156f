//! The root CAs that this system trusts. They stand for those of the clients.

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use homing_core::Wall;
use homing_tls::chain::CertificateFacts;
use homing_tls::key_exchange::all_groups;
use homing_tls::trust;
use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;

/// Where Debian, Red Hat, Fedora and SUSE keep the CAs that the system trusts.
const ROOT_BUNDLES: [&str; 4] = [
    "etc/ssl/certs/ca-certificates.crt",
    "etc/pki/tls/certs/ca-bundle.crt",
    "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "etc/ssl/ca-bundle.pem",
];

pub(crate) struct Roots {
    subjects: HashSet<String>,
    store: RootCertStore,
}

impl Roots {
    /// Reads files, so it is not for a thread in the sandbox.
    pub fn of_system() -> Roots {
        Roots::below(Path::new("/"))
    }

    fn below(root: &Path) -> Roots {
        let read = |bundle: &&str| trust::certificates(&root.join(bundle));
        Roots::new(ROOT_BUNDLES.iter().flat_map(read).flatten().collect())
    }

    pub fn none() -> Roots {
        Roots::new(Vec::new())
    }

    pub fn new(certificates: Vec<CertificateDer<'static>>) -> Roots {
        let facts = certificates.iter().filter_map(CertificateFacts::of);
        let subjects = facts.map(|root| root.subject).collect();
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(certificates);
        Roots { subjects, store }
    }

    /// Whether a root has this distinguished name.
    pub fn contains(&self, subject: &str) -> bool {
        self.subjects.contains(subject)
    }

    /// Whether a client with these roots accepts a server's `chain` at `time`, for the names that it has.
    pub fn accept(&self, chain: &[CertificateDer<'_>], time: Wall) -> bool {
        let Some((leaf, intermediates)) = chain.split_first() else {
            return false;
        };
        let time = UnixTime::since_unix_epoch(Duration::from_secs(time.0));
        let algorithms = all_groups().signature_verification_algorithms.all;
        ParsedCertificate::try_from(leaf).is_ok_and(|leaf| {
            verify_server_cert_signed_by_trust_anchor(
                &leaf,
                &self.store,
                intermediates,
                time,
                algorithms,
            )
            .is_ok()
        })
    }
}

#[test]
fn the_roots_are_found_where_fedora_keeps_them() {
    let root = tempfile::tempdir().unwrap();
    assert!(Roots::below(root.path()).store.is_empty());
    let directory = root.path().join("etc/pki/ca-trust/extracted/pem");
    std::fs::create_dir_all(&directory).unwrap();
    let bundle = include_str!("../../../tests/golden/state/state.pem");
    std::fs::write(directory.join("tls-ca-bundle.pem"), bundle).unwrap();
    assert_eq!(Roots::below(root.path()).store.len(), 1);
}
