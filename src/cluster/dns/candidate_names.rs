//! Looks up the named backends that wait to join the ring, so that health can probe them.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::scheduler::{Lookup, Watcher};
use crate::candidates::candidates;
use homing_core::Mono;
use homing_os::resolver::{self, LookupError};
use homing_user_table::UserTable;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

/// The time between two rounds of lookups, as for the named backends of the ring.
const INTERVAL: Duration = Duration::from_secs(2);

/// Looks up all waiting backends in rounds.
pub(super) struct CandidateWatcher {
    user_table: Arc<UserTable>,
    waiting: Vec<DnsName>,
    next_round: Mono,
}

impl CandidateWatcher {
    /// `None`: no named backend can join by itself.
    pub fn new(user_table: &Arc<UserTable>) -> Option<CandidateWatcher> {
        let config = user_table.config().current();
        let has_names = config
            .director_mail_servers
            .iter()
            .any(|backend| backend.id.is_named());
        (config.backend_auto_add && has_names).then(|| CandidateWatcher {
            user_table: Arc::clone(user_table),
            waiting: Vec::new(),
            next_round: Mono::default(),
        })
    }
}

impl Watcher for CandidateWatcher {
    type Key = BackendId;
    type Answer = Result<Vec<IpAddr>, LookupError>;
    type Event = Infallible;

    const MAX_RUNNING: usize = 4;

    fn answered(&mut self, backend: BackendId, answer: io::Result<Self::Answer>, _: Mono) {
        let address = match answer {
            Ok(Ok(addresses)) => addresses.first().copied(),
            _ => None,
        };
        self.user_table
            .backend_dns
            .locate_candidate(backend, address);
    }

    fn handle(&mut self, _: Infallible, _: Mono) {}

    fn update(&mut self, now: Mono) {
        if now < self.next_round || !self.waiting.is_empty() {
            return;
        }
        self.next_round = now + INTERVAL;
        let config = self.user_table.config().current();
        let backends = candidates(&config, &self.user_table.snapshot());
        self.waiting
            .extend(backends.iter().filter_map(|backend| backend.dns_name()));
    }

    fn next_lookup(&mut self, _: Mono) -> Option<(BackendId, Lookup<Self::Answer>)> {
        let name = self.waiting.pop()?;
        let backend = BackendId::of_name(&name);
        Some((
            backend,
            Box::new(move || resolver::backend_addresses(&name, None)),
        ))
    }

    fn pause(&self, _: Mono) -> Duration {
        INTERVAL
    }
}
