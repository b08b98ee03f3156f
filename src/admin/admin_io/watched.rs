//! The certificates that the verdict warns of.

use crate::DaemonHandles;
use homing_api::verdict::{CertificateUse, Watched, WatchedCertificate};
use homing_core::ring::RingView;

/// The default certificate for mail clients.
pub(super) fn gather(daemon: &DaemonHandles, _: Option<&RingView>) -> Watched {
    let status = daemon.mail.tls.certificates.load();
    let default = status
        .files
        .iter()
        .take(1)
        .map(|certificate| WatchedCertificate {
            used_for: CertificateUse::Mail,
            name: certificate.file.display().to_string(),
            renew_by: certificate.expires.0,
            expires: certificate.expires.0,
            defect: None,
        });
    Watched {
        certificates: default.collect(),
        ..Watched::default()
    }
}
