//! Judges the certificate of a server, and its signature of the handshake.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, RootCertStore, SignatureScheme,
};
use x509_cert::der::asn1::UintRef;
use x509_cert::der::oid::db::{rfc5280, rfc5912};
use x509_cert::der::{AnyRef, Decode as _, Encode as _};
use x509_cert::ext::pkix::BasicConstraints;
use x509_cert::spki::SubjectPublicKeyInfoRef;

use crate::pin::KeyPin;
use crate::x509::CertificateFields;

/// Sizes of RSA keys, in bits, whose signatures AWS-LC checks.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// Schemes whose signatures cannot be checked: Ed448, and those of RSA-PSS and Brainpool keys.
const UNCHECKED_SCHEMES: [u16; 7] = [0x0808, 0x0809, 0x080a, 0x080b, 0x081a, 0x081b, 0x081c];

/// The certificates that the operator has named.
#[derive(Debug)]
pub(crate) struct Authorities {
    roots: RootCertStore,
    /// A server may present a self-signed one of these as its own.
    certificates: Vec<CertificateDer<'static>>,
}

impl Authorities {
    /// Makes authorities of these certificates. `None`: there are some, and none of them can be used.
    pub fn new(certificates: Vec<CertificateDer<'static>>) -> Option<Authorities> {
        let mut roots = RootCertStore::empty();
        // One that says that it is no CA vouches only for itself.
        let (servers, cas): (Vec<_>, Vec<_>) = certificates.iter().cloned().partition(is_no_ca);
        // Systems have some that are too old to be understood.
        roots.add_parsable_certificates(cas);
        let is_usable = certificates.is_empty() || !roots.is_empty() || !servers.is_empty();
        is_usable.then_some(Authorities {
            roots,
            certificates,
        })
    }

