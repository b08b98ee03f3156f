//! The files that belong to a configuration, and which of them are read only at the start and at a reload.
//!
//! | module | what it does |
//! |---|---|
//! | `error` | why a file that the settings name cannot be used |
//! | `names` | the rules for names, with the file of aliases |
//! | `password` | a file with a password, or with several during a rotation |
//! | `pins` | the pinned keys of backends |
//! | `secrets` | which files have secrets, and whether others can read them |

mod error;
mod names;
mod password;
mod pins;
mod secrets;

use std::collections::BTreeSet;
use std::path::PathBuf;

pub use error::SetupError;
pub use names::names;
pub use password::{read_password, read_passwords};
pub use pins::{Pins, pin_file_beside, read_pins};

use crate::Config;
use crate::mail::serves_mail;
use homing_os::store::Store;

impl Config {
    /// The state folder of `state_path`. Without it nothing of the ring is saved.
    pub fn state_store(&self) -> Option<Store> {
        self.state_path.as_ref().map(Store::at)
    }

    /// Where a mail proxy keeps its own files: beside `state_path`, or else in the service's directory. `None`: there
    /// is neither, or no listener for mail clients.
    pub fn mail_store(&self) -> Option<Store> {
        let store = self.state_store().or_else(Store::of_service);
        store.filter(|_| serves_mail(self))
    }

    /// The files of passwords, tokens and keys that no thread watches by itself, with the certificates of those keys.
    pub fn secret_files_of_reload(&self) -> BTreeSet<PathBuf> {
        let single = [
            &self.director_ring_tls_cert,
            &self.director_ring_tls_key,
            &self.director_ring_tls_ca,
            &self.director_ring_secret_file,
            &self.http_tokens,
            &self.http_tls_cert,
            &self.http_tls_key,
            &self.ssl_ticket_secret_file,
            &self.mail_auth_header_file,
            &self.doveadm_password_file,
            &self.doveadm_backend_password_file,
            &self.migration_password_file,
        ];
        let mut files: BTreeSet<PathBuf> = single.into_iter().flatten().cloned().collect();
        for (_, own) in self.own_tags() {
            files.extend(own.doveadm_backend_password_file);
            files.extend(own.migration_password_file);
        }
        for check in &self.health_checks {
            files.extend(check.password_file.clone());
            files.extend(check.tls_ca.clone());
            if let Some(pair) = &check.tls_certificate {
                files.extend([pair.cert.clone(), pair.key.clone()]);
            }
        }
        files
    }
}
