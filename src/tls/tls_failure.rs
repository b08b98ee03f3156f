//! Says in a mail administrator's words why TLS has failed, and what to do. No text of a library gets through.

use std::time::Duration;

use rustls::{
    AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible, PeerMisbehaved,
};
use x509_cert::der::DateTime;

use crate::client_chain::ChainDefect;
use homing_os::known_names;

/// Most names of a certificate in one message, and most characters of each. The peer chooses them.
const MAX_NAMES: usize = 8;
const MAX_NAME: usize = 100;

const SUITES: &str =
    "enable ECDHE with AES-GCM or ChaCha20-Poly1305 there, and the group X25519 or P-256";
/// Where the peer does not say which versions it has.
const NO_VERSION: (&str, &str) = (
    "speaks neither TLS 1.2 nor 1.3, or lacks the version of ssl_min_protocol",
    "enable TLS 1.3 there, or update it",
);
const NETWORK: &str = "look for a firewall or load balancer that changes the traffic";

/// The other side of a connection. The settings that a remedy names depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsPeer {
    /// A mail client.
    Client,
    /// A backend, in a login or a capability probe.
    Backend,
    /// A backend, in a health check.
    CheckedBackend,
    /// The server of `mail_auth`.
    AuthServer,
    /// Another member of the ring.
    Director,
    /// A server that loadgen measures.
    LoadTarget,
    /// Any peer, after the handshake.
    Established,
}

impl TlsPeer {
    /// The cause of a failure with this peer, and behind a semicolon the remedy.
    pub fn explain(self, error: &Error) -> String {
        let text = self.cause_and_remedy(error);
        match self.limiting_settings(error) {
            Some(settings) => format!("{text}; if set, check {settings}"),
            None => text,
        }
    }

    /// Whether `ssl_min_protocol` and the lists of suites and groups hold for it.
    fn has_policy(self) -> bool {
        !matches!(self, TlsPeer::Director | TlsPeer::LoadTarget)
    }

