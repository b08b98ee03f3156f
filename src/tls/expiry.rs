//! When a certificate chain expires, and from when on its renewal is overdue.

use homing_wire::escape::escape_controls;
use homing_wire::time::Wall;
use rustls::pki_types::CertificateDer;

use crate::chain::CertificateFacts;
use crate::x509::CertificateFields;

/// The longest warning before an expiry, in seconds: time to find who can issue another certificate.
const MAX_NOTICE: u64 = 21 * 86_400;
/// Most certificates of a chain that are read. The peer chooses how many it sends.
const MAX_CHAIN: usize = 16;
/// Most host names that are kept of a certificate. A hoster's may have a hundred.
pub const MAX_NAMES: usize = 3;
/// Most characters of a name or subject.
const MAX_NAME_CHARS: usize = 255;

/// The end of a certificate's validity, or of that of an intermediate which ends earlier. The earliest sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// When peers begin to reject the chain.
    pub expires: Wall,
    /// When warnings begin. See [`renew_by`].
    pub renew_by: Wall,
    /// The certificate's first host names, or its subject if it has none. Safe for a log line.
    pub names: Vec<String>,
    /// The subject of the intermediate that expires before the certificate itself, if one does.
    pub intermediate: Option<String>,
    /// The dates of a certificate of the chain are malformed, so it may expire earlier.
    pub has_unreadable_dates: bool,
}

/// When the renewal of a certificate becomes overdue: 21 days before its end, or in the last quarter of a shorter life.
/// ACME clients renew with a third of the life left, so one that works causes no warning.
pub fn renew_by(certificate: &CertificateFacts) -> Wall {
    let life = certificate.not_after.saturating_sub(certificate.not_before);
    Wall(certificate.not_after - MAX_NOTICE.min(life / 4))
}

impl Expiry {
    /// The expiry of one CA certificate, named by its subject.
    pub fn of_authority(authority: &CertificateFacts) -> Expiry {
        Expiry {
            expires: Wall(authority.not_after),
            renew_by: renew_by(authority),
            names: vec![printable(&authority.subject)],
            has_unreadable_dates: authority.has_unreadable_dates,
            intermediate: None,
        }
    }
}

/// The expiry of a chain, and of the trusted CA at which it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainExpiry {
    /// The first certificate with the intermediates that lead to the CA.
    pub chain: Expiry,
    /// The CA. `None`: no trusted CA has issued the chain, or its first certificate is trusted itself.
    pub authority: Option<Expiry>,
}

impl ChainExpiry {
    /// Follows `chain` from its first certificate to one of the `authorities`. Certificates off that path do not count,
    /// such as an expired cross-signed root. `None`: the first certificate cannot be parsed.
    pub fn of(
        chain: &[CertificateDer<'_>],
        authorities: &[CertificateFacts],
    ) -> Option<ChainExpiry> {
        let (first, rest) = chain.split_first()?;
        let leaf = CertificateFacts::of(first)?;
        let mut intermediates =
            Vec::from_iter(rest.iter().take(MAX_CHAIN).filter_map(CertificateFacts::of));
        intermediates.retain(|certificate| !certificate.is_self_issued());
        let mut expiry = Expiry {
            expires: Wall(leaf.not_after),
            renew_by: renew_by(&leaf),
            names: host_names(first).unwrap_or_else(|| vec![printable(&leaf.subject)]),
            has_unreadable_dates: leaf.has_unreadable_dates,
            intermediate: None,
        };
        let mut last = &leaf;
        for _ in 0..intermediates.len() {
            let (None, Some(issuer)) = (
                issuer_of(last, authorities),
                issuer_of(last, &intermediates),
            ) else {
                break;
            };
            if issuer.not_after < expiry.expires.0 {
                expiry.expires = Wall(issuer.not_after);
                expiry.renew_by = expiry.renew_by.min(renew_by(issuer));
                expiry.intermediate = Some(printable(&issuer.subject));
            }
            expiry.has_unreadable_dates |= issuer.has_unreadable_dates;
            last = issuer;
        }
        let is_trusted_itself = leaf.is_self_issued() && authorities.contains(&leaf);
        let authority = issuer_of(last, authorities).filter(|_| !is_trusted_itself);
        Some(ChainExpiry {
            chain: expiry,
            authority: authority.map(Expiry::of_authority),
        })
    }
}

/// Of a CA that has been renewed, the certificate that expires last.
fn issuer_of<'c>(
    certificate: &CertificateFacts,
    candidates: &'c [CertificateFacts],
) -> Option<&'c CertificateFacts> {
    let issuers = candidates
        .iter()
        .filter(|issuer| certificate.is_issued_by(issuer));
    issuers.max_by_key(|issuer| issuer.known_end())
}

fn host_names(der: &CertificateDer<'_>) -> Option<Vec<String>> {
    let names = CertificateFields::parse(der).ok()?.server_names().ok()?;
    let first = names.iter().take(MAX_NAMES).map(|name| printable(name));
    (!names.is_empty()).then(|| first.collect())
}

fn printable(name: &str) -> String {
    escape_controls(name).chars().take(MAX_NAME_CHARS).collect()
}
