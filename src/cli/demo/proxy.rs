//! One proxy of the demo: its configuration file, and questions to its admin socket.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;

use super::check::check;
use super::command::RunningCommand;
use super::directory::Directory;
use super::error::DemoError;
use super::port::ReservedPort;
use crate::operator::{Client, Place, call};
use homing_api::operator::ring::ListRing;
use homing_api::process::ShowProcess;
use homing_api::tier::{ProxyState, ShowTier};
use homing_wire::admin::{Host, RingStatus};

/// The ports that all proxies have in common.
pub(super) struct ProxyPorts {
    imap: ReservedPort,
    lmtp: ReservedPort,
    ring: ReservedPort,
    health: ReservedPort,
}

impl ProxyPorts {
    pub(super) fn reserve(addresses: &[IpAddr]) -> Result<ProxyPorts, DemoError> {
        Ok(ProxyPorts {
            imap: ReservedPort::at(addresses)?,
            lmtp: ReservedPort::at(addresses)?,
            ring: ReservedPort::at(addresses)?,
            health: ReservedPort::at(addresses)?,
        })
    }
}

/// Where a proxy listens, and where its files are.
pub(super) struct Proxy {
    name: &'static str,
    directory: Directory,
    imap: SocketAddr,
    lmtp: SocketAddr,
    ring: SocketAddr,
    health: SocketAddr,
}

impl Proxy {
    pub(super) fn new(
        name: &'static str,
        ip: IpAddr,
        ports: &ProxyPorts,
        directory: &Directory,
    ) -> Proxy {
        Proxy {
            name,
            directory: directory.clone(),
            imap: SocketAddr::new(ip, ports.imap.number()),
            lmtp: SocketAddr::new(ip, ports.lmtp.number()),
            ring: SocketAddr::new(ip, ports.ring.number()),
            health: SocketAddr::new(ip, ports.health.number()),
        }
    }

    pub(super) fn name(&self) -> &'static str {
        self.name
    }

    pub(super) fn imap(&self) -> SocketAddr {
        self.imap
    }

    pub(super) fn lmtp(&self) -> SocketAddr {
        self.lmtp
    }

    pub(super) fn ring(&self) -> SocketAddr {
        self.ring
    }

    pub(super) fn config(&self) -> PathBuf {
        self.directory.config(self.name)
    }

    pub(super) fn login_socket(&self) -> PathBuf {
        self.directory.login_socket(self.name)
    }

    /// The line of its configuration file that keeps its state in the demo's directory.
    pub(super) fn state_setting(&self) -> String {
        let path = quoted(&self.directory.state(self.name));
        format!("state_path = {path}\n")
    }

    /// The `[[listener]]` tables of its configuration file.
    pub(super) fn listeners(&self) -> String {
        let Proxy {
            imap,
            lmtp,
            ring,
            health,
            ..
        } = self;
        let admin = quoted(&self.directory.admin_socket(self.name));
        let login = quoted(&self.login_socket());
        format!(
            r#"
[[listener]]
type = "imap"
address = "{imap}"

[[listener]]
type = "lmtp"
address = "{lmtp}"
allow = ["127.0.0.0/8"]

[[listener]]
type = "ring"
address = "{ring}"

[[listener]]
type = "health"
address = "{health}"

[[listener]]
type = "admin"
path = {admin}

# Lookups of Dovecot's login processes.
[[listener]]
type = "login"
path = {login}
"#
        )
    }

    /// Starts `homing ARGUMENTS` at this proxy.
    pub(super) fn command(&self, arguments: &str) -> Result<RunningCommand, DemoError> {
        RunningCommand::start(&self.directory, &self.config(), arguments)
    }

    fn admin(&self) -> Result<Client, DemoError> {
        let socket = self.directory.admin_socket(self.name);
        Client::connect(Place::Unix(socket)).map_err(DemoError::Admin)
    }

    /// The process that serves now.
    pub(super) fn pid(&self) -> Result<Pid, DemoError> {
        let process = call(&mut self.admin()?, ShowProcess {}).map_err(DemoError::Admin)?;
        Ok(Pid::from_raw(process.pid.cast_signed()))
    }

    /// The backend at `ip`, as this proxy sees it.
    pub(super) fn backend(&self, ip: IpAddr) -> Result<Host, DemoError> {
        let backends = self.admin()?.hosts().map_err(DemoError::Admin)?;
        let mut backends = backends.into_iter();
        backends
            .find(|backend| backend.id.default_locator() == ip)
            .ok_or_else(|| DemoError::Check(format!("{} has no backend {ip}", self.name)))
    }

    /// Fails unless this proxy is in a synced ring, where `size` proxies answer it and serve clients.
    pub(super) fn check_ring(&self, size: usize) -> Result<(), DemoError> {
        let mut admin = self.admin()?;
        let peers = admin.run(&ListRing {}).map_err(DemoError::Admin)?.peers;
        let own = peers.iter().find(|peer| peer.kind == "self");
        let is_synced = own.is_some_and(|own| own.status == RingStatus::Synced.to_string());
        check(is_synced, || {
            format!("the ring is not synced at {}", self.name)
        })?;
        let tier = call(&mut admin, ShowTier::default()).map_err(DemoError::Admin)?;
        let states = tier.proxies.iter().map(|proxy| &proxy.state.state);
        let serving = states.filter(|state| *state == ProxyState::SERVING).count();
        check(serving == size, || {
            format!("{} sees {serving} of {size} proxies serve", self.name)
        })
    }
}

/// Whether a process has ended, and the supervisor has reaped it.
pub(super) fn has_ended(pid: Pid) -> bool {
    kill(pid, None) == Err(Errno::ESRCH)
}

/// A path as a string of TOML.
pub(super) fn quoted(path: &Path) -> String {
    toml::Value::from(path.to_string_lossy().as_ref()).to_string()
}
