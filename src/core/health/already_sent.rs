//! What was already sent to another proxy, so that only news go out.

use std::collections::{BTreeMap, BTreeSet};

use super::{Health, Verdict};
use crate::Wall;
use homing_wire::health::{DefaultCheck, FenceDelay, FenceLock, FenceResult, Line, MINOR};
use homing_wire::identity::BackendId;

/// One connection to another proxy. The default: nothing was sent yet.
#[derive(Debug, Default)]
pub struct AlreadySent {
    acts: Option<bool>,
    has_clients: bool,
    greeted: bool,
    votes: BTreeMap<BackendId, (Verdict, Wall)>,
    alive: BTreeSet<BackendId>,
    probing: BTreeSet<BackendId>,
    sessions: BTreeMap<BackendId, BTreeSet<&'static str>>,
    fence_delays: BTreeMap<BackendId, Option<FenceDelay>>,
    marks: BTreeMap<BackendId, (u64, homing_wire::ring::MemberId)>,
    has_fence_command: Option<bool>,
    fence_lock: Option<FenceLock>,
    fence_results: Vec<FenceResult>,
    default_checks: Option<Vec<DefaultCheck>>,
    ring: Option<Line>,
    beat: u64,
}

impl AlreadySent {
    /// Appends everything to say now, with a beat at its end. Nothing before the first
    /// [`Health::look`].
    pub fn say(&mut self, health: &Health, out: &mut Vec<u8>) {
        let Some(view) = health.view() else {
            return;
        };
        if !self.greeted {
            self.greeted = true;
            Line::Hello {
                minor: MINOR,
                me: view.me,
            }
            .write(out);
        }
        // Marks come first: what is decided by a vote is decided by proxies that know them.
        for line in health.marks().iter() {
            let stamp = (line.version, line.by);
            if self.marks.insert(line.backend, stamp) != Some(stamp) {
                Line::Mark(line).write(out);
            }
        }
        for (&id, backend) in &view.backends {
            self.say_of_backend(id, health, out);
            let is_probing = health.probes_sessions(id);
            if update(&mut self.probing, id, is_probing) {
                Line::Probing(id, is_probing).write(out);
            }
            self.say_sessions(id, &backend.sessions, out);
        }
        let gone = self
            .votes
            .extract_if(.., |backend, _| !view.backends.contains_key(backend));
        for (backend, _) in gone {
            self.alive.remove(&backend);
            self.probing.remove(&backend);
            self.sessions.remove(&backend);
            self.fence_delays.remove(&backend);
            Line::Gone(backend).write(out);
        }
        let acts = health.acts();
        if self.acts != Some(acts) {
            Line::Acts(acts).write(out);
            self.acts = Some(acts);
        }
        let has_clients = health.policy().has_clients;
        if self.has_clients != has_clients {
            Line::HasClients(has_clients).write(out);
            self.has_clients = has_clients;
        }
        self.say_default_checks(&health.policy().default_checks, out);
        self.say_of_fence(health, out);
        let ring = Line::Ring {
            joined: health.can_lead(view),
            neighbours: view.neighbours.clone(),
        };
        if self.ring.as_ref() != Some(&ring) {
            ring.write(out);
            self.ring = Some(ring);
        }
        self.beat += 1;
        Line::Beat(self.beat).write(out);
    }

    fn say_of_backend(&mut self, backend: BackendId, health: &Health, out: &mut Vec<u8>) {
        let delay = health.own_fence_delay(backend);
        let (verdict, since, why) = health.verdict(backend);
        // A delay counts only beside `failed`, and comes first.
        if verdict == Verdict::Failed && self.fence_delays.insert(backend, delay).flatten() != delay
        {
            Line::FenceDelay(backend, delay).write(out);
        }
        if self.votes.insert(backend, (verdict, since)) != Some((verdict, since)) {
            Line::Vote {
                backend,
                verdict,
                since: since.0,
                why: why.to_owned(),
            }
            .write(out);
        }
        let is_alive = health.sees_life(backend);
        if update(&mut self.alive, backend, is_alive) {
            Line::Alive(backend, is_alive).write(out);
        }
    }

    fn say_sessions(
        &mut self,
        backend: BackendId,
        protocols: &BTreeSet<&'static str>,
        out: &mut Vec<u8>,
    ) {
        let sent = self.sessions.entry(backend).or_default();
        if sent != protocols {
            sent.clone_from(protocols);
            let names = protocols.iter().copied().map(str::to_owned);
            Line::Sessions(backend, names.collect()).write(out);
        }
    }

    fn say_default_checks(&mut self, checks: &[DefaultCheck], out: &mut Vec<u8>) {
        if self.default_checks.as_deref() == Some(checks) {
            return;
        }
        Line::Checks.write(out);
        for check in checks {
            Line::Check(check.clone()).write(out);
        }
        self.default_checks = Some(checks.to_vec());
    }

    /// Results go before the lock: a proxy that sees the lock free must know how the last attempt has ended.
    fn say_of_fence(&mut self, health: &Health, out: &mut Vec<u8>) {
        let has_command = health.has_fence_command();
        if self.has_fence_command.replace(has_command) != Some(has_command) {
            Line::HasFenceCommand(has_command).write(out);
        }
        let results: Vec<FenceResult> = health.fence.results().cloned().collect();
        for result in &results {
            if !self.fence_results.contains(result) {
                Line::FenceResult(result.clone()).write(out);
            }
        }
        self.fence_results = results;
        if let Some(lock) = health.fence.lock()
            && self.fence_lock.replace(lock) != Some(lock)
        {
            Line::FenceLock(lock).write(out);
        }
    }

    /// The number of the last beat.
    pub fn beat(&self) -> u64 {
        self.beat
    }
}

/// Adds a backend to a set, or removes it. Returns whether that has changed the set.
fn update(set: &mut BTreeSet<BackendId>, backend: BackendId, is_member: bool) -> bool {
    if is_member {
        set.insert(backend)
    } else {
        set.remove(&backend)
    }
}
