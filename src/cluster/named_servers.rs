//! Looks up the host names of the auth server, the socketmap and the relays again, every `resolve_interval`.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded};

use homing_os::clock;
use homing_os::threads::{self, Cpus};
use homing_settings::network::SystemNetwork;
use homing_settings::{Config, ServerAddress, ServerRole, SharedConfig};

/// How soon a reload is noticed, and a name without any address is tried again.
const PAUSE: Duration = Duration::from_secs(1);

/// The thread, as control sees it. It ends when this is dropped.
pub struct NamedServersThread {
    config: SharedConfig,
    /// Nothing is sent: the thread sees the channel close.
    alive: Cell<Option<Sender<()>>>,
}

impl NamedServersThread {
    /// Starts no thread yet.
    pub fn new(config: SharedConfig) -> NamedServersThread {
        let alive = Cell::new(None);
        NamedServersThread { config, alive }
    }

    /// Starts the thread if there is anything to look up. Call it regularly: a reload may add the first name.
    pub fn start_if_needed(&self) {
        self.alive.set(self.alive.take().or_else(|| self.start()));
    }

    fn start(&self) -> Option<Sender<()>> {
        if self.config.load().named_servers().is_empty() {
            return None;
        }
        let (alive, end) = bounded(0);
        let config = self.config.clone();
        // Without a thread the next call tries again.
        threads::spawn("server-names", Cpus::All, move || work(&config, &end)).ok()?;
        Some(alive)
    }
}

fn work(config: &SharedConfig, end: &Receiver<()>) {
    let mut last_round = clock::mono();
    let mut failing = FailingNames::default();
    while end.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
        let (config, now) = (config.current(), clock::mono());
        let interval = clock::nanos(config.resolve_interval);
        let is_due = interval > 0 && now.since(last_round) >= interval;
        if is_due {
            last_round = now;
        }
        for (role, server) in config.named_servers() {
            if is_due || server.addresses().is_empty() {
                failing.follow(&config, role, server);
            }
        }
    }
}

/// The names whose last lookup has failed. The log says so once.
#[derive(Default)]
struct FailingNames(BTreeSet<(ServerRole, String)>);

impl FailingNames {
    fn follow(&mut self, config: &Config, role: ServerRole, server: &ServerAddress) {
        let (setting, host) = (role.setting(), server.host());
        let name = (role, host.to_owned());
        match config.follow(role, server, &SystemNetwork) {
            Ok(has_moved) => {
                if self.0.remove(&name) || has_moved {
                    let addresses = server.addresses();
                    let ips = Vec::from_iter(addresses.iter().map(|it| it.ip().to_string()));
                    tracing::info!("{setting}: {host} is at {}", ips.join(" "));
                }
            }
            Err(error) => {
                if self.0.insert(name) {
                    tracing::warn!("{setting}: {host} keeps its last addresses, if any: {error}");
                }
            }
        }
    }
}
