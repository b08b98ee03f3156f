//! Saves what the resolver knows of host names. With their search domains a restart does not search for a name that has
//! vanished, and with their last addresses it needs no DNS.

use homing_os::resolver;
use homing_os::store::{BackgroundWriter, FileKind};
use homing_settings::Config;

/// Returns the text of a file, if it has changed since the call that has set the number.
type ChangedText = fn(&mut u64) -> Option<String>;

/// A file that [`resolver::recall`] or [`resolver::recall_addresses`] reads. A proxy without host names writes none.
pub(super) struct ResolverFile {
    file: BackgroundWriter,
    changed_text: ChangedText,
    /// The file's content. `None`: the file is as the start has found it.
    text: Option<String>,
    seen_changes: u64,
}

impl ResolverFile {
    /// Empty if the process has no directory of its own. The service's one is given only to a mail proxy.
    pub fn all(config: &Config) -> Vec<ResolverFile> {
        let Some(store) = config.state_store().or_else(|| config.mail_store()) else {
            return Vec::new();
        };
        let file = |kind, changed_text: ChangedText| ResolverFile {
            file: BackgroundWriter::new(store.file(kind)),
            changed_text,
            text: None,
            seen_changes: 0,
        };
        vec![
            file(FileKind::SEARCH_DOMAINS, resolver::changed_text),
            file(FileKind::LAST_ADDRESSES, resolver::changed_addresses),
        ]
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
