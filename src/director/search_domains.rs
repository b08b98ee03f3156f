//! Saves the search domain of each host name, so that a restart does not search for a name that has vanished.

use homing_net::resolver;
use homing_settings::Config;
use homing_settings::mail::serves_mail;

use crate::saved_file::SavedFile;

/// The file that [`resolver::recall`] reads. A proxy without host names writes none.
pub struct SearchDomainsFile {
    file: SavedFile,
    /// `None`: the file is as the start has found it.
    text: Option<String>,
    seen_changes: u64,
}

impl SearchDomainsFile {
    /// `None`: the process has no directory of its own. The service's one is given only to a mail proxy.
    pub fn new(config: &Config) -> Option<SearchDomainsFile> {
        let is_writable = config.state_path.is_some() || serves_mail(config);
        let path = config.full_names_file().filter(|_| is_writable)?;
        Some(SearchDomainsFile {
            file: SavedFile::new(path),
            text: None,
            seen_changes: 0,
        })
    }

    /// Begins a write after a change or a failure. Call it regularly.
    pub fn update(&mut self) {
        if let Some(text) = resolver::changed_text(&mut self.seen_changes) {
            self.text = Some(text);
        }
        if let Some(text) = &self.text {
            self.file.update(text);
        }
    }
}
