//! The last RULES line of each other proxy, and whether it still counts.
//!
//! Proxies whose rules differ repeat their lines, so silence shows that one has gone, or is behind Dovecot's director.
//! With fencing that is not enough: a silent proxy counts for as long as roll calls list its lease.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Mono;
use crate::members::MAX_MEMBERS;
use crate::placement_rules::{Contact, Peer, differ};
use crate::ring::leases::{LEASE, RollOutcome, SILENT_AFTER, fingerprint, predecessor_fingerprint};
use crate::ring::tier::TierState;
use homing_wire::ring::{Attendance, Fingerprint, MemberId, PlacementRule, RulesLine, Stance};

/// A proxy that has been missed for this long has gone. The ring gives a neighbour up after the same time, and an
/// upgrade takes a proxy out of the ring for less.
const GONE_AFTER: Duration = Duration::from_secs(8);
/// A repeated line or a roll call shows for this long who is there. Both come every second.
const RECENT: Duration = Duration::from_secs(3);

#[derive(Debug)]
struct Known {
    line: RulesLine,
    received: Mono,
    /// The line has replaced another. The first one may be a third proxy's memory of a process that is long gone.
    is_update: bool,
    /// Since when the proxy should have repeated its line, or is missing from the ring.
    missed_since: Option<Mono>,
}

/// Rules by which a proxy had sessions that no drain has ended.
#[derive(Debug)]
struct Ended {
    rules: Vec<PlacementRule>,
    /// Until then its kernel may retransmit.
    until: Mono,
    /// The process has not said that it stops, so it may run on beyond a partition.
    may_hold_lease: bool,
}

/// What our last roll call that passed a majority has shown.
#[derive(Debug)]
struct Majority {
    serial: u64,
    sent: Mono,
    home: Mono,
    present: BTreeSet<Fingerprint>,
    leased: BTreeSet<Fingerprint>,
}

/// What this proxy knows of the rules of the others.
#[derive(Debug, Default)]
pub(super) struct PeerRules {
    known: BTreeMap<MemberId, Known>,
    /// Only with fencing. This proxy may be among them.
    ended: BTreeMap<MemberId, Ended>,
    majority: Option<Majority>,
}

impl Majority {
    fn is_recent(&self, now: Mono) -> bool {
        now < self.home + RECENT && now < self.sent + LEASE
    }

    fn lists_lease_of(&self, proxy: MemberId) -> bool {
        self.leased.contains(&fingerprint(proxy))
            || self.leased.contains(&predecessor_fingerprint(proxy))
    }
}

impl Known {
    fn is_overdue(&self, at: Mono) -> bool {
        self.missed_since
            .is_some_and(|since| since + GONE_AFTER <= at)
    }

    /// `None`: the proxy has gone.
    fn contact(&self, majority: Option<&Majority>, tier: &TierState) -> Option<Contact> {
        let now = tier.now().mono;
        if tier.has_fencing() {
            majority.map_or(Some(Contact::Leased), |majority| {
                self.contact_by_roll_call(majority, now)
            })
        } else if self.is_update && now < self.received + RECENT {
            Some(Contact::Heard)
        } else {
            (!self.is_overdue(now)).then_some(Contact::Unconfirmed)
        }
    }

    fn contact_by_roll_call(&self, majority: &Majority, now: Mono) -> Option<Contact> {
        let proxy = self.line.proxy;
        if !majority.present.contains(&fingerprint(proxy)) {
            // It may have joined behind the roll call, or run without fencing.
            let is_new = self.is_update && now < self.received + GONE_AFTER;
            let counts = majority.lists_lease_of(proxy) || is_new && self.line.stance.serves();
            counts.then_some(Contact::Leased)
        } else if self.is_overdue(majority.sent) {
            // Its line would have come before the roll call. So Dovecot's director is in between.
            None
        } else if majority.is_recent(now) {
            Some(Contact::Heard)
        } else {
            Some(Contact::Leased)
        }
    }
}

impl PeerRules {
    /// Takes another proxy's line. Returns whether it is news, and must be passed on.
    pub fn take(&mut self, line: &RulesLine, tier: &TierState) -> bool {
        let before = self.known.get(&line.proxy);
        let is_news = before.map_or(self.known.len() < MAX_MEMBERS, |before| {
            before.line.number < line.number
        });
        if is_news {
            let known = Known {
                line: line.clone(),
                received: tier.now().mono,
                is_update: before.is_some(),
                missed_since: None,
            };
            if let Some(before) = self.known.insert(line.proxy, known) {
                self.note_change(&before.line, line, tier);
            }
        }
        is_news
    }

