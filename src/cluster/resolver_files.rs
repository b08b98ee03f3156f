//! Saves what the resolver knows of host names. With their search domains a restart does not search for a name that has
//! vanished, and with their last addresses it needs no DNS.

use std::path::PathBuf;

use homing_os::resolver;
use homing_settings::Config;
use homing_settings::mail::serves_mail;

use crate::saved_file::SavedFile;

/// Returns the text of a file, if it has changed since the call that has set the number.
type ChangedText = fn(&mut u64) -> Option<String>;

/// A file that [`resolver::recall`] or [`resolver::recall_addresses`] reads. A proxy without host names writes none.
pub struct ResolverFile {
    file: SavedFile,
    changed_text: ChangedText,
    /// `None`: the file is as the start has found it.
    text: Option<String>,
    seen_changes: u64,
}

impl ResolverFile {
    /// Empty if the process has no directory of its own. The service's one is given only to a mail proxy.
    pub fn all(config: &Config) -> Vec<ResolverFile> {
        let is_writable = config.state_path.is_some() || serves_mail(config);
        let files: [(Option<PathBuf>, ChangedText); 2] = [
            (config.full_names_file(), resolver::changed_text),
            (config.last_addresses_file(), resolver::changed_addresses),
        ];
        let file = |(path, changed_text): (Option<PathBuf>, _)| {
            Some(ResolverFile {
                file: SavedFile::new(path.filter(|_| is_writable)?),
                changed_text,
                text: None,
                seen_changes: 0,
            })
        };
        files.into_iter().filter_map(file).collect()
    }

    /// Begins a write after a change or a failure. Call it regularly.
    pub fn update(&mut self) {
        if let Some(text) = (self.changed_text)(&mut self.seen_changes) {
            self.text = Some(text);
        }
        if let Some(text) = &self.text {
            self.file.update(text);
        }
    }
}
