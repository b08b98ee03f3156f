//! The CAs and the pinned keys by which the certificates of backends are judged, as read from their files.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use homing_settings::backend_tls::{Endpoint, TrustSettings};
use homing_settings::files::{SetupError, read_pins};
use homing_tls::inspection::Inspector;
use homing_tls::trust::{MAX_PEM, certificates};
use homing_wire::identity::BackendId;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;

use super::tls_client;

/// Most files of a directory that are read. Debian's has some three hundred.
const MAX_FILES: usize = 10_000;

/// Where systems have the authorities of public servers.
const SYSTEM: &str = "/etc/ssl/certs";

/// TLS with the servers that one verifier accepts.
#[derive(Clone, Debug)]
pub struct TlsClient {
    /// For the connections of clients.
    pub config: Arc<ClientConfig>,
    /// For the checks that stand for those connections.
    pub inspector: Arc<Inspector>,
}

impl TlsClient {
    fn of(inspector: Arc<Inspector>) -> TlsClient {
        let config = inspector.login_config();
        TlsClient { config, inspector }
    }

    fn new(
        config: ClientConfig,
        authorities: Option<Vec<CertificateDer<'static>>>,
    ) -> Result<TlsClient, SetupError> {
        let inspector = Inspector::new(&config, authorities).ok_or(SetupError::NoAuthority)?;
        let config = Arc::new(config);
        Ok(TlsClient { config, inspector })
    }
}

/// Chooses the TLS client for each backend of a tag. No two clients share sessions, so none resumes a session that a
/// more tolerant one has begun.
#[derive(Debug)]
pub struct BackendTrust {
    settings: TrustSettings,
    by_authorities: TlsClient,
    pinned: BTreeMap<BackendId, TlsClient>,
    unverified: TlsClient,
}

impl BackendTrust {
    /// Reads the CAs, the pins and Homing's own certificate. On a system without CAs only pins are trusted.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn read(settings: TrustSettings) -> Result<BackendTrust, SetupError> {
        let (file, dir) = (settings.ca_file.as_deref(), settings.ca_dir.as_deref());
        let has_system = file.is_none() && dir.is_none();
        let authorities = authorities(file, dir)?;
        let pins = settings.pin_file.as_deref().map(read_pins).transpose()?;
        let mut trust = BackendTrust::new(settings, authorities)?;
        if has_system {
            let inspector = trust.by_authorities.inspector.with_files(system_files());
            trust.by_authorities = TlsClient::of(inspector);
        }
        for (backend, keys) in pins.unwrap_or_default() {
            let inspector = trust.by_authorities.inspector.with_pins(keys);
            trust.pinned.insert(backend, TlsClient::of(inspector));
        }
        Ok(trust)
    }

    /// Reads no file and has no CA, for a process that dials no backend.
    ///
    /// # Errors
    /// TLS cannot be set up.
    pub fn unused(mut settings: TrustSettings) -> Result<BackendTrust, SetupError> {
        settings.certificate = None;
        BackendTrust::new(settings, Vec::new())
    }

    fn new(
        settings: TrustSettings,
        authorities: Vec<CertificateDer<'static>>,
    ) -> Result<BackendTrust, SetupError> {
        let unverified = tls_client(&settings.policy, settings.certificate.as_ref(), None)?;
        let mut verifying = tls_client(&settings.policy, None, Some(authorities.clone()))?;
        // Homing's key is read once.
        verifying.client_auth_cert_resolver = Arc::clone(&unverified.client_auth_cert_resolver);
        Ok(BackendTrust {
            settings,
            by_authorities: TlsClient::new(verifying, Some(authorities))?,
            pinned: BTreeMap::new(),
            unverified: TlsClient::new(unverified, None)?,
        })
    }

    /// The client for this port of a backend, by the settings' exceptions and the backend's pins.
    pub fn client(&self, endpoint: Endpoint) -> &TlsClient {
        if !self.settings.exceptions.verifies(endpoint) {
            return &self.unverified;
        }
        let pinned = self.pinned.get(&endpoint.service.id());
        pinned.unwrap_or(&self.by_authorities)
    }

    /// The client that knows only the CAs, and no pin or exception: for an auth server.
    pub fn by_authorities(&self) -> &TlsClient {
        &self.by_authorities
    }

    /// The client that accepts any certificate: for the field `any-cert` of Dovecot's auth.
    pub fn unverified(&self) -> &TlsClient {
        &self.unverified
    }

    /// Whether a key of this backend is pinned.
    pub fn has_pin(&self, backend: BackendId) -> bool {
        self.pinned.contains_key(&backend)
    }
}

