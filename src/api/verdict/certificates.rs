//! The rules for certificates.

use super::document::Answer;
use super::evidence::TierEvidence;
use super::symptom::{Place, Symptom};
use super::watched::{CertificateUse, WatchedCertificate};
use homing_core::findings;
use homing_wire::words::Utc;

impl WatchedCertificate {
    /// Whether the certificate should have been renewed by `now`, in seconds since 1970.
    pub fn is_due(&self, now: u64) -> bool {
        now >= self.renew_by
    }

    /// Whether a peer that verifies the certificate rejects it at `now`.
    pub(super) fn is_invalid(&self, now: u64) -> bool {
        self.defect.is_some() || self.expires < now
    }
}

/// The certificates that are invalid or expire soon.
pub(super) fn symptoms(tier: &TierEvidence) -> Vec<Symptom<'_>> {
    let mut found = Vec::new();
    for (proxy, evidence) in &tier.proxies {
        let certificates = evidence.watched.certificates.iter();
        let accepts_clients = evidence.accepts_clients();
        found.extend(
            certificates
                .filter_map(|certificate| symptom(certificate, proxy, accepts_clients, tier.now)),
        );
    }
    found
}

/// A client that rejects a certificate looks like a stranger who aborts a handshake, so the certificate itself is the
/// evidence. Any other invalid certificate shows in checks and logins if it does harm.
fn symptom<'a>(
    certificate: &WatchedCertificate,
    proxy: &'a str,
    accepts_clients: bool,
    now: u64,
) -> Option<Symptom<'a>> {
    let WatchedCertificate {
        used_for,
        name,
        expires,
        defect,
        ..
    } = certificate;
    let is_invalid = certificate.is_invalid(now);
    let answer = match used_for {
        _ if !is_invalid && !certificate.is_due(now) => return None,
        CertificateUse::Customer
        | CertificateUse::Backend {
            is_verified: false, ..
        } => Answer::Yes,
        CertificateUse::Mail if is_invalid && accepts_clients => Answer::No,
        _ => Answer::AtRisk,
    };
    let place = match used_for {
        CertificateUse::Backend { backend, .. } => Place::Backend(*backend),
        _ => Place::Proxy(proxy),
    };
    let mut statement = match defect {
        _ if *expires < now => findings::certificate_expired(name, Utc(*expires)),
        Some(defect) => findings::certificate_invalid(name, defect),
        None => findings::certificate_expires(name, Utc(*expires)),
    };
    // The list of certificates lacks files that cannot be loaded.
    if *used_for == CertificateUse::Customer && defect.is_some() {
        "homing check".clone_into(&mut statement.next_command);
    }
    Some(Symptom {
        since: (*expires < now).then_some(*expires),
        ..Symptom::new(place, statement.at_most(answer))
    })
}
