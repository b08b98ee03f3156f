//! All that the files of a site are made from.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use super::answers::{Accounts, Answers};
use super::discovery::Found;
use crate::operator::failure::Failure;
use homing_mail::Protocol;
use homing_os::random;
use homing_tls::pin::KeyPin;

pub(super) const LMTP_PORT: u16 = 24;
pub(super) const DOVEADM_PORT: u16 = 24245;
pub(super) const DASHBOARD_PORT: u16 = 8080;

pub(super) struct Secrets {
    pub ring: String,
    pub doveadm: String,
    pub dashboard: String,
}

impl Secrets {
    pub fn new() -> io::Result<Secrets> {
        Ok(Secrets {
            ring: random::secret()?,
            doveadm: random::secret()?,
            dashboard: random::secret()?,
        })
    }
}

pub(super) struct Site {
    /// The value of the setting `backends`.
    pub backend_list: String,
    pub backends: Vec<IpAddr>,
    /// At least one.
    pub proxies: Vec<IpAddr>,
    pub mtas: Vec<IpAddr>,
    pub accounts: Accounts,
    pub protocols: Vec<Protocol>,
    pub pins: BTreeSet<(String, KeyPin)>,
    pub tls_name: Option<String>,
    pub secrets: Secrets,
}

impl Site {
    /// # Errors
    /// A host would be both a proxy and a backend.
    pub fn new(answers: Answers, found: &Found, secrets: Secrets) -> Result<Site, Failure> {
        let backends = Vec::from_iter(found.servers.iter().map(|server| server.address));
        let mut proxies = answers.proxies;
        if proxies.is_empty() {
            let own = backends.iter().find_map(|&it| source_address(it).ok());
            proxies.push(own.ok_or_else(|| Failure::temporary("there is no route to a backend"))?);
        }
        if let Some(both) = proxies.iter().find(|proxy| backends.contains(proxy)) {
            return Err(Failure::usage(format!(
                "{both} is a proxy and a backend, and both need the same ports. Use other hosts, or begin with \
                 `homing config example homing.toml`"
            )));
        }
        Ok(Site {
            backend_list: answers.backends,
            backends,
            proxies,
            mtas: answers.mtas,
            accounts: answers.accounts,
            protocols: found.protocols.clone(),
            pins: found.pins.clone(),
            tls_name: found.tls_name.clone(),
            secrets,
        })
    }

    pub fn is_ring(&self) -> bool {
        self.proxies.len() > 1
    }

    pub fn has_deliveries(&self) -> bool {
        !self.mtas.is_empty()
    }
}

/// The address from which this machine reaches a backend. No packet is sent.
fn source_address(backend: IpAddr) -> io::Result<IpAddr> {
    let any: IpAddr = match backend {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect((backend, DOVEADM_PORT))?;
    Ok(socket.local_addr()?.ip())
}

/// A list for a file or a command.
pub(super) fn joined(items: impl IntoIterator<Item: ToString>, separator: &str) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(separator)
}
