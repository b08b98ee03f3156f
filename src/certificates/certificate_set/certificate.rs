//! What is kept in memory of one certificate.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use crossbeam::atomic::AtomicCell;
use homing_core::Wall;
use homing_core::availability::CertificateDefect;
use homing_os::random;
use homing_tls::chain::{CertificateFacts, Chain, NEVER};
use homing_tls::expiry::renew_by;
use homing_tls::skim::{KeyKind, Outline};
use rustls::sign::CertifiedKey;

use super::{Place, Roots, date};
use crate::keys::Key;

/// Keyed, so that no customer can make a file pass for the copy of another.
static FINGERPRINTS: LazyLock<ahash::RandomState> =
    LazyLock::new(|| ahash::RandomState::with_seed(random::seed() as usize));

/// Whether a chain leads to a root of this system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    None,
    /// The names of the issuers say so. That counts until a contest has the signatures verified.
    Claimed,
    Verified,
}

/// A certificate with its key.
#[derive(Debug)]
pub(crate) struct ServerCertificate {
    pub place: Place,
    pub key: Key,
    pub kind: KeyKind,
    /// When the certificate or one of its intermediates expires.
    pub expires: Wall,
    pub(super) renew_by: Wall,
    pub(super) not_before: Wall,
    pub(super) has_unreadable_dates: bool,
    pub(super) issuers: Arc<Issuers>,
    /// The hash of the files, once the certificate is in a set.
    pub(super) digest: u64,
    pub(super) trust: AtomicCell<Trust>,
    /// Another certificate has been found for one of the names.
    pub(super) is_contested: AtomicCell<bool>,
    fingerprint: u32,
    names: Box<str>,
}

/// What a chain has above its first certificate. Certificates of one CA share this.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Issuers {
    /// The intermediate, if that expires first.
    pub expiring: Option<String>,
    intermediates: Vec<String>,
    missing: Option<CertificateDefect>,
}

impl ServerCertificate {
    /// The servers that the certificate is for, in lower case.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.split_terminator(' ')
    }

    pub(super) fn is_valid(&self, now: Wall) -> bool {
        self.not_before <= now && now < self.expires
    }

    pub(super) fn is_trusted(&self) -> bool {
        self.trust.load() != Trust::None
    }

    /// Whether the two files have the same chain, as when the settings name a file that a pattern finds too.
    pub(super) fn is_copy_of(&self, other: &ServerCertificate) -> bool {
        self.fingerprint == other.fingerprint && self.names == other.names
    }

    pub(super) fn lacks_issuer(&self) -> bool {
        self.issuers.missing.is_some()
    }

    pub(super) fn defect(&self, now: Wall) -> Option<CertificateDefect> {
        if self.expires <= now {
            return Some(CertificateDefect::Expired {
                on: date(self.expires),
                issuer: self.issuers.expiring.clone(),
            });
        }
        if now < self.not_before {
            let from = date(self.not_before);
            return Some(CertificateDefect::NotYetValid { from });
        }
        let undated = self
            .has_unreadable_dates
            .then_some(CertificateDefect::UnreadableDates);
        undated.or_else(|| self.issuers.missing.clone())
    }

    /// Whether this certificate must not replace `old`.
    pub(super) fn is_worse_than(&self, old: &ServerCertificate, now: Wall) -> bool {
        old.is_valid(now) && (!self.is_valid(now) || self.has_lost_chain_of(old))
    }

    /// An issuer that may be a private root is no reason to keep the old one: its key may be compromised.
    pub(super) fn has_lost_chain_of(&self, old: &ServerCertificate) -> bool {
        let Some(CertificateDefect::MissingIssuer { issuer, is_certain }) = &self.issuers.missing
        else {
            return false;
        };
        old.issuers
            .intermediates
            .iter()
            .any(|subject| *is_certain || subject == issuer)
    }
}

/// Judges chains by the CAs that this system trusts. Make one for each round of changes: it reads those only once.
pub(crate) struct ChainJudge {
    roots: LazyCell<Roots>,
    known: BTreeSet<Arc<Issuers>>,
}

