//! The addresses of the auth server, the socketmap and the relays, which follow DNS while Homing runs.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::network::Network;
use super::user_map::{SocketmapAddress, UserMapSource};
use crate::grammar::address::parse_address;
use crate::listening::own_backends::is_here;
use crate::proxy::mail_auth::{AuthServerAddress, MailAuth, is_on_this_machine};
use crate::{Config, key};

/// A host and port of the configuration, with its present addresses. Clones share those, and equality ignores them.
#[derive(Clone, Debug)]
pub struct ServerAddress {
    host: String,
    port: u16,
    addresses: Arc<ArcSwap<Vec<SocketAddr>>>,
}

impl PartialEq for ServerAddress {
    fn eq(&self, other: &ServerAddress) -> bool {
        (&self.host, self.port) == (&other.host, other.port)
    }
}

impl Eq for ServerAddress {}

impl ServerAddress {
    /// `ips`: what `host` is now, the preferred one first.
    pub fn new(host: &str, port: u16, ips: &[IpAddr]) -> ServerAddress {
        let server = ServerAddress {
            host: host.to_owned(),
            port,
            addresses: Arc::default(),
        };
        server.set(ips);
        server
    }

    /// A host name or an address, as it was written.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port at each address.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The current addresses, the preferred one first. Empty: the name has not been found yet.
    pub fn addresses(&self) -> Arc<Vec<SocketAddr>> {
        self.addresses.load_full()
    }

    pub(crate) fn set(&self, ips: &[IpAddr]) {
        let addresses = ips.iter().map(|ip| SocketAddr::new(*ip, self.port));
        self.addresses.store(Arc::new(addresses.collect()));
    }

    /// Shares the addresses of `running`, if that is the same server, since its users outlast a reload.
    pub(crate) fn continue_from(&mut self, running: &ServerAddress) {
        if self != running {
            return;
        }
        if !self.addresses().is_empty() {
            running.addresses.store(self.addresses());
        }
        self.clone_from(running);
    }
}

/// What a server is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerRole {
    /// The auth server of `mail_auth`.
    Auth {
        /// Passwords are encrypted on their way there.
        has_tls: bool,
    },
    /// The socketmap of `user_map`.
    Socketmap,
    /// One of the `backends` of a listener.
    Relay,
}

impl ServerRole {
    /// The setting that names such a server.
    pub fn setting(self) -> &'static str {
        match self {
            ServerRole::Auth { .. } => key::mail_auth.name,
            ServerRole::Socketmap => key::user_map.name,
            ServerRole::Relay => "listener.backends",
        }
    }
}

/// Why a server keeps the addresses that it has.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// DNS has given none.
    #[error(transparent)]
    Lookup(#[from] io::Error),
    /// The configuration would be rejected with this address.
    #[error("passwords would cross the network in clear text to {0}: use https://")]
    ClearText(IpAddr),
    /// Each login would come back.
    #[error("{0} is this proxy itself")]
    Loop(SocketAddr),
}

impl Config {
    /// The servers that are given by a host name.
    pub fn named_servers(&self) -> Vec<(ServerRole, &ServerAddress)> {
        let mut servers = Vec::from_iter(self.relays.iter().map(|it| (ServerRole::Relay, it)));
        if let MailAuth::Server(auth) = &self.mail_auth
            && let AuthServerAddress::Tcp { server, tls } = &auth.place
        {
            servers.push((ServerRole::Auth { has_tls: *tls }, server));
        }
        servers.extend(
            self.socketmap_server()
                .map(|it| (ServerRole::Socketmap, it)),
        );
        servers.retain(|(_, server)| parse_address(server.host()).is_none());
        servers
    }

    pub(crate) fn socketmap_server(&self) -> Option<&ServerAddress> {
        let Some(UserMapSource::Socketmap(map)) = &self.user_map else {
            return None;
        };
        match &map.address {
            SocketmapAddress::Tcp(server) => Some(server),
            SocketmapAddress::Unix(_) => None,
        }
    }

    /// Looks up one of [`Config::named_servers`] again, and blocks for that. Returns whether it has other addresses now.
    ///
    /// # Errors
    /// After any error the server keeps its addresses.
    pub fn follow(
        &self,
        role: ServerRole,
        server: &ServerAddress,
        network: &dyn Network,
    ) -> Result<bool, FollowError> {
        let ips = network.addresses(server.host())?;
        for &ip in &ips {
            let address = SocketAddr::new(ip, server.port);
            match role {
                ServerRole::Auth { has_tls: false }
                    if self.mail_auth_tls_required && !is_on_this_machine(ip, network) =>
                {
                    return Err(FollowError::ClearText(ip));
                }
                ServerRole::Relay if is_here(address, self, network) => {
                    return Err(FollowError::Loop(address));
                }
                _ => {}
            }
        }
        let before = server.addresses();
        let is_known = |ip: &IpAddr| before.iter().any(|address| address.ip() == *ip);
        server.set(&ips);
        Ok(before.len() != ips.len() || !ips.iter().all(is_known))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sockets;

    /// Gives every name this address, and has 10.1.0.2 for itself.
    struct Everything(Option<[u8; 4]>);

    impl Network for Everything {
        fn addresses(&self, _: &str) -> io::Result<Vec<IpAddr>> {
            let found = self.0.map(|octets| vec![octets.into()]);
            found.ok_or_else(|| io::Error::other("silence"))
        }

        fn is_local(&self, ip: IpAddr) -> bool {
            ip == IpAddr::from([10, 1, 0, 2])
        }
    }

    #[test]
    fn a_server_follows_its_name_unless_the_configuration_would_be_rejected_for_that() {
        let text = "backends = '10.2.0.11'\nmail_auth = 'http://auth:81/'\n\
                    user_map = 'socketmap:inet:sql:82:homes'\n\
                    [[listener]]\ntype = 'submission'\naddress = '0.0.0.0:587'\nbackends = 'relay:587'\n";
        let load = || {
            let network = Everything(Some([127, 0, 0, 9]));
            let loaded = crate::parse("t".as_ref(), text, &network, &Sockets::FromSettings);
            loaded.unwrap().settings
        };
        let started = load();
        let reloaded = load().in_place_of(&started);
        let follow = |ip| {
            let servers = reloaded.named_servers().into_iter();
            let results = servers.map(|(role, server)| {
                let result = reloaded.follow(role, server, &Everything(ip));
                format!("{}={}", server.addresses()[0], result.is_ok())
            });
            Vec::from_iter(results).join(" ")
        };
        assert_eq!(
            follow(Some([10, 3, 0, 1])),
            "10.3.0.1:587=true 127.0.0.9:81=false 10.3.0.1:82=true"
        );
        assert_eq!(
            follow(Some([10, 1, 0, 2])),
            "10.3.0.1:587=false 10.1.0.2:81=true 10.1.0.2:82=true"
        );
        assert_eq!(
            follow(None),
            "10.3.0.1:587=false 10.1.0.2:81=false 10.1.0.2:82=false"
        );
        let of_start = [&started.relays[0], started.socketmap_server().unwrap()];
        let of_start = of_start.map(|server| server.addresses()[0].to_string());
        assert_eq!(of_start, ["10.3.0.1:587", "10.1.0.2:82"]);
    }
}