/// The files and directories whose change calls for another [`BackendTrust::read`]. It lists no directory. A system
/// updates its CAs by renaming files, which changes the directory itself.
pub fn trust_files(settings: &TrustSettings) -> Vec<PathBuf> {
    let has_system = settings.ca_file.is_none() && settings.ca_dir.is_none();
    let system = has_system.then(|| PathBuf::from(SYSTEM));
    let named = [&settings.ca_file, &settings.ca_dir, &settings.pin_file];
    let own = settings.certificate.iter();
    let own = own.flat_map(|pair| [&pair.cert, &pair.key]);
    let files = named.into_iter().flatten().chain(own);
    files.cloned().chain(system).collect()
}

/// The files of a directory of CAs, in order.
///
/// # Errors
/// The directory cannot be listed.
pub fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir)?.take(MAX_FILES);
    let mut files = entries
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<io::Result<Vec<_>>>()?;
    files.retain(|path| path.is_file());
    files.sort();
    Ok(files)
}

/// The contents of the system's files of CAs, as far as they can be read.
fn system_files() -> Vec<Vec<u8>> {
    let entries = fs::read_dir(SYSTEM).into_iter().flatten().take(MAX_FILES);
    // Most have a second name, their hash.
    let mut seen = BTreeSet::new();
    let read = |path: PathBuf| {
        let about = fs::metadata(&path).ok()?;
        let is_new = seen.insert((about.dev(), about.ino()));
        let fits = about.is_file() && about.len() <= MAX_PEM as u64;
        (is_new && fits).then(|| fs::read(path).ok())?
    };
    let paths = entries.flatten().map(|entry| entry.path());
    paths.filter_map(read).collect()
}

/// The CAs of public servers.
///
/// # Errors
/// The system has none.
pub fn system_authorities() -> Result<Vec<CertificateDer<'static>>, SetupError> {
    authorities(None, Some(SYSTEM.as_ref()))
}

fn authorities(
    file: Option<&Path>,
    dir: Option<&Path>,
) -> Result<Vec<CertificateDer<'static>>, SetupError> {
    let mut all = Vec::new();
    if let Some(file) = file {
        let fault = |what| SetupError::file("ssl_client_ca_file", file, what);
        all = certificates(file).map_err(fault)?;
    }
    if let Some(dir) = dir {
        let key = "ssl_client_ca_dir";
        let files = files_in(dir).map_err(|error| SetupError::file(key, dir, error))?;
        // Others lie there too, as a README or lists of revoked certificates.
        let found: Vec<_> = files
            .iter()
            .filter_map(|file| certificates(file).ok())
            .flatten()
            .collect();
        if found.is_empty() {
            let what = "there is no certificate in its files";
            return Err(SetupError::file(key, dir, what));
        }
        all.extend(found);
    }
    // A directory often has each under several names.
    all.sort_by(|one, other| one.as_ref().cmp(other.as_ref()));
    all.dedup();
    Ok(all)
}

#[test]
fn authorities_come_from_a_file_and_a_directory_and_count_once() {
    use homing_kit::authority::Pem;
    let dir = tempfile::tempdir().unwrap();
    let [one, _] = ["one", "two"].map(|name| {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        fs::write(dir.path().join(name), made.cert.pem()).unwrap();
        dir.path().join(name)
    });
    fs::copy(&one, dir.path().join("1234abcd.0")).unwrap();
    fs::write(dir.path().join("README"), "Debian's").unwrap();
    assert_eq!(authorities(Some(&one), Some(dir.path())).unwrap().len(), 2);
}
