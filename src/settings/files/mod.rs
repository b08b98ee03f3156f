//! The files that belong to a configuration, and which of them are read only at the start and at a reload.
//!
//! | module | what it does |
//! |---|---|
//! | `error` | why a file that the settings name cannot be used |
//! | `names` | the rules for names, with the file of aliases |
//! | `password` | a file with one password |

mod error;
mod names;
mod password;

use std::collections::BTreeSet;
use std::env;
use std::path::PathBuf;

pub use error::SetupError;
pub use names::names;
pub use password::read_password;

use crate::Config;

impl Config {
    /// Where the search domains of host names are kept: beside `state_path`, or else in the service's directory.
    pub fn full_names_file(&self) -> Option<PathBuf> {
        self.names_file("names")
    }

    /// Where the last addresses of host names are kept: beside `state_path`, or else in the service's directory.
    pub fn last_addresses_file(&self) -> Option<PathBuf> {
        self.names_file("hosts")
    }

    fn names_file(&self, extension: &str) -> Option<PathBuf> {
        let of_service = || {
            let directory = env::split_paths(&env::var_os("STATE_DIRECTORY")?).next()?;
            directory.is_absolute().then(|| directory.join("state"))
        };
        let state = self.state_path.clone().or_else(of_service)?;
        Some(state.with_added_extension(extension))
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
