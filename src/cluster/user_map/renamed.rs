//! For `homing check`: the saved records, read by the rules for names of a configuration that may not be in force yet.

use std::sync::Arc;

use super::{MapFile, UnreadDomains, UserMapError, domains, known_tags};
use crate::state::{UnreadRecords, read_home_records, read_records};
use homing_core::records::RecordKind;
use homing_core::renamed::RenamedMailbox;
use homing_settings::Config;
use homing_settings::files::{SetupError, names};
use homing_user_table::homes::{FormerNames, UserMap};

/// Why the records cannot be compared with the rules.
#[derive(Debug, thiserror::Error)]
pub enum RenamedCheckError {
    /// A file of `state_path` cannot be read.
    #[error(transparent)]
    Records(#[from] UnreadRecords),
    /// The history of domains cannot be read.
    #[error(transparent)]
    Domains(#[from] UnreadDomains),
    /// The alias file cannot be used.
    #[error(transparent)]
    Aliases(#[from] SetupError),
    /// The file of `user_map` cannot be used.
    #[error(transparent)]
    Map(#[from] UserMapError),
}

/// The mailboxes that fail temporarily under this configuration, since their records have former names.
///
/// # Errors
/// See [`RenamedCheckError`].
pub fn renamed_mailboxes(config: &Config) -> Result<Vec<RenamedMailbox>, RenamedCheckError> {
    let Some(store) = config.state_store() else {
        return Ok(Vec::new());
    };
    let records = read_records(&store)?;
    let home_records = Arc::new(read_home_records(&store)?);
    if records.count(RecordKind::Suspension) == 0 && home_records.count() == 0 {
        return Ok(Vec::new());
    }
    let rules = names(config)?;
    let history = domains::continued(domains::read(config)?.as_ref(), &rules);
    let former_names = FormerNames::new(rules, history, &records, &home_records);
    let mut renamed = Vec::from_iter(former_names.all_suspended());
    if config.user_map.is_some() && former_names.has_homes() {
        let mut file = MapFile::of(config)?;
        if let Some(file) = &mut file {
            file.bind_tags(&known_tags(config, None))?;
        }
        let map = file.as_ref().map(|file| file as &dyn UserMap);
        renamed.extend(former_names.all_displaced(map));
    }
    Ok(renamed)
}
