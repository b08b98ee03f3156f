//! Probes the configured backends that the ring lacks, and adds those that pass and are trusted
//! (`backend_auto_add`).
//!
//! These probes have no part in votes: other proxies may not know the backend yet.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::Worker;
use super::probe::{Probing, without_errno};
use super::trust_probes::TrustProbes;
use crate::candidates::candidates;
use homing_core::Mono;
use homing_core::health::candidates::Candidate;
use homing_core::health::{Distrust, Probe, Step};
use homing_core::locators::{LocatorState, Locators};
use homing_core::ring::{Level, Request, RingView, TierCommand};
use homing_core::snapshot::Snapshot;
use homing_dial::backend::UpstreamError;
use homing_os::driver::{Driver, Event};
use homing_proxy::Server;
use homing_settings::ConfiguredBackend;
use homing_wire::identity::BackendId;

/// Probes under way at a time; each is a descriptor.
const PROBES_MAX: usize = 32;

/// The backends that wait to join, and their probes.
#[derive(Default)]
pub(super) struct AutoAdd {
    candidates: BTreeMap<BackendId, Candidate>,
    /// The probes under way, by the owners of their sockets.
    probing: BTreeMap<u32, Probing>,
    trust: TrustProbes,
    /// The obstacles that the log has named.
    logged: BTreeSet<(BackendId, Obstacle)>,
}

/// Why a backend is not added.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    Address,
    /// The check of this index fails.
    Check(usize),
    Distrust,
}

impl AutoAdd {
    /// Whether no backend waits to join.
    pub fn is_empty(&self) -> bool {
        self.candidates.is_empty()
    }

    /// Whether the socket of this token is one of these probes.
    pub fn owns(&self, token: u32) -> bool {
        self.probing.contains_key(&token)
    }

    /// Goes on with the probe of this token.
    pub fn handle(&mut self, token: u32, event: Event, io: &mut dyn Driver, now: Mono) {
        let probing = self.probing.get_mut(&token);
        if let Some(result) = probing.and_then(|probing| probing.running.handle(event, io)) {
            self.end_probe(token, result, io, now);
        }
    }

    /// Forgets all results and ends all probes, because the checks have changed.
    pub fn reset(&mut self, io: &mut dyn Driver) {
        for probing in std::mem::take(self).probing.into_values() {
            io.close(probing.running.upstream.sock);
        }
    }

    fn end_late_probes(&mut self, io: &mut dyn Driver, now: Mono) {
        let late = self
            .probing
            .iter()
            .filter(|(_, probing)| probing.running.deadline <= now);
        for token in Vec::from_iter(late.map(|(token, _)| *token)) {
            self.end_probe(token, Err(UpstreamError::TimedOut), io, now);
        }
    }

    fn end_probe(
        &mut self,
        token: u32,
        result: Result<(), UpstreamError>,
        io: &mut dyn Driver,
        now: Mono,
    ) {
        if let Some(probing) = self.probing.remove(&token) {
            let result = result.map_err(|error| probing.failure(&error).why);
            self.probed(probing.probe, result, now);
            io.close(probing.running.upstream.sock);
        }
    }

    fn probed(&mut self, probe: Probe, result: Result<(), String>, now: Mono) {
        let Some(candidate) = self.candidates.get_mut(&probe.backend) else {
            return;
        };
        candidate.probed(probe.check, result.is_ok(), now);
        if let Err(why) = result {
            self.log_once(
                probe.backend,
                Obstacle::Check(probe.check),
                &format!("a check fails: {why}"),
            );
        }
    }

    fn log_once(&mut self, backend: BackendId, obstacle: Obstacle, why: &str) {
        if self.logged.insert((backend, obstacle)) {
            tracing::warn!(
                "backend {backend} is new in the setting backends, and is not added yet: {why}"
            );
        }
    }
}

