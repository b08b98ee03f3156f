//! Certificates for tests: an authority, and what it gives to proxies.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use homing_tls::pem;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, SanType, date_time_ymd,
};

/// The text of a file with this.
pub trait Pem {
    fn pem(&self) -> String;
}

impl Pem for Certificate {
    fn pem(&self) -> String {
        pem::of_certificate(self.der())
    }
}

impl Pem for CertifiedIssuer<'_, KeyPair> {
    fn pem(&self) -> String {
        pem::of_certificate(self.der())
    }
}

impl Pem for KeyPair {
    fn pem(&self) -> String {
        pem::of_key(self.serialized_der()).to_string()
    }
}

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CommonName, "authority of a test");
        let key = KeyPair::generate().unwrap();
        Authority(CertifiedIssuer::self_signed(params, key).unwrap())
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// Certificate and key of a mail client, in one text.
    pub fn give_client(&self, name: &str, serial: u64) -> String {
        let (cert, key) = self.give_with(Ipv4Addr::LOCALHOST.into(), |params| {
            params.serial_number = Some(serial.into());
            params.distinguished_name.push(DnType::CommonName, name);
            params
                .distinguished_name
                .push(DnType::OrganizationName, "Example, Inc.");
        });
        cert + &key
    }

    /// A CRL that revokes this serial number, and expires when `year` begins.
    pub fn crl(&self, revoked: u64, year: i32) -> String {
        self.crl_of([revoked], year)
    }

    /// As [`Authority::crl`], for any number of certificates.
    pub fn crl_of(&self, revoked: impl IntoIterator<Item = u64>, year: i32) -> String {
        let past = date_time_ymd(2001, 1, 1);
        let entry = |serial: u64| rcgen::RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: past,
            reason_code: None,
            invalidity_date: None,
        };
        let params = rcgen::CertificateRevocationListParams {
            this_update: past,
            next_update: date_time_ymd(year, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.into_iter().map(entry).collect(),
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        pem::block("X509 CRL", params.signed_by(&self.0).unwrap().der())
    }

    /// Certificate and key of the proxy at this address.
    pub fn give(&self, address: IpAddr) -> (String, String) {
        self.give_with(address, |_| {})
    }

    /// One certificate for proxies at all these addresses, and its key.
    pub fn give_all(&self, addresses: &[Ipv4Addr]) -> (String, String) {
        let names = addresses.iter().map(|&ip| SanType::IpAddress(ip.into()));
        let names: Vec<SanType> = names.collect();
        self.give_with(addresses[0].into(), |params| {
            params.subject_alt_names = names;
        })
    }

    pub fn give_with(
        &self,
        address: IpAddr,
        adjust: impl FnOnce(&mut CertificateParams),
    ) -> (String, String) {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::IpAddress(address)];
        adjust(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        (certificate.pem(), key.pem())
    }
}

pub fn expired(params: &mut CertificateParams) {
    params.not_before = date_time_ymd(2001, 1, 1);
    params.not_after = date_time_ymd(2002, 1, 1);
}

pub fn only_for_servers(params: &mut CertificateParams) {
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
}

/// Writes certificate, key and authority; their paths.
pub fn write(dir: &Path, (cert, key): &(String, String), ca: &str) -> [PathBuf; 3] {
    let paths = ["cert", "key", "ca"].map(|name| dir.join(format!("{name}.pem")));
    for (path, text) in paths.iter().zip([cert.as_str(), key, ca]) {
        std::fs::write(path, text).unwrap();
    }
    paths
}
