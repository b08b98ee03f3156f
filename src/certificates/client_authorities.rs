//! The CAs and CRLs by which the certificates of mail clients are verified.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use homing_core::Wall;
use homing_core::availability::{CertificateDefect, CertificateWarning};
use homing_mail::Secret;
use homing_os::memory;
use homing_settings::{CertificateDemand, Config};
use homing_tls::chain::CertificateFacts;
use homing_tls::client_chain::{ClientTrust, Crl};
use homing_tls::expiry::Expiry;
use homing_tls::key_exchange::ServerConfigs;
use homing_tls::pem;
use homing_tls::trust::read_bytes;
use homing_wire::text;
use homing_wire::tls::TlsPolicy;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::server::NoServerSessionStorage;

use crate::POLICY_IS_VALID;
use crate::certificate_set::date;
use crate::resolver::Resolver;
use crate::watch::{CertificateInUse, Purpose};
use homing_os::files::{Mark, mark};
use homing_settings::files::SetupError;

const CA_FILE: &str = "ssl_server_ca_file";
const CRL_FILE: &str = "ssl_server_crl_file";
/// Longest file. The CRL of a large CA has several megabytes.
const MAX_FILE: usize = 64 << 20;
/// Memory for each byte of a file while it is parsed: three copies, and 64 bytes for an entry of 22 in a CRL.
const MEMORY_PER_BYTE: u64 = 6;
/// The first byte of a CRL in DER.
const SEQUENCE: u8 = 0x30;
/// A file with more CAs than this is a general bundle, most of which no client uses.
const MAX_OWN_CAS: usize = 8;

type CrlDer = CertificateRevocationListDer<'static>;

/// What the files held when they were read.
#[derive(Debug)]
pub struct ClientAuthorities {
    trust: Arc<ClientTrust>,
    /// The marks of the files, before they were read.
    marks: Vec<Mark>,
    /// The file of each CRL, in the order in which `trust` has got them.
    crl_files: Vec<PathBuf>,
    in_use: Vec<CertificateInUse>,
}

/// What the status and the metrics show of the CRLs.
#[derive(Debug, Default)]
pub struct CrlStatus {
    /// When the first of them expires. `None`: none is in use.
    pub expires: Option<Wall>,
    /// Warnings about the CRLs that have expired.
    pub warnings: BTreeSet<CertificateWarning>,
}

impl CrlStatus {
    /// The status at `now`. It is empty without `authorities`.
    pub fn of(authorities: Option<&ClientAuthorities>, now: Wall) -> CrlStatus {
        let mut status = CrlStatus::default();
        let Some(authorities) = authorities else {
            return status;
        };
        for (index, crl) in authorities.trust.crls_in_use(now.0) {
            let expires = Wall(crl.expires);
            status.expires = Some(status.expires.map_or(expires, |first| first.min(expires)));
            if expires <= now {
                status.warnings.insert(CertificateWarning {
                    file: authorities.crl_files[index].display().to_string(),
                    defect: CertificateDefect::ExpiredCrl {
                        on: date(expires),
                        issuer: crl.issuer_text.clone(),
                    },
                });
            }
        }
        status
    }
}

fn marks(config: &Config) -> Vec<Mark> {
    let files = [&config.ssl_server_ca_file, &config.ssl_server_crl_file];
    files.into_iter().flatten().cloned().map(mark).collect()
}

/// The CRLs among the blocks of a file in PEM.
fn pem_crls(key: &'static str, file: &Path, bytes: &[u8]) -> Result<Vec<CrlDer>, SetupError> {
    let fault = |what: &str| SetupError::file(key, file, what);
    let text = text::utf8_secret(bytes.to_vec().into()).map_err(|it| fault(&it.to_string()))?;
    let crls: Result<Vec<CrlDer>, _> = CrlDer::pem_slice_iter(&text).collect();
    crls.map_err(|_| fault("a PEM block is truncated or damaged: copy the file again"))
}

fn usable(key: &'static str, file: &Path, crls: Vec<CrlDer>) -> Result<Vec<Crl>, SetupError> {
    let what = "a CRL cannot be used: it must be a complete one of version 2, as `openssl ca -gencrl` makes it with crlnumber";
    let parsed: Option<Vec<Crl>> = crls.iter().map(|der| Crl::parse(der)).collect();
    parsed.ok_or_else(|| SetupError::file(key, file, what))
}

fn read_if_it_fits(key: &'static str, file: &Path) -> Result<Secret, SetupError> {
    let size = file.metadata().map_or(0, |about| about.len());
    if size <= MAX_FILE as u64 {
        memory::check_room(size * MEMORY_PER_BYTE)
            .map_err(|shortage| SetupError::file(key, file, format!("it {shortage}")))?;
    }
    read_bytes(file, MAX_FILE).map_err(|why| SetupError::file(key, file, why))
}

