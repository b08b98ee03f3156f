//! What went wrong with TLS, for an operator: who is at fault, and what to mend.

use homing_tls::{TlsPeer, presented_names};
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, Error};

/// Why a connection to another proxy must be closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct LinkFault {
    /// Who is at fault and why, as the end of a sentence about the other proxy.
    pub text: String,
    /// The other proxy has rejected our certificate.
    pub refuses_us: bool,
}

impl LinkFault {
    /// `special_cause` replaces the usual words for the error.
    pub(super) fn of(error: &Error, special_cause: Option<&str>) -> LinkFault {
        LinkFault {
            text: special_cause.map_or_else(|| fault(error), str::to_owned),
            refuses_us: matches!(error, Error::AlertReceived(alert) if refusal(*alert).is_some()),
        }
    }
}

impl From<String> for LinkFault {
    fn from(text: String) -> LinkFault {
        LinkFault {
            text,
            refuses_us: false,
        }
    }
}

/// What an unknown CA means where the CAs are derived from secrets.
pub(super) fn secret_fault(error: &Error) -> Option<&'static str> {
    match error {
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer
            | CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => Some("its secret is not in our director_ring_secret_file"),
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
            Some("our secret is not in its director_ring_secret_file")
        }
        _ => None,
    }
}

/// What it means that a dialler misses its subject in the certificate of a named proxy.
pub(super) fn name_fault(error: &Error) -> Option<&'static str> {
    let cause = "it expects another proxy here: its DNS response is stale, or it lists addresses";
    (*error == Error::AlertReceived(AlertDescription::BadCertificate)).then_some(cause)
}

/// A certificate that cannot be used, as the end of "its certificate: ...".
pub(super) fn certificate_fault(error: &Error) -> String {
    let Error::InvalidCertificate(why) = error else {
        return TlsPeer::Director.explain(error);
    };
    match why {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "it has expired".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it is not valid yet".to_owned()
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "it is not signed by a CA of director_ring_tls_ca".to_owned()
        }
        CertificateError::NotValidForName => {
            "its subjectAltName lacks the proxy's address".to_owned()
        }
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => format!(
            "its subjectAltName lacks the proxy's {} {}, only [{}]",
            if matches!(expected, ServerName::DnsName(_)) {
                "name"
            } else {
                "address"
            },
            expected.to_str(),
            presented_names(presented)
        ),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its extended key usage must have both serverAuth and clientAuth, or be left out"
                .to_owned()
        }
        other => TlsPeer::Director.certificate(other),
    }
}

/// Why TLS with another proxy has failed, as the end of "director 10.0.0.1: ...".
pub(super) fn fault(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(_) => {
            format!("its certificate is rejected: {}", certificate_fault(error))
        }
        Error::NoCertificatesPresented => "it has no certificate".to_owned(),
        Error::AlertReceived(alert) => match refusal(*alert) {
            Some(why) => format!("it rejects our certificate: {why}"),
            None => TlsPeer::Director.explain(error),
        },
        other => format!("TLS has failed: {}", TlsPeer::Director.explain(other)),
    }
}

/// What an alert says of our certificate. It is Homing that sends it, so its choice is known.
fn refusal(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::CertificateExpired => "it considers it expired or not yet valid",
        AlertDescription::UnknownCA | AlertDescription::DecryptError => "it does not know our CA",
        AlertDescription::BadCertificate => {
            "it cannot be read, or does not name the address that we connect from"
        }
        AlertDescription::UnsupportedCertificate => {
            "its extended key usage must have both serverAuth and clientAuth, or be left out"
        }
        AlertDescription::CertificateRequired => "we sent none",
        AlertDescription::CertificateRevoked
        | AlertDescription::CertificateUnknown
        | AlertDescription::AccessDenied => "it does not say why",
        _ => return None,
    })
}