impl Worker {
    /// Begins the probes that are due, and asks the ring to add the backends that have passed.
    pub(super) fn add_configured_backends(&mut self) {
        self.auto_add.end_late_probes(&mut *self.io, self.now);
        let config = self.setup.user_table.config().current();
        let snapshot = self.setup.user_table.snapshot();
        let mut backends = candidates(&config, &snapshot);
        let ids = BTreeSet::from_iter(backends.iter().map(|backend| backend.id));
        let waiting = &mut self.auto_add.candidates;
        waiting.retain(|backend, _| ids.contains(backend));
        // Backends that hang must not keep the others from their turn.
        backends.sort_by_key(|backend| waiting.get(&backend.id).and_then(Candidate::due));
        let may_add = snapshot.synced && self.ring_view.as_ref().is_some_and(knows_removals);
        let mut passing = Vec::new();
        for backend in backends {
            match self.free_address(backend.id, &snapshot) {
                Some(address) => passing.extend(self.try_candidate(backend, address)),
                None => drop(self.auto_add.candidates.remove(&backend.id)),
            }
        }
        let servers = passing.iter().map(|(_, server)| server.clone()).collect();
        let trust = &mut self.auto_add.trust;
        trust.update(servers, &self.setup, self.now);
        let distrust = trust.distrust();
        for (backend, _) in passing {
            match distrust.get(&backend.id) {
                None if may_add => self.admit_candidate(backend),
                None | Some(Distrust::Untried) => {}
                Some(Distrust::Proven(why)) => {
                    self.auto_add.log_once(backend.id, Obstacle::Distrust, why);
                }
            }
        }
    }

    /// Where to probe a backend. A server that the ring has under another name would pass, but cannot be there twice.
    fn free_address(&mut self, backend: BackendId, snapshot: &Snapshot) -> Option<IpAddr> {
        let address = match backend.is_named() {
            true => self
                .setup
                .user_table
                .backend_dns
                .candidate_address(backend)?,
            false => Some(backend.default_locator()),
        };
        let mut present = snapshot.backends.iter().flatten();
        let why = if address.is_none() {
            "DNS gives no address for it".to_owned()
        } else if let Some(owner) = present.find(|other| other.locator == address) {
            format!("backend {} has its address", owner.id)
        } else {
            return address;
        };
        self.auto_add.log_once(backend, Obstacle::Address, &why);
        None
    }

    /// Begins a probe that is due. Returns the backend if it passes its checks.
    fn try_candidate<'a>(
        &mut self,
        backend: &'a ConfiguredBackend,
        address: IpAddr,
    ) -> Option<(&'a ConfiguredBackend, Server)> {
        let id = backend.id;
        let checks = &self.health.policy().checks;
        let new = || Candidate::new(id, backend.tag.as_bytes(), checks, self.now);
        let candidate = self.auto_add.candidates.entry(id).or_insert_with(new);
        let passes = candidate.passes();
        if self.auto_add.probing.len() < PROBES_MAX
            && let Some(probe) = candidate.begin_probe(self.now)
        {
            self.probe_candidate(probe, backend.name.as_deref(), address);
        }
        let server = Server {
            id,
            address,
            host_name: backend.name.as_deref().map(Box::from),
            tag: Some(backend.tag.clone()).filter(|tag| !tag.is_empty()),
        };
        passes.then_some((backend, server))
    }

    fn admit_candidate(&mut self, backend: &ConfiguredBackend) {
        let candidate = self.auto_add.candidates.get_mut(&backend.id);
        if candidate.is_some_and(|candidate| candidate.admit(self.now)) {
            let text = format!(
                "backend {} is new in the setting backends and passes its checks: adding it",
                backend.id
            );
            self.carry_out(Step::Say(Level::Info, text));
            self.carry_out(Step::Ask(Request::Command(addition(backend))));
        }
    }

    fn probe_candidate(&mut self, probe: Probe, name: Option<&str>, address: IpAddr) {
        let token = self.next_token();
        let locators = Locators::from_iter([(probe.backend, LocatorState::Unchecked(address))]);
        let started = match self.targets.get(probe.check) {
            Some(Ok(target)) => target
                .start(probe, name, &mut *self.io, token, &locators, self.now)
                .map_err(|error| without_errno(&error)),
            Some(Err(error)) => Err(error.to_string()),
            None => return,
        };
        match started {
            Ok(probing) => drop(self.auto_add.probing.insert(token, probing)),
            Err(why) => self.auto_add.probed(probe, Err(why), self.now),
        }
    }
}

/// A proxy in a minority may have missed the removal of a backend.
fn knows_removals(view: &RingView) -> bool {
    view.joined && 2 * view.split.unreached.len() < view.proxies.len()
}

/// The command that adds a backend. It changes nothing if another proxy was faster.
fn addition(backend: &ConfiguredBackend) -> TierCommand {
    let tag = backend.tag.clone().into_bytes();
    match (backend.dns_name(), &backend.name) {
        (Some(name), _) => TierCommand::Discover {
            names: vec![name],
            tag,
        },
        (None, Some(name)) => TierCommand::AddNamed {
            backend: backend.id,
            name: name.clone(),
            tag,
            weight: backend.weight,
        },
        (None, None) => TierCommand::SetBackend {
            backend: backend.id,
            tag: Some(tag),
            weight: None,
        },
    }
}
