//! Certificate revocation lists: whose they are, which one counts, and what it says.

use std::cmp::Reverse;

use rustls::CertificateError;
use x509_cert::der::oid::db::rfc5280::ID_CE_ISSUING_DISTRIBUTION_POINT;
use x509_cert::ext::pkix::IssuingDistributionPoint;
use x509_cert::ext::pkix::name::DistributionPointName::FullName;
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::certificate::Certificate;
use super::names::CanonicalName;
use super::serials::Serials;
use super::signature::Signed;
use super::{Defect, unix_time};
use crate::x509::CrlFields;

/// A complete CRL of version 2.
#[derive(Debug)]
pub struct Crl {
    /// The distinguished name of its CA, as RFC 4514 writes it.
    pub issuer_text: String,
    /// The CRL's `nextUpdate`, in seconds since 1970.
    pub expires: u64,
    /// The CRL's `thisUpdate`, in seconds since 1970.
    issued: u64,
    issuer: CanonicalName,
    issuer_key_id: Option<Vec<u8>>,
    /// Set if it covers only some certificates of its CA.
    scope: Option<IssuingDistributionPoint>,
    serials: Serials,
    signed: Signed,
    /// The key that has signed it, if that belongs to a CA of the file. This spares handshakes the hash of a long list.
    signer: Option<SubjectPublicKeyInfoOwned>,
}

impl Crl {
    /// Parses a CRL. `None`: it is malformed, of version 1, a delta CRL or an indirect one, or has an unknown critical
    /// extension.
    pub fn parse(bytes: &[u8]) -> Option<Crl> {
        // webpki knows which kinds need more than a list of serial numbers.
        let entries = webpki::BorrowedCertRevocationList::from_der(bytes).ok()?;
        let fields = CrlFields::parse(bytes).ok()?;
        Some(Crl {
            issuer_text: fields.issuer.to_string(),
            expires: fields.next_update,
            issued: fields.this_update,
            issuer: CanonicalName::of(&fields.issuer),
            issuer_key_id: fields.extensions.issuer_key_id().ok()?,
            scope: fields
                .extensions
                .get(ID_CE_ISSUING_DISTRIBUTION_POINT)
                .ok()?,
            serials: Serials::of(&entries)?,
            signed: Signed::parse(bytes, &fields.algorithm).ok()?,
            signer: None,
        })
    }

    /// Whether `ca` has signed it. `None`: it is known to be another CA's, possibly of the same name.
    fn is_signed_by(&self, ca: &Certificate) -> Option<bool> {
        if self.issuer != ca.subject {
            return None;
        }
        if let Some(signer) = &self.signer {
            return (signer == ca.key()).then_some(true);
        }
        if self.signed.is_by(ca.key()) {
            return Some(true);
        }
        match (&self.issuer_key_id, &ca.key_id) {
            (Some(named), Some(id)) if named != id => None,
            _ => Some(false),
        }
    }

    /// Whether the CRL would list this certificate of its CA, were that revoked.
    fn covers(&self, certificate: &Certificate) -> bool {
        let Some(scope) = &self.scope else {
            return true;
        };
        let Some(FullName(own)) = &scope.distribution_point else {
            return false;
        };
        let mut points = certificate.distribution_points.iter();
        let is_named = points.any(|point| match &point.distribution_point {
            Some(FullName(names)) if point.reasons.is_none() && point.crl_issuer.is_none() => {
                names.iter().any(|name| own.contains(name))
            }
            _ => false,
        });
        is_named && self.is_for_kind_of(certificate)
    }

    /// False if it lists only CAs and `certificate` is a user's, or the reverse.
    fn is_for_kind_of(&self, certificate: &Certificate) -> bool {
        self.scope
            .as_ref()
            .is_none_or(|scope| match certificate.is_ca() {
                true => !scope.only_contains_user_certs,
                false => !scope.only_contains_ca_certs,
            })
    }

    /// Whether `ca`, which has signed it, may do so, and whether it is valid now.
    fn check(&self, ca: &Certificate, now: u64) -> Result<(), CertificateError> {
        if !ca.may_sign_crls() {
            return Err(Defect::NotCrlSigner.of(ca));
        }
        if now < self.issued {
            return Err(Defect::CrlNotYetValid(self.issued).of(ca));
        }
        if now >= self.expires {
            return Err(CertificateError::ExpiredRevocationListContext {
                time: unix_time(now),
                next_update: unix_time(self.expires),
            });
        }
        Ok(())
    }

    fn lists(&self, certificate: &Certificate) -> bool {
        self.serials.contains(certificate.fields.serial.as_slice())
    }

