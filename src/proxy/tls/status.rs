//! What operators see of the certificates and CRLs for mail clients.

use arc_swap::ArcSwap;
use homing_wire::metrics::Exposition;

use super::certificates::CertificateStatus;
use super::client_authorities::CrlStatus;

/// The results of the last checks of the files, for threads that may not read files.
#[derive(Default)]
pub struct TlsStatus {
    /// The certificates that the proxy presents to clients.
    pub certificates: ArcSwap<CertificateStatus>,
    /// The CRLs for the certificates of clients.
    pub crls: ArcSwap<CrlStatus>,
}

impl TlsStatus {
    pub(crate) fn write_metrics(&self, out: &mut Exposition) {
        let end = self.certificates.load().expires.map(|end| end.0);
        let help = "When the first certificate for mail clients expires, seconds since 1970.";
        out.gauge("homing_mail_certificate_expiry_seconds", help, end);
        let end = self.crls.load().expires.map(|end| end.0);
        let help = "When the first CRL for client certificates expires, seconds since 1970.";
        out.gauge("homing_mail_crl_expiry_seconds", help, end);
    }
}