    /// The content of a server's certificate, if that is self-signed and named itself.
    fn named_itself(&self, certificate: &CertificateDer<'_>) -> Option<CertificateFields<'_>> {
        let named = self.certificates.iter().find(|it| *it == certificate)?;
        let fields = CertificateFields::parse(named).ok()?;
        (fields.issuer == fields.subject).then_some(fields)
    }
}

/// Authorities that may be parsed only when the first certificate is judged.
type LazyAuthorities = LazyLock<Authorities, Box<dyn FnOnce() -> Authorities + Send>>;

/// Accepts the servers of some CAs and those with a pinned key, or all servers.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    /// The trusted CAs. `None`: any certificate will do. The server's signature is still checked, if its kind of key
    /// allows that.
    authorities: Option<Arc<LazyAuthorities>>,
    /// A certificate with one of these keys is accepted whatever its issuer, names and dates.
    pins: Vec<KeyPin>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    pub fn new(
        authorities: Option<Authorities>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Arc<ServerVerifier> {
        Arc::new(ServerVerifier {
            authorities: authorities.map(|parsed| lazy(|| parsed)),
            pins: Vec::new(),
            algorithms,
        })
    }

    /// A verifier by the CAs in the contents of some files. A file without a usable one adds none.
    pub fn with_files(&self, files: Vec<Vec<u8>>) -> Arc<ServerVerifier> {
        let parse = move || {
            let found = files
                .iter()
                .filter_map(|file| crate::pem::certificates(file).ok());
            let mut all = Vec::from_iter(found.flatten());
            all.sort_by(|one, other| one.as_ref().cmp(other.as_ref()));
            all.dedup();
            Authorities::new(all).unwrap_or(Authorities {
                roots: RootCertStore::empty(),
                certificates: Vec::new(),
            })
        };
        Arc::new(ServerVerifier {
            authorities: Some(lazy(parse)),
            pins: Vec::new(),
            algorithms: self.algorithms,
        })
    }

    /// A verifier with the same CAs that also accepts these keys.
    pub fn with_pins(&self, pins: Vec<KeyPin>) -> Arc<ServerVerifier> {
        Arc::new(ServerVerifier {
            authorities: self.authorities.clone(),
            pins,
            algorithms: self.algorithms,
        })
    }

    /// The certificates that are trusted. `None`: any server is accepted.
    pub fn trusted(&self) -> Option<&[CertificateDer<'static>]> {
        Some(&self.authorities.as_ref()?.certificates)
    }

    /// Whether the key of this certificate is pinned.
    pub fn is_pinned(&self, certificate: &CertificateDer<'_>) -> bool {
        !self.pins.is_empty() && KeyPin::of(certificate).is_some_and(|pin| self.pins.contains(&pin))
    }

    /// Calls `check` with the certificate's key, unless any certificate will do and the signature cannot be checked.
    fn check_signature(
        &self,
        certificate: &CertificateDer<'_>,
        scheme: SignatureScheme,
        check: impl FnOnce(&SubjectPublicKeyInfoDer<'_>) -> Result<HandshakeSignatureValid, Error>,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate);
        let is_checkable =
            || !UNCHECKED_SCHEMES.contains(&scheme.into()) && key.as_ref().is_some_and(is_usual);
        if self.authorities.is_none() && !is_checkable() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        check(&key.ok_or(CertificateError::BadEncoding)?)
    }
}

/// A server that has pins shows a self-signed certificate with another key. The usual advice would be to trust it.
pub(crate) const NOT_THE_PINNED_KEY: CertificateError =
    CertificateError::ApplicationVerificationFailure;

fn is_self_issued(certificate: &CertificateDer<'_>) -> bool {
    webpki::EndEntityCert::try_from(certificate).is_ok_and(|it| it.subject() == it.issuer())
}

fn lazy(make: impl FnOnce() -> Authorities + Send + 'static) -> Arc<LazyAuthorities> {
    Arc::new(LazyLock::new(Box::new(make)))
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(authorities) = &self.authorities else {
            return Ok(ServerCertVerified::assertion());
        };
        // The signature of the handshake proves that the server has the key.
        if self.is_pinned(certificate) {
            return Ok(ServerCertVerified::assertion());
        }
        if let Some(named) = authorities.named_itself(certificate) {
            verify_self_signed(&named, name, now)?;
        } else if !self.pins.is_empty() && is_self_issued(certificate) {
            return Err(NOT_THE_PINNED_KEY.into());
        } else {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let (roots, all) = (&authorities.roots, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all)?;
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(certificate, signed.scheme, |key| {
            verify_tls12_signature_with_raw_key(message, key, signed, &self.algorithms)
        })
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(certificate, signed.scheme, |key| {
            verify_tls13_signature_with_raw_key(message, key, signed, &self.algorithms)
        })
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        if self.authorities.is_none() {
            schemes.extend(UNCHECKED_SCHEMES.map(SignatureScheme::from));
        }
        schemes
    }
}

/// Verifies the signature of a handshake in TLS 1.2. rustls has such a function only for TLS 1.3.
pub(crate) fn verify_tls12_signature_with_raw_key(
    message: &[u8],
    key: &SubjectPublicKeyInfoDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let key = webpki::RawPublicKeyEntity::try_from(key);
    let key = key.map_err(|_| CertificateError::BadEncoding)?;
    let mut known = algorithms.mapping.iter();
    let (_, algorithms) = known
        .find(|entry| entry.0 == signed.scheme)
        .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    // In TLS 1.2 a scheme does not fix the curve.
    let fits = |&algorithm| {
        key.verify_signature(algorithm, message, signed.signature())
            .is_ok()
    };
    match algorithms.iter().any(fits) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

fn is_no_ca(certificate: &CertificateDer<'_>) -> bool {
    CertificateFields::parse(certificate).is_ok_and(|fields| {
        let constraints = fields.extensions.get(rfc5280::ID_CE_BASIC_CONSTRAINTS);
        matches!(constraints, Ok(Some(BasicConstraints { ca: false, .. })))
    })
}

/// The parser that verifies chains comes first, so that the key is the one which a CA has signed.
pub(crate) fn public_key(
    certificate: &CertificateDer<'_>,
) -> Option<SubjectPublicKeyInfoDer<'static>> {
    if let Ok(parsed) = ParsedCertificate::try_from(certificate) {
        return Some(parsed.subject_public_key_info());
    }
    let key = CertificateFields::parse(certificate).ok()?.key;
    key.to_der().ok().map(Into::into)
}

/// Whether a key is not RSA of an odd size, nor on a curve that AWS-LC lacks.
pub(crate) fn is_usual(key: &SubjectPublicKeyInfoDer<'_>) -> bool {
    let Ok(key) = SubjectPublicKeyInfoRef::from_der(key) else {
        return false;
    };
    match key.algorithm.oid {
        rfc5912::RSA_ENCRYPTION => {
            let numbers = Vec::<UintRef<'_>>::from_der(key.subject_public_key.raw_bytes());
            let modulus = numbers.ok().and_then(|it| it.first().copied());
            let bits =
                |bytes: &[u8]| Some(bytes.len() * 8 - bytes.first()?.leading_zeros() as usize);
            modulus
                .and_then(|it| bits(it.as_bytes()))
                .is_some_and(|it| RSA_BITS.contains(&it))
        }
        rfc5912::ID_EC_PUBLIC_KEY => matches!(
            key.algorithm.parameters_oid(),
            Ok(rfc5912::SECP_256_R_1 | rfc5912::SECP_384_R_1 | rfc5912::SECP_521_R_1)
        ),
        _ => true,
    }
}

/// OpenSSL's rules for a certificate that is trusted itself: its dates, purpose and names count.
fn verify_self_signed(
    certificate: &CertificateFields<'_>,
    expected: &ServerName<'_>,
    time: UnixTime,
) -> Result<(), CertificateError> {
    let dates = certificate
        .dates()
        .map_err(|_| CertificateError::BadEncoding)?;
    let [not_before, not_after] = dates
        .map(Duration::from_secs)
        .map(UnixTime::since_unix_epoch);
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before });
    }
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after });
    }
    let purposes = certificate
        .extensions
        .elements(rfc5280::ID_CE_EXT_KEY_USAGE);
    let purposes = purposes.map_err(|_| CertificateError::BadEncoding)?;
    if purposes
        .is_some_and(|purposes| !purposes.contains(&AnyRef::from(&rfc5280::ID_KP_SERVER_AUTH)))
    {
        return Err(CertificateError::InvalidPurpose);
    }
    let presented = certificate
        .server_names()
        .map_err(|_| CertificateError::BadEncoding)?;
    if presented.iter().any(|it| is_name_of(it, expected)) {
        return Ok(());
    }
    Err(CertificateError::NotValidForNameContext {
        expected: expected.to_owned(),
        presented,
    })
}

