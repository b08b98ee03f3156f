//! What backends have in common when they fail: slow storage, or an authentication that fails behind test logins.
//!
//! A check that fails at more backends of a tag than may go out of service says nothing of each of them, and moving
//! users between them helps nobody. So its failures are left out of this proxy's votes, until it fails at fewer.
//! Which are those shows only when all have been probed since: until then the check says nothing of one that fails,
//! neither when a failure begins nor when it ends.

use std::collections::{BTreeMap, BTreeSet};

use super::decide::needed;
use super::standby::ready_standby;
use super::{Backend, Decision, Health, Kind, Probe, Step, Verdict, View, Watch};
use crate::Mono;
use crate::pairs::PairRole;
use crate::ring::Level;
use homing_wire::identity::BackendId;

/// A check, by its number, and the backends of a tag.
type Group = (usize, Vec<u8>);
/// The tags, and how many of their backends serve.
type Capacities<'v> = BTreeMap<&'v [u8], Capacity>;

/// Why a check that fails does not speak against a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Excuse {
    /// The check fails at too many backends.
    Common,
    /// The check may still turn out to fail at too many backends.
    Early,
}

/// A check that fails at too many backends, or has until lately.
#[derive(Clone, Copy, Debug)]
struct WidespreadFailure {
    /// When the check last failed at too many backends.
    at: Mono,
    is_now: bool,
    /// Backends in service that fail the check, or all checks together.
    failing: u32,
    capacity: Capacity,
    /// The widespread failure has been logged.
    logged: bool,
}

/// Backends of a tag, without those that an operator has taken out.
#[derive(Clone, Copy, Debug, Default)]
struct Capacity {
    serving: u32,
    by_health: u32,
    needed: u32,
}

/// See the module's page.
#[derive(Debug, Default)]
pub(super) struct CommonFailures {
    common: BTreeMap<Group, WidespreadFailure>,
    excused: BTreeMap<Probe, Excuse>,
    /// Tags of which no backend takes users, one of them by health; the log says so.
    left_alone: BTreeSet<Vec<u8>>,
}

/// Backends in service that a check concerns, as it sees them.
#[derive(Default)]
struct Seen {
    /// The backends that fail the check, and since when.
    failing: BTreeMap<BackendId, Mono>,
    /// The backends that do not fail: when the last probe of each began; in order.
    probed: Vec<Option<Mono>>,
    /// The last error of one that would be taken down.
    why: Option<String>,
}

impl Seen {
    /// All others were probed since the first one began to fail.
    fn is_complete(&self) -> bool {
        let first = self.failing.values().min().copied();
        self.probed.first().is_none_or(|probed| *probed >= first)
    }
}

impl CommonFailures {
    /// Whether a check must be left out of what is said of a backend.
    pub(super) fn leaves_out(&self, probe: Probe) -> bool {
        self.excused.get(&probe) == Some(&Excuse::Common)
    }

    /// Whether it is too early to say that a backend fails a check.
    pub(super) fn is_early(&self, probe: Probe) -> bool {
        self.excused.get(&probe) == Some(&Excuse::Early)
    }
}

impl Capacity {
    /// Whether this many failures are no longer those of single backends. About one alone the floor decides.
    fn is_common(self, failing: usize) -> bool {
        failing > 1 && count(failing) > self.serving.saturating_sub(self.needed)
    }
}

