//! The certificates for mail clients: which one a client gets, and what a changed file does to them.
//!
//! | module | what it does |
//! |---|---|
//! | `certificate` | what is kept of one |
//! | `place` | the order of their files |
//! | `name_index` | finds them by a host name |
//! | `status` | what is wrong with them, and when they expire |
//! | `site_names` | tells the site's own from those of customers |

mod certificate;
mod name_index;
mod place;
mod site_names;
mod status;

use std::collections::BTreeMap;
use std::sync::Arc;

use homing_core::Wall;
use homing_tls::skim::KeyKind;

pub(crate) use self::certificate::{ChainJudge, ServerCertificate};
use self::name_index::NameIndex;
pub(crate) use self::place::Place;
pub use self::status::CertificateStatus;
use crate::tls::certificate_files::CertificateFileError;

/// Certificates of each type of key that stand by for clients without a known server name.
const FALLBACKS_OF_KIND: usize = 8;
/// Most certificates of one name that a handshake considers. Each customer may have a copy of one wildcard.
const MAX_CANDIDATES: usize = 256;

/// Formats a time as `2027-01-31 12:00 UTC`.
pub(crate) fn date(time: Wall) -> String {
    homing_tls::certificate_date(time.0)
}

/// All certificates. A change or a choice costs the same however many there are.
#[derive(Clone, Debug, Default)]
pub struct CertificateSet {
    files: BTreeMap<Place, Entry>,
    /// Each list has the preferred certificate first.
    by_name: NameIndex,
    /// The file that comes before all others, whatever its name.
    preferred: Option<Place>,
    /// For clients that ask for no server, or for an unknown one. The default is the first.
    fallbacks: Vec<Arc<ServerCertificate>>,
}

/// What one pair of files has given.
#[derive(Clone, Debug)]
struct Entry {
    /// The hash of what the files hold now.
    digest: u64,
    current: Result<Arc<ServerCertificate>, Box<CertificateFileError>>,
    /// An earlier certificate that stays in use, since the files are worse now.
    kept: Option<Arc<ServerCertificate>>,
}

impl Entry {
    /// Both are served, the preferred one first: the new one may become valid, and the old one will expire.
    fn certificates(&self) -> impl Iterator<Item = &Arc<ServerCertificate>> {
        let both = match (self.current.as_ref().ok(), self.kept.as_ref()) {
            (Some(new), Some(old)) if new.has_lost_chain_of(old) => [Some(old), Some(new)],
            (new, old) => [new, old],
        };
        both.into_iter().flatten()
    }
}

impl CertificateSet {
    /// Takes what the files at `place` hold now. Their earlier certificate stays if that is better.
    pub(crate) fn update(
        &mut self,
        place: Place,
        digest: u64,
        read: Result<ServerCertificate, CertificateFileError>,
        now: Wall,
    ) {
        let old = best(self.at(&place), now).cloned();
        let kept = old.filter(|old| {
            read.as_ref()
                .ok()
                .is_none_or(|new| new.is_worse_than(old, now))
        });
        self.remove(&place);
        let current = read.map(Arc::new).map_err(Box::new);
        self.insert(
            place,
            Entry {
                digest,
                current,
                kept,
            },
        );
    }

    fn insert(&mut self, place: Place, entry: Entry) {
        let is_preferred = |place: &Place| self.preferred.as_ref() == Some(place);
        let rank = (!is_preferred(&place), &place);
        for one in entry.certificates() {
            for name in one.names() {
                self.by_name.edit(name, |list| {
                    let index = list.partition_point(|other| {
                        (!is_preferred(&other.place), &other.place) <= rank
                    });
                    list.insert(index, Arc::clone(one));
                });
            }
        }
        self.files.insert(place, entry);
    }

    pub(crate) fn remove(&mut self, place: &Place) {
        let entry = self.files.remove(place);
        for one in entry.iter().flat_map(Entry::certificates) {
            for name in one.names() {
                self.by_name
                    .edit(name, |list| list.retain(|other| !Arc::ptr_eq(other, one)));
            }
        }
    }

    /// Puts the certificate at `place` before all others.
    pub(crate) fn prefer(&mut self, place: Option<Place>) {
        let moved = [self.preferred.clone(), place.clone()]
            .into_iter()
            .flatten();
        let mut entries = Vec::new();
        for place in moved {
            entries.extend(
                self.files
                    .get(&place)
                    .map(|entry| (place.clone(), entry.clone())),
            );
            self.remove(&place);
        }
        self.preferred = place;
        for (place, entry) in entries {
            self.insert(place, entry);
        }
    }

    /// Of each type of key the first certificate, and the next few that have not expired. Visits all certificates, and
    /// so is apart from [`CertificateSet::use_fallbacks`], which locks handshakes out.
    pub(crate) fn find_fallbacks(&self, now: Wall) -> Vec<Arc<ServerCertificate>> {
        let mut counts = BTreeMap::<KeyKind, usize>::new();
        let preferred = self.preferred.iter().flat_map(|place| self.at(place));
        let fallbacks = preferred.chain(self.iter()).filter(|one| {
            let count = counts.entry(one.kind).or_default();
            let is_wanted = *count == 0 || (*count < FALLBACKS_OF_KIND && now < one.expires);
            *count += usize::from(is_wanted);
            is_wanted
        });
        fallbacks.cloned().collect()
    }

    /// Completes a round of changes with the result of [`CertificateSet::find_fallbacks`].
    pub(crate) fn use_fallbacks(&mut self, fallbacks: Vec<Arc<ServerCertificate>>) {
        self.fallbacks = fallbacks;
    }

    /// The default certificate, and behind it at least one for each other type of key.
    pub(crate) fn fallbacks(&self) -> &[Arc<ServerCertificate>] {
        &self.fallbacks
    }

    /// Whether there is one for a server of this name.
    pub fn is_for(&self, name: &str) -> bool {
        !self.by_name.get(&name.to_lowercase()).is_empty()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.fallbacks.is_empty()
    }

    /// Whether the files at `place` held the same when they were last read.
    pub(crate) fn has_digest(&self, place: &Place, digest: u64) -> bool {
        self.files
            .get(place)
            .is_some_and(|entry| entry.digest == digest)
    }

    /// All files, also the unusable ones.
    pub(crate) fn places(&self) -> impl ExactSizeIterator<Item = &Place> {
        self.files.keys()
    }

    /// The certificate that the files at `place` hold now.
    pub(crate) fn newest_at(&self, place: &Place) -> Option<&Arc<ServerCertificate>> {
        self.files.get(place)?.current.as_ref().ok()
    }

    /// Why the files at `place` cannot be used.
    pub(crate) fn error_at(&self, place: &Place) -> Option<&CertificateFileError> {
        self.files
            .get(place)?
            .current
            .as_ref()
            .err()
            .map(Box::as_ref)
    }

    /// What is wrong with each pair of files that cannot be used.
    pub fn errors(&self) -> impl Iterator<Item = &CertificateFileError> {
        self.files
            .values()
            .filter_map(|entry| entry.current.as_ref().err().map(Box::as_ref))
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
        self.files.values().flat_map(Entry::certificates)
    }

    /// The certificates for a server, its own before a wildcard's.
    fn named<'s, 'n>(
        &'s self,
        server: &'n str,
    ) -> impl Iterator<Item = &'s Arc<ServerCertificate>> + use<'s, 'n> {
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
        best(self.named(&server).filter(is_usable), now)
            .or_else(|| best(self.fallbacks.iter().filter(is_usable), now))
            .or_else(|| self.fallbacks.iter().find(has_key))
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
