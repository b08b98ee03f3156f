//! What one pair of files has given.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use super::{Place, ServerCertificate};
use crate::certificate_files::CertificateFileError;

/// Compares as its [`Place`] does, so that a set of entries needs no memory for keys.
#[derive(Clone, Debug)]
pub(super) enum Entry {
    Sound(Arc<ServerCertificate>),
    Faulty(Box<Faulty>),
}

/// Files that are unusable, or worse than they were.
#[derive(Clone, Debug)]
pub(super) struct Faulty {
    place: Place,
    digest: u64,
    current: Result<Arc<ServerCertificate>, CertificateFileError>,
    kept: Option<Arc<ServerCertificate>>,
}

impl Entry {
    pub fn new(
        place: Place,
        digest: u64,
        read: Result<ServerCertificate, CertificateFileError>,
        kept: Option<Arc<ServerCertificate>>,
    ) -> Entry {
        match read {
            Ok(mut one) if kept.is_none() => {
                one.digest = digest;
                Entry::Sound(Arc::new(one))
            }
            read => Entry::Faulty(Box::new(Faulty {
                place,
                digest,
                current: read.map(Arc::new),
                kept,
            })),
        }
    }

    pub fn place(&self) -> &Place {
        match self {
            Entry::Sound(one) => &one.place,
            Entry::Faulty(faulty) => &faulty.place,
        }
    }

    /// The hash of what the files hold now.
    pub fn digest(&self) -> u64 {
        match self {
            Entry::Sound(one) => one.digest,
            Entry::Faulty(faulty) => faulty.digest,
        }
    }

    /// What the files hold now.
    pub fn current(&self) -> Result<&Arc<ServerCertificate>, &CertificateFileError> {
        match self {
            Entry::Sound(one) => Ok(one),
            Entry::Faulty(faulty) => faulty.current.as_ref(),
        }
    }

    /// An earlier certificate that stays in use, since the files are worse now.
    pub fn kept(&self) -> Option<&Arc<ServerCertificate>> {
        match self {
            Entry::Sound(_) => None,
            Entry::Faulty(faulty) => faulty.kept.as_ref(),
        }
    }

    /// Both are served, the preferred one first: the new one may become valid, and the old one will expire.
    pub fn certificates(&self) -> impl Iterator<Item = &Arc<ServerCertificate>> {
        let both = match (self.current().ok(), self.kept()) {
            (Some(new), Some(old)) if new.has_lost_chain_of(old) => [Some(old), Some(new)],
            (new, old) => [new, old],
        };
        both.into_iter().flatten()
    }
}

impl Borrow<Place> for Entry {
    fn borrow(&self) -> &Place {
        self.place()
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Entry) -> Ordering {
        self.place().cmp(other.place())
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Entry) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        self.place() == other.place()
    }
}

impl Eq for Entry {}
