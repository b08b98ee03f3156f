//! The certificate of the mock backends, and whether they resume sessions.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use homing_tls::pem;
use loadgen::Error;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

#[derive(Args)]
pub(super) struct TlsArgs {
    /// A PEM file with the certificate, its chain and its key, so that a proxy can verify the backends. Default: a new
    /// self-signed certificate.
    #[arg(long, value_name = "FILE")]
    tls_certificate: Option<PathBuf>,
    /// Resume no TLS session, so that a proxy verifies the certificate at each login.
    #[arg(long)]
    tls_no_resume: bool,
}

impl TlsArgs {
    pub(super) fn config(&self) -> Result<ServerConfig, Error> {
        let file = self.tls_certificate.as_deref();
        let identity = file.map_or_else(self_signed, read);
        let mut config = identity.and_then(serving).map_err(|error| Error::Plan {
            setting: "--tls-certificate",
            problem: format!("{}: {error}", file.unwrap_or(Path::new("")).display()),
            right: "one PEM file with the certificate and its key",
        })?;
        if self.tls_no_resume {
            config.session_storage = Arc::new(NoServerSessionStorage {});
        }
        Ok(config)
    }
}

fn self_signed() -> Result<Identity, Failure> {
    // A slower curve would make the mock the bottleneck of a run.
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate =
        rcgen::CertificateParams::new(["backend.example".to_owned()])?.self_signed(&key)?;
    Ok((vec![certificate.into()], key.serialize_der().try_into()?))
}

fn read(file: &Path) -> Result<Identity, Failure> {
    let text = std::fs::read(file)?;
    let keys = pem::private_keys(&text)?;
    let key = keys.first().ok_or("it has no key")?;
    Ok((pem::certificates(&text)?, key.clone_key()))
}

fn serving((chain, key): Identity) -> Result<ServerConfig, Failure> {
    Ok(
        ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, key)?,
    )
}
