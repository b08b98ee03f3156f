//! What operators see of the certificates for mail clients. Making it visits them all, but its size is bounded.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use homing_core::Wall;
use homing_core::availability::{CertificateDefect, CertificateWarning};
use homing_tls::expiry::{Expiry, MAX_NAMES};

use super::site_names::site_names;
use super::{CertificateSet, Entry, ServerCertificate, best, date};
use crate::tls::certificate_files::FEW;
use crate::tls::watch::{CertificateInUse, Impact, Purpose};

/// Most certificates that the status lists, beside the site's own. A report to the tier has room for fewer.
const MAX_LISTED: usize = 4096;
/// Most warnings in the status, beside those about the site's own certificates. `homing check` names all.
const MAX_WARNINGS: usize = 256;
/// Most certificates of one name that are compared with each other. Each customer may have a copy of one wildcard.
const MAX_RIVALS: usize = 32;
/// Most certificates of one impact whose coming expiry the log names. A broken ACME client leaves thousands overdue.
const MAX_URGENT: usize = 10;
/// Renewal has stalled if at least this many customers' certificates are overdue. One customer may have an RSA and an
/// ECDSA certificate for two names.
const MIN_STALLED: usize = 5;
/// Renewal has stalled only if one of this many is overdue. With lives of 90 days that leaves two weeks for a repair.
const STALLED_ONE_IN: usize = 10;

/// What the status and the metrics show of the certificates.
#[derive(Debug, Default)]
pub struct CertificateStatus {
    /// When the first of them expires. `None`: there is only the self-signed one.
    pub expires: Option<Wall>,
    /// The worst of what is wrong with them.
    pub warnings: BTreeSet<CertificateWarning>,
    /// The site's own certificates and those that expire first, in the order of expiry.
    pub files: Vec<CertificateInUse>,
    /// How many customers' certificates are overdue. `None`: so few that their own domains may be the cause.
    pub stalled_renewals: Option<usize>,
    /// A file of the site's own whose good certificate only this process still has, and what is wrong with it.
    pub unusable_renewal: Option<(PathBuf, String)>,
    pub(crate) count: usize,
    /// All warnings, also those beyond [`MAX_WARNINGS`].
    pub(crate) warning_count: usize,
    /// The next date of any certificate, at which this status becomes outdated.
    pub(crate) valid_until: Option<Wall>,
}

impl CertificateStatus {
    /// Of each impact the certificate that expires first, and the few whose renewal is due first.
    pub(crate) fn most_urgent(&self) -> Vec<CertificateInUse> {
        let mut urgent = Vec::new();
        for impact in [Impact::Logins, Impact::Customer, Impact::None] {
            let mut files = Vec::from_iter(self.files.iter().filter(|file| file.impact == impact));
            urgent.extend(files.first().copied().cloned());
            files.sort_by_key(|file| file.expiry.renew_by);
            urgent.extend(files.into_iter().take(MAX_URGENT).cloned());
        }
        urgent
    }
}

impl CertificateSet {
    pub(crate) fn status(&self, now: Wall) -> CertificateStatus {
        let site = self.site_names();
        let own = site.iter().flat_map(|name| self.rivals(name));
        let own = Vec::from_iter(
            self.fallbacks
                .first()
                .into_iter()
                .chain(own)
                .take(MAX_LISTED),
        );
        let mut warnings = BTreeSet::new();
        let mut warning_count = 0;
        for warning in self
            .files
            .values()
            .flat_map(|entry| self.warnings_of(entry, now))
            .chain(self.unusable())
        {
            warning_count += 1;
            warnings.insert(warning);
            if warnings.len() > MAX_WARNINGS {
                warnings.pop_last();
            }
        }
        let own_entries = own.iter().filter_map(|one| self.files.get(&one.place));
        warnings.extend(
            own_entries
                .clone()
                .flat_map(|entry| self.warnings_of(entry, now)),
        );
        // If a pattern with many files has chosen the default, that is some customer's.
        let is_site_known = self.preferred.is_none() || self.files.len() <= FEW;
        let unusable_renewal = own_entries
            .filter_map(|entry| entry.unusable_renewal(now))
            .find(|(old, _)| is_site_known && self.is_served(old, now));

        let mut listed = Vec::from_iter(self.iter().map(|one| (one.expires, one)));
        let count = listed.len();
        if count > MAX_LISTED {
            listed.select_nth_unstable_by_key(MAX_LISTED, |(expires, _)| *expires);
            listed.truncate(MAX_LISTED);
            listed.extend(own.iter().map(|one| (one.expires, *one)));
        }
        listed.sort_by_key(|&(expires, one)| (expires, !self.is_default(one), &one.place));
        listed.dedup_by_key(|(_, one)| Arc::as_ptr(one));
        let files = Vec::from_iter(listed.iter().map(|(_, one)| self.in_use(one, &site)));

        let customers = count
            - files
                .iter()
                .filter(|file| file.impact != Impact::Customer)
                .count();
        let overdue = self
            .iter()
            .filter(|one| one.renew_by <= now && self.impact(one, &site) == Impact::Customer)
            .count();
        let has_stalled = overdue >= MIN_STALLED && overdue * STALLED_ONE_IN >= customers;
        let dates = self
            .iter()
            .flat_map(|one| [one.not_before, one.renew_by, one.expires]);
        CertificateStatus {
            expires: self.expires(),
            warnings,
            files,
            stalled_renewals: has_stalled.then_some(overdue),
            unusable_renewal: unusable_renewal
                .map(|(old, why)| (old.place.file.to_path_buf(), why)),
            count,
            warning_count,
            valid_until: dates.filter(|&date| date > now).min(),
        }
    }

