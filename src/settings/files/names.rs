//! The rules for names, with the file of aliases.

use std::sync::Arc;

use crate::mail::serves_mail;
use crate::{Config, text_file};
use homing_mail::name::{Aliases, Rules};
use homing_os::memory;

use super::error::SetupError;

/// Longest file of aliases: some millions of them.
const MAX_ALIASES: u64 = 256 << 20;
/// What Dovecot's manual and nearly all sites have between a user and a master user.
const USUAL_SEPARATOR: char = '*';

/// Which names are one mailbox.
///
/// # Errors
/// The file of aliases cannot be used: which line is wrong, and what would be right.
pub fn names(settings: &Config) -> Result<Rules, SetupError> {
    let is_separator_assumed = !settings.has_master_user_separator;
    let separator = settings.auth_master_user_separator.map(char::from);
    let rules = Rules {
        default_domain: settings.auth_default_domain.clone(),
        master_separator: separator.or(is_separator_assumed.then_some(USUAL_SEPARATOR)),
        is_separator_assumed,
        detail_delimiters: settings.recipient_delimiter.clone(),
        translation: settings.auth_username_translation.clone(),
        aliases: Arc::default(),
        // Dovecot's directors hash each spelling as it is, and can be only in a ring without TLS.
        joins_international_domains: !settings.has_ring_port() || settings.has_ring_tls(),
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
