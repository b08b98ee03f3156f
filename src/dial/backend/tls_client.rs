//! TLS towards a server, with the files of Homing's own certificate.

use std::path::Path;
use std::sync::Arc;

use homing_settings::Certificate;
use homing_settings::files::SetupError;
use homing_tls::chain::Chain;
use homing_tls::key_exchange::allowed_by;
use homing_tls::trust::{self, MAX_PEM, read_bytes};
use homing_wire::tls::TlsPolicy;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

/// TLS with a server. It is shown `certificate` if it asks. Without `authorities` any certificate of its own will do.
///
/// # Errors
/// The files of `certificate` cannot be used, or none of the authorities.
pub fn tls_client(
    policy: &TlsPolicy,
    certificate: Option<&Certificate>,
    authorities: Option<Vec<CertificateDer<'static>>>,
) -> Result<ClientConfig, SetupError> {
    let config = trust::client(allowed_by(policy), authorities);
    let mut config = config.ok_or(SetupError::NoAuthority)?;
    if let Some(files) = certificate {
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(read_key(files)?));
    }
    Ok(config)
}

fn read_key(Certificate { cert, key }: &Certificate) -> Result<CertifiedKey, SetupError> {
    const CERT: &str = "ssl_client_cert_file";
    let of_key = if key == cert {
        CERT
    } else {
        "ssl_client_key_file"
    };
    let read = |setting, file: &Path| {
        read_bytes(file, MAX_PEM).map_err(|why| SetupError::file(setting, file, why))
    };
    match Chain::of(cert.display(), &read(CERT, cert)?, &read(of_key, key)?) {
        Ok(chain) => Ok(chain.key),
        Err(why) if why.is_of_key() => Err(SetupError::file(of_key, key, why)),
        Err(why) => Err(SetupError::file(CERT, cert, why)),
    }
}
