//! Files that hold one password: those of doveadm and of health checks.

use std::path::Path;

use homing_mail::Secret;
use homing_net::trust::read_secret;

use super::error::SetupError;

/// Longest password file that is read.
const MAX_PASSWORD: usize = 4096;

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
