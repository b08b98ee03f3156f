//! The passwords of doveadm's clients and backends, from their files.

use homing_mail::doveadm::DoveadmPasswords;
use homing_settings::files::{SetupError, read_passwords};
use homing_settings::mail::{serves_doveadm, uses_backend_doveadm};
use homing_settings::{Config, key};

/// The passwords of doveadm. Without its listener or the backends' port no file is read.
///
/// # Errors
/// As [`read_passwords`], but only with a doveadm listener. Kicks at backends are no condition for serving mail, so
/// without that listener a bad file is logged, and there are no passwords.
pub(crate) fn doveadm_passwords(config: &Config) -> Result<DoveadmPasswords, SetupError> {
    if let Some(warning) = doveadm_warning(config) {
        tracing::warn!("{warning}");
    }
    match read_doveadm_passwords(config) {
        Err(_) if !serves_doveadm(config) => Ok(DoveadmPasswords::default()),
        result => result,
    }
}

/// Why `doveadm_backend_port` has no effect, on a proxy without a doveadm listener.
pub(crate) fn doveadm_warning(config: &Config) -> Option<String> {
    if serves_doveadm(config) || !uses_backend_doveadm(config) {
        return None;
    }
    let lacks_password = |of: &Config| {
        of.doveadm_backend_port > 0
            && of.doveadm_backend_password_file.is_none()
            && of.doveadm_password_file.is_none()
    };
    let why = match read_doveadm_passwords(config) {
        Err(error) => error.to_string(),
        Ok(_) if config.for_any_backend(lacks_password) => {
            "doveadm_backend_port has no password: set doveadm_backend_password_file".to_owned()
        }
        Ok(_) => return None,
    };
    Some(format!("{why}; users are not kicked at backends"))
}

fn read_doveadm_passwords(config: &Config) -> Result<DoveadmPasswords, SetupError> {
    if !uses_backend_doveadm(config) {
        return Ok(DoveadmPasswords::default());
    }
    let client = match &config.doveadm_password_file {
        Some(file) => read_passwords("doveadm_password_file", file)?,
        None => Vec::new(),
    };
    let key = key::doveadm_backend_password_file.name;
    let read = |of: &Config| match &of.doveadm_backend_password_file {
        Some(file) => read_passwords(key, file),
        None => Ok(client.clone()),
    };
    let tags = config.own_tags().filter(|(tag, _)| tag.sets(key));
    let tags = tags.map(|(tag, own)| Ok((tag.name.as_str().into(), read(&own)?)));
    Ok(DoveadmPasswords {
        backend: read(config)?,
        tags: tags.collect::<Result<_, SetupError>>()?,
        client,
    })
}