/// A wildcard stands for the first label of a host name.
pub(crate) fn is_name_of(presented: &str, server: &ServerName<'_>) -> bool {
    let name = server.to_str();
    let name = name.trim_end_matches('.');
    match (presented.strip_prefix("*."), server) {
        (Some(domain), ServerName::DnsName(_)) => name
            .split_once('.')
            .is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        _ => presented.eq_ignore_ascii_case(name),
    }
}

#[test]
fn a_certificate_that_is_no_ca_vouches_only_for_itself() {
    use rcgen::{CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    let params = |name: &str| CertificateParams::new([name.to_owned()]).unwrap();
    let key = || KeyPair::generate().unwrap();
    let ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    for (is_ca, signs) in [(IsCa::ExplicitNoCa, false), (ca, true)] {
        let mut own = params("a.example");
        own.is_ca = is_ca;
        let own = CertifiedIssuer::self_signed(own, key()).unwrap();
        let other = params("b.example").signed_by(&key(), &own).unwrap();
        let algorithms = crate::key_exchange::all_groups().signature_verification_algorithms;
        let verifier = ServerVerifier::new(Authorities::new(vec![own.der().clone()]), algorithms);
        let accepts = |certificate, name: &'static str| {
            let (name, time) = (name.try_into().unwrap(), Duration::from_secs(1 << 31));
            let now = UnixTime::since_unix_epoch(time);
            verifier
                .verify_server_cert(certificate, &[], &name, &[], now)
                .is_ok()
        };
        assert!(accepts(own.der(), "a.example"));
        assert_eq!(accepts(other.der(), "b.example"), signs);
    }
}
