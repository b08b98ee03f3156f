//! Which of the files that a configuration names are read only at the start and at a reload.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::Config;

impl Config {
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
        ];
        let mut files: BTreeSet<PathBuf> = single.into_iter().flatten().cloned().collect();
        for (_, own) in self.own_tags() {
            files.extend(own.doveadm_backend_password_file);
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
