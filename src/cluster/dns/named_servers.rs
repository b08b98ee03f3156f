//! Looks up the host names of the auth server, the socketmap and the relays again, every `resolve_interval`.

use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::scheduler::{Lookup, Watcher};
use homing_core::Mono;
use homing_os::clock;
use homing_settings::network::SystemNetwork;
use homing_settings::{Config, FollowError, ServerAddress, ServerRole, SharedConfig};

/// How soon a reload is noticed, and a name without any address is tried again.
const PAUSE: Duration = Duration::from_secs(1);

/// Looks up one server after the other. A lookup itself puts the new addresses in force.
pub(super) struct ServerWatcher {
    config: SharedConfig,
    last_round: Mono,
    /// When the last lookup has ended. `None`: one is running.
    idle_since: Option<Mono>,
    /// Each server with the configuration that names it, which a reload may have replaced since.
    waiting: VecDeque<(ServerRole, ServerAddress, Arc<Config>)>,
    /// The names whose last lookup has failed. The log says so once.
    failing: BTreeSet<(ServerRole, String)>,
}

impl ServerWatcher {
    /// `None`: no server is given by a host name.
    pub fn new(config: &SharedConfig) -> Option<ServerWatcher> {
        let has_names = !config.load().named_servers().is_empty();
        has_names.then(|| ServerWatcher {
            config: config.clone(),
            last_round: clock::mono(),
            idle_since: Some(clock::mono()),
            waiting: VecDeque::new(),
            failing: BTreeSet::new(),
        })
    }
}

impl Watcher for ServerWatcher {
    type Key = (ServerRole, ServerAddress);
    type Answer = Result<bool, FollowError>;
    type Event = Infallible;

    const MAX_RUNNING: usize = 1;

    fn answered(&mut self, (role, server): Self::Key, answer: io::Result<Self::Answer>, now: Mono) {
        self.idle_since = Some(now);
        let setting = role.setting();
        let host = server.host();
        let name = (role, host.to_owned());
        match answer.map_err(FollowError::from).flatten() {
            Ok(has_moved) => {
                if self.failing.remove(&name) || has_moved {
                    let addresses = server.addresses();
                    let ips = addresses.iter().map(|address| address.ip().to_string());
                    tracing::info!("{setting}: {host} is at {}", Vec::from_iter(ips).join(" "));
                }
            }
            Err(error) => {
                if self.failing.insert(name) {
                    tracing::warn!("{setting}: {host} keeps its last addresses, if any: {error}");
                }
            }
        }
    }

    fn handle(&mut self, _: Infallible, _: Mono) {}

    fn update(&mut self, now: Mono) {
        if self.idle_since.is_none_or(|since| now < since + PAUSE) {
            return;
        }
        let config = self.config.current();
        let interval = clock::nanos(config.resolve_interval);
        let is_due = interval > 0 && now.since(self.last_round) >= interval;
        if is_due {
            self.last_round = now;
        }
        for (role, server) in config.named_servers() {
            if is_due || server.addresses().is_empty() {
                self.waiting
                    .push_back((role, server.clone(), Arc::clone(&config)));
            }
        }
    }

    fn next_lookup(&mut self, _: Mono) -> Option<(Self::Key, Lookup<Self::Answer>)> {
        let (role, server, config) = self.waiting.pop_front()?;
        self.idle_since = None;
        let key = (role, server.clone());
        let lookup = move || config.follow(role, &server, &SystemNetwork);
        Some((key, Box::new(lookup)))
    }

    fn pause(&self, _: Mono) -> Duration {
        PAUSE
    }
}
