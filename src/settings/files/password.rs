//! Files that hold one password: those of doveadm and of health checks.

use std::path::Path;

use homing_mail::Secret;
use homing_tls::trust::read_secret;
use homing_wire::secret_file;

use super::error::SetupError;

/// Longest password, in bytes.
const MAX_PASSWORD: usize = 4096;

/// The password in the file that the setting `key` names: its first line that is no comment, with any blanks.
///
/// # Errors
/// The file cannot be read, or has no password.
pub fn read_password(key: &'static str, file: &Path) -> Result<Secret, SetupError> {
    let fault = |what: &str| SetupError::file(key, file, what);
    let text = read_secret(file).map_err(|error| SetupError::file(key, file, error))?;
    let line = secret_file::entries_or_only_line(&text).next();
    let password = line.and_then(|line| line.text.split(|&byte| byte == b'\r').next());
    match password.unwrap_or_default() {
        [] => Err(fault(
            "it has no password: it is empty, or all its lines are comments",
        )),
        password if password.len() > MAX_PASSWORD => Err(fault(&format!(
            "the password is longer than {MAX_PASSWORD} bytes"
        ))),
        password => Ok(Secret::new(password.to_vec())),
    }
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
