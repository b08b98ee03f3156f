//! The few certificates that the status and clients without SNI depend on.
//!
//! Finding them visits all. After that each change amends the survey, so a renewal costs the same however many there
//! are. A new survey is due after a day, after about a thousand renewals, and when a fallback changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use homing_core::Wall;
use homing_tls::skim::KeyKind;

use super::site_names::SiteNames;
use super::{CertificateSet, Entry, NameIndex, ServerCertificate};

/// Most certificates that the status lists, beside the site's own. A report to the tier has room for fewer.
pub(super) const MAX_LISTED: usize = 4096;
/// The surplus takes the places of listed certificates that are renewed.
const MAX_EARLIEST: usize = MAX_LISTED + 1024;
/// Certificates of each type of key that stand by for clients without a known server name.
const FALLBACKS_OF_KIND: usize = 8;
/// Seconds for which a survey looks ahead.
const LIFETIME: u64 = 24 * 3600;

/// An extract of a [`CertificateSet`]. Only the fallbacks may be used while it is outdated.
#[derive(Clone, Debug, Default)]
pub(crate) struct Survey {
    /// For clients that ask for no server, or for an unknown one. The default is the first.
    pub(super) fallbacks: Vec<Arc<ServerCertificate>>,
    /// The certificates that expire first, in that order.
    pub(super) earliest: Vec<Arc<ServerCertificate>>,
    /// The files that are faulty, or have a defect or become overdue within `period`.
    pub(super) notable: BTreeSet<Entry>,
    pub(super) site: SiteNames,
    /// All certificates of the set.
    pub(super) count: usize,
    /// The seconds since 1970 for which the survey holds. Empty after a change that it cannot follow.
    pub(super) period: Range<u64>,
}

impl Survey {
    /// Visits all certificates, and so is apart from [`CertificateSet::use_survey`], which locks handshakes out.
    pub fn of(set: &CertificateSet, now: Wall) -> Survey {
        let fallbacks = find_fallbacks(set, now);
        let ends = fallbacks
            .iter()
            .map(|one| one.expires.0)
            .filter(|&end| end > now.0);
        let mut survey = Survey {
            period: now.0..ends.fold(now.0 + LIFETIME, u64::min),
            site: SiteNames::around(fallbacks.iter().take(1).flat_map(|one| one.names())),
            fallbacks,
            ..Survey::default()
        };
        let mut earliest = Vec::with_capacity(set.files.len());
        for entry in &set.files {
            survey.note(entry);
            for one in entry.certificates() {
                earliest.push(((one.expires, earliest.len()), one));
            }
        }
        survey.count = earliest.len();
        if earliest.len() > MAX_EARLIEST {
            earliest.select_nth_unstable_by_key(MAX_EARLIEST, |(rank, _)| *rank);
            earliest.truncate(MAX_EARLIEST);
        }
        earliest.sort_unstable_by_key(|(rank, _)| *rank);
        survey.earliest = earliest.iter().map(|(_, one)| Arc::clone(one)).collect();
        survey
    }

    pub(super) fn is_outdated(&self, now: Wall) -> bool {
        !self.period.contains(&now.0)
            || self.earliest.len() < self.count.min(MAX_LISTED)
            || self.site.is_outdated()
    }

    pub(super) fn outdate(&mut self) {
        self.period = Range::default();
    }

    /// Follows an entry that the set gains.
    pub(super) fn add(&mut self, entry: &Entry) {
        if self.period.is_empty() || entry.certificates().any(|one| self.may_be_fallback(one)) {
            return self.outdate();
        }
        self.note(entry);
        for one in entry.certificates() {
            let rank = (one.expires, &one.place);
            let index = self
                .earliest
                .partition_point(|other| (other.expires, &other.place) <= rank);
            // Behind the last one, others of the set may come first.
            if index < self.earliest.len() || index == self.count {
                self.earliest.insert(index, Arc::clone(one));
                self.earliest.truncate(MAX_EARLIEST);
            }
            self.count += 1;
        }
    }

    /// Follows an entry that the set has lost. `remaining`: the names of all others.
    pub(super) fn remove(&mut self, entry: &Entry, remaining: &NameIndex) {
        if self.period.is_empty() || self.fallbacks.iter().any(|one| one.place == *entry.place()) {
            return self.outdate();
        }
        self.notable.remove(entry);
        for one in entry.certificates() {
            self.earliest.retain(|other| !Arc::ptr_eq(other, one));
            self.count -= 1;
            for name in one.names().filter(|name| remaining.get(name).is_empty()) {
                self.site.remove(name);
            }
        }
    }

    fn note(&mut self, entry: &Entry) {
        let is_quiet = matches!(entry, Entry::Sound(one)
            if one.renew_by.min(one.expires).0 >= self.period.end && one.defect(Wall(self.period.start)).is_none());
        if !is_quiet {
            self.notable.insert(entry.clone());
        }
        for name in entry.certificates().flat_map(|one| one.names()) {
            self.site.add(name);
        }
    }

    fn may_be_fallback(&self, one: &ServerCertificate) -> bool {
        let mut alike = self.fallbacks.iter().filter(|other| other.kind == one.kind);
        alike
            .nth(FALLBACKS_OF_KIND - 1)
            .is_none_or(|last| one.place <= last.place)
    }
}

/// Of each type of key the first certificate, and the next few that have not expired.
fn find_fallbacks(set: &CertificateSet, now: Wall) -> Vec<Arc<ServerCertificate>> {
    let mut counts = BTreeMap::<KeyKind, usize>::new();
    let preferred = set.preferred.iter().flat_map(|place| set.at(place));
    let default = set.default_certificate(now);
    let others = preferred
        .chain(set.iter())
        .filter(|&one| default.is_none_or(|default| !Arc::ptr_eq(one, default)));
    let fallbacks = default.into_iter().chain(others).filter(|one| {
        let count = counts.entry(one.kind).or_default();
        let is_wanted = *count == 0 || (*count < FALLBACKS_OF_KIND && now < one.expires);
        *count += usize::from(is_wanted);
        is_wanted
    });
    fallbacks.cloned().collect()
}
