//! Keeps the certificate for clients without SNI the same when a pattern finds a file that sorts earlier.

use std::fs;
use std::path::Path;

use homing_os::store::StoredFile;

use crate::certificate_set::{CertificateSet, Place};

/// Most earlier defaults that are remembered.
const MAX_DEFAULTS: usize = 16;

/// The files of the first pattern that have been the default, the oldest first.
pub(crate) struct Defaults {
    places: Vec<Place>,
    /// Where the names are kept for the next process.
    file: Option<StoredFile>,
}

impl Defaults {
    pub fn read(file: Option<StoredFile>) -> Defaults {
        let text: String = file
            .iter()
            .map(StoredFile::path)
            .flat_map(fs::read_to_string)
            .collect();
        let places = text.lines().map(|line| Place {
            source: 0,
            file: Path::new(line).into(),
        });
        Defaults {
            places: places.collect(),
            file,
        }
    }

    /// The oldest default that still has a certificate in `set`.
    pub fn first_in(&self, set: &CertificateSet) -> Option<Place> {
        self.places
            .iter()
            .find(|place| set.at(place).next().is_some())
            .cloned()
    }

    /// Adds the present default, and saves the list if that is new.
    pub fn remember(&mut self, default: &Place) {
        if self.places.iter().any(|place| place.file == default.file) {
            return;
        }
        self.places.truncate(MAX_DEFAULTS - 1);
        self.places.push(Place {
            source: 0,
            ..default.clone()
        });
        let lines = Vec::from_iter(
            self.places
                .iter()
                .map(|place| format!("{}\n", place.file.display())),
        );
        if let Some(file) = &self.file
            && let Err(error) = file.write(lines.concat())
        {
            tracing::warn!("{file}: {error}: a restart may change the default certificate");
        }
    }
}

#[test]
fn the_stored_default_is_read() {
    use homing_os::store::{FileKind, Store};

    let state = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/state/state");
    let defaults = Defaults::read(Some(Store::at(state).file(FileKind::DEFAULT_CERTIFICATES)));
    let file = Path::new("/etc/letsencrypt/live/mail.example.org/fullchain.pem").into();
    assert_eq!(defaults.places, [Place { source: 0, file }]);
}
