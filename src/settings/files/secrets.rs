//! The files that have secrets or private keys. None may be open to all local users.

use std::collections::BTreeMap;
use std::path::PathBuf;

use homing_os::files::is_exposed_secret;

use super::error::SetupError;
use crate::{Certificate, Config, RingTls, key};

/// Files, each with a setting that names it.
type NamedFiles = BTreeMap<PathBuf, &'static str>;

impl Config {
    /// The files with passwords or shared secrets.
    pub fn password_files(&self) -> NamedFiles {
        let mut files = NamedFiles::new();
        let mut add = |setting, file: &Option<PathBuf>| {
            files.extend(file.clone().map(|file| (file, setting)));
        };
        let of_tags = Vec::from_iter(self.own_tags().map(|(_, own)| own));
        for config in of_tags.iter().chain([self]) {
            let setting = key::doveadm_backend_password_file.name;
            add(setting, &config.doveadm_backend_password_file);
            let setting = key::migration_password_file.name;
            add(setting, &config.migration_password_file);
        }
        for check in &self.health_checks {
            add("password_file", &check.password_file);
        }
        add(key::doveadm_password_file.name, &self.doveadm_password_file);
        let setting = key::director_ring_secret_file.name;
        add(setting, &self.director_ring_secret_file);
        let setting = key::ssl_ticket_secret_file.name;
        add(setting, &self.ssl_ticket_secret_file);
        files
    }

    /// The private keys that the settings name. A pattern names no file: one customer's key must not stop a start.
    fn key_files(&self) -> NamedFiles {
        let of_tags = Vec::from_iter(self.own_tags().map(|(_, own)| own));
        let configs = of_tags.iter().chain([self]);
        let for_backends = configs.filter_map(Config::certificate_for_backends);
        let for_ring = self
            .ring_tls()
            .map(|RingTls { cert, key, .. }| Certificate { cert, key });
        let kinds = [
            (
                Vec::from_iter(for_backends),
                key::ssl_client_cert_file.name,
                key::ssl_client_key_file.name,
            ),
            (
                self.server_certificates(),
                key::ssl_server_cert_file.name,
                key::ssl_server_key_file.name,
            ),
            (
                Vec::from_iter(for_ring),
                key::director_ring_tls_cert.name,
                key::director_ring_tls_key.name,
            ),
            (
                Vec::from_iter(self.http_tls()),
                key::http_tls_cert.name,
                key::http_tls_key.name,
            ),
        ];
        let mut files = NamedFiles::new();
        for (pairs, of_cert, of_key) in kinds {
            for Certificate { cert, key } in pairs {
                let setting = if key == cert { of_cert } else { of_key };
                files.insert(key, setting);
            }
        }
        files
    }

    /// The [`Config::password_files`], and those with private keys, tokens or headers for an auth server.
    pub fn secret_files(&self) -> NamedFiles {
        let others = [
            (&self.http_tokens, key::http_tokens.name),
            (&self.mail_auth_header_file, key::mail_auth_header_file.name),
        ];
        let others = others.map(|(file, setting)| Some((file.clone()?, setting)));
        let mut files = self.key_files();
        files.extend(self.password_files());
        files.extend(others.into_iter().flatten());
        files
    }

    /// An error for each of the [`Config::secret_files`] that every local user can read or change.
    pub fn exposed_secrets(&self) -> Vec<SetupError> {
        let all = self.secret_files().into_iter();
        let exposed = all.filter(|(file, _)| is_exposed_secret(file));
        let errors = exposed.map(|(file, setting)| {
            let name = file.display();
            let what = format!("all local users can access it: chmod o-rwx {name}");
            SetupError::file(setting, &file, what)
        });
        errors.collect()
    }
}
