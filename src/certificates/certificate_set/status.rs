//! What operators see of the certificates for mail clients. It is made from their survey, and its size is bounded.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use homing_core::Wall;
use homing_core::availability::{CertificateDefect, CertificateWarning};
use homing_tls::expiry::{Expiry, MAX_NAMES};

use super::survey::MAX_LISTED;
use super::{CertificateSet, Entry, HiddenCertificate, ServerCertificate, best, date};
use crate::admission::LeftOut;
use crate::certificate_files::FEW;
use crate::watch::{CertificateInUse, Impact, Purpose};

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
    listed: Vec<Listed>,
    /// How many customers' certificates are overdue. `None`: so few that their own domains may be the cause.
    pub stalled_renewals: Option<usize>,
    /// A file of the site's own whose good certificate only this process still has, and what is wrong with it.
    pub unusable_renewal: Option<(PathBuf, String)>,
    /// The files that do not fit into memory, if there are any.
    pub left_out: Option<LeftOut>,
    pub(crate) count: usize,
    /// All warnings, also those beyond [`MAX_WARNINGS`].
    pub(crate) warning_count: usize,
    /// From the making of this status to the next date of any certificate, or the end of the survey. A clock that is set
    /// back leaves this period too.
    pub(crate) validity: Option<Range<Wall>>,
}

#[derive(Debug)]
struct Listed {
    certificate: Arc<ServerCertificate>,
    impact: Impact,
    hidden: Option<Box<HiddenCertificate>>,
}

impl Listed {
    fn in_use(&self) -> CertificateInUse {
        CertificateInUse {
            hidden: self.hidden.clone(),
            ..in_use(&self.certificate, self.impact)
        }
    }
}

impl CertificateStatus {
    /// The site's own certificates and those that expire first, in the order of expiry.
    pub fn files(&self) -> impl Iterator<Item = CertificateInUse> {
        self.listed.iter().map(Listed::in_use)
    }

    /// Of each impact the certificate that expires first, and the few whose renewal is due first.
    pub(crate) fn most_urgent(&self) -> Vec<CertificateInUse> {
        let mut urgent = Vec::new();
        for impact in [Impact::Logins, Impact::Customer, Impact::None] {
            let mut alike =
                Vec::from_iter(self.listed.iter().filter(|listed| listed.impact == impact));
            urgent.extend(alike.first().map(|listed| listed.in_use()));
            alike.sort_by_key(|listed| listed.certificate.renew_by);
            urgent.extend(alike.into_iter().take(MAX_URGENT).map(Listed::in_use));
        }
        urgent
    }
}

impl CertificateSet {
    /// Needs a survey that holds `now`.
    pub(crate) fn status(&self, now: Wall) -> CertificateStatus {
        let site = self.survey.site.own();
        let own = site.iter().flat_map(|name| self.rivals(name));
        let own = Vec::from_iter(
            self.fallbacks()
                .first()
                .into_iter()
                .chain(own)
                .take(MAX_LISTED),
        );
        let mut warnings = BTreeSet::new();
        let mut warning_count = 0;
        for warning in self
            .survey
            .notable
            .iter()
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

        let earliest = self.survey.earliest.iter().take(MAX_LISTED);
        let mut listed = Vec::from_iter(earliest.chain(own.iter().copied()));
        listed.sort_by_key(|&one| {
            (
                one.expires,
                !self.is_default(one),
                &one.place,
                Arc::as_ptr(one),
            )
        });
        listed.dedup_by_key(|one| Arc::as_ptr(one));
        let listed = Vec::from_iter(listed.iter().map(|one| Listed {
            certificate: Arc::clone(one),
            impact: self.impact(one, &site, now),
            hidden: self.hiding_of(one, now).map(Box::new),
        }));

        let count = self.survey.count;
        let others = listed
            .iter()
            .filter(|listed| listed.impact != Impact::Customer);
        let customers = count - others.count();
        let notable = || self.survey.notable.iter().flat_map(Entry::certificates);
        let overdue = notable()
            .filter(|one| one.renew_by <= now && self.impact(one, &site, now) == Impact::Customer)
            .count();
        let has_stalled = overdue >= MIN_STALLED && overdue * STALLED_ONE_IN >= customers;
        let dates = notable()
            .flat_map(|one| [one.not_before, one.renew_by, one.expires])
            .chain([Wall(self.survey.period.end)]);
        CertificateStatus {
            expires: self.expires(),
            warnings,
            listed,
            stalled_renewals: has_stalled.then_some(overdue),
            unusable_renewal: unusable_renewal
                .map(|(old, why)| (old.place.file.to_path_buf(), why)),
            left_out: None,
            count,
            warning_count,
            validity: dates.filter(|&date| date > now).min().map(|end| now..end),
        }
    }

