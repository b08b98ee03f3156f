//! The digest of a map that a reload has refused. A start has no old map to compare with, so it
//! looks here.

use std::path::PathBuf;

use homing_os::kept_file;
use homing_settings::Config;

/// The file beside `state_path`.
pub(super) struct RefusedMap(PathBuf);

fn text(digest: u64) -> String {
    format!("{digest:016x}\n")
}

impl RefusedMap {
    /// `None`: there is no `state_path`.
    pub fn of(config: &Config) -> Option<RefusedMap> {
        let path = config.state_path.as_ref()?;
        Some(RefusedMap(path.with_added_extension("refused-map")))
    }

    pub fn into_path(self) -> PathBuf {
        self.0
    }

    pub fn has(&self, digest: u64) -> bool {
        self.0.is_file()
            && std::fs::read_to_string(&self.0).is_ok_and(|found| found == text(digest))
    }

    pub fn note(&self, digest: u64) {
        if let Err(error) = kept_file::write(&self.0, text(digest).as_bytes(), 0o600) {
            let path = self.0.display();
            tracing::error!(
                "user_map: {path} cannot be written, so a restart would accept the rejected map: {error}"
            );
        }
    }

    /// The map with this digest has been accepted.
    pub fn forget(&self, digest: u64) {
        if self.has(digest)
            && let Err(error) = std::fs::remove_file(&self.0)
        {
            let path = self.0.display();
            tracing::error!(
                "user_map: {path} cannot be removed, so a restart would reject the map: {error}"
            );
        }
    }
}
