//! Which of several certificates for one name is served.
//!
//! The first valid one is, and one for the very name comes before a wildcard. But a pattern also finds what customers
//! upload, and what an ACME client has got from a staging CA. So a certificate that a pattern has found yields:
//!
//! 1. to a file that the settings name before the pattern, unless the name is a customer's subdomain;
//! 2. to a trusted one, unless it is trusted itself.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use homing_core::Wall;

use super::{CertificateSet, ServerCertificate, best};

/// A valid certificate that clients do not get for one of its names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HiddenCertificate {
    file: Arc<Path>,
    /// The file that clients get instead.
    pub by: Arc<Path>,
    /// The first name for which they do.
    name: String,
    is_less_trusted: bool,
}

impl fmt::Display for HiddenCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = if self.is_less_trusted {
            "is from a CA that this system trusts"
        } else {
            "comes first"
        };
        write!(
            f,
            "certificate {}: for {} it is hidden by {}, which {reason}: remove the one that clients should not get",
            self.file.display(),
            self.name,
            self.by.display()
        )
    }
}

impl CertificateSet {
    /// The one of `rivals` that a client gets for `name`. They must be in the order of [`CertificateSet::named`].
    pub(super) fn winner<'c>(
        &self,
        name: &str,
        rivals: impl Iterator<Item = &'c Arc<ServerCertificate>> + Clone,
        now: Wall,
    ) -> Option<&'c Arc<ServerCertificate>> {
        let mut winner = best(rivals.clone(), now)?;
        let valid = || rivals.clone().filter(|one| one.is_valid(now));
        if self.is_found(winner) {
            let of_site = valid()
                .find(|other| !self.is_found(other) && other.place.source < winner.place.source)
                .filter(|_| !self.survey.site.is_subdomain_of_customer(name));
            winner = of_site
                .or_else(|| valid().find(|other| other.is_trusted()))
                .unwrap_or(winner);
        }
        if winner.lacks_issuer() {
            let complete = valid()
                .find(|other| winner.has_lost_chain_of(other) && self.can_replace(other, winner));
            winner = complete.unwrap_or(winner);
        }
        Some(winner)
    }

    /// The certificate for clients without a known name: the first, or a trusted one if such have all its names.
    pub(super) fn default_certificate(&self, now: Wall) -> Option<&Arc<ServerCertificate>> {
        let preferred = self.preferred.iter().flat_map(|place| self.at(place));
        let first = preferred.chain(self.iter()).next()?;
        let mut winners = first.names().map(|name| {
            let winner = self.winner(name, self.named(name), now);
            winner.filter(|winner| self.yields_to(first, winner))
        });
        let substitute = winners.next().flatten();
        substitute
            .filter(|_| winners.all(|winner| winner.is_some()))
            .or(Some(first))
    }

    /// The valid certificates that others hide, in the order of their files.
    pub fn hidden(&self, now: Wall) -> impl Iterator<Item = HiddenCertificate> {
        self.iter().filter_map(move |one| self.hiding_of(one, now))
    }

    /// What hides `one`. Neither a copy counts, nor another version of its own file.
    pub(super) fn hiding_of(
        &self,
        one: &ServerCertificate,
        now: Wall,
    ) -> Option<HiddenCertificate> {
        if !one.is_contested.load() || !one.is_valid(now) {
            return None;
        }
        one.names().find_map(|name| {
            let rivals = self
                .named(name)
                .filter(|other| self.competes_with(other, one));
            let winner = self.winner(name, rivals, now)?;
            (winner.place.file != one.place.file && !winner.is_copy_of(one)).then(|| {
                HiddenCertificate {
                    file: Arc::clone(&one.place.file),
                    by: Arc::clone(&winner.place.file),
                    name: name.to_owned(),
                    is_less_trusted: self.yields_to(one, winner),
                }
            })
        })
    }

    /// Whether `other` is for the same clients as `one`. A client may understand only one type of key.
    pub(super) fn competes_with(&self, other: &ServerCertificate, one: &ServerCertificate) -> bool {
        other.kind.algorithm() == one.kind.algorithm() || self.yields_to(one, other)
    }

    /// Whether clients that accept `one` can be expected to accept `other`. If not, `other` excuses no defect of `one`.
    pub(super) fn can_replace(&self, other: &ServerCertificate, one: &ServerCertificate) -> bool {
        other.place == one.place
            || (!other.has_unreadable_dates && (self.is_doubtful(one) || !self.is_doubtful(other)))
    }

    /// Whether a pattern has found the file.
    pub(super) fn is_found(&self, one: &ServerCertificate) -> bool {
        self.patterns.get(one.place.source) == Some(&true)
    }

    /// Whether neither the operator nor a trusted CA vouches for the certificate.
    fn is_doubtful(&self, one: &ServerCertificate) -> bool {
        self.is_found(one) && !one.is_trusted()
    }

    fn yields_to(&self, one: &ServerCertificate, other: &ServerCertificate) -> bool {
        self.is_doubtful(one) && other.is_trusted()
    }
}