impl Default for ChainJudge {
    fn default() -> ChainJudge {
        ChainJudge::trusting(Roots::of_system)
    }
}

impl ChainJudge {
    /// `roots` is called when the first chain needs them.
    pub fn trusting(roots: fn() -> Roots) -> ChainJudge {
        ChainJudge {
            roots: LazyCell::new(roots),
            known: BTreeSet::new(),
        }
    }

    /// A certificate whose key stays in memory.
    pub fn resident(&mut self, place: &Place, chain: Chain) -> ServerCertificate {
        self.certificate(
            place,
            Outline::from(&chain),
            Key::Resident(Arc::new(chain.key)),
        )
    }

    pub fn certificate(&mut self, place: &Place, outline: Outline, key: Key) -> ServerCertificate {
        let Outline { kind, names, path } = outline;
        // Clients need no cross-signed copy of a root that they have, and nothing above it.
        let above = path.iter().skip(1);
        let above =
            above.take_while(|ca| !ca.is_self_issued() && !self.roots.contains(&ca.subject));
        let needed = Vec::from_iter(path.first().into_iter().chain(above));
        let has_root = needed.len() < path.len();
        let expiring = needed
            .iter()
            .enumerate()
            .min_by_key(|(_, facts)| facts.not_after);
        let issuers = Issuers {
            expiring: expiring
                .and_then(|(index, facts)| (index > 0).then(|| facts.subject.clone())),
            intermediates: needed.iter().skip(1).map(|ca| ca.subject.clone()).collect(),
            missing: self.missing_issuer(&path).filter(|_| !has_root),
        };
        let issuers = self.known.get(&issuers).cloned().unwrap_or_else(|| {
            let issuers = Arc::new(issuers);
            self.known.insert(Arc::clone(&issuers));
            issuers
        });
        let names_root = needed
            .last()
            .is_some_and(|last| !last.is_self_issued() && self.roots.contains(&last.issuer));
        ServerCertificate {
            place: place.clone(),
            key,
            kind,
            expires: expiring.map_or(Wall(NEVER), |(_, first)| Wall(first.not_after)),
            renew_by: expiring.map_or(Wall(NEVER), |(_, first)| renew_by(first)),
            not_before: Wall(
                needed
                    .iter()
                    .map(|facts| facts.not_before)
                    .max()
                    .unwrap_or(0),
            ),
            has_unreadable_dates: needed.is_empty()
                || needed.iter().any(|facts| facts.has_unreadable_dates),
            issuers,
            digest: 0,
            trust: AtomicCell::new(if names_root {
                Trust::Claimed
            } else {
                Trust::None
            }),
            is_contested: AtomicCell::new(false),
            fingerprint: FINGERPRINTS.hash_one(&path) as u32,
            names: names.into(),
        }
    }

    /// Decides by its signatures whether `one` is trusted. `served` is `None` if its key cannot be loaded.
    pub(super) fn verify(&self, one: &ServerCertificate, served: Option<&CertifiedKey>) {
        // Each handshake compares the dates itself, so the result must hold for the whole validity.
        let last_second = Wall(one.expires.0.saturating_sub(1));
        let is_accepted = served.is_some_and(|key| self.roots.accept(&key.cert, last_second));
        one.trust.store(if is_accepted {
            Trust::Verified
        } else {
            Trust::None
        });
    }

    /// Only this system's roots are known here, so a private chain with an intermediate counts as complete.
    fn missing_issuer(&self, path: &[Arc<CertificateFacts>]) -> Option<CertificateDefect> {
        let last = path.last().filter(|last| !last.is_self_issued())?;
        let is_public = last.names_issuer_url;
        let is_missing = (path.len() == 1 || is_public) && !self.roots.contains(&last.issuer);
        is_missing.then(|| CertificateDefect::MissingIssuer {
            issuer: last.issuer.clone(),
            // An intermediate's issuer may be a root that this system lacks.
            is_certain: is_public && path.len() == 1,
        })
    }
}