    /// Of several CRLs the one with the least rank counts: one that is valid now, and of those the newest.
    fn rank(&self, now: u64) -> (bool, Reverse<u64>) {
        (
            !(self.issued..self.expires).contains(&now),
            Reverse(self.issued),
        )
    }

    /// Whether the CRL is of the same CA as `other`, and covers all that `other` covers.
    fn includes(&self, other: &Crl) -> bool {
        let is_same_key = match (&self.signer, &other.signer) {
            (None, None) => self.issuer_key_id == other.issuer_key_id,
            (own, others) => own == others,
        };
        self.issuer == other.issuer
            && is_same_key
            && (self.scope.is_none() || self.scope == other.scope)
    }
}

/// All CRLs, in the order of their files.
#[derive(Debug)]
pub(super) struct Revocations {
    crls: Vec<Crl>,
    requires_crl: bool,
}

impl Revocations {
    pub fn new(mut crls: Vec<Crl>, cas: &[Certificate], requires_crl: bool) -> Revocations {
        for crl in &mut crls {
            let signer = cas.iter().find(|ca| crl.is_signed_by(ca) == Some(true));
            crl.signer = signer.map(|ca| ca.key().clone());
        }
        Revocations { crls, requires_crl }
    }

    /// The CRLs that no better one replaces, with their indices.
    pub fn in_use(&self, now: u64) -> impl Iterator<Item = (usize, &Crl)> {
        let is_replaced = move |index: usize| {
            let crl = &self.crls[index];
            (0..self.crls.len()).any(|other| {
                let is_better = (self.crls[other].rank(now), other) < (crl.rank(now), index);
                is_better && self.crls[other].includes(crl)
            })
        };
        let indices = (0..self.crls.len()).filter(move |&index| !is_replaced(index));
        indices.map(|index| (index, &self.crls[index]))
    }

    /// Checks each certificate of a chain whose signatures are valid. The client's own is the first.
    pub fn check(&self, chain: &[&Certificate], now: u64) -> Result<(), CertificateError> {
        for (depth, certificate) in chain.iter().enumerate() {
            let is_revoked = match chain.get(depth + 1) {
                Some(ca) => self.is_revoked(certificate, ca, self.requires_crl, now)?,
                // A root can revoke itself. It needs a CRL for that only if it is the whole chain.
                None if certificate.is_root() => self.is_revoked(
                    certificate,
                    certificate,
                    self.requires_crl && depth == 0,
                    now,
                )?,
                None => false,
            };
            match depth {
                _ if !is_revoked => {}
                0 => return Err(CertificateError::Revoked),
                _ => return Err(Defect::Revoked.of(certificate)),
            }
        }
        Ok(())
    }

    fn is_revoked(
        &self,
        certificate: &Certificate,
        ca: &Certificate,
        requires_crl: bool,
        now: u64,
    ) -> Result<bool, CertificateError> {
        let mut own = Vec::new();
        let mut has_foreign = false;
        // One that does not verify competes too. Else an older one would count, and hide the latest revocations.
        let mut covering = Vec::new();
        for crl in &self.crls {
            let Some(is_own) = crl.is_signed_by(ca) else {
                continue;
            };
            match is_own {
                true => own.push(crl),
                false => has_foreign = true,
            }
            if crl.covers(certificate) {
                covering.push((crl, is_own));
            }
        }
        match covering.into_iter().min_by_key(|entry| entry.0.rank(now)) {
            Some((crl, true)) => crl.check(ca, now).map(|()| crl.lists(certificate)),
            Some((_, false)) => Err(Defect::ForeignCrl.of(ca)),
            None if own.is_empty() && has_foreign => Err(Defect::ForeignCrl.of(ca)),
            None if requires_crl => Err(Defect::NoCrl.of(ca)),
            None => is_in_any_partition(certificate, ca, &own, now),
        }
    }
}

/// Whether one of the partitioned `crls` of `ca` lists a certificate that names none of them. Then it is revoked.
///
/// A certificate without distribution points may be in any partition, so one of them must be valid now.
fn is_in_any_partition(
    certificate: &Certificate,
    ca: &Certificate,
    crls: &[&Crl],
    now: u64,
) -> Result<bool, CertificateError> {
    let possible = crls.iter().filter(|crl| crl.is_for_kind_of(certificate));
    if certificate.distribution_points.is_empty()
        && let Some(crl) = possible.min_by_key(|crl| crl.rank(now))
    {
        crl.check(ca, now)?;
    }
    Ok(crls.iter().any(|crl| crl.lists(certificate)))
}