/// Whether new users can be placed there.
pub(super) fn takes_users(backend: &Backend) -> bool {
    !backend.down && backend.weight > 0 && PairRole::serves(backend.role)
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

impl Health {
    /// Finds out which checks say nothing of single backends now.
    pub(super) fn find_common(&mut self, view: &View, now: Mono) {
        let fails = self
            .watches
            .values()
            .any(|watch| watch.in_trouble().is_some());
        let mut excused = BTreeMap::new();
        if fails || !self.common_failures.common.is_empty() {
            let (capacities, seen) = (self.capacities(view), self.see(view));
            self.compare(&capacities, &seen, now);
            excused = self.excuse(view, &capacities, &seen);
            self.end_common(&excused);
        }
        if self.common_failures.excused != excused {
            self.common_failures.excused = excused;
            self.news += 1;
        }
    }

    /// The floor is kept by health, and not by operators: says once that a tag has no backend left.
    pub(super) fn name_tags_left_alone(&mut self, view: &View) {
        let capacities = self.capacities(view);
        let alone = |capacity: &Capacity| capacity.serving == 0 && capacity.by_health > 0;
        let alone = capacities
            .iter()
            .filter(|(tag, it)| alone(it) && ready_standby(tag, view).is_none());
        let alone: BTreeSet<Vec<u8>> = alone.map(|(tag, _)| tag.to_vec()).collect();
        for tag in alone.difference(&self.common_failures.left_alone) {
            let text = format!(
                "health: no backend{} is in service: health has taken down some, and operators the others",
                of_tag(tag)
            );
            self.steps.push(Step::Say(Level::Error, text));
        }
        self.common_failures.left_alone = alone;
    }

    /// Whether a backend is missing from DNS and fails a check here. That is no fault which it shares with others.
    pub(super) fn has_vanished(&self, id: BackendId, backend: &Backend) -> bool {
        let fails = |(_, watch): (&Probe, &Watch)| watch.in_trouble().is_some();
        backend.is_missing_from_dns && self.watches_of(id).any(fails)
    }

    /// Whether all checks of a backend fail here, while other proxies have probed it since and outvote this one. The
    /// fault is then on the path from this proxy, and must not hide the failure of another backend.
    fn is_only_unreachable(&self, backend: BackendId, view: &View) -> bool {
        let has_long_failed = |(probe, watch): (&Probe, &Watch)| {
            let rhythm = self.policy.checks[probe.check].rhythm;
            let two_probes = 2 * rhythm.interval + rhythm.timeout;
            watch
                .failing
                .is_some_and(|since| self.now.since(since) >= two_probes)
        };
        self.watches_of(backend).all(has_long_failed) && self.is_outvoted(backend, view, self.now)
    }

    fn capacities<'v>(&self, view: &'v View) -> Capacities<'v> {
        let mut capacities = Capacities::new();
        let serving = view.backends.iter();
        for (&id, backend) in serving.filter(|(_, it)| PairRole::serves(it.role)) {
            if self.has_vanished(id, backend) {
                continue;
            }
            let capacity = capacities.entry(&backend.tag).or_default();
            let is_withdrawn = self.marks.get(id).withdrawn_weight().is_some();
            if is_withdrawn || takes_users(backend) && self.is_being_fenced(id) {
                capacity.by_health += 1;
            } else if takes_users(backend) {
                capacity.serving += 1;
            } else if backend.down && self.marks.get(id).is_down_by_health() {
                capacity.by_health += 1;
            }
        }
        for (tag, capacity) in &mut capacities {
            capacity.needed = match self.sees_failover(tag, view) {
                true => 0,
                false => needed(capacity.serving + capacity.by_health, self.policy.floor),
            };
        }
        capacities
    }

    /// What each check sees of the backends in service. Those that an operator holds there stay, and do not count.
    fn see(&self, view: &View) -> BTreeMap<Group, Seen> {
        let mut all: BTreeMap<Group, Seen> = BTreeMap::new();
        for (probe, watch) in &self.watches {
            let Some(backend) = view.backends.get(&probe.backend) else {
                continue;
            };
            if self.has_vanished(probe.backend, backend) || self.is_full(*probe, watch) {
                continue;
            }
            if self.is_only_unreachable(probe.backend, view) {
                continue;
            }
            let is_held = self.marks.get(probe.backend).kind == Kind::Held;
            let is_in_service = takes_users(backend) && !self.is_being_fenced(probe.backend);
            if !is_in_service || is_held || !self.policy.checks[probe.check].failover {
                continue;
            }
            let group = (probe.check, backend.tag.clone());
            let seen = all.entry(group).or_default();
            match watch.in_trouble() {
                Some(since) => drop(seen.failing.insert(probe.backend, since)),
                None => seen.probed.push(watch.probed),
            }
            if watch.says() == Verdict::Failed {
                seen.why.clone_from(&watch.error);
            }
        }
        all.values_mut().for_each(|seen| seen.probed.sort());
        all
    }

    /// Finds the checks that fail at too many.
    fn compare(&mut self, capacities: &Capacities<'_>, seen: &BTreeMap<Group, Seen>, now: Mono) {
        let capacity = |tag: &[u8]| capacities.get(tag).copied().unwrap_or_default();
        // Each check may fail at a few, and all of them together at too many.
        let mut few: BTreeMap<&[u8], BTreeSet<BackendId>> = BTreeMap::new();
        for ((_, tag), seen) in seen {
            if !capacity(tag).is_common(seen.failing.len()) {
                few.entry(tag).or_default().extend(seen.failing.keys());
            }
        }
        for common in self.common_failures.common.values_mut() {
            common.is_now = false;
        }
        for (group, seen) in seen.iter().filter(|(_, seen)| !seen.failing.is_empty()) {
            let (check, tag) = group;
            let alone = seen.failing.len();
            let failing = match capacity(tag).is_common(alone) {
                true => alone,
                false => few.get(&**tag).map_or(0, BTreeSet::len),
            };
            if !capacity(tag).is_common(failing) {
                continue;
            }
            let known = self.common_failures.common.get(group);
            let mut common = WidespreadFailure {
                at: now,
                is_now: true,
                failing: count(failing),
                capacity: capacity(tag),
                logged: known.is_some_and(|known| known.logged),
            };
            if let Some(why) = seen
                .why
                .as_ref()
                .filter(|_| !common.logged && seen.is_complete())
            {
                common.logged = true;
                let text = format!(
                    "health: {} of {} backends{} fail at about the same time, and {} must serve (health_floor): \
                     none is taken down for check {}, since what they share has failed: {why}",
                    common.failing,
                    common.capacity.serving,
                    of_tag(tag),
                    common.capacity.needed,
                    self.policy.checks[*check].name,
                );
                self.steps.push(Step::Say(Level::Error, text));
            }
            self.common_failures.common.insert(group.clone(), common);
        }
    }

    fn excuse(
        &self,
        view: &View,
        capacities: &Capacities<'_>,
        seen: &BTreeMap<Group, Seen>,
    ) -> BTreeMap<Probe, Excuse> {
        let excuse = |(&probe, watch): (&Probe, &Watch)| {
            let backend = view.backends.get(&probe.backend);
            let backend = backend.filter(|it| PairRole::serves(it.role))?;
            if self.has_vanished(probe.backend, backend) || self.is_full(probe, watch) {
                return None;
            }
            // A probe that passes shows that its backend does not share the failure.
            watch.in_trouble()?;
            let group = (probe.check, backend.tag.clone());
            let common = self.common_failures.common.get(&group);
            if common.is_some_and(|common| common.is_now) {
                return Some((probe, Excuse::Common));
            }
            let seen = seen.get(&group)?;
            let since = *seen.failing.get(&probe.backend)?;
            // Anyone who has not been probed since may fail too.
            let unsure = seen.probed.partition_point(|probed| *probed < Some(since));
            let capacity = capacities.get(&*backend.tag).copied().unwrap_or_default();
            let may_be_common = unsure > 0 && capacity.is_common(seen.failing.len() + unsure);
            let was_common = common.is_some_and(|common| watch.probed <= Some(common.at));
            (may_be_common || was_common).then_some((probe, Excuse::Early))
        };
        self.watches.iter().filter_map(excuse).collect()
    }

    /// Forgets checks that fail at fewer backends now, when all of these have been probed again.
    fn end_common(&mut self, excused: &BTreeMap<Probe, Excuse>) {
        let is_early = |check: usize| {
            let mut of_check = excused.iter().filter(|(probe, _)| probe.check == check);
            of_check.any(|(_, excuse)| *excuse == Excuse::Early)
        };
        let ended = self
            .common_failures
            .common
            .extract_if(.., |(check, _), common| !common.is_now && !is_early(*check));
        for ((check, tag), _) in ended.filter(|(_, common)| common.logged) {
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
        watches.any(|(probe, _)| self.common_failures.leaves_out(*probe))
    }

    /// The check that fails here and at too many others.
    pub(super) fn fails_left_out(&self, backend: BackendId) -> Option<Probe> {
        let mut watches = self.watches_of(backend);
        let found = watches.find(|(probe, watch)| {
            self.common_failures.leaves_out(**probe) && watch.says() == Verdict::Failed
        });
        found.map(|(probe, _)| *probe)
    }

    /// What keeps a backend in service that fails only what too many others fail too.
    pub(super) fn fails_together(&self, id: BackendId, backend: &Backend) -> Option<Decision> {
        let group = (self.fails_left_out(id)?.check, backend.tag.clone());
        let common = self.common_failures.common.get(&group)?;
        Some(Decision::Together {
            failing: common.failing,
            serving: common.capacity.serving,
            needed: common.capacity.needed,
        })
    }
}

fn of_tag(tag: &[u8]) -> String {
    match tag.is_empty() {
        true => String::new(),
        false => format!(" of tag {}", String::from_utf8_lossy(tag)),
    }
}
