//! What a check needs of the machine: authorities, the password.

use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use homing_mail::Secret;
use homing_mail::health_check::HealthDialogue;
use homing_mail::sasl::{Credentials, Proof};
use rustls::ClientConfig;
use rustls::client::Resumption;

use homing_core::Mono;
use homing_net::clock;
use homing_net::driver::Driver;
use homing_net::trust::{certificates, read_secret, trusting, verifying};
use homing_proxy::config::SetupError;
use homing_proxy::upstream::{InquiryRoute, ProxyHeader, RunningInquiry, UpstreamTls};
use homing_settings::{CheckTls, HealthCheck};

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
    pub fn load(check: &HealthCheck) -> Result<Target, SetupError> {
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

    /// Dials a backend. `name`: its host name, if it has one. The events of `owner` belong to the result.
    ///
    /// # Errors
    /// The kernel refuses to begin, for want of something or since there is no way to the backend.
    pub(super) fn start(
        &self,
        (ip, name): (IpAddr, Option<&str>),
        (io, owner): (&mut dyn Driver, u32),
        now: Mono,
    ) -> io::Result<RunningInquiry<HealthDialogue>> {
        let check = &self.check;
        let name = check.tls_name.as_deref().or(name).map(Box::from);
        let config = self.client.clone();
        let route = InquiryRoute {
            address: (ip, check.port).into(),
            header: match check.haproxy {
                Some(true) => ProxyHeader::Local,
                _ => ProxyHeader::None,
            },
            tls: config.map(|config| UpstreamTls { config, ip, name }),
            has_implicit_tls: check.tls == CheckTls::Yes,
        };
        let starttls = check.tls == CheckTls::StartTls;
        let dialogue = HealthDialogue::new(check.protocol, starttls, self.login.as_ref());
        let socket = homing_net::socket(check.source, route.address)?;
        let deadline = now.after(clock::nanos(check.timeout));
        RunningInquiry::start(dialogue, socket, route, deadline, owner, io)
    }
}

fn client(check: &HealthCheck) -> Result<Arc<ClientConfig>, SetupError> {
    let mut client = match (&check.tls_ca, check.tls_verify) {
        (Some(file), true) => {
            let fault = |what: &dyn std::fmt::Display| SetupError::file("tls_ca", file, what);
            let authorities = certificates(file).map_err(|error| fault(&error))?;
            verifying(authorities).ok_or_else(|| fault(&"none of its certificates can be used"))?
        }
        _ => trusting(),
    };
    // A probe is to find out whether a new client is served.
    client.resumption = Resumption::disabled();
    Ok(Arc::new(client))
}

/// The first line of a file.
fn password(file: &Path) -> Result<Secret, SetupError> {
    let fault = |what: &str| SetupError::file("password_file", file, what);
    let bytes = read_secret(file, MAX_PASSWORD).map_err(|error| fault(&error.to_string()))?;
    let end = memchr::memchr2(b'\n', b'\r', &bytes).unwrap_or(bytes.len());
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
            let error = of(text).unwrap_err().to_string();
            assert!(error.contains(why) && error.contains("/tmp"), "{error}");
        }
        let error = password(Path::new("/nowhere/password"))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("/nowhere/password: cannot be read"),
            "{error}"
        );
    }
}
