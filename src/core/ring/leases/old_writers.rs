//! When the sessions from before a change are over, although a proxy keeps restarting
//! (docs/protocol/ring-extensions.md, proxies that keep restarting).
//!
//! A move, a change of backends and a tag's switch wait for a roll call in which no proxy is absent or new. A
//! proxy in a crash loop is always one of the two. But once a majority knows the change, every later lease goes to a
//! proxy that knows it too. So only the leases of that moment count, and their end is known. That holds while no
//! proxy of that majority restarts ([`Witnesses`]).
//!
//! A proxy that knows the change may still be slow to end its old sessions. It gets a lease then only by saying so
//! ([`super::Leases::declares_ending`]), and no [`Countdown`] ends while such a proxy is absent.

use std::collections::BTreeMap;
use std::time::Duration;

use super::outcome::{RollOutcome, has_signed};
use super::terms::{FENCED_AFTER, SILENT_AFTER, count_listed, fingerprint, is_majority};
use crate::Mono;
use crate::ring::mesh::Mesh;
use homing_wire::ring::{Attendance, Fingerprint, Remark, RollEntry};

/// What one roll call says of the sessions from before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OldWriters {
    /// The roll call's serial.
    serial: u64,
    /// A majority remembers all that it has been told since the roll call with this serial.
    witnessed_since: u64,
    /// When the roll call was sent.
    sent: Mono,
    /// By then nothing reaches a backend any more under any lease that was granted before the roll call.
    leases_end: Mono,
    /// By then nothing reaches one under the leases that really exist. `None`: sessions go on that their proxies may
    /// prolong.
    silent_at: Option<Mono>,
}

impl OldWriters {
    /// For a change whose sessions a proxy is still ending, if `is_ending` says so.
    pub fn while_ending(self, is_ending: bool) -> OldWriters {
        OldWriters {
            silent_at: self.silent_at.filter(|_| !is_ending),
            ..self
        }
    }
}

/// The wait of one change for the sessions from before it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Countdown {
    /// Serial of the roll call with which it has begun.
    begun: u64,
    ends: Option<Mono>,
}

impl Countdown {
    /// Whether the wait is over. `writers` is of a roll call that was sent behind the change.
    pub fn is_over(&mut self, writers: Option<OldWriters>) -> bool {
        let Some(writers) = writers else {
            return false;
        };
        // A witness may have restarted, and then renewed the lease of a proxy that does not know the change.
        if self.ends.is_none() || self.begun < writers.witnessed_since {
            self.begun = writers.serial;
            self.ends = None;
        }
        let limit = writers.silent_at.unwrap_or(writers.leases_end);
        let ends = self.ends.map_or(limit, |ends| ends.min(limit));
        self.ends = Some(ends);
        writers.silent_at.is_some() && ends <= writers.sent
    }
}

/// The proxies that are known not to have restarted or lost their lease, so that they remember what they were told.
#[derive(Debug, Default)]
pub(super) struct Witnesses {
    /// For each, the serial from which on it has signed every roll call without being new.
    since: BTreeMap<Fingerprint, u64>,
    /// When the last of these roll calls was sent.
    last_sent: Mono,
}

impl Witnesses {
    fn note(&mut self, outcome: &RollOutcome) {
        let mut before = std::mem::take(&mut self.since);
        // A proxy that has restarted since the last roll call would no longer be new.
        if outcome.home.duration_since(self.last_sent) >= SILENT_AFTER {
            before.clear();
        }
        self.last_sent = outcome.sent;
        for entry in outcome
            .call
            .proxies
            .iter()
            .filter(|entry| is_witness(entry))
        {
            let since = before.remove(&entry.proxy).unwrap_or(outcome.serial);
            self.since.insert(entry.proxy, since);
        }
    }

    /// The lowest serial from which on a majority of `voters` have been witnesses.
    fn majority_since(&self, voters: &[Fingerprint]) -> Option<u64> {
        let serials = voters.iter().filter_map(|voter| self.since.get(voter));
        let mut serials: Vec<u64> = serials.copied().collect();
        serials.sort_unstable();
        let count = (1..=serials.len()).find(|&count| is_majority(count, voters.len()))?;
        Some(serials[count - 1])
    }

    /// Notes the witnesses of a roll call that is home. `None`: it sets no limit, which needs remarks from all and a
    /// majority of witnesses.
    pub fn old_writers(&mut self, outcome: &RollOutcome, mesh: &Mesh) -> Option<OldWriters> {
        let flags = outcome.call.flags;
        if !flags.has_remarks || flags.cut_short {
            return None;
        }
        self.note(outcome);
        let voters: Vec<Fingerprint> = mesh.listed().map(fingerprint).collect();
        let witnessed_since = self.majority_since(&voters)?;
        if flags.backends_differ {
            return None;
        }
        let entries = outcome.call.proxies.iter();
        let informed = entries.clone().filter(|entry| knows_its_grants(entry));
        let informed = informed.map(|entry| entry.proxy).collect();
        let lists_all_leases = is_majority(count_listed(&informed, mesh), voters.len());
        let times: Option<Vec<Duration>> = entries.map(time_until_silent).collect();
        let longest = times.and_then(|times| times.into_iter().max());
        let writers = OldWriters {
            serial: outcome.serial,
            witnessed_since,
            sent: outcome.sent,
            leases_end: outcome.home + FENCED_AFTER,
            silent_at: longest.map(|time| outcome.home + time),
        };
        Some(writers.while_ending(flags.has_lasting_sessions || !lists_all_leases))
    }
}

fn is_witness(entry: &RollEntry) -> bool {
    entry.attendance == Attendance::Dovecot
        || has_signed(entry) && entry.remark != Some(Remark::New)
}

fn knows_its_grants(entry: &RollEntry) -> bool {
    is_witness(entry) && entry.remark != Some(Remark::Restarted)
}

/// How long unlisted sessions of a proxy may still reach a backend; `None`: it is not known.
fn time_until_silent(entry: &RollEntry) -> Option<Duration> {
    match (entry.attendance, entry.remark) {
        (Attendance::Leased, Some(Remark::Idle(seconds))) => {
            Some(FENCED_AFTER - Duration::from_secs(seconds.into()))
        }
        // A majority knows its grants, and would list this lease.
        (Attendance::Leased, Some(Remark::Presumed)) => Some(Duration::ZERO),
        (Attendance::Leased, _) => None,
        (_, Some(Remark::New)) => Some(SILENT_AFTER),
        _ => Some(Duration::ZERO),
    }
}
