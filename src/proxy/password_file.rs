//! Files that hold one password: those of doveadm and of health checks.

use std::path::Path;

use homing_mail::Secret;
use homing_mail::doveadm::DoveadmPasswords;
use homing_net::trust::read_secret;
use homing_settings::mail::{serves_doveadm, uses_backend_doveadm};
use homing_settings::{Config, key};

use crate::config::SetupError;

/// Longest password file that is read.
const MAX_PASSWORD: usize = 4096;

/// The passwords of doveadm. Without its listener or the backends' port no file is read.
///
/// # Errors
/// As [`read_password`], but only with a doveadm listener. Kicks at backends are no condition for serving mail, so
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
        Some(file) => read_password("doveadm_password_file", file)?,
        None => Secret::default(),
    };
    let key = key::doveadm_backend_password_file.name;
    let read = |of: &Config| match &of.doveadm_backend_password_file {
        Some(file) => read_password(key, file),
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

/// The first line of the file that the setting `key` names, whatever editor has saved it.
///
/// # Errors
/// The file cannot be read, or its first line is no password.
pub fn read_password(key: &'static str, file: &Path) -> Result<Secret, SetupError> {
    let fault = |what: &str| SetupError::file(key, file, what);
    let bytes = read_secret(file, MAX_PASSWORD).map_err(|error| fault(&error.to_string()))?;
    let end = bytes
        .iter()
        .position(|byte| b"\r\n".contains(byte))
        .unwrap_or(bytes.len());
    let line = Secret::new(bytes[..end].to_vec());
    if line.is_empty() {
        return Err(fault("its first line is empty"));
    }
    if line.contains(&0) {
        return Err(fault("there is a NUL in its first line"));
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn of(text: &[u8]) -> Result<Vec<u8>, SetupError> {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text).unwrap();
        read_password("key", file.path()).map(|line| line.to_vec())
    }

    #[test]
    fn a_password_is_the_first_line_of_its_file() {
        assert_eq!(of(b"secret").unwrap(), b"secret");
        assert_eq!(of(b"se cret\r\nmore\n").unwrap(), b"se cret");
        for (text, why) in [
            (&b"\nsecret"[..], "empty"),
            (b"", "empty"),
            (b"pass\0word", "NUL"),
            (&[b'x'; 5000], "longer"),
        ] {
            let error = of(text).unwrap_err().to_string();
            assert!(error.contains(why) && error.contains("/tmp"), "{error}");
        }
        let error = read_password("key", Path::new("/nowhere/password"))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("/nowhere/password: cannot be read"),
            "{error}"
        );
    }
}
