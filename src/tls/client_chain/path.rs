//! Finds the chain from a client's certificate to a trust anchor, and checks all but its revocation.
//!
//! A trust anchor is a CA of the operator's file that is a root, or whose issuer is not in the file. Every other CA of
//! the file is judged like one that the client has sent.

use std::cmp::Reverse;

use rustls::CertificateError;

use super::Defect;
use super::certificate::Certificate;
use super::names::{self, CanonicalName};

/// Most certificates of a chain. Real ones have four at most.
const MAX_CHAIN: usize = 8;
/// Further certificates of a client are ignored. With [`MAX_CHAIN`] this bounds the signatures that a handshake costs.
pub(super) const MAX_SENT: usize = 10;
/// Most comparisons of a name with a constraint, as in webpki. A CA could make a chain that needs millions.
const MAX_COMPARISONS: usize = 250_000;

/// The chain of `own`: that certificate first, the trust anchor last. Each certificate is signed by the next.
///
/// As in OpenSSL, a CA of `trusted` comes before one that the client has `sent`, and no second chain is tried.
/// `malformed`: the subjects of the file's certificates that cannot be parsed.
pub(super) fn find<'a>(
    own: &'a Certificate,
    sent: &'a [Certificate],
    trusted: &'a [Certificate],
    malformed: &[CanonicalName],
    now: u64,
) -> Result<Vec<&'a Certificate>, CertificateError> {
    let mut chain = vec![own];
    let mut is_trusted = own.is_root() && trusted.iter().any(|ca| ca.signed == own.signed);
    while chain.len() <= MAX_CHAIN {
        let last = chain[chain.len() - 1];
        if is_trusted && last.is_root() {
            return Ok(chain);
        }
        let named = candidates(&chain, trusted);
        if let Some(ca) = signer(last, &named, now) {
            is_trusted = true;
            chain.push(ca);
        } else if malformed.contains(&last.issuer) {
            return Err(Defect::MalformedIssuer.of(last));
        } else if is_trusted {
            match unverified_issuer(last, named, now)? {
                Some(ca) => chain.push(ca),
                None => return Ok(chain),
            }
        } else if let Some(ca) = signer(last, &candidates(&chain, sent), now) {
            chain.push(ca);
        } else if named.is_empty() {
            break;
        } else {
            return Err(Defect::BadSignature.of(last));
        }
    }
    Err(CertificateError::UnknownIssuer)
}

/// The CAs that have the name of the last certificate's issuer, and are not in the chain yet.
fn candidates<'a>(chain: &[&Certificate], cas: &'a [Certificate]) -> Vec<&'a Certificate> {
    let last = chain[chain.len() - 1];
    cas.iter()
        .filter(|ca| ca.subject == last.issuer)
        .filter(|ca| chain.iter().all(|known| known.signed != ca.signed))
        .collect()
}

/// The one of `cas` that has signed `certificate`.
fn signer<'a>(
    certificate: &Certificate,
    cas: &[&'a Certificate],
    now: u64,
) -> Option<&'a Certificate> {
    let cas = cas.iter().copied();
    current(cas.filter(|ca| certificate.signed.is_by(ca.key())), now)
}

/// The issuer of a CA of the file whose signature verifies with none of the `named` CAs. `None`: it is a trust anchor.
///
/// The operator vouches for that CA, so it may have a signature that Homing cannot check, such as one with SHA-1. That
/// must not make it a trust anchor, since its issuer may have revoked it.
fn unverified_issuer<'a>(
    certificate: &Certificate,
    mut named: Vec<&'a Certificate>,
    now: u64,
) -> Result<Option<&'a Certificate>, CertificateError> {
    named.retain(|ca| !certificate.names_other_key_than(ca));
    let Some(issuer) = current(named.iter().copied(), now) else {
        return Ok(None);
    };
    let is_ambiguous = named.iter().any(|ca| ca.key() != issuer.key());
    match is_ambiguous || certificate.signed.is_checkable_with(issuer.key()) {
        true => Err(Defect::BadSignature.of(certificate)),
        false => Ok(Some(issuer)),
    }
}

/// Of the certificates of a renewed CA the first that is valid now, else the one that expires last.
fn current<'a>(cas: impl Iterator<Item = &'a Certificate>, now: u64) -> Option<&'a Certificate> {
    cas.min_by_key(|ca| {
        ca.check_dates(now)
            .err()
            .map(|_| Reverse(ca.fields.not_after))
    })
}

/// Checks dates, purposes and constraints of a chain from [`find`], also those of its trust anchor.
pub(super) fn check(chain: &[&Certificate], now: u64) -> Result<(), CertificateError> {
    let own = chain[0];
    own.check_dates(now)
        .map_err(|defect| dated(own, defect, now))?;
    own.check_as_client().map_err(|defect| defect.of(own))?;
    if names::comparisons(chain) > MAX_COMPARISONS {
        return Err(Defect::TooManyNames.of(own));
    }
    for (depth, ca) in chain.iter().enumerate().skip(1) {
        let is_anchor = depth + 1 == chain.len();
        ca.check_dates(now)
            .and_then(|()| ca.check_as_ca(is_anchor))
            .and_then(|()| check_constraints(ca, &chain[..depth]))
            .map_err(|defect| defect.of(ca))?;
    }
    Ok(())
}

/// rustls's own error for the dates of a client's certificate, so that the client gets the alert certificate_expired.
fn dated(own: &Certificate, defect: Defect, now: u64) -> CertificateError {
    let time = super::unix_time(now);
    match defect {
        Defect::Expired(end) => CertificateError::ExpiredContext {
            time,
            not_after: super::unix_time(end),
        },
        Defect::NotYetValid(start) => CertificateError::NotValidYetContext {
            time,
            not_before: super::unix_time(start),
        },
        other => other.of(own),
    }
}

/// `below`: the chain under this CA. Certificates that a CA has issued to itself do not count (RFC 5280, 6.1).
fn check_constraints(ca: &Certificate, below: &[&Certificate]) -> Result<(), Defect> {
    let mut between = below[1..].iter().filter(|lower| !lower.is_self_issued());
    if ca
        .path_length()
        .is_some_and(|most| between.clone().count() as u64 > most)
    {
        return Err(Defect::PathTooLong);
    }
    let Some(constraints) = &ca.name_constraints else {
        return Ok(());
    };
    let is_allowed = names::allows_client(constraints, below[0])
        && between.all(|lower| names::allows(constraints, lower));
    match is_allowed {
        true => Ok(()),
        false => Err(Defect::ExcludedName),
    }
}