    fn rivals<'s>(
        &'s self,
        name: &'s str,
    ) -> impl Iterator<Item = &'s Arc<ServerCertificate>> + Clone {
        self.named(name).take(MAX_RIVALS)
    }

    fn is_default(&self, one: &Arc<ServerCertificate>) -> bool {
        self.fallbacks()
            .first()
            .is_some_and(|default| Arc::ptr_eq(default, one))
    }

    /// From when on some server has no certificate that is still valid. `None`: there are none.
    pub(super) fn expires(&self) -> Option<Wall> {
        let last_known = self.survey.earliest.last()?.expires;
        self.first_lapse(self.survey.earliest.iter())
            .filter(|&lapse| lapse <= last_known)
            .or_else(|| self.first_lapse(self.iter()))
            .or_else(|| self.iter().map(|one| one.expires).max())
    }

    /// From when on a name of these certificates has no valid one in the set. `None`: they have no name.
    fn first_lapse<'s>(
        &'s self,
        certificates: impl Iterator<Item = &'s Arc<ServerCertificate>>,
    ) -> Option<Wall> {
        let mut first = None;
        for one in certificates {
            if first.is_none_or(|first| one.expires < first) {
                let last_of = |name| {
                    self.rivals(name)
                        .filter(|rival| self.can_replace(rival, one))
                        .map(|rival| rival.expires)
                        .fold(one.expires, Wall::max)
                };
                first = one.names().map(last_of).chain(first).min();
            }
        }
        first
    }

    /// The default certificate is the site's own, and so is any other for a name in `site`. The rest are customers'.
    fn impact(&self, one: &Arc<ServerCertificate>, site: &BTreeSet<&str>, now: Wall) -> Impact {
        let takes_over = |other: &Arc<ServerCertificate>| {
            // A leftover may have expired before the present certificate began.
            let follows = other.is_valid(one.expires) || other.is_valid(one.expires.max(now));
            follows && self.competes_with(other, one) && self.can_replace(other, one)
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
        let counts = |other: &&Arc<ServerCertificate>| {
            self.competes_with(other, one) && self.can_replace(other, one)
        };
        let of_names = one
            .names()
            .filter_map(|name| self.winner(name, self.rivals(name).filter(counts), now));
        of_names
            .chain(best(self.fallbacks().iter(), now))
            .any(|chosen| Arc::ptr_eq(chosen, one))
    }

    /// The certificates that clients get, whose renewal is overdue, and that are valid `now` but not `later`. The first
    /// to expire comes first.
    pub fn expiring(&self, now: Wall, later: Wall) -> Vec<CertificateInUse> {
        let site = self.survey.site.own();
        let expiring = self.iter().filter(|one| {
            one.renew_by <= now && (now..=later).contains(&one.expires) && self.is_served(one, now)
        });
        let mut files =
            Vec::from_iter(expiring.map(|one| in_use(one, self.impact(one, &site, now))));
        files.sort_by_key(|file| file.expiry.expires);
        files
    }

    /// What is wrong with certificates that clients get, and with renewals.
    pub fn warnings(&self, now: Wall) -> BTreeSet<CertificateWarning> {
        self.files
            .iter()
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
        self.survey.notable.iter().filter_map(|entry| {
            let error = entry.current().err().filter(|_| entry.kept().is_none())?;
            Some(CertificateWarning {
                file: entry.place().file.display().to_string(),
                defect: CertificateDefect::Unusable {
                    why: error.to_string(),
                },
            })
        })
    }
}

fn in_use(one: &ServerCertificate, impact: Impact) -> CertificateInUse {
    CertificateInUse {
        purpose: Purpose::Mail,
        impact,
        expiry: Expiry {
            expires: one.expires,
            renew_by: one.renew_by,
            names: one.names().take(MAX_NAMES).map(str::to_owned).collect(),
            has_unreadable_dates: one.has_unreadable_dates,
            intermediate: one.issuers.expiring.clone(),
        },
        file: Some(one.place.file.to_path_buf()),
        servers: Vec::new(),
        hidden: None,
    }
}

impl Entry {
    /// A valid certificate that only this process still has, and what is wrong with its file.
    fn unusable_renewal(&self, now: Wall) -> Option<(&Arc<ServerCertificate>, String)> {
        let old = self.kept()?;
        let why = match self.current() {
            Err(error) if now < old.expires => error.to_string(),
            Ok(new) if new.is_worse_than(old, now) => new.defect(now)?.to_string(),
            _ => return None,
        };
        Some((old, why))
    }
}
