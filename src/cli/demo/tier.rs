//! The demo's tier: three proxies, three backends, and an auth server for lookups.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr};

use loadgen::{StubAuth, StubConfig};
use nix::unistd::Pid;

use super::backends::{Backend, Backends};
use super::check::{check, eventually};
use super::dashboard::Dashboard;
use super::directory::{Directory, PROXIES, new_secret, write_private};
use super::error::DemoError;
use super::proxy::{Proxy, ProxyPorts, has_ended, quoted};
use super::supervisor::Supervisor;
use homing_os::threads;

/// Addresses are the same in each demo, and so is each user's backend. Only ports differ.
const PROXY_ADDRESSES: [IpAddr; 3] = [loopback(1), loopback(2), loopback(3)];
const BACKEND_ADDRESSES: [IpAddr; 3] = [loopback(11), loopback(12), loopback(13)];
/// Most cores of each proxy. By default all three would have threads and locked memory for every CPU of a large
/// machine.
const MAX_CORES: usize = 2;

const fn loopback(host: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(127, 0, 0, host))
}

/// All that runs in a demo, but for its clients.
pub(super) struct Tier {
    proxies: [Proxy; 3],
    backends: Backends,
    /// The processes that were started, in the order of `proxies`. An upgrade replaces them.
    first_pids: Vec<Pid>,
    dashboard: Option<Dashboard>,
    _ports: ProxyPorts,
    _auth: StubAuth,
}

impl Tier {
    /// Starts everything, and does not wait for the ring. With `has_dashboard` the first proxy serves HTTP.
    pub(super) fn start(supervisor: &Supervisor, has_dashboard: bool) -> Result<Tier, DemoError> {
        let directory = supervisor.directory();
        let backends = Backends::start(&BACKEND_ADDRESSES)?;
        let auth = StubAuth::spawn(&StubConfig {
            login: Some(directory.path().join("auth-login")),
            userdb: Some(directory.path().join("auth-userdb")),
            ..StubConfig::default()
        })?;
        let ports = ProxyPorts::reserve(&PROXY_ADDRESSES)?;
        let proxies = std::array::from_fn(|index| {
            Proxy::new(PROXIES[index], PROXY_ADDRESSES[index], &ports, directory)
        });
        let dashboard = has_dashboard
            .then(|| Dashboard::prepare(PROXY_ADDRESSES[0], directory))
            .transpose()?;
        write_private(&directory.ring_secret(), &format!("{}\n", new_secret()))?;
        let mut settings = shared_settings(directory, &proxies, &backends);
        settings.extend(dashboard.as_ref().map(Dashboard::settings));
        settings += &health_check(backends.imap_port());
        for (index, proxy) in proxies.iter().enumerate() {
            let mut text = proxy.state_setting() + &settings + &proxy.listeners();
            if index == 0 {
                text.extend(dashboard.as_ref().map(Dashboard::listener));
            }
            write_private(&proxy.config(), &text)?;
        }
        Ok(Tier {
            first_pids: supervisor.start_proxies()?,
            proxies,
            backends,
            dashboard,
            _ports: ports,
            _auth: auth,
        })
    }

    pub(super) fn proxies(&self) -> &[Proxy; 3] {
        &self.proxies
    }

    pub(super) fn backends(&self) -> &Backends {
        &self.backends
    }

    pub(super) fn dashboard(&self) -> Option<&Dashboard> {
        self.dashboard.as_ref()
    }

    /// Waits for the first ring. Fails at once if a proxy does not start.
    pub(super) fn wait_for_start(&self) -> Result<(), DemoError> {
        eventually(|| {
            for (proxy, &pid) in self.proxies.iter().zip(&self.first_pids) {
                if has_ended(pid) {
                    return Err(DemoError::ProxyEnded(proxy.name().to_owned()));
                }
            }
            self.check_ring()
        })
    }

    /// Fails unless all proxies serve in one ring.
    pub(super) fn check_ring(&self) -> Result<(), DemoError> {
        let mut proxies = self.proxies.iter();
        proxies.try_for_each(|proxy| proxy.check_ring(self.proxies.len()))
    }

    /// Waits until all proxies say that a backend gets new users, or that it gets none.
    pub(super) fn wait_for_service(&self, ip: IpAddr, is_wanted: bool) -> Result<(), DemoError> {
        for proxy in &self.proxies {
            eventually(|| {
                let backend = proxy.backend(ip)?;
                let is_in_service = !backend.down && backend.weight > 0;
                check(is_in_service == is_wanted, || {
                    let state = if is_in_service { "in" } else { "out of" };
                    format!("backend {ip} stays {state} service at {}", proxy.name())
                })
            })?;
        }
        Ok(())
    }
}

/// The `[[health_check]]` table. A crash is seen in three seconds. The check only connects, so a busy machine
/// fails no healthy backend.
fn health_check(port: u16) -> String {
    format!(
        r#"
[[health_check]]
protocol = "tcp"
port = {port}
interval = "1 s"
fall_share = 100
"#
    )
}

/// The settings that are the same at all proxies. Each path is in the demo's directory.
fn shared_settings(directory: &Directory, proxies: &[Proxy], backends: &Backends) -> String {
    let members = spaced(proxies.iter().map(Proxy::ring));
    let addresses = spaced(backends.iter().map(Backend::ip));
    let imap_port = backends.imap_port();
    let lmtp_port = backends.lmtp_port();
    let ring_secret = quoted(&directory.ring_secret());
    let directory = quoted(directory.path());
    let cores = threads::usable().min(MAX_CORES);
    format!(
        r#"proxies = "{members}"
director_ring_secret_file = {ring_secret}
backends = "{addresses}"
imap_backend_port = {imap_port}
lmtp_backend_port = {lmtp_port}
# A backend that comes back gets its whole weight at once.
health_slow_start = 0
# All clients have one address.
mail_unlimited_networks = "127.0.0.0/8"
hostname = "mail.example.org"
base_dir = {directory}
lmtp_spool_dir = {directory}
# There is no Dovecot whose sessions could be ended.
kick_service = "none"
# The usual limit of 1024 descriptors is enough for this.
client_limit = 100
cores = {cores}
log_level = "warn"
"#
    )
}

fn spaced(items: impl Iterator<Item: Display>) -> String {
    Vec::from_iter(items.map(|item| item.to_string())).join(" ")
}
