//! What backends have in common when they fail: slow storage, or an authentication that fails behind test logins.
//!
//! A check that fails at more backends of a tag than may go out of service says nothing of each of them, and moving
//! users between them helps nobody. So its failures are left out of this proxy's votes, until it fails at fewer.
//! Which are those shows only when all have been probed since: until then the check says nothing of one that fails,
//! neither when a failure begins nor when it ends.
//!
//! One failed probe counts for that, since it only postpones a vote. The minutes that booting backends get before the
//! fence command take more: a *shared outage*, in which the check is down at too many.

use std::collections::{BTreeMap, BTreeSet};

use super::floor::{Capacities, of_tag, takes_users};
use super::renumbering::Renumbering;
use super::{Backend, Capacity, Decision, Health, Kind, Probe, Step, Verdict, View, Watch};
use crate::Mono;
use crate::pairs::PairRole;
use crate::ring::Level;
use homing_wire::identity::BackendId;

/// A check, by its number, and the backends of a tag.
type Group = (usize, Vec<u8>);

/// Why a check that fails does not speak against a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Discard {
    /// The check fails at too many backends.
    Shared,
    /// The check may still turn out to fail at too many backends.
    Premature,
}

/// A check that fails at too many backends, or has until lately.
#[derive(Clone, Copy, Debug)]
struct SharedFailure {
    /// When the check last failed at too many backends.
    at: Mono,
    is_now: bool,
    /// Backends in service that fail the check, or all checks together.
    failing: u32,
    capacity: Capacity,
    /// The shared failure has been logged.
    logged: bool,
}

/// The checks that fail at too many backends, and the failures that are left out of the votes.
#[derive(Debug, Default)]
pub(super) struct SharedFailures {
    checks: BTreeMap<Group, SharedFailure>,
    discarded: BTreeMap<Probe, Discard>,
    /// The failing checks of a shared outage, as of the last look.
    in_outage: Vec<Probe>,
}

/// Backends in service that a check concerns, as it sees them.
#[derive(Default)]
struct Survey {
    /// The backends that fail the check, and since when.
    failing: BTreeMap<BackendId, Mono>,
    /// The backends at which the check is down, also those that have begun to pass, or fails and has never passed.
    down: BTreeSet<BackendId>,
    /// The backends that do not fail: when the last probe of each began; in order.
    probed: Vec<Option<Mono>>,
    /// The last error of one that would be taken down.
    why: Option<String>,
}

impl Survey {
    /// All others were probed since the first one began to fail.
    fn is_complete(&self) -> bool {
        let first = self.failing.values().min().copied();
        self.probed.first().is_none_or(|probed| *probed >= first)
    }
}

impl SharedFailures {
    /// Whether a check must be left out of what is said of a backend.
    pub(super) fn leaves_out(&self, probe: Probe) -> bool {
        self.discarded.get(&probe) == Some(&Discard::Shared)
    }

    /// Keeps what is known of the checks that a reload has not changed.
    pub(super) fn renumber(&mut self, numbers: &Renumbering) {
        numbers.apply(&mut self.discarded);
        self.in_outage.clear();
        let old = std::mem::take(&mut self.checks).into_iter();
        let kept =
            old.filter_map(|((check, tag), shared)| Some(((numbers.of(check)?, tag), shared)));
        self.checks.extend(kept);
    }

    /// The checks that are part of a shared outage.
    pub(super) fn in_outage(&self) -> impl Iterator<Item = Probe> {
        self.in_outage.iter().copied()
    }

    /// Whether it is too early to say that only this backend fails a check.
    pub(super) fn may_be_shared(&self, probe: Probe) -> bool {
        self.discarded.get(&probe) == Some(&Discard::Premature)
    }
}

impl Capacity {
    /// Whether this many failures are no longer those of single backends. About one alone the floor decides.
    fn is_shared(self, failing: usize) -> bool {
        failing > 1 && count(failing) > self.serving.saturating_sub(self.needed)
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// The checks that fail at too many backends, each with that number. `failing` selects the backends that count.
fn find_shared<'s>(
    capacities: &Capacities<'_>,
    surveys: &'s BTreeMap<Group, Survey>,
    failing: impl Fn(&Survey) -> BTreeSet<BackendId>,
) -> BTreeMap<&'s Group, usize> {
    let is_shared = |tag: &[u8], failing: usize| {
        let capacity = capacities.get(tag).copied().unwrap_or_default();
        capacity.is_shared(failing)
    };
    let mut shared = BTreeMap::new();
    // Each check may fail at a few, and all of them together at too many.
    let mut few = BTreeMap::<&[u8], (Vec<&Group>, BTreeSet<BackendId>)>::new();
    for (group @ (_, tag), survey) in surveys {
        let backends = failing(survey);
        if is_shared(tag, backends.len()) {
            shared.insert(group, backends.len());
        } else if !backends.is_empty() {
            let (groups, together) = few.entry(tag).or_default();
            groups.push(group);
            together.extend(backends);
        }
    }
    for (tag, (groups, together)) in few {
        if is_shared(tag, together.len()) {
            shared.extend(groups.into_iter().map(|group| (group, together.len())));
        }
    }
    shared
}

