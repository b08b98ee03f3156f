//! Which services are due. Each check costs a server a handshake and a log line, so a backend's ports take turns.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use homing_core::{Mono, Wall};
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{OutcomeRow, UserOutcome};

use super::Service;
use super::record::Record;
use homing_certificates::status::CheckedService;

/// Each server has one turn in this time.
pub(super) const ROUND: u64 = 10 * Mono::SECOND;
/// The time between checks of an unused port while clients use another, which usually has the same certificate.
const UNUSED_INTERVAL: u64 = 60 * Mono::SECOND;
/// The time between checks that only read the certificate: of a port that clients use, or of a doveadm port.
const CERTIFICATE_INTERVAL: u64 = 300 * Mono::SECOND;
/// For this many seconds a login or a delivery takes the place of a check.
const PROOF_SECONDS: u64 = 5;

/// The protocols in which each server has just served a client.
pub(super) type Served = BTreeMap<BackendId, BTreeSet<String>>;

pub(super) fn just_served(rows: Vec<OutcomeRow>) -> Served {
    let mut served = Served::new();
    for row in rows {
        if let (Some(backend), UserOutcome::Served) = (row.backend, row.outcome)
            && row.users.ages().any(|(_, age)| age < PROOF_SECONDS)
        {
            served.entry(backend).or_default().insert(row.protocol);
        }
    }
    served
}

#[derive(Default)]
pub(super) struct Schedule {
    /// Gives each server its moment in the round, which differs between proxies.
    phases: RandomState,
    /// Turns up to this time have been taken.
    taken: Mono,
}

impl Schedule {
    /// The services to check `now`. A backend's failing ports take turns apart, so that they do not delay the others.
    pub fn due(
        &mut self,
        records: &BTreeMap<Service, Record>,
        served: &Served,
        now: Mono,
        date: Wall,
    ) -> BTreeSet<Service> {
        let mut due = BTreeSet::new();
        let mut longest_unchecked = BTreeMap::new();
        for (&service, record) in records {
            let (kind, address) = service;
            let is_ready = self.has_turn(address.id(), now)
                && now.since(record.checked) >= interval(service, record, served, date);
            if record.is_urgent(now, date) || (is_ready && !kind.is_of_backend()) {
                due.insert(service);
            } else if is_ready {
                let candidate = (record.checked, service);
                let first = longest_unchecked
                    .entry((address.id(), record.is_failing()))
                    .or_insert(candidate);
                *first = candidate.min(*first);
            }
        }
        self.taken = now;
        due.extend(longest_unchecked.into_values().map(|(_, service)| service));
        due
    }

    fn has_turn(&self, server: BackendId, now: Mono) -> bool {
        let phase = self.phases.hash_one(server) % ROUND;
        now.after(phase).0 / ROUND != self.taken.after(phase).0 / ROUND
    }
}

/// The least time between two checks in turn.
fn interval((kind, address): Service, record: &Record, served: &Served, date: Wall) -> u64 {
    match served.get(&address.id()) {
        _ if record.is_failing() => 0,
        _ if kind == CheckedService::Doveadm => CERTIFICATE_INTERVAL,
        _ if record.awaits_renewal(date) => 0,
        Some(protocols) if protocols.contains(kind.name()) => CERTIFICATE_INTERVAL,
        Some(_) if kind.is_of_backend() => UNUSED_INTERVAL,
        _ => 0,
    }
}