fn read_crl_file(file: &Path) -> Result<Vec<Crl>, SetupError> {
    let bytes = read_if_it_fits(CRL_FILE, file)?;
    let crls = match bytes.first() {
        Some(&SEQUENCE) => vec![bytes.to_vec().into()],
        _ => pem_crls(CRL_FILE, file, &bytes)?,
    };
    if crls.is_empty() {
        return Err(SetupError::file(
            CRL_FILE,
            file,
            "it has no CRL in PEM or DER format",
        ));
    }
    usable(CRL_FILE, file, crls)
}

/// The CAs whose expiry is watched: all of a small file, and of a bundle those that have a CRL. Of a CA that has been
/// renewed only the last certificate counts.
fn authorities_in_use(
    file: &Path,
    cas: &[CertificateDer<'_>],
    crls: &[Crl],
) -> Vec<CertificateInUse> {
    let mut cas = Vec::from_iter(cas.iter().filter_map(CertificateFacts::of));
    cas.sort_by_cached_key(|ca| (ca.subject.clone(), Reverse(ca.not_after)));
    cas.dedup_by(|older, last| older.subject == last.subject);
    if cas.len() > MAX_OWN_CAS {
        cas.retain(|ca| crls.iter().any(|crl| crl.issuer_text == ca.subject));
    }
    let in_use =
        |ca| CertificateInUse::of_file(Purpose::ClientCa, Some(file), Expiry::of_authority(ca));
    cas.iter().map(in_use).collect()
}

impl ClientAuthorities {
    /// Reads the files. `None`: no listener asks for certificates.
    ///
    /// # Errors
    /// A file is not set or cannot be used, or there is no CRL though one is required.
    pub fn of(config: &Config) -> Result<Option<Arc<ClientAuthorities>>, SetupError> {
        let mut demands = config.listeners.iter().map(|it| it.client_certificate);
        if demands.all(|it| it == CertificateDemand::No) {
            return Ok(None);
        }
        let marks = marks(config);
        let file = config
            .ssl_server_ca_file
            .as_deref()
            .ok_or(SetupError::NoClientAuthority)?;
        let fault =
            |what: &dyn std::fmt::Display| SetupError::file(CA_FILE, file, what.to_string());
        let bytes = read_if_it_fits(CA_FILE, file)?;
        let cas = pem::certificates(&bytes).map_err(|why| fault(&why))?;
        let mut crls = Vec::new();
        let mut crl_files = Vec::new();
        if let Some(file) = config.ssl_server_crl_file.as_deref() {
            crls = read_crl_file(file)?;
            crl_files.resize(crls.len(), file.to_path_buf());
        }
        crls.extend(usable(CA_FILE, file, pem_crls(CA_FILE, file, &bytes)?)?);
        crl_files.resize(crls.len(), file.to_path_buf());
        if crls.is_empty() && config.ssl_server_require_crl {
            return Err(fault(
                &"it has no CRL: set ssl_server_crl_file, or ssl_server_require_crl = false",
            ));
        }
        let in_use = authorities_in_use(file, &cas, &crls);
        let trust = ClientTrust::new(&cas, crls, config.ssl_server_require_crl)
            .ok_or_else(|| fault(&"none of its certificates can be used"))?;
        Ok(Some(Arc::new(ClientAuthorities {
            trust: Arc::new(trust),
            marks,
            crl_files,
            in_use,
        })))
    }

    /// The CAs whose expiry would lock clients out.
    pub fn in_use(&self) -> &[CertificateInUse] {
        &self.in_use
    }

    /// The present marks of the files. `None`: they have not changed since they were read.
    pub fn changed_marks(&self, config: &Config) -> Option<Vec<Mark>> {
        Some(marks(config)).filter(|marks| *marks != self.marks)
    }

    /// TLS that asks for a certificate. It resumes no session, so each connection meets the CRLs of the moment.
    pub fn server(
        &self,
        demand: CertificateDemand,
        certificates: &Arc<Resolver>,
        policy: &TlsPolicy,
    ) -> ServerConfigs {
        let verifier = self.trust.verifier(demand == CertificateDemand::Required);
        let configure = |provider| {
            let mut config = ServerConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()?
                .with_client_cert_verifier(Arc::clone(&verifier))
                .with_cert_resolver(certificates.clone());
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            Ok(config)
        };
        ServerConfigs::with_policy(policy, configure).expect(POLICY_IS_VALID)
    }
}