    /// The settings that may have excluded what the peer has.
    fn limiting_settings(self, error: &Error) -> Option<&'static str> {
        use {AlertDescription as Alert, PeerIncompatible as Why};
        let settings = match error {
            Error::PeerIncompatible(
                Why::NoCipherSuitesInCommon | Why::NoSignatureSchemesInCommon,
            ) => "ssl_cipher_list and ssl_cipher_suites",
            Error::PeerIncompatible(Why::NoKxGroupsInCommon) => "ssl_curve_list",
            Error::AlertReceived(Alert::HandshakeFailure | Alert::InsufficientSecurity)
                if self != TlsPeer::Client =>
            {
                "ssl_min_protocol, ssl_cipher_list, ssl_cipher_suites, ssl_curve_list and ssl_client_cert_file"
            }
            _ => return None,
        };
        self.has_policy().then_some(settings)
    }

    fn cause_and_remedy(self, error: &Error) -> String {
        let (what, remedy) = match error {
            Error::InvalidCertificate(why) if self == TlsPeer::Client => {
                return format!("invalid client certificate: {}", client_certificate(why));
            }
            Error::InvalidCertificate(why) => {
                return format!("invalid peer certificate: {}", self.certificate(why));
            }
            Error::AlertReceived(alert) => return self.alert(*alert),
            Error::PeerIncompatible(why) => self.incompatible(why),
            Error::InvalidMessage(InvalidMessage::UnknownProtocolVersion) => self.old_version(),
            Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
                ("sends data that is not TLS", self.port_remedy())
            }
            Error::NoApplicationProtocol => (
                "asks for another protocol by ALPN",
                "point it at the port of that protocol",
            ),
            Error::NoCertificatesPresented => ("has no certificate", "give it one"),
            Error::DecryptError => ("sends a record that cannot be decrypted", NETWORK),
            Error::InvalidMessage(_) | Error::PeerSentOversizedRecord => {
                ("sends a malformed TLS message", NETWORK)
            }
            Error::PeerMisbehaved(PeerMisbehaved::SignedKxWithWrongAlgorithm) => (
                "signs with a key that Homing cannot use in TLS 1.2, such as RSA-PSS",
                "enable TLS 1.3 there, or give it a plain RSA or ECDSA key",
            ),
            Error::InappropriateMessage { .. }
            | Error::InappropriateHandshakeMessage { .. }
            | Error::PeerMisbehaved(_) => ("violates the TLS protocol", "update its TLS library"),
            Error::FailedToGetRandomBytes => {
                return "the kernel gives no random numbers; allow the system call getrandom"
                    .into();
            }
            Error::FailedToGetCurrentTime => return "the clock is before 1970; set it".into(),
            _ => (
                "cannot be served by Homing's TLS library",
                "try the same connection with the openssl command",
            ),
        };
        format!("{} {what}; {remedy}", self.noun())
    }

    fn noun(self) -> &'static str {
        match self {
            TlsPeer::Client => "the client",
            TlsPeer::Backend | TlsPeer::CheckedBackend => "the backend",
            TlsPeer::AuthServer => "the auth server",
            TlsPeer::Director => "the proxy",
            TlsPeer::LoadTarget => "the server",
            TlsPeer::Established => "the peer",
        }
    }

    /// The setting with the CAs of its certificate.
    fn authorities(self) -> &'static str {
        match self {
            TlsPeer::CheckedBackend => "tls_ca",
            TlsPeer::Director => "director_ring_tls_ca",
            TlsPeer::LoadTarget => "--tls-ca",
            _ => "ssl_client_ca_file",
        }
    }

    /// The other way to trust a certificate of an unknown issuer. Only backends have pins.
    fn pin_remedy(self) -> &'static str {
        match self {
            TlsPeer::Backend | TlsPeer::Established => ". Or run `homing backend trust`",
            _ => "",
        }
    }

    fn port_remedy(self) -> &'static str {
        match self {
            TlsPeer::Client => "set it to SSL/TLS for this port, or to STARTTLS at another port",
            TlsPeer::Backend => "check that its port fits mail_backend_tls",
            TlsPeer::CheckedBackend => {
                "check that the port fits the check's tls, or mail_backend_tls"
            }
            TlsPeer::AuthServer => "check the port and https:// in mail_auth",
            TlsPeer::Director => "set director_ring_tls_cert on all proxies",
            TlsPeer::LoadTarget => "check the port and the scheme in --target",
            TlsPeer::Established => NETWORK,
        }
    }

    fn old_version(self) -> (&'static str, &'static str) {
        match self {
            TlsPeer::Director => ("does not speak TLS 1.3", "check that it is Homing"),
            _ => (
                "speaks neither TLS 1.2 nor 1.3",
                "enable one of them there, or update it",
            ),
        }
    }

    fn incompatible(self, why: &PeerIncompatible) -> (&'static str, &'static str) {
        use PeerIncompatible as Why;
        match why {
            Why::ServerTlsVersionIsDisabledByOurConfig | Why::SupportedVersionsExtensionRequired
                if self.has_policy() =>
            {
                (
                    "does not speak TLS 1.3, which ssl_min_protocol demands",
                    "enable it there, or set ssl_min_protocol = \"TLSv1.2\"",
                )
            }
            Why::Tls12NotOfferedOrEnabled if self.has_policy() => NO_VERSION,
            Why::ServerDoesNotSupportTls12Or13
            | Why::ServerTlsVersionIsDisabledByOurConfig
            | Why::SupportedVersionsExtensionRequired
            | Why::Tls12NotOffered
            | Why::Tls12NotOfferedOrEnabled
            // It came with TLS 1.2, and rustls misses it before it looks at the version.
            | Why::SignatureAlgorithmsExtensionRequired => self.old_version(),
            Why::NoCipherSuitesInCommon => (
                "offers no cipher suite that fits Homing and its certificate",
                "enable ECDHE with AES-GCM or ChaCha20-Poly1305 there, or put a TLS proxy before a device with only CBC",
            ),
            Why::NoKxGroupsInCommon | Why::NamedGroupsExtensionRequired => {
                ("offers no key exchange that Homing has", SUITES)
            }
            Why::NoSignatureSchemesInCommon => (
                "accepts no signature that Homing's key can make",
                "add an RSA certificate to ssl_server_cert_file, or enable SHA-256 there",
            ),
            _ => ("lacks a feature of TLS that Homing needs", "update its TLS library"),
        }
    }

    fn alert(self, alert: AlertDescription) -> String {
        use AlertDescription as Alert;
        let is_client = self == TlsPeer::Client;
        let (what, remedy) = match alert {
            Alert::ProtocolVersion if self.has_policy() => NO_VERSION,
            Alert::ProtocolVersion => self.old_version(),
            Alert::UnknownCA => (
                "does not know the CA of Homing's certificate",
                "use a certificate that it trusts, with the intermediate certificates",
            ),
            Alert::CertificateExpired => (
                "considers Homing's certificate expired or not yet valid",
                "renew it, or set the clock there",
            ),
            Alert::CertificateRevoked => {
                ("considers Homing's certificate revoked", "get a new one")
            }
            Alert::BadCertificate | Alert::CertificateUnknown | Alert::UnsupportedCertificate => (
                "rejects Homing's certificate",
                "check its names, its dates and its intermediate certificates",
            ),
            Alert::CertificateRequired => (
                "demands a client certificate, and Homing sends none",
                "set ssl_client_cert_file, or switch that off there",
            ),
            Alert::HandshakeFailure | Alert::InsufficientSecurity if !is_client => (
                "has no cipher suite or group in common with Homing, or demands a client certificate",
                SUITES,
            ),
            Alert::UnrecognisedName => (
                "has no certificate for the name that Homing asks for",
                "check its host name in the configuration",
            ),
            Alert::IllegalParameter if is_client => (
                "rejects a TLS message, possibly the session ticket",
                "try ssl_options = \"no_ticket\" at its listener",
            ),
            Alert::BadRecordMac => ("has got a record that it cannot decrypt", NETWORK),
            _ => ("has ended TLS", "its own log has the reason"),
        };
        format!(
            "{} {what} (alert {}); {remedy}",
            self.noun(),
            u8::from(alert)
        )
    }

    /// What to do about a certificate that lacks the `expected` name.
    fn name_remedy(self, expected: &str) -> String {
        let setting = match self {
            // Accepting another name would send passwords to whichever server has the address.
            TlsPeer::Backend | TlsPeer::CheckedBackend | TlsPeer::Established
                if known_names::is_identity(expected) =>
            {
                return "another server may have this backend's address: check DNS. If it is the right server, add \
                        the name to its subjectAltName"
                    .to_owned();
            }
            TlsPeer::CheckedBackend => "tls_name",
            TlsPeer::AuthServer => "mail_auth",
            TlsPeer::Director => "the setting proxies",
            TlsPeer::LoadTarget => "--tls-name",
            _ => "mail_backend_tls_name",
        };
        format!("add the name to its subjectAltName, or put one of those into {setting}")
    }

    /// Why the peer's certificate is refused, and the remedy.
    pub fn certificate(self, why: &CertificateError) -> String {
        use CertificateError as Why;
        let (authorities, or_pin) = (self.authorities(), self.pin_remedy());
        let detail = match why {
            Why::Other(other) => other.0.downcast_ref::<webpki::Error>(),
            _ => None,
        };
        match (why, detail) {
            (Why::ExpiredContext { not_after, .. }, _) => {
                format!("certificate expired at {}; renew it", certificate_date(not_after.as_secs()))
            }
            (Why::NotValidYetContext { not_before, .. }, _) => {
                format!("certificate not valid before {}; check the clocks", certificate_date(not_before.as_secs()))
            }
            (Why::NotValidForNameContext { expected, presented }, _) => {
                let (name, names) = (expected.to_str(), presented_names(presented));
                let remedy = self.name_remedy(&name);
                format!("certificate not valid for name \"{name}\", only for [{names}]; {remedy}")
            }
            (why, _) if *why == crate::verifier::NOT_THE_PINNED_KEY && !or_pin.is_empty() => {
                "its key is not the pinned one: it has a new key, or another server has its address. Compare the \
                 fingerprint that `homing backend trust` shows"
                    .into()
            }
            (Why::UnknownIssuer, _) => format!(
                "its CA is unknown; add that to {authorities}, and let the server send its intermediate certificates{or_pin}"
            ),
            (Why::BadSignature, _) => format!(
                "a signature is wrong; check the server's key, and that {authorities} has its CA, not another of \
                 the same name"
            ),
            (_, Some(webpki::Error::CaUsedAsEndEntity | webpki::Error::UnsupportedCertVersion)) if self == TlsPeer::Director => {
                "it is a CA's own, or of X.509 version 1; make one with `homing proxy certificates DIR`".into()
            }
            (_, Some(webpki::Error::CaUsedAsEndEntity)) => format!(
                "it is self-signed or a CA's own, and not trusted; add this certificate itself to {authorities}{or_pin}"
            ),
            (_, Some(webpki::Error::UnsupportedCertVersion)) => format!(
                "it is of X.509 version 1; issue one with subjectAltName, or add it to {authorities} if it is self-signed{or_pin}"
            ),
            (Why::InvalidPurpose | Why::InvalidPurposeContext { .. }, _) => {
                "its extended key usage lacks serverAuth; issue a server certificate".into()
            }
            (
                Why::UnsupportedSignatureAlgorithmContext { .. }
                | Why::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
                _,
            ) => "its signature is of a kind that Homing cannot verify, such as SHA-1; issue one with SHA-256".into(),
            (Why::BadEncoding, _) => "it is malformed; issue a new one".into(),
            _ => "its chain breaks a rule of X.509; `openssl verify -x509_strict` names the rule".into(),
        }
    }
}

