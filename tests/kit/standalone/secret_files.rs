//! Homing refuses a file of secrets that every user can read, and that is how a test writes one.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use nix::unistd::{User, geteuid};

use super::homing::serving_user;

/// Writes a file that only [`serving_user`] can read.
pub fn write(file: &Path, text: &str) {
    fs::write(file, text).expect("a file");
    close(file, Some(serving_user()));
}

/// Gives the passwords, shared secrets and private keys that a configuration names to its `user`, and closes them to
/// others. A file that the test has closed stays as it is.
pub fn close_all(configuration: &str) {
    let lines = configuration.lines();
    let above_tables = lines.clone().take_while(|line| !line.starts_with('['));
    let user = (above_tables.filter_map(key_and_value)).find(|(key, _)| *key == "user");
    let owner = user.and_then(|(_, name)| {
        let of_account = || Some(User::from_name(name).ok()??.uid.as_raw());
        name.parse().ok().or_else(of_account)
    });
    let is_open = |about: fs::Metadata| about.is_file() && about.permissions().mode() & 7 != 0;
    for (key, value) in lines.filter_map(key_and_value) {
        for file in value.split(['"', '\'']) {
            if fs::metadata(file).is_ok_and(is_open) && has_secret(key, file) {
                close(file.as_ref(), owner);
            }
        }
    }
}

fn close(file: &Path, owner: Option<u32>) {
    chown(file, owner.filter(|_| geteuid().is_root()), None).expect("root may");
    fs::set_permissions(file, Permissions::from_mode(0o600)).expect("chmod");
}

fn key_and_value(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split_once(" = ")?;
    Some((key.trim(), value.trim().trim_matches(['"', '\''])))
}

/// A certificate's file may have its key too.
fn has_secret(key: &str, file: &str) -> bool {
    let endings = [
        "password_file",
        "secret_file",
        "mail_auth_header_file",
        "_key_file",
        "_tls_key",
    ];
    let has_private_key = || fs::read_to_string(file).is_ok_and(|it| it.contains("PRIVATE KEY"));
    endings.iter().any(|ending| key.ends_with(ending)) || key.contains("_cert") && has_private_key()
}
