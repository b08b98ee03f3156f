//! The rules for names, with the file of aliases.

use std::sync::Arc;

use crate::mail::serves_mail;
use crate::{Config, text_file};
use homing_mail::name::{Aliases, Rules};
use homing_os::memory;

use super::error::SetupError;

/// Longest file of aliases: some millions of them.
const MAX_ALIASES: u64 = 256 << 20;

/// Which names are one mailbox.
///
/// # Errors
/// The file of aliases cannot be used: which line is wrong, and what would be right.
pub fn names(settings: &Config) -> Result<Rules, SetupError> {
    let separator = settings.auth_master_user_separator;
    let rules = Rules {
        default_domain: settings.auth_default_domain.clone(),
        master_separator: separator.map(char::from),
        detail_delimiters: settings.recipient_delimiter.clone(),
        translation: settings.auth_username_translation.clone(),
        aliases: Arc::default(),
        refuses_master_logins: !settings.mail_master_logins,
    };
    let Some(file) = settings
        .username_alias_file
        .as_deref()
        .filter(|_| serves_mail(settings))
    else {
        return Ok(rules);
    };
    let fault = |what: String| SetupError::file("username_alias_file", file, what);
    let text = text_file::read(file, MAX_ALIASES);
    let text = text.map_err(|what| SetupError::AliasText(file.into(), what))?;
    memory::check_room(Aliases::memory_for(&text, &rules) as u64)
        .map_err(|shortage| SetupError::AliasText(file.into(), shortage.into()))?;
    let aliases = Aliases::parse(&text, &rules).map_err(|error| fault(error.to_string()))?;
    Ok(Rules {
        aliases: Arc::new(aliases),
        ..rules
    })
}
