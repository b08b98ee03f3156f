//! What a check needs of the machine: authorities, the password.

use std::fs::File;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use homing_mail::Secret;
use homing_mail::health_check::HealthDialogue;
use homing_mail::sasl::{Credentials, Proof};
use rustls::client::Resumption;
use rustls::{ClientConfig, RootCertStore};

use homing_net::trust::{certificates, trusting, verifying};
use homing_proxy::upstream::{InquiryRoute, ProxyHeader, UpstreamTls};
use homing_settings::{CheckTls, HealthCheck};
use homing_wire::text;

/// Longest password file that is read.
const MAX_PASSWORD: usize = 4096;

/// A check that can be made.
#[derive(Debug)]
pub struct Target {
    /// As the settings have it.
    pub check: HealthCheck,
    client: Option<Arc<ClientConfig>>,
    login: Option<Credentials>,
}

impl Target {
    /// Reads what the settings name.
    ///
    /// # Errors
    /// A file cannot be used; in words that name it, and nothing of what is in it.
    pub fn load(check: &HealthCheck) -> Result<Target, String> {
        let client = match check.tls {
            CheckTls::No => None,
            CheckTls::Yes | CheckTls::StartTls => Some(client(check)?),
        };
        let login = match (&check.user, &check.password_file) {
            (Some(user), Some(file)) => Some(Credentials {
                user: user.clone().into_bytes(),
                mailbox: Vec::new(),
                proof: Proof::Password(password(file)?),
                mechanism: check.mechanism,
            }),
            _ => None,
        };
        Ok(Target {
            check: check.clone(),
            client,
            login,
        })
    }

    /// A conversation with a backend.
    pub fn dialogue(&self) -> HealthDialogue {
        let starttls = self.check.tls == CheckTls::StartTls;
        HealthDialogue::new(self.check.protocol, starttls, self.login.as_ref())
    }

    /// How the check reaches a backend. `name`: its host name, if it has one.
    pub fn route(&self, address: SocketAddr, name: Option<&str>) -> InquiryRoute {
        let name = self.check.tls_name.as_deref().or(name).map(Box::from);
        let ip = address.ip();
        InquiryRoute {
            address,
            header: match self.check.haproxy {
                Some(true) => ProxyHeader::Local,
                _ => ProxyHeader::None,
            },
            tls: self
                .client
                .clone()
                .map(|config| UpstreamTls { config, ip, name }),
            has_implicit_tls: self.check.tls == CheckTls::Yes,
        }
    }
}

fn client(check: &HealthCheck) -> Result<Arc<ClientConfig>, String> {
    let mut client = match (&check.tls_ca, check.tls_verify) {
        (Some(file), true) => {
            let mut roots = RootCertStore::empty();
            let fault = |what: &dyn std::fmt::Display| format!("tls_ca {}: {what}", file.display());
            for authority in certificates(file).map_err(|error| fault(&error))? {
                roots.add(authority).map_err(|error| fault(&error))?;
            }
            verifying(roots).map_err(|error| fault(&error))?
        }
        _ => trusting()?,
    };
    // A probe is to find out whether a new client is served.
    client.resumption = Resumption::disabled();
    Ok(Arc::new(client))
}

/// The first line of a file.
fn password(file: &Path) -> Result<Secret, String> {
    let fault = |what: &dyn std::fmt::Display| format!("password_file {}: {what}", file.display());
    let mut bytes = Secret::new(Vec::with_capacity(MAX_PASSWORD + 64));
    let read = |bytes: &mut Vec<u8>| -> io::Result<usize> {
        File::open(file)?
            .take(MAX_PASSWORD as u64 + 1)
            .read_to_end(bytes)
    };
    read(&mut bytes).map_err(|error| fault(&format!("cannot be read: {error}")))?;
    if bytes.len() > MAX_PASSWORD {
        return Err(fault(&format!("longer than {MAX_PASSWORD} bytes")));
    }
    let bytes = text::utf8_secret(bytes).map_err(|error| fault(&error))?;
    let end = memchr::memchr2(b'\n', b'\r', &bytes).unwrap_or(bytes.len());
    let line = Secret::new(bytes[..end].to_vec());
    if line.is_empty() {
        return Err(fault(&"its first line is empty"));
    }
    if line.contains(&0) {
        return Err(fault(&"there is a NUL in its first line"));
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn of(text: &[u8]) -> Result<Vec<u8>, String> {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text).unwrap();
        password(file.path()).map(|line| line.to_vec())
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
            let error = of(text).unwrap_err();
            assert!(error.contains(why) && error.contains("/tmp"), "{error}");
        }
        let error = password(Path::new("/nowhere/password")).unwrap_err();
        assert!(
            error.contains("/nowhere/password: cannot be read"),
            "{error}"
        );
    }
}
