//! The addresses of named backends (docs/protocol/ring-extensions.md, locators).
//!
//! DNS may say something else at each proxy. So an answer is only a vote, and proxies dial what a record says.
//!
//! | module | what it is about |
//! |---|---|
//! | `record` | the record of a backend |
//! | `answers` | what DNS says at this proxy |
//! | `polls`, `verdict` | what it says at the others; whether the record changes |
//! | `changes` | the addresses in use, and the backends that are closed for a change |

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::driver::{Event, LocatorEvent, Resolved, Table};
use super::leases::Situation;
use super::moves::UserMoves;
use super::records::RecordKeeper;
use super::tier::TierState;
use super::timers::Timer;
use crate::locators::LocatorState;
use crate::records::RecordKind;
use crate::snapshot::Snapshot;
use crate::{Mono, Wall};
use homing_wire::identity::BackendId;
use homing_wire::ring::{LocatePoll, MemberId};
use homing_wire::upgrade_state::{StoredLocator, StoredLocatorState};

mod answers;
mod changes;
mod polls;
mod record;
mod verdict;

use answers::DnsAnswers;
pub(crate) use changes::{LocatorChanges, Verification};
use polls::Polls;
use record::LocatorRecord;

/// How long a start waits for DNS before it uses the stored addresses: two tries of the resolver.
const DNS_WAIT: Duration = Duration::from_secs(10);

/// Keeps the locators of named backends in step with DNS.
#[derive(Debug)]
pub(crate) struct LocatorKeeper {
    answers: DnsAnswers,
    polls: Polls,
    /// Backends whose answer is not compared with their locator yet.
    unread: BTreeSet<BackendId>,
    /// The generation of the snapshot that was looked at last.
    generation: u64,
    has_named_backends: bool,
    dovecot: Option<MemberId>,
    could_decide: bool,
    dns_wait_ends: Mono,
}

impl LocatorKeeper {
    pub fn new(now: Mono) -> LocatorKeeper {
        LocatorKeeper {
            answers: DnsAnswers::default(),
            polls: Polls::default(),
            unread: BTreeSet::new(),
            generation: 0,
            has_named_backends: false,
            dovecot: None,
            could_decide: false,
            dns_wait_ends: now + DNS_WAIT,
        }
    }

    /// DNS has answered at this proxy.
    pub fn resolved(&mut self, resolved: &Resolved, now: Mono) {
        if self.answers.take(resolved, now) {
            self.unread.insert(resolved.backend);
        }
    }

    /// Handles a received LOCATE line.
    pub fn poll_received(&mut self, poll: LocatePoll, tier: &mut TierState) {
        tier.follow_locator_records();
        self.polls.received(poll, &self.answers, tier);
    }

    /// Takes the steps that are due. The snapshot must be fresh. `is_list_current`: the backends are not those of an
    /// outdated state file, and no upgrade is under way.
    pub fn advance<T: Table>(
        &mut self,
        is_list_current: bool,
        records: &mut RecordKeeper,
        moves: &UserMoves,
        tier: &mut TierState,
        table: &mut T,
    ) {
        let has_new_snapshot = self.generation != tier.snapshot().generation;
        if has_new_snapshot {
            self.generation = tier.snapshot().generation;
            self.has_named_backends = tier.backends().iter().any(|listed| listed.id.is_named());
        }
        let has_records = tier.records().version_of(RecordKind::Locator) > 0;
        if !self.has_named_backends && !has_records && self.dovecot.is_none() {
            return;
        }
        tier.mesh.timers_mut().stop(Timer::Locators);
        let may_decide = is_list_current
            && tier.is_handshaked()
            && tier.is_synced()
            && tier.require_majority().is_ok();
        let may_decide_now = may_decide && !self.could_decide;
        self.could_decide = may_decide;
        let mut has_changed = has_new_snapshot || may_decide_now || !self.unread.is_empty();
        if has_new_snapshot || may_decide_now {
            tier.follow_locators();
            if may_decide {
                withdraw_addresses(records, tier);
            }
            // A backend may be new in the list, or have a new locator.
            self.unread.extend(self.answers.backends());
            self.unread.extend(tier.locators().unverified.keys());
        }
        self.read_answers(may_decide, tier);
        while let Some(poll) = self.polls.take_returned(&self.answers, tier) {
            has_changed = true;
            if poll.votes.for_present > 0 {
                tier.verify_locators(Verification::Confirmed(poll.backend));
            }
            if may_decide {
                self.polls.judge(&poll, &self.answers, records, tier);
                tier.follow_locator_records();
            }
        }
        has_changed |= self.trust_stored(tier);
        has_changed |= self.find_dovecot(tier);
        if has_changed || tier.locators().has_closed() {
            self.publish(tier, table);
        }
        if !tier.locators().has_closed() {
            return;
        }
        tier.end_relocated_sessions(table);
        let situation = Situation::of(tier, || moves.ending_sessions(tier, table).is_empty());
        if tier.open_backends(&situation) {
            self.publish(tier, table);
        }
    }

    fn publish<T: Table>(&self, tier: &mut TierState, table: &mut T) {
        tier.show_locators(self.dovecot);
        tier.refresh(table);
    }