/// Why a mail client's certificate is refused, and the remedy.
fn client_certificate(why: &CertificateError) -> String {
    use CertificateError as Why;
    match why {
        Why::ExpiredRevocationListContext { next_update, .. } => {
            let date = certificate_date(next_update.as_secs());
            return format!("the CRL of its CA expired at {date}; install the current one");
        }
        Why::Revoked => "it is revoked; issue a new one",
        Why::UnknownIssuer => "its CA is unknown; add that to ssl_server_ca_file",
        Why::BadSignature => {
            "the client has signed with another key; give it the key of this certificate"
        }
        Why::Other(other) if other.0.is::<ChainDefect>() => return other.0.to_string(),
        other => return TlsPeer::Client.certificate(other),
    }
    .to_owned()
}

/// A date of a certificate, from seconds since 1970: `2027-01-31 12:00 UTC`.
pub fn certificate_date(seconds: u64) -> String {
    let date = DateTime::from_unix_duration(Duration::from_secs(seconds));
    let date = date.unwrap_or(DateTime::INFINITY);
    let (year, month, day) = (date.year(), date.month(), date.day());
    let (hour, minute) = (date.hour(), date.minutes());
    format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02} UTC")
}

/// The names of a refused certificate, fit for a log line. rustls gives them as `DnsName("a")` and `IpAddress(::1)`.
pub fn presented_names(presented: &[String]) -> String {
    let bare = |name: &String| {
        let inner = name.split_once('(').map_or(&name[..], |(_, rest)| rest);
        let inner = inner.trim_matches(['"', ')']).chars().take(MAX_NAME);
        let printable = inner.map(|it| if it.is_ascii_graphic() { it } else { '?' });
        printable.collect::<String>()
    };
    let names: Vec<String> = presented.iter().take(MAX_NAMES).map(bare).collect();
    names.join(", ")
}

#[test]
fn names_of_a_certificate_are_bare_and_forge_no_log_line() {
    let names = ["DnsName(\"a.test\")", "IpAddress(::1)", "b\nERROR"].map(String::from);
    assert_eq!(presented_names(&names), "a.test, ::1, b?ERROR");
}
