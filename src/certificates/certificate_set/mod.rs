//! The certificates for mail clients: which one a client gets, and what a changed file does to them.
//!
//! | module | what it does |
//! |---|---|
//! | `certificate` | what is kept of one |
//! | `entry` | what one pair of files has given |
//! | `place` | the order of their files |
//! | `name_index` | finds them by a host name |
//! | `precedence` | which of several for one name is served, and which are hidden |
//! | `contests` | finds those that share a name, and has their signatures verified |
//! | `roots` | the CAs that this system trusts |
//! | `survey` | the few that the status and clients without SNI depend on |
//! | `status` | what is wrong with them, and when they expire |
//! | `site_names` | tells the site's own from those of customers |

mod certificate;
mod contests;
mod entry;
mod name_index;
mod place;
mod precedence;
mod roots;
mod site_names;
mod status;
mod survey;

use std::collections::BTreeSet;
use std::sync::Arc;

use homing_core::Wall;
use homing_settings::Certificate;
use homing_tls::skim::KeyKind;

pub(crate) use self::certificate::{ChainJudge, ServerCertificate};
pub(crate) use self::contests::Contests;
use self::entry::Entry;
use self::name_index::NameIndex;
pub(crate) use self::place::Place;
pub use self::precedence::HiddenCertificate;
pub(crate) use self::roots::Roots;
pub use self::status::CertificateStatus;
pub(crate) use self::survey::Survey;
use crate::certificate_files::CertificateFileError;
use crate::certificate_pattern::Pattern;

/// Most certificates of one name that a handshake considers. Each customer may have a copy of one wildcard.
const MAX_CANDIDATES: usize = 256;

/// Formats a time as `2027-01-31 12:00 UTC`.
pub(crate) fn date(time: Wall) -> String {
    homing_tls::certificate_date(time.0)
}

/// All certificates. A change or a choice costs the same however many there are.
#[derive(Clone, Debug, Default)]
pub struct CertificateSet {
    files: BTreeSet<Entry>,
    /// Each list has the preferred certificate first.
    by_name: NameIndex,
    /// The file that comes before all others, whatever its name.
    preferred: Option<Place>,
    survey: Survey,
    /// For each pair of the settings, whether it is a pattern.
    patterns: Vec<bool>,
}

impl CertificateSet {
    /// An empty set for these pairs of the settings.
    pub(crate) fn new(pairs: &[Certificate]) -> CertificateSet {
        let is_pattern = |pair| Pattern::new(pair).is_some();
        CertificateSet {
            patterns: pairs.iter().map(is_pattern).collect(),
            ..CertificateSet::default()
        }
    }

    /// Takes what the files at `place` hold now. Their earlier certificate stays if that is better. Returns the new one.
    pub(crate) fn update(
        &mut self,
        place: Place,
        digest: u64,
        read: Result<ServerCertificate, CertificateFileError>,
        now: Wall,
    ) -> Option<Arc<ServerCertificate>> {
        let before = self.take(&place);
        let old = best(before.iter().flat_map(Entry::certificates), now).cloned();
        let kept = old.filter(|old| {
            read.as_ref()
                .ok()
                .is_none_or(|new| new.is_worse_than(old, now))
        });
        let entry = Entry::new(place, digest, read, kept);
        let added = entry.current().ok().cloned();
        self.insert(entry);
        added
    }

    fn insert(&mut self, entry: Entry) {
        let is_preferred = |place: &Place| self.preferred.as_ref() == Some(place);
        let rank = (!is_preferred(entry.place()), entry.place());
        for one in entry.certificates() {
            for name in one.names() {
                self.by_name.insert(name, one, |other| {
                    (!is_preferred(&other.place), &other.place) <= rank
                });
            }
        }
        self.survey.add(&entry);
        self.files.insert(entry);
    }

    pub(crate) fn remove(&mut self, place: &Place) {
        self.take(place);
    }

    fn take(&mut self, place: &Place) -> Option<Entry> {
        let entry = self.files.take(place)?;
        for one in entry.certificates() {
            for name in one.names() {
                self.by_name.remove(name, one);
            }
        }
        self.survey.remove(&entry, &self.by_name);
        Some(entry)
    }

