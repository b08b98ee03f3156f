//! Whom the certificate of a proxy must name.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use rustls::Error;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;

use homing_wire::dns_name::DnsName;
use homing_wire::ip_text::ip_text;
use homing_wire::named_member::{InvalidMember, NamedMember};

/// The subjectAltName by which a proxy proves who it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// An IP address, in a ring of addresses.
    Address(IpAddr),
    /// A DNS name, in a ring of named proxies.
    Name(DnsName),
}

impl Subject {
    /// Whether a certificate, in DER, names this subject. Its issuer and its validity are not checked.
    pub fn is_named_by(&self, certificate: &[u8]) -> bool {
        let certificate = CertificateDer::from(certificate);
        let parsed = ParsedCertificate::try_from(&certificate);
        parsed.is_ok_and(|parsed| self.verify(&parsed).is_ok())
    }

    pub(super) fn verify(&self, certificate: &ParsedCertificate<'_>) -> Result<(), Error> {
        verify_server_name(certificate, &self.server_name()?)
    }

    pub(super) fn server_name(&self) -> Result<ServerName<'static>, Error> {
        match self {
            Subject::Address(address) => Ok((*address).into()),
            Subject::Name(name) => ServerName::try_from(name.to_string())
                .map_err(|_| Error::General(format!("no certificate can have the name {name}"))),
        }
    }
}

impl From<IpAddr> for Subject {
    fn from(address: IpAddr) -> Subject {
        Subject::Address(address)
    }
}

/// An address, or an entry of `director_servers` with `name:`. A port is ignored: no certificate has one.
impl FromStr for Subject {
    type Err = InvalidSubject;

    fn from_str(text: &str) -> Result<Subject, InvalidSubject> {
        if NamedMember::is_meant_by(text) {
            return Ok(Subject::Name(text.parse::<NamedMember>()?.name));
        }
        let address = text.parse().map_err(|_| InvalidSubject::Neither)?;
        Ok(Subject::Address(address))
    }
}

/// Why a text is no [`Subject`].
#[derive(Debug, thiserror::Error)]
pub enum InvalidSubject {
    /// The text is no address, and lacks `name:`.
    #[error("an IP address or name:HOST is needed")]
    Neither,
    /// What follows `name:` is wrong.
    #[error(transparent)]
    Name(#[from] InvalidMember),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Address(address) => f.write_str(&ip_text(*address)),
            Subject::Name(name) => name.fmt(f),
        }
    }
}
