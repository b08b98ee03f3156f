//! The CAs and CRLs by which the certificates of mail clients are verified.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::File;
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
use homing_tls::trust::{TrustFileError, read_opened};
use homing_wire::tls::TlsPolicy;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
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
/// Memory for each byte of a file while it is parsed. First that is the text, its base64 and the DER, and then the DER,
/// its signed part and the serial numbers.
const MEMORY_PER_BYTE: u64 = 3;
/// Memory for each byte of a CA's certificate in DER, whose fields are all decoded.
const MEMORY_PER_CA_BYTE: u64 = 8;
/// The first byte of a CRL in DER.
const SEQUENCE: u8 = 0x30;
/// A file with more CAs than this is a general bundle, most of which no client uses.
const MAX_OWN_CAS: usize = 8;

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
    /// Why the files on disk are not loaded, so that their revocations do not apply. `None`: they are loaded.
    pub load_error: Option<String>,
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
fn pem_crls(key: &'static str, file: &Path, bytes: &[u8]) -> Result<Vec<Crl>, SetupError> {
    let crls = pem::crls(bytes).map_err(|why| SetupError::file(key, file, why.to_string()))?;
    crls.into_iter()
        .map(|der| parse_crl(key, file, &der))
        .collect()
}

fn parse_crl(key: &'static str, file: &Path, der: &[u8]) -> Result<Crl, SetupError> {
    let what = "a CRL cannot be used: it must be a complete one of version 2, as `openssl ca -gencrl` makes it with crlnumber. Nothing may follow one in DER";
    Crl::parse(der).ok_or_else(|| SetupError::file(key, file, what))
}

fn check_room(key: &'static str, file: &Path, needed: u64) -> Result<(), SetupError> {
    memory::check_room(needed)
        .map_err(|shortage| SetupError::file(key, file, format!("it {shortage}")))
}

/// Reads no more than fits into memory, also from a file that grows meanwhile.
fn read_if_it_fits(key: &'static str, file: &Path) -> Result<Secret, SetupError> {
    let fault = |why: TrustFileError| SetupError::file(key, file, why);
    let opened = File::open(file).map_err(|error| fault(error.into()))?;
    let about = opened.metadata().map_err(|error| fault(error.into()))?;
    // A FIFO has no size.
    let size = if about.is_file() || about.is_dir() {
        about.len()
    } else {
        MAX_FILE as u64
    };
    if size > MAX_FILE as u64 {
        return Err(fault(TrustFileError::TooLong(MAX_FILE)));
    }
    check_room(key, file, size * MEMORY_PER_BYTE)?;
    read_opened(&opened, &about, size as usize).map_err(|why| match why {
        TrustFileError::TooLong(_) if about.is_file() => SetupError::file(
            key,
            file,
            "it is still being written: write a temporary file, and rename that",
        ),
        why => fault(why),
    })
}

fn read_crl_file(file: &Path) -> Result<Vec<Crl>, SetupError> {
    let bytes = read_if_it_fits(CRL_FILE, file)?;
    let crls = match bytes.first() {
        Some(&SEQUENCE) => vec![parse_crl(CRL_FILE, file, &bytes)?],
        _ => pem_crls(CRL_FILE, file, &bytes)?,
    };
    if crls.is_empty() {
        return Err(SetupError::file(
            CRL_FILE,
            file,
            "it has no CRL in PEM or DER format",
        ));
    }
    Ok(crls)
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
        let appended_crls = pem_crls(CA_FILE, file, &bytes)?;
        let mut crls = Vec::new();
        let mut crl_files = Vec::new();
        if let Some(file) = config.ssl_server_crl_file.as_deref() {
            crls = read_crl_file(file)?;
            crl_files.resize(crls.len(), file.to_path_buf());
        }
        crls.extend(appended_crls);
        crl_files.resize(crls.len(), file.to_path_buf());
        if crls.is_empty() && config.ssl_server_require_crl {
            return Err(fault(
                &"it has no CRL: set ssl_server_crl_file, or ssl_server_require_crl = false",
            ));
        }
        let ca_bytes: u64 = cas.iter().map(|ca| ca.len() as u64).sum();
        check_room(CA_FILE, file, ca_bytes * MEMORY_PER_CA_BYTE)?;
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