    /// Puts the certificate at `place` before all others.
    pub(crate) fn prefer(&mut self, place: Option<Place>) {
        let first = self.iter().next().map(|one| &one.place);
        let mut moved = Vec::new();
        if self.preferred.as_ref().or(first) != place.as_ref().or(first) {
            self.survey.outdate();
            let places = [self.preferred.clone(), place.clone()];
            moved.extend(places.iter().flatten().filter_map(|place| self.take(place)));
        }
        self.preferred = place;
        for entry in moved {
            self.insert(entry);
        }
    }

    /// Whether the fallbacks and the status need [`CertificateSet::use_survey`]. Ask after each round of changes.
    pub(crate) fn needs_survey(&self, now: Wall) -> bool {
        self.survey.is_outdated(now)
            || self.default_certificate(now).map(Arc::as_ptr)
                != self.fallbacks().first().map(Arc::as_ptr)
    }

    /// Takes a survey that was made since the last change.
    pub(crate) fn use_survey(&mut self, survey: Survey) {
        self.survey = survey;
    }

    /// The default certificate, and behind it at least one for each other type of key.
    pub(crate) fn fallbacks(&self) -> &[Arc<ServerCertificate>] {
        &self.survey.fallbacks
    }

    /// Whether there is one for a server of this name.
    pub fn is_for(&self, name: &str) -> bool {
        !self.by_name.get(&name.to_lowercase()).is_empty()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.survey.fallbacks.is_empty()
    }

    /// The hash of the files at `place` when they were last read. `None`: they are new.
    pub(crate) fn digest_at(&self, place: &Place) -> Option<u64> {
        self.files.get(place).map(Entry::digest)
    }

    /// All files, also the unusable ones.
    pub(crate) fn places(&self) -> impl ExactSizeIterator<Item = &Place> {
        self.files.iter().map(Entry::place)
    }

    /// The certificate that the files at `place` hold now.
    pub(crate) fn newest_at(&self, place: &Place) -> Option<&Arc<ServerCertificate>> {
        self.files.get(place)?.current().ok()
    }

    /// Why the files at `place` cannot be used.
    pub(crate) fn error_at(&self, place: &Place) -> Option<&CertificateFileError> {
        self.files.get(place)?.current().err()
    }

    /// What is wrong with each pair of files that cannot be used.
    pub fn errors(&self) -> impl Iterator<Item = &CertificateFileError> {
        self.files.iter().filter_map(|entry| entry.current().err())
    }

    /// The certificates that have come from `place`.
    pub(crate) fn at<'s>(
        &'s self,
        place: &Place,
    ) -> impl Iterator<Item = &'s Arc<ServerCertificate>> + use<'s> {
        self.files
            .get(place)
            .into_iter()
            .flat_map(Entry::certificates)
    }

    /// The certificates, in the order of the files.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ServerCertificate>> {
        self.files.iter().flat_map(Entry::certificates)
    }

    /// The certificates for a server, its own before a wildcard's.
    fn named<'s, 'n>(
        &'s self,
        server: &'n str,
    ) -> impl Iterator<Item = &'s Arc<ServerCertificate>> + Clone + use<'s, 'n> {
        let domain = server.find('.').map_or("", |at| &server[at..]);
        let names = [server, domain].into_iter().filter(|name| !name.is_empty());
        names.flat_map(|name| self.by_name.get(name).iter().take(MAX_CANDIDATES))
    }

    /// The one for a client that asks for `server` and understands what `can_sign` says.
    pub(crate) fn choose(
        &self,
        server: Option<&str>,
        can_sign: impl Fn(KeyKind) -> bool,
        now: Wall,
    ) -> Option<&Arc<ServerCertificate>> {
        let server = server.map(str::to_lowercase).unwrap_or_default();
        let has_key = |one: &&Arc<ServerCertificate>| one.key.failure().is_none();
        let is_usable = |one: &&Arc<ServerCertificate>| can_sign(one.kind) && has_key(one);
        self.winner(&server, self.named(&server).filter(is_usable), now)
            .or_else(|| best(self.survey.fallbacks.iter().filter(is_usable), now))
            .or_else(|| self.survey.fallbacks.iter().find(has_key))
    }
}

/// The first that is valid, or else the first.
fn best<'c>(
    all: impl Iterator<Item = &'c Arc<ServerCertificate>>,
    now: Wall,
) -> Option<&'c Arc<ServerCertificate>> {
    let mut all = all.peekable();
    let first = *all.peek()?;
    all.find(|one| one.is_valid(now)).or(Some(first))
}

#[cfg(test)]
mod tests;