impl Health {
    /// Finds out which checks say nothing of single backends now.
    pub(super) fn find_shared_failures(&mut self, view: &View, now: Mono) {
        let fails = self
            .watches
            .values()
            .any(|watch| watch.in_trouble().is_some());
        let mut discarded = BTreeMap::new();
        self.shared_failures.in_outage.clear();
        if fails || !self.shared_failures.checks.is_empty() {
            let capacities = self.surveyed_capacities(view);
            let seen = self.survey(view);
            self.detect_shared(&capacities, &seen, now);
            discarded = self.probes_to_discard(view, &capacities, &seen);
            self.forget_ended(&discarded);
            let outages = find_shared(&capacities, &seen, |seen| seen.down.clone());
            let troubled = self.troubled(view);
            let in_outage = troubled.filter(|(_, _, group)| outages.contains_key(group));
            self.shared_failures.in_outage = in_outage.map(|(probe, ..)| probe).collect();
        }
        if self.shared_failures.discarded != discarded {
            self.shared_failures.discarded = discarded;
            self.news += 1;
        }
    }

    /// The capacities against which failures are counted. A pair whose standby can take over needs no primary.
    fn surveyed_capacities<'v>(&self, view: &'v View) -> Capacities<'v> {
        let mut capacities = self.capacities(view);
        for (&id, backend) in &view.backends {
            if self.can_cancel_failover(id, backend)
                && !self.has_vanished(id, backend, view)
                && let Some(capacity) = capacities.get_mut(&*backend.tag)
            {
                capacity.serving += 1;
                capacity.taken_out -= 1;
            }
        }
        for (tag, capacity) in &mut capacities {
            if self.sees_failover(tag, view) {
                capacity.needed = 0;
            }
        }
        capacities
    }

    /// Whether a backend is about to go down, and may still turn out to be the first of a shared failure. Fencing may
    /// last, so a failure that begins meanwhile is another one.
    fn can_cancel_failover(&self, id: BackendId, backend: &Backend) -> bool {
        takes_users(backend)
            && self.marks.get(id).kind == Kind::Falling
            && !self.tier_has_fence_command()
    }

    /// Whether the cause of a failure is known, and is none that backends share.
    fn has_own_cause(&self, probe: Probe, watch: &Watch, backend: &Backend, view: &View) -> bool {
        self.has_vanished(probe.backend, backend, view)
            || self.is_full(probe, watch)
            || self.is_only_unreachable(probe.backend, view)
    }

    /// Whether all checks of a backend fail here, while other proxies have probed it since and outvote this one. The
    /// fault is then on the path from this proxy, and must not hide the failure of another backend.
    pub(super) fn is_only_unreachable(&self, backend: BackendId, view: &View) -> bool {
        let has_long_failed = |(probe, watch): (&Probe, &Watch)| {
            let rhythm = self.policy.checks[probe.check].rhythm;
            let two_probes = 2 * rhythm.interval + rhythm.timeout;
            watch
                .failing
                .is_some_and(|since| self.now.since(since) >= two_probes)
        };
        self.watches_of(backend).all(has_long_failed) && self.is_outvoted(backend, view, self.now)
    }

    /// What each check sees of the backends in service. Those that an operator holds there stay, and do not count.
    fn survey(&self, view: &View) -> BTreeMap<Group, Survey> {
        let mut all: BTreeMap<Group, Survey> = BTreeMap::new();
        for (probe, watch) in &self.watches {
            let Some(backend) = view.backends.get(&probe.backend) else {
                continue;
            };
            if self.has_own_cause(*probe, watch, backend, view) {
                continue;
            }
            let is_held = self.marks.get(probe.backend).kind == Kind::Held;
            let is_in_service = self.is_in_service(probe.backend, backend)
                || self.can_cancel_failover(probe.backend, backend);
            if !is_in_service || is_held || !self.policy.checks[probe.check].failover {
                continue;
            }
            let group = (probe.check, backend.tag.clone());
            let seen = all.entry(group).or_default();
            match watch.in_trouble() {
                Some(since) => drop(seen.failing.insert(probe.backend, since)),
                None => seen.probed.push(watch.probed),
            }
            if watch.is_out() {
                seen.down.insert(probe.backend);
            }
            if watch.says() == Verdict::Failed {
                seen.why.clone_from(&watch.error);
            }
        }
        all.values_mut().for_each(|seen| seen.probed.sort());
        all
    }

    /// Finds the checks that fail at too many.
    fn detect_shared(
        &mut self,
        capacities: &Capacities<'_>,
        seen: &BTreeMap<Group, Survey>,
        now: Mono,
    ) {
        for shared in self.shared_failures.checks.values_mut() {
            shared.is_now = false;
        }
        let failures = find_shared(capacities, seen, |seen| {
            seen.failing.keys().copied().collect()
        });
        for (group @ (check, tag), failing) in failures {
            let seen = &seen[group];
            let known = self.shared_failures.checks.get(group);
            let mut shared = SharedFailure {
                at: now,
                is_now: true,
                failing: count(failing),
                capacity: capacities.get(&**tag).copied().unwrap_or_default(),
                logged: known.is_some_and(|known| known.logged),
            };
            if let Some(why) = seen
                .why
                .as_ref()
                .filter(|_| !shared.logged && seen.is_complete())
            {
                shared.logged = true;
                let text = format!(
                    "health: {} of {} backends{} fail at about the same time, and {} must serve (health_floor): \
                     none is taken down for check {}, since what they share has failed: {why}",
                    shared.failing,
                    shared.capacity.serving,
                    of_tag(tag),
                    shared.capacity.needed,
                    self.policy.checks[*check].name,
                );
                self.steps.push(Step::Say(Level::Error, text));
            }
            self.shared_failures.checks.insert(group.clone(), shared);
        }
    }

    /// The checks that fail at serving backends, for no known cause. A probe that passes shows that its backend does not
    /// share a failure.
    fn troubled(&self, view: &View) -> impl Iterator<Item = (Probe, &Watch, Group)> {
        self.watches.iter().filter_map(|(&probe, watch)| {
            watch.in_trouble()?;
            let backend = view.backends.get(&probe.backend);
            let backend = backend.filter(|it| PairRole::serves(it.role))?;
            let has_own_cause = self.has_own_cause(probe, watch, backend, view);
            (!has_own_cause).then(|| (probe, watch, (probe.check, backend.tag.clone())))
        })
    }

    fn probes_to_discard(
        &self,
        view: &View,
        capacities: &Capacities<'_>,
        seen: &BTreeMap<Group, Survey>,
    ) -> BTreeMap<Probe, Discard> {
        let discard = |(probe, watch, group): (Probe, &Watch, Group)| {
            let shared = self.shared_failures.checks.get(&group);
            if shared.is_some_and(|shared| shared.is_now) {
                return Some((probe, Discard::Shared));
            }
            let seen = seen.get(&group)?;
            let since = *seen.failing.get(&probe.backend)?;
            // Anyone who has not been probed since may fail too.
            let unsure = seen.probed.partition_point(|probed| *probed < Some(since));
            let capacity = capacities.get(&*group.1).copied().unwrap_or_default();
            let may_be_shared = unsure > 0 && capacity.is_shared(seen.failing.len() + unsure);
            let was_shared = shared.is_some_and(|shared| watch.probed <= Some(shared.at));
            (may_be_shared || was_shared).then_some((probe, Discard::Premature))
        };
        self.troubled(view).filter_map(discard).collect()
    }

    /// Forgets checks that fail at fewer backends now, when all of these have been probed again.
    fn forget_ended(&mut self, discarded: &BTreeMap<Probe, Discard>) {
        let is_premature = |check: usize| {
            let mut of_check = discarded.iter().filter(|(probe, _)| probe.check == check);
            of_check.any(|(_, discard)| *discard == Discard::Premature)
        };
        let ended = self
            .shared_failures
            .checks
            .extract_if(.., |(check, _), shared| {
                !shared.is_now && !is_premature(*check)
            });
        for ((check, tag), _) in ended.filter(|(_, shared)| shared.logged) {
            let text = format!(
                "health: check {} applies again: it does not fail at too many backends{} any more",
                self.policy.checks[check].name,
                of_tag(&tag)
            );
            self.steps.push(Step::Say(Level::Info, text));
        }
    }

    /// Whether a check is left out of what is said of a backend.
    pub(super) fn is_left_out(&self, backend: BackendId) -> bool {
        let mut watches = self.watches_of(backend);
        watches.any(|(probe, _)| self.shared_failures.leaves_out(*probe))
    }

    /// The check that fails here and at too many others.
    pub(super) fn fails_left_out(&self, backend: BackendId) -> Option<Probe> {
        let mut watches = self.watches_of(backend);
        let found = watches.find(|(probe, watch)| {
            self.shared_failures.leaves_out(**probe) && watch.says() == Verdict::Failed
        });
        found.map(|(probe, _)| *probe)
    }

    /// What keeps a backend in service that fails only what too many others fail too.
    pub(super) fn shared_failure(&self, id: BackendId, backend: &Backend) -> Option<Decision> {
        let group = (self.fails_left_out(id)?.check, backend.tag.clone());
        let shared = self.shared_failures.checks.get(&group)?;
        Some(Decision::SharedFailure {
            failing: shared.failing,
            capacity: shared.capacity,
        })
    }
}
