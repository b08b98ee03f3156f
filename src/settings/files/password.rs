//! Files that hold a password: those of doveadm, of migrations and of health checks.

use std::path::Path;

use homing_mail::Secret;
use homing_tls::trust::read_secret;
use homing_wire::secret_file;

use super::error::SetupError;

/// Longest password, in bytes.
const MAX_PASSWORD: usize = 4096;
/// Most passwords in a file. A rotation needs two, and each that a backend rejects costs a connection.
const MAX_PASSWORDS: usize = 3;

/// The password in the file that the setting `key` names: its first line that is no comment, with any blanks.
///
/// # Errors
/// The file cannot be read, or has no password.
pub fn read_password(key: &'static str, file: &Path) -> Result<Secret, SetupError> {
    Ok(read_first_passwords(key, file, 1)?.remove(0))
}

/// As [`read_password`], with the passwords of the further lines behind it.
///
/// # Errors
/// As [`read_password`], or there are too many.
pub fn read_passwords(key: &'static str, file: &Path) -> Result<Vec<Secret>, SetupError> {
    let passwords = read_first_passwords(key, file, MAX_PASSWORDS + 1)?;
    if passwords.len() > MAX_PASSWORDS {
        let what = format!(
            "it has more than {MAX_PASSWORDS} passwords: delete the old ones, and begin each comment with #"
        );
        return Err(SetupError::file(key, file, what));
    }
    Ok(passwords)
}

/// At least one password, and `most` at most.
fn read_first_passwords(
    key: &'static str,
    file: &Path,
    most: usize,
) -> Result<Vec<Secret>, SetupError> {
    let fault = |what: &str| SetupError::file(key, file, what);
    let text = read_secret(file).map_err(|error| SetupError::file(key, file, error))?;
    let mut passwords = Vec::new();
    for line in secret_file::entries_or_only_line(&text).take(most) {
        let password = line.text.split(|&byte| byte == b'\r').next();
        let password = password.unwrap_or_default();
        if password.len() > MAX_PASSWORD {
            return Err(fault(&format!(
                "the password is longer than {MAX_PASSWORD} bytes"
            )));
        }
        passwords.push(Secret::new(password.to_vec()));
    }
    if passwords.is_empty() {
        return Err(fault(
            "it has no password: it is empty, or all its lines are comments",
        ));
    }
    Ok(passwords)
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
    fn a_password_is_the_first_line_that_is_no_comment() {
        assert_eq!(of(b"secret").unwrap(), b"secret");
        assert_eq!(of(b"se cret\r\nmore\n").unwrap(), b"se cret");
        assert_eq!(
            of(b"# Managed by Puppet\n\n secret \n").unwrap(),
            b" secret "
        );
        assert_eq!(of(b"#secret\n").unwrap(), b"#secret");
        for (text, why) in [
            (&b"# Managed by Puppet\n# Do not edit\n"[..], "comments"),
            (b"", "empty"),
            (b"pass\0word", "NUL"),
            (b"# Managed by Puppet\rsecret\r", "CR alone"),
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