    fn rivals<'s>(&'s self, name: &'s str) -> impl Iterator<Item = &'s Arc<ServerCertificate>> {
        self.named(name).take(MAX_RIVALS)
    }

    fn is_default(&self, one: &Arc<ServerCertificate>) -> bool {
        self.fallbacks
            .first()
            .is_some_and(|default| Arc::ptr_eq(default, one))
    }

    fn site_names(&self) -> BTreeSet<&str> {
        let default = Vec::from_iter(self.fallbacks.iter().take(1).flat_map(|one| one.names()));
        site_names(&default, self.iter().flat_map(|one| one.names()))
    }

    /// From when on some server has no certificate that is still valid. `None`: there are none.
    pub(super) fn expires(&self) -> Option<Wall> {
        let mut first = self.iter().map(|one| one.expires).max()?;
        for one in self.iter() {
            if one.expires < first {
                let last_of = |name| {
                    self.rivals(name)
                        .map(|rival| rival.expires)
                        .fold(one.expires, Wall::max)
                };
                first = one.names().map(last_of).fold(first, Wall::min);
            }
        }
        Some(first)
    }

    fn in_use(&self, one: &Arc<ServerCertificate>, site: &BTreeSet<&str>) -> CertificateInUse {
        CertificateInUse {
            purpose: Purpose::Mail,
            impact: self.impact(one, site),
            expiry: Expiry {
                expires: one.expires,
                renew_by: one.renew_by,
                names: one.names().take(MAX_NAMES).map(str::to_owned).collect(),
                intermediate: one.issuers.expiring.clone(),
            },
            file: Some(one.place.file.to_path_buf()),
            servers: Vec::new(),
        }
    }

    /// The default certificate is the site's own, and so is any other for a name in `site`. The rest are customers'.
    fn impact(&self, one: &Arc<ServerCertificate>, site: &BTreeSet<&str>) -> Impact {
        let takes_over = |other: &Arc<ServerCertificate>| {
            other.is_valid(one.expires) && other.kind.algorithm() == one.kind.algorithm()
        };
        if one.names().next().is_some() && one.names().all(|name| self.rivals(name).any(takes_over))
        {
            return Impact::None;
        }
        match self.is_default(one) || one.names().any(|name| site.contains(name)) {
            true => Impact::Logins,
            false => Impact::Customer,
        }
    }

    /// Whether some client gets this certificate, since no other has superseded it.
    fn is_served(&self, one: &Arc<ServerCertificate>, now: Wall) -> bool {
        // A client may understand only one type of key.
        let is_alike =
            |other: &&Arc<ServerCertificate>| other.kind.algorithm() == one.kind.algorithm();
        let of_names = one
            .names()
            .filter_map(|name| best(self.rivals(name).filter(is_alike), now));
        of_names
            .chain(best(self.fallbacks.iter(), now))
            .any(|chosen| Arc::ptr_eq(chosen, one))
    }

    /// The certificates that clients get, whose renewal is overdue, and that are valid `now` but not `later`. The first
    /// to expire comes first.
    pub fn expiring(&self, now: Wall, later: Wall) -> Vec<CertificateInUse> {
        let site = self.site_names();
        let expiring = self.iter().filter(|one| {
            one.renew_by <= now && (now..=later).contains(&one.expires) && self.is_served(one, now)
        });
        let mut files = Vec::from_iter(expiring.map(|one| self.in_use(one, &site)));
        files.sort_by_key(|file| file.expiry.expires);
        files
    }

    /// What is wrong with certificates that clients get, and with renewals.
    pub fn warnings(&self, now: Wall) -> BTreeSet<CertificateWarning> {
        self.files
            .values()
            .flat_map(|entry| self.warnings_of(entry, now))
            .collect()
    }

    fn warnings_of(&self, entry: &Entry, now: Wall) -> Vec<CertificateWarning> {
        let defects = entry
            .certificates()
            .filter_map(|one| Some((one, one.defect(now)?)));
        let renewal = entry.unusable_renewal(now).map(|(old, why)| {
            let until = date(old.expires);
            (old, CertificateDefect::Renewal { why, until })
        });
        defects
            .filter(|(one, _)| self.is_served(one, now))
            .chain(renewal)
            .map(|(one, defect)| CertificateWarning {
                file: one.place.file.display().to_string(),
                defect,
            })
            .collect()
    }

    /// The files that give no certificate at all.
    fn unusable(&self) -> impl Iterator<Item = CertificateWarning> {
        self.files.iter().filter_map(|(place, entry)| {
            let error = entry
                .current
                .as_ref()
                .err()
                .filter(|_| entry.kept.is_none())?;
            Some(CertificateWarning {
                file: place.file.display().to_string(),
                defect: CertificateDefect::Unusable {
                    why: error.to_string(),
                },
            })
        })
    }
}

impl Entry {
    /// A valid certificate that only this process still has, and what is wrong with its file.
    fn unusable_renewal(&self, now: Wall) -> Option<(&Arc<ServerCertificate>, String)> {
        let old = self.kept.as_ref()?;
        let why = match &self.current {
            Err(error) if now < old.expires => error.to_string(),
            Ok(new) if new.is_worse_than(old, now) => new.defect(now)?.to_string(),
            _ => return None,
        };
        Some((old, why))
    }
}
