//! The digest of a map that a reload has refused. A start has no old map to compare with, so it
//! looks here.

use std::path::PathBuf;

use homing_os::store::{FileKind, StoredFile};
use homing_settings::Config;

/// The file beside `state_path`.
pub(super) struct RefusedMap(StoredFile);

fn text(digest: u64) -> String {
    format!("{digest:016x}\n")
}

impl RefusedMap {
    /// The file that records a refused map. `None`: there is no `state_path`.
    pub fn of(config: &Config) -> Option<RefusedMap> {
        let store = config.state_store()?;
        Some(RefusedMap(store.file(FileKind::REFUSED_MAP)))
    }

    pub fn into_path(self) -> PathBuf {
        self.0.path().to_owned()
    }

    pub fn has(&self, digest: u64) -> bool {
        let path = self.0.path();
        path.is_file() && std::fs::read_to_string(path).is_ok_and(|found| found == text(digest))
    }

    pub fn note(&self, digest: u64) {
        if let Err(error) = self.0.write(text(digest)) {
            let path = &self.0;
            tracing::error!(
                "user_map: {path} cannot be written, so a restart would accept the rejected map: {error}"
            );
        }
    }

    /// The map with this digest has been accepted.
    pub fn forget(&self, digest: u64) {
        if self.has(digest)
            && let Err(error) = self.0.remove()
        {
            let path = &self.0;
            tracing::error!(
                "user_map: {path} cannot be removed, so a restart would reject the map: {error}"
            );
        }
    }
}
