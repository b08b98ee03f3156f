//! The backends of the manual. Each Dovecot has its own mail directory, so the disk shows where a mailbox was opened.

use std::fs;

use crate::interop::rig::mixed_backends::{mail_dir, start_dovecot_with, write_shared_files};
use homing_kit::e2e::{Dovecot, Site, Version};

/// Has the addresses of the tag `old`.
pub const OLD: Backend = Backend {
    version: Version::V23,
    number: 11,
    addresses: "10.2.0.11, 10.2.0.12",
};
/// Has the addresses of the tag `new`, and two more of the examples without tags.
pub const NEW: Backend = Backend {
    version: Version::V24,
    number: 21,
    addresses: "10.2.0.13, 10.2.0.14, 10.2.0.21, 10.2.0.22, 10.2.0.23, 10.2.0.24",
};

/// A Dovecot with doveadm and quota-status. Each user may store 100 KB.
pub struct Backend {
    version: Version,
    number: u8,
    addresses: &'static str,
}

impl Backend {
    /// Starts it with `more` at the end of its configuration.
    pub fn start(&self, site: &Site, more: &str) -> Dovecot {
        let more = format!("listen = {}\n{more}", self.addresses);
        start_dovecot_with(site, self.version, self.number, &more)
    }

    /// Whether its mail directory has this file or directory.
    pub fn has(&self, site: &Site, path: &str) -> bool {
        mail_dir(site, self.number).join(path).exists()
    }
}

/// A site whose Dovecots know these users.
pub fn site_with(users: &[&str]) -> Site {
    let site = Site::new();
    add_users(&site, users);
    site
}

/// Writes the files from which the Dovecots of a site know these users.
pub fn add_users(site: &Site, users: &[&str]) {
    write_shared_files(site);
    let password = &site.password;
    let mut lines = String::new();
    for user in users {
        lines += &format!("{user}:{{PLAIN}}{password}:65534:65534::/nonexistent::\n");
    }
    fs::write(site.path().join("users"), lines).expect("a file");
}

/// Runs a command of doveadm that must succeed, and returns what it prints. Blanks separate its arguments.
#[track_caller]
pub fn doveadm(dovecot: &Dovecot, arguments: &str) -> String {
    let words: Vec<_> = arguments.split_whitespace().collect();
    let (said, status) = dovecot.doveadm(&words);
    assert_eq!(status, Some(0), "doveadm {arguments}: {said}");
    said
}
