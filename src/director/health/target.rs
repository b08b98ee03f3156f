//! What a check needs of the machine: authorities, the password.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use homing_mail::health_check::HealthDialogue;
use homing_mail::sasl::{Credentials, Proof};
use rustls::ClientConfig;
use rustls::client::Resumption;

use homing_core::Mono;
use homing_net::clock;
use homing_net::driver::Driver;
use homing_net::trust::{certificates, trusting, verifying};
use homing_proxy::config::SetupError;
use homing_proxy::password_file::read_password;
use homing_proxy::upstream::{InquiryRoute, ProxyHeader, RunningInquiry, UpstreamTls};
use homing_settings::{CheckTls, HealthCheck};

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
                proof: Proof::Password(read_password("password_file", file)?),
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