    /// Compares answers with the locators, and asks the others where they differ.
    fn read_answers(&mut self, may_decide: bool, tier: &mut TierState) {
        let now = tier.now().mono;
        for backend in std::mem::take(&mut self.unread) {
            let is_unverified = tier.locators().unverified.contains_key(&backend);
            let Some(answer) = self.answers.of(backend, now) else {
                if may_decide && is_unverified {
                    self.polls.begin(backend, None, tier);
                }
                continue;
            };
            let locator = tier.locators().addresses.get(&backend).copied();
            if answer.has(locator) {
                self.answers.agree(backend, locator);
                tier.verify_locators(Verification::Confirmed(backend));
                continue;
            }
            tier.verify_locators(Verification::Contradicted(backend));
            let is_taken = |address: &&IpAddr| {
                tier.backends().find(BackendId::new(**address)).is_some()
                    || tier
                        .locators()
                        .addresses
                        .values()
                        .any(|other| other == *address)
            };
            let free = answer.addresses.iter().find(|address| !is_taken(address));
            let proposed = free.or(answer.addresses.first()).copied();
            let is_listed = tier.backends().find(backend).is_some();
            if may_decide && is_listed && (proposed.is_some() || is_unverified) {
                self.polls.begin(backend, proposed, tier);
            }
        }
    }

    /// Uses the stored addresses of which DNS says nothing, once it seems to be down. Returns whether there are any.
    fn trust_stored(&self, tier: &mut TierState) -> bool {
        let unverified = &tier.locators().unverified;
        if unverified.values().all(|is_contradicted| *is_contradicted) {
            return false;
        }
        let is_over = self.dns_wait_ends <= tier.mesh.now().mono;
        match is_over {
            true => tier.verify_locators(Verification::TimedOut),
            false => tier
                .mesh
                .timers_mut()
                .advance(Timer::Locators, self.dns_wait_ends),
        }
        is_over
    }

    /// Looks for a neighbour that cannot dial named backends. Returns whether the result has changed.
    fn find_dovecot(&mut self, tier: &mut TierState) -> bool {
        let neighbours = tier.mesh.neighbours().filter(|_| self.has_named_backends);
        let dovecots = neighbours.filter(|peer| !peer.is_homing());
        let dovecot = dovecots.filter_map(|peer| peer.member()).min();
        let has_changed = std::mem::replace(&mut self.dovecot, dovecot) != dovecot;
        if let Some(proxy) = dovecot.filter(|_| has_changed) {
            tier.mesh.log(Event::Locator(LocatorEvent::Dovecot(proxy)));
        }
        has_changed
    }

    /// Takes the locators of the process before an upgrade, and publishes them. Its sessions are at these addresses.
    pub fn restore<T: Table>(
        &mut self,
        stored: &[StoredLocator],
        records: &mut RecordKeeper,
        tier: &mut TierState,
        table: &mut T,
    ) {
        if stored.is_empty() {
            return;
        }
        let mut states = BTreeMap::new();
        for locator in stored.iter().filter(|locator| locator.backend.is_named()) {
            let record = LocatorRecord {
                stamp: locator.stamp,
                since: Wall(locator.since),
                address: locator.address,
                former: locator.former.clone(),
            };
            records.take(&record.line(locator.backend), None, tier);
            let state = match locator.state {
                StoredLocatorState::Confirmed => locator.address.map(LocatorState::Confirmed),
                StoredLocatorState::Unchecked => locator.address.map(LocatorState::Unchecked),
                StoredLocatorState::Changing => Some(LocatorState::Changing(locator.address)),
            };
            states.extend(state.map(|state| (locator.backend, state)));
        }
        tier.restore_locators(&states);
        self.publish(tier, table);
    }
}

/// Rewrites the records whose address the backend does not get: it is removed, or another backend has the address. Else
/// such a record would count again when that one moves on.
fn withdraw_addresses(records: &mut RecordKeeper, tier: &mut TierState) {
    let all: Vec<_> = LocatorRecord::all(tier.records()).collect();
    for (backend, record) in all {
        if tier.backends().gone_since(backend).is_some() {
            records.take(&record.lifted(backend), None, tier);
        } else if record.address.is_some() && !tier.locators().addresses.contains_key(&backend) {
            let line = record.followed_by(None).line(backend);
            records.take(&line, None, tier);
        }
    }
    tier.follow_locator_records();
}

/// The locators of a snapshot, for [`super::Ring::restore_records`] in the process after an upgrade.
pub fn stored_locators(snapshot: &Snapshot) -> Vec<StoredLocator> {
    let locators = &snapshot.locators;
    let store = |backend: BackendId, record: LocatorRecord| StoredLocator {
        backend,
        stamp: record.stamp,
        since: record.since.0,
        address: record.address,
        former: record.former,
        state: if locators.is_changing(backend) {
            StoredLocatorState::Changing
        } else if locators.is_unconfirmed(backend) || locators.of(backend).is_none() {
            StoredLocatorState::Unchecked
        } else {
            StoredLocatorState::Confirmed
        },
    };
    let all = LocatorRecord::all(&snapshot.records);
    all.map(|(backend, record)| store(backend, record))
        .collect()
}