    /// Keeps the rules of `before` if the proxy has stopped serving by them without a drain.
    pub fn note_change(&mut self, before: &RulesLine, after: &RulesLine, tier: &TierState) {
        let is_orderly = after.stance.serves() || after.stance == Stance::Drained;
        if before.stance.serves() && !is_orderly {
            self.note_end(before, SILENT_AFTER, tier);
            if let Some(ended) = self.ended.get_mut(&before.proxy) {
                ended.may_hold_lease = after.stance != Stance::Uninvolved;
            }
        }
    }

    /// What the proxy of `line` wrote by its rules may reach a backend for the time of `left`.
    pub fn note_end(&mut self, line: &RulesLine, left: Duration, tier: &TierState) {
        let until = tier.now().mono + left.min(SILENT_AFTER);
        let before = self.ended.get(&line.proxy);
        let is_news = before.map_or(self.ended.len() < MAX_MEMBERS, |before| {
            before.until < until
        });
        if is_news && tier.has_fencing() {
            let ended = Ended {
                rules: line.rules.clone(),
                until,
                may_hold_lease: true,
            };
            self.ended.insert(line.proxy, ended);
        }
    }

    /// A roll call of ours has passed a majority.
    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome) {
        let majority = Majority {
            serial: outcome.serial,
            sent: outcome.sent,
            home: outcome.home,
            present: outcome.present(),
            leased: outcome.listed(Attendance::Leased).collect(),
        };
        self.ended.retain(|&proxy, ended| {
            majority.sent < ended.until || ended.may_hold_lease && majority.lists_lease_of(proxy)
        });
        self.majority = Some(majority);
    }

    /// Whether a roll call from `first_serial` on has just passed a majority.
    pub fn has_majority_since(&self, first_serial: u64, now: Mono) -> bool {
        let majority = self.majority.as_ref();
        majority.is_some_and(|majority| majority.serial >= first_serial && majority.is_recent(now))
    }

    /// Notes who is missed, and forgets the proxies that are removed and gone.
    pub fn watch(&mut self, own: &[PlacementRule], tier: &TierState) {
        let (now, skipped) = (tier.now().mono, tier.mesh.skipped());
        self.known.retain(|proxy, known| {
            let is_listed = tier.mesh.is_listed(*proxy);
            let is_outside = !tier.has_fencing() && (!is_listed || skipped.contains(proxy));
            let is_missed = is_outside || differ(own, &known.line.rules);
            known.missed_since = is_missed.then(|| known.missed_since.unwrap_or(now));
            // A copy that is still on its way round the ring must not be news again.
            is_listed
                || now < known.received + LEASE
                || known.contact(self.majority.as_ref(), tier).is_some()
        });
    }

    /// Whether any line contradicts `own`, even that of a proxy that has gone.
    pub fn knows_other_rules(&self, own: &[PlacementRule]) -> bool {
        let mut all = self.known.values();
        all.any(|known| differ(own, &known.line.rules))
    }

    /// The proxies that have not gone, and the rules that have just ended.
    pub fn peers(&self, tier: &TierState) -> Vec<Peer> {
        let current = self.known.values().filter_map(|known| {
            Some(Peer {
                proxy: known.line.proxy,
                stance: known.line.stance,
                contact: known.contact(self.majority.as_ref(), tier)?,
                rules: known.line.rules.clone(),
            })
        });
        let ended = self.ended.iter().map(|(&proxy, ended)| Peer {
            proxy,
            stance: Stance::Ended,
            contact: Contact::Unconfirmed,
            rules: ended.rules.clone(),
        });
        current.chain(ended).collect()
    }

    /// The lines for a new neighbour, or for the next process. With fencing its own roll calls say who has gone.
    pub fn lines(&self, tier: &TierState) -> Vec<RulesLine> {
        let now = tier.now().mono;
        let current = self
            .known
            .values()
            .filter(|known| tier.has_fencing() || !known.is_overdue(now));
        let ended = self.ended.iter().map(|(&proxy, ended)| RulesLine {
            proxy,
            number: ended.until.duration_since(now).as_millis() as u64,
            stance: Stance::Ended,
            rules: ended.rules.clone(),
        });
        current
            .map(|known| known.line.clone())
            .chain(ended)
            .collect()
    }
}
