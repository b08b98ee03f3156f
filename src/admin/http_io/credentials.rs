//! The tokens and the certificate of HTTP, read from the files that the configuration names.

use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;

use homing_api::http::tokens::Tokens;
use homing_certificates::watch::{CertificateInUse, Purpose};
use homing_cluster::ring_tls::Unusable;
use homing_cluster::ring_tls::certificates::certified_key;
use homing_settings::Config;
use homing_tls::expiry::ChainExpiry;
use homing_tls::key_exchange::ServerConfigs;
use homing_tls::trust::read_secret;

const TOKENS: &str = "http_tokens";
const CERT: &str = "http_tls_cert";
const KEY: &str = "http_tls_key";

/// The contents of the files of `http_tokens` and `http_tls_*`. A reload reads them again.
pub struct HttpCredentials {
    /// Whose requests over TCP are answered.
    pub tokens: Tokens,
    /// The TLS configuration for TCP listeners; `None`: plain.
    pub tls: Option<ServerConfigs>,
    /// The certificate of `tls`, for the warning before its expiry.
    pub certificate: Option<CertificateInUse>,
}

impl HttpCredentials {
    /// Reads the files.
    ///
    /// # Errors
    /// One of them cannot be used.
    pub fn load(config: &Config) -> Result<HttpCredentials, Unusable> {
        let tokens = config.http_tokens.as_deref();
        let tokens = tokens.map(tokens_of).transpose()?.unwrap_or_default();
        let key = config
            .http_tls()
            .map(|files| certified_key((CERT, &files.cert), (KEY, &files.key)))
            .transpose()?;
        let expiry = key.as_ref().and_then(|key| ChainExpiry::of(&key.cert, &[]));
        let file = config.http_tls_cert.as_deref();
        Ok(HttpCredentials {
            tokens,
            tls: key.map(tls_of).transpose()?,
            certificate: expiry
                .map(|expiry| CertificateInUse::of_file(Purpose::Http, file, expiry.chain)),
        })
    }
}

fn tokens_of(file: &Path) -> Result<Tokens, Unusable> {
    let bytes = read_secret(file).map_err(|error| Unusable::file(TOKENS, file, error))?;
    let tokens = Tokens::parse(&bytes).map_err(|fault| Unusable::file(TOKENS, file, fault))?;
    match tokens.is_empty() {
        true => Err(Unusable::file(TOKENS, file, "no token in it")),
        false => Ok(tokens),
    }
}

fn tls_of(key: CertifiedKey) -> Result<ServerConfigs, Unusable> {
    let key = Arc::new(SingleCertAndKey::from(key));
    let configure = |provider| {
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_no_client_auth()
            .with_cert_resolver(key.clone());
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(config)
    };
    ServerConfigs::new(configure).map_err(|error| Unusable {
        setting: CERT,
        what: error.to_string(),
        source: None,
    })
}
