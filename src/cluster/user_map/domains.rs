//! Keeps the [`DomainHistory`] beside `state_path`, so that a start knows the rules under which records were made.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use parking_lot::Mutex;

use homing_mail::name::{DomainHistory, Rules};
use homing_os::store::{FileKind, StoredFile};
use homing_os::{clock, sandbox};
use homing_settings::Config;
use homing_user_table::UserTable;

/// Held while the file is written, so that the latest history is written last.
static SAVING: Mutex<()> = Mutex::new(());

/// The file exists, and cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{file} cannot be read, so former default domains and aliases are unknown: {cause}")]
pub struct UnreadDomains {
    file: StoredFile,
    cause: io::Error,
}

fn file_of(config: &Config) -> Option<StoredFile> {
    Some(config.state_store()?.file(FileKind::DOMAINS))
}

/// `None`: no history has been saved.
pub(super) fn read(config: &Config) -> Result<Option<DomainHistory>, UnreadDomains> {
    let Some(file) = file_of(config).filter(|file| file.path().is_file()) else {
        return Ok(None);
    };
    std::fs::read_to_string(file.path())
        .and_then(|text| DomainHistory::parse(&text).ok_or(ErrorKind::InvalidData.into()))
        .map(Some)
        .map_err(|cause| UnreadDomains { file, cause })
}

/// The history when `rules` come into force now.
pub(super) fn continued(saved: Option<&DomainHistory>, rules: &Rules) -> DomainHistory {
    match saved {
        Some(saved) => saved.continued(rules, clock::wall().0),
        None => DomainHistory::new(rules),
    }
}

fn save(user_table: &UserTable) {
    let _turn = SAVING.lock();
    if let Some(file) = file_of(&user_table.config().current())
        && let Err(error) = file.write(user_table.homes.former_names().history().to_string())
    {
        tracing::warn!("state: the history of domains is not saved in {file}: {error}");
    }
}

/// Gives the user table its first rules for names. It waits for the disk.
pub fn start_name_rules(user_table: &UserTable, rules: &Rules) {
    let saved = read(&user_table.config().current()).unwrap_or_else(|error| {
        tracing::error!("state: {error}");
        None
    });
    let history = continued(saved.as_ref(), rules);
    let is_saved = saved.as_ref() == Some(&history);
    user_table.set_name_rules(rules, history);
    if !is_saved {
        save(user_table);
    }
}

/// Gives the user table the rules of a reload. Another thread saves the history: if the process ends first, the next
/// start finds the same change.
pub fn reload_name_rules(user_table: &Arc<UserTable>, rules: &Rules) {
    let before = user_table.homes.former_names();
    let history = continued(Some(before.history()), rules);
    let is_saved = *before.history() == history;
    user_table.set_name_rules(rules, history);
    let user_table = Arc::clone(user_table);
    if !is_saved
        && let Err(error) = sandbox::spawn_unconfined("names-save", move || save(&user_table))
    {
        tracing::warn!("state: no thread saves the history of domains: {error}");
    }
}
