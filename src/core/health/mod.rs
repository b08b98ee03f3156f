//! Health of backends: what this proxy's own probes say, what the other proxies say, and what is ordered
//! because of it (docs/guides/failover.md).
//!
//! Pure: results of probes, lines of other proxies and the state of the ring go in, commands for the ring and
//! lines for the log come out. It orders nothing by a way of its own: its commands are those of an operator.
//!
//! | module | what it is about |
//! |---|---|
//! | [`check`] | one check of one backend: rise, fall, when it is made again |
//! | [`candidates`] | the checks of a backend that waits to join the ring |
//! | `condition` | what this proxy makes of its checks of a backend, and so its vote |
//! | [`votes`] | what the other proxies say |
//! | [`marks`] | who has set a backend's state, and its weight |
//! | `quorum` | the result of the votes, and which proxy is the leader |
//! | `observation`, `transitions` | the state of a backend, and the table of what follows. Begin here |
//! | `decide` | one turn of that state machine |
//! | `steady_state` | when one turn a second is enough |
//! | `overrides` | operators' commands |
//! | `explain`, `decision` | why a backend is in its state, and the words for it |
//! | `floor` | how many backends of a tag stay in service |
//! | `fence` | the fence command, which must succeed before a backend goes down |
//! | `signs` | what the checks say of a backend's processes |
//! | [`weights`] | the weights of a slow start |
//! | `shared_failures` | checks that fail at too many backends at once |
//! | `not_accepting` | backends that are full, and keep their sessions |
//! | `isolation` | a proxy that alone reaches no backend |
//! | `rejections` | checks whose password or certificate is rejected |
//! | `trust` | backends that would get no password after their return |
//! | `unusable` | checks whose password or TLS files cannot be read |
//! | `probe_budget` | how many sessions the probes of such a backend may cost |
//! | `flush` | when the users of a backend that is down leave it |
//! | `under_way` | the failovers that logins wait for |
//! | `standby` | when a standby lifts the floor |
//! | `relapse` | backends that go up and down |
//! | `renumbering` | the numbers of checks after a reload |
//! | `recalled` | marks of the state on disk |
//! | [`rows`] | what an operator is shown |
//! | [`already_sent`] | what another proxy was told already |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use super::pairs::PairRole;
use super::placement_rules::StandbyDispute;
use super::ring::{Level, Request, TierCommand};
use super::{Mono, Wall};
use homing_wire::health::{DefaultCheck, HealthError, Line, MarkLine};
pub use homing_wire::health::{Kind, Mark, Verdict};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;
use renumbering::Renumbering;

pub mod already_sent;
pub mod candidates;
pub mod check;
mod condition;
mod decide;
mod decision;
mod explain;
mod fence;
mod floor;
mod flush;
mod isolation;
pub mod marks;
mod not_accepting;
mod observation;
mod overrides;
mod probe_budget;
mod quorum;
mod recalled;
mod rejections;
mod relapse;
mod renumbering;
pub mod rows;
mod shared_failures;
mod signs;
mod standby;
mod steady_state;
mod transitions;
mod trust;
mod under_way;
mod unusable;
pub mod votes;
pub mod weights;

#[cfg(test)]
mod tests;

pub use check::{Failure, FailureKind, Rhythm, State, Watch};
pub use decision::{Decision, Obstacle};
pub use fence::FenceStatus;
pub use floor::Capacity;
pub use marks::Marks;
pub use probe_budget::ProbeBudget;
pub use rows::Row;
pub use trust::Distrust;
pub use votes::Votes;

/// A check, as far as it is decided here. How it is made, the driver knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The check's name, for logs and tables.
    pub name: String,
    /// How often, and what counts.
    pub rhythm: Rhythm,
    /// The backends' port.
    pub port: u16,
    /// The name of the check's protocol, as in the configuration.
    pub protocol: &'static str,
    /// Backends of this tag; `None`: of all tags.
    pub tag: Option<Vec<u8>>,
    /// The tags whose backends are exempt from the check.
    pub except_tags: BTreeSet<Vec<u8>>,
    /// The backends to check; empty: all.
    pub backends: BTreeSet<BackendId>,
    /// Whether the check has a part in votes. Otherwise it is only logged and shown.
    pub failover: bool,
}

impl Plan {
    /// Whether the check applies to a backend with this tag.
    fn covers(&self, backend: BackendId, tag: &[u8]) -> bool {
        self.tag.as_deref().is_none_or(|own| own == tag)
            && !self.except_tags.contains(tag)
            && (self.backends.is_empty() || self.backends.contains(&backend))
    }
}

/// What the settings say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// All checks; a backend is good if all are that concern it.
    pub checks: Vec<Plan>,
    /// What a witness is to check. Empty unless this is a proxy without written checks.
    pub default_checks: Vec<DefaultCheck>,
    /// This many proxies must agree; 0: the majority of all.
    pub quorum: u32,
    /// This many of a hundred of a tag's backends stay in service, whatever their health.
    pub floor: u32,
    /// How long a backend that comes back takes to get its whole weight, nanoseconds; 0: no time.
    pub slow_start: u64,
    /// How long a backend that keeps failing must be good before it comes back, at most; nanoseconds.
    pub relapse_wait: u64,
    /// Whether anything is ordered. Else it is only told.
    pub act: bool,
    /// This proxy is no witness.
    pub has_clients: bool,
    /// The time limit of the fence command; `None`: this proxy has no such command.
    pub fence_limit: Option<Duration>,
}

/// A backend in the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backend {
    /// The backend's tag.
    pub tag: Vec<u8>,
    /// The backend's weight.
    pub weight: u32,
    /// Out of service.
    pub down: bool,
    /// An operator's drain keeps its weight at 0.
    pub is_drained: bool,
    /// When `down` last changed; 0: never, or not known.
    pub changed: Wall,
    /// Users that the backend has; may count some that have just expired. Only read while it is down or drained.
    pub users: u64,
    /// The protocols in which clients are logged in there through this proxy. Behind Dovecot's login processes they are
    /// unknown, and count as IMAP.
    pub sessions: BTreeSet<&'static str>,
    /// The backend's role in its pair; `None`: its tag has no standby.
    pub role: Option<PairRole>,
    /// The backend is a named one that has left DNS. While it also fails a check it does not count for the floor.
    pub is_missing_from_dns: bool,
    /// The backend runs no mail server until it is promoted: see [`Health::probes_host_only`].
    pub is_dormant: bool,
    /// Why the ring would refuse to take the backend up.
    pub standby_dispute: Option<StandbyDispute>,
}

/// The state of the ring and its backends, as health sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// Who we are in the ring.
    pub me: MemberId,
    /// All proxies of the ring, reachable or not, this one included.
    pub proxies: BTreeSet<MemberId>,
    /// Our neighbours, and whether they have said that they are Homing.
    pub neighbours: Vec<(MemberId, bool)>,
    /// The ring has been complete.
    pub handshaked: bool,
    /// Both neighbours are there, or there are no other proxies.
    pub joined: bool,
    /// The other of two proxies is lost and may still serve, so this one must change nothing.
    pub half_of: Option<MemberId>,
    /// The other of two proxies has stopped with a goodbye, so no quorum counts it.
    pub stopped: Option<MemberId>,
    /// With fencing a change of backends would now keep new users waiting, since a proxy has just stopped or started.
    pub is_unsettled: bool,
    /// The backends.
    pub backends: BTreeMap<BackendId, Backend>,
}

impl View {
    /// How many proxies may vote, reachable or not.
    fn electorate(&self) -> u32 {
        let running = self
            .proxies
            .iter()
            .filter(|&&proxy| Some(proxy) != self.stopped);
        u32::try_from(running.count().max(1)).unwrap_or(u32::MAX)
    }
}

/// An action that the driver must carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this request to the ring. What came of it shows in the list of backends.
    Ask(Request),
    /// Send [`Request::Withdraw`] to the ring: the last command for this backend belongs to an earlier state.
    Withdraw(BackendId),
    /// Log this line.
    Say(Level, String),
    /// Start the fence command. [`Health::fence_ended`] must follow, and no second one starts before that.
    RunFence {
        /// The backend to fence.
        backend: BackendId,
        /// When the command must be killed.
        until: Mono,
        /// Health has taken the backend down before, and it has failed again soon after its return.
        is_relapse: bool,
    },
    /// The fence command has succeeded at some proxy. An operator's `overrule` is no such success.
    Fenced {
        /// The backend that was fenced.
        backend: BackendId,
        /// The backend's processes and connections that are older than this have ended. It may be on again.
        began: Mono,
    },
    /// The last check that was down at this backend passes again. Users' failures there are those of a past outage.
    Recovered(BackendId),
    /// Kill the fence command. [`Health::fence_ended`] must still follow.
    KillFence,
}

/// A probe that must be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probe {
    /// The backend to probe.
    pub backend: BackendId,
    /// The index of the check in [`Policy::checks`].
    pub check: usize,
}

impl Probe {
    /// All probes of a backend, as a range of keys.
    fn all_of(backend: BackendId) -> RangeInclusive<Probe> {
        let of = |check| Probe { backend, check };
        of(0)..=of(usize::MAX)
    }
}

/// Most backends whose votes or marks of others are kept: more than there can be.
pub const MAX_BACKENDS: usize = super::backends::MAX_BACKENDS;

/// The state machine of health checks and failover. See the module's page.
#[derive(Debug)]
pub struct Health {
    policy: Policy,
    me: Option<MemberId>,
    view: Option<View>,
    /// The time of the last [`Health::look`].
    now: Mono,
    wall: Wall,
    watches: BTreeMap<Probe, Watch>,
    votes: Votes,
    /// The number of other proxies that do not get this one's votes.
    unreached: usize,
    isolation: isolation::Isolation,
    marks: Marks,
    recalled: recalled::Recalled,
    /// Counts what the others have not heard about.
    news: u64,
    /// What was last ordered of a backend, and when.
    commands: BTreeMap<BackendId, (TierCommand, Mono)>,
    /// The backends whose weight has just changed, and when.
    weight_changes: BTreeMap<BackendId, Mono>,
    /// When the ring was last unsettled, or had another leader.
    unsettled_at: Mono,
    /// Backends that are down, whose users were ordered to leave.
    flushes: BTreeMap<BackendId, flush::FlushState>,
    shared_failures: shared_failures::SharedFailures,
    relapses: BTreeMap<BackendId, relapse::Relapses>,
    rejections: rejections::Rejections,
    distrust: BTreeMap<BackendId, Distrust>,
    unusable: unusable::UnusableChecks,
    fence: fence::Fence,
    /// The tags that are logged as having no backend left.
    exhausted_tags: BTreeSet<Vec<u8>>,
    overrides: BTreeMap<BackendId, overrides::PendingOverride>,
    /// The backends that were down or under a manual override at the last look.
    exempt: BTreeSet<BackendId>,
    /// What was decided last.
    decisions: BTreeMap<BackendId, Decision>,
    obstacle: Option<Obstacle>,
    steps: Vec<Step>,
}

impl Health {
    /// A state machine that knows no backends and no proxies yet.
    pub fn new(policy: Policy) -> Health {
        Health {
            policy,
            me: None,
            view: None,
            now: Mono(0),
            wall: Wall::default(),
            weight_changes: BTreeMap::new(),
            unsettled_at: Mono(0),
            watches: BTreeMap::new(),
            votes: Votes::default(),
            unreached: 0,
            isolation: isolation::Isolation::default(),
            marks: Marks::default(),
            recalled: recalled::Recalled::default(),
            news: 0,
            commands: BTreeMap::new(),
            flushes: BTreeMap::new(),
            shared_failures: shared_failures::SharedFailures::default(),
            relapses: BTreeMap::new(),
            rejections: rejections::Rejections::default(),
            distrust: BTreeMap::new(),
            unusable: unusable::UnusableChecks::default(),
            fence: fence::Fence::default(),
            exhausted_tags: BTreeSet::new(),
            overrides: BTreeMap::new(),
            exempt: BTreeSet::new(),
            decisions: BTreeMap::new(),
            obstacle: None,
            steps: Vec::new(),
        }
    }

    /// Settings after a reload. Unchanged checks keep their results, and all others begin again. If the checks differ,
    /// the driver must have [cancelled](Health::cancel_probe) the running probes, since their numbers change.
    pub fn set_policy(&mut self, policy: Policy) {
        if self.policy.checks != policy.checks {
            let numbers = Renumbering::between(&self.policy.checks, &policy.checks);
            numbers.apply(&mut self.watches);
            self.rejections.renumber(&numbers);
            numbers.apply(&mut self.unusable.suspended);
            self.shared_failures.renumber(&numbers);
            self.fence.renumber(&numbers);
        }
        if policy.floor < self.policy.floor {
            self.end_boot_times();
        }
        self.policy = policy;
    }

    /// The policy in force.
    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    /// What the other proxies say.
    pub fn votes(&self) -> &Votes {
        &self.votes
    }

    /// Who has set which state.
    pub fn marks(&self) -> &Marks {
        &self.marks
    }

    /// Counts up with every mark that is set here and every check that says something else: the others are to hear
    /// of it at once.
    pub fn news(&self) -> u64 {
        self.news
    }

    /// How things are, as of the last [`Health::look`].
    pub fn view(&self) -> Option<&View> {
        self.view.as_ref()
    }

    /// Whether a probe only asks if the backend's host answers, so that a refused connection is a success. A dormant
    /// standby runs no mail server, but falls behind while its host is down. A check that names it applies in full.
    pub fn probes_host_only(&self, probe: Probe) -> bool {
        let backend = self
            .view
            .as_ref()
            .and_then(|view| view.backends.get(&probe.backend));
        let plan = self.policy.checks.get(probe.check);
        backend.is_some_and(|backend| backend.is_dormant)
            && plan.is_some_and(|plan| plan.backends.is_empty())
    }

    /// Of dormant backends only a waiting standby is checked unnamed. A host that answers says nothing of a failed
    /// primary's repair.
    fn concerns(plan: &Plan, id: BackendId, backend: &Backend) -> bool {
        (!backend.is_dormant
            || backend.role == Some(PairRole::Standby)
            || !plan.backends.is_empty())
            && plan.covers(id, &backend.tag)
    }

    /// Probes that must be made now, `most` at most. `random` gives any numbers.
    pub fn due(&mut self, most: usize, mut random: impl FnMut() -> u64, now: Mono) -> Vec<Probe> {
        let mut due = Vec::new();
        for (probe, watch) in &mut self.watches {
            if due.len() == most {
                break;
            }
            let rhythm = self.policy.checks[probe.check].rhythm;
            if self.unusable.error(*probe).is_none() && watch.begin(rhythm, random(), now) {
                due.push(*probe);
            }
        }
        due
    }

    /// Logins want to know whether this port greets a new connection. Its most frequent check that reads a greeting
    /// probes it soon.
    pub fn hasten(&mut self, backend: BackendId, port: u16, now: Mono) {
        let plan = |probe: &Probe| &self.policy.checks[probe.check];
        let watches = self.watches.range_mut(Probe::all_of(backend));
        let of_port =
            watches.filter(|(probe, _)| plan(probe).port == port && plan(probe).protocol != "tcp");
        if let Some((_, watch)) = of_port.min_by_key(|(probe, _)| plan(probe).rhythm.interval) {
            watch.hasten(now);
        }
    }

    /// When [`Health::due`] has something next.
    pub fn next_due(&self) -> Option<Mono> {
        let watches = self.watches.iter();
        let usable = watches.filter(|(probe, _)| self.unusable.error(**probe).is_none());
        usable.filter_map(|(_, watch)| watch.next()).min()
    }

    /// A probe has ended.
    pub fn probed(&mut self, probe: Probe, result: Result<(), Failure>, now: Mono, wall: Wall) {
        // The probe may have begun before a reload.
        if self.unusable.error(probe).is_some() {
            return self.cancel_probe(probe);
        }
        if let Some(plan) = self.policy.checks.get(probe.check)
            && result.is_ok()
            && !self.probes_host_only(probe)
        {
            self.note_sign_of_life(probe.backend, plan.protocol, Some(plan.port), now);
        }
        // The backend has responded, so a rejection ends a row of failures. `rejections` keeps it.
        let is_rejected =
            self.watches.contains_key(&probe) && self.note_rejection(probe, &result, now, wall);
        let result = if is_rejected { Ok(()) } else { result };
        let was_down = self.has_check_down(probe.backend);
        let Some(watch) = self.watches.get_mut(&probe) else {
            return;
        };
        let plan = &self.policy.checks[probe.check];
        let says = |watch: &Watch| (watch.says(), watch.has_sign_of_life(plan.rhythm));
        let said = says(watch);
        let changed = watch.ended(result, plan.rhythm, now, wall);
        if says(watch) != said {
            self.news += 1;
        }
        if !changed || is_rejected {
            return;
        }
        if watch.state != State::Down {
            if was_down && !self.has_check_down(probe.backend) {
                self.steps.push(Step::Recovered(probe.backend));
            }
            return self.log_pass(probe);
        }
        let why = watch.error.as_deref().unwrap_or_default();
        let mut text = format!(
            "health: backend {} fails check {}: {why}",
            probe.backend, plan.name
        );
        if !plan.failover {
            text.push_str(" (failover = false: this check only alerts)");
        }
        self.steps.push(Step::Say(Level::Warning, text));
    }

    /// Checks that only report count too.
    fn has_check_down(&self, backend: BackendId) -> bool {
        let mut watches = self.watches.range(Probe::all_of(backend));
        watches.any(|(_, watch)| watch.state == State::Down)
    }

    fn log_pass(&mut self, probe: Probe) {
        let name = &self.policy.checks[probe.check].name;
        let text = format!("health: backend {} passes check {name}", probe.backend);
        self.steps.push(Step::Say(Level::Info, text));
    }

    /// A probe could not be begun for a passing lack of this proxy, such as of descriptors. That changes no state.
    pub fn not_probed(&mut self, probe: Probe, why: String) {
        if let Some(watch) = self.watches.get_mut(&probe) {
            watch.not_begun(why);
        }
    }

    /// The driver has ended a probe without a result. It is repeated at once.
    pub fn cancel_probe(&mut self, probe: Probe) {
        if let Some(watch) = self.watches.get_mut(&probe) {
            watch.cancel();
        }
    }

    /// The checks of a backend that have a part in votes.
    fn watches_of(&self, backend: BackendId) -> impl Iterator<Item = (&Probe, &Watch)> {
        let all = self.watches.range(Probe::all_of(backend));
        all.filter(|&(&probe, _)| {
            self.policy.checks[probe.check].failover && !self.unusable.is_ignored(probe)
        })
    }

    /// Whether the last probe of a check that votes has failed at this proxy, or too many of the last ones.
    fn fails_here(&self, backend: BackendId) -> bool {
        self.watches_of(backend)
            .any(|(_, watch)| watch.in_trouble().is_some())
    }

    /// As [`Votes::admit`].
    ///
    /// # Errors
    /// The proxy is too old, and its connection must be closed.
    pub fn admit(&mut self, proxy: MemberId, minor: u32, now: Mono) -> Result<(), HealthError> {
        self.votes.admit(proxy, minor, now)
    }

    /// A proxy has said something on a connection whose first line told that it is `from`.
    pub fn heard(&mut self, from: MemberId, line: &Line, now: Mono) {
        match line {
            Line::Mark(line) => self.merge_mark(line, now),
            Line::FenceLock(lock) => self.merge_fence_lock(from, *lock, now),
            Line::FenceResult(result) => self.merge_fence_result(result.clone(), now),
            line => self.votes.heard(from, line, now),
        }
    }

    fn merge_mark(&mut self, line: &MarkLine, now: Mono) {
        if self.marks.merge(line, MAX_BACKENDS, now) {
            self.withdraw_command(line.backend);
        }
    }

    /// A backend's mark has changed. A command that still waits in the ring could undo an operator's.
    fn withdraw_command(&mut self, backend: BackendId) {
        if self.commands.remove(&backend).is_some() {
            self.steps.push(Step::Withdraw(backend));
        }
    }

    /// The connection on which a proxy spoke has ended. If that proxy stops, the view shows it only a second later.
    pub fn lost(&mut self, from: MemberId) {
        self.votes.lost(from);
        self.unsettled_at = self.now;
    }

    fn set_mark(&mut self, backend: BackendId, kind: Kind, now: Mono) {
        let mark = self.marks.get(backend);
        self.set_whole_mark(backend, Mark { kind, ..mark }, now);
    }

    fn set_whole_mark(&mut self, backend: BackendId, mark: Mark, now: Mono) {
        let Some(me) = self.me else {
            return;
        };
        if self.marks.set(backend, mark, me, now) {
            self.news += 1;
            self.withdraw_command(backend);
        }
    }

    /// Takes what the ring and the list of backends look like, and decides. To be called a few times a second.
    /// `random` gives any numbers.
    pub fn look(
        &mut self,
        view: View,
        mut random: impl FnMut() -> u64,
        now: Mono,
        wall: Wall,
    ) -> Vec<Step> {
        self.now = now;
        self.wall = wall;
        self.note_weight_changes(&view);
        self.watch_backends(&view, &mut random, now, wall);
        self.votes.forget_strangers(&view.proxies);
        let is_there = |backend: BackendId| view.backends.contains_key(&backend);
        // Before the ring is complete the list is that of the settings.
        if view.handshaked {
            self.marks.forget_absent(is_there, now);
        }
        self.me = Some(view.me);
        self.suspend_unusable(&view);
        self.review_rejections(&view);
        self.apply_overrides(&view);
        self.take_recalled(view.handshaked, &view.backends, now);
        self.commands.retain(|backend, _| is_there(*backend));
        self.recheck_enabled(&view);
        self.forget_flushes(&view);
        self.watch_isolation(&view);
        self.find_shared_failures(&view, now);
        self.grant_boot_times(&view);
        self.log_exhausted_tags(&view);
        self.count_relapses(&view, now);
        self.decide(&view);
        self.tend_fence(&view, now);
        self.view = Some(view);
        std::mem::take(&mut self.steps)
    }

    /// An operator enables a backend right after its repair. The failures from before must not have it fenced again.
    fn recheck_enabled(&mut self, view: &View) {
        self.exempt.retain(|id| view.backends.contains_key(id));
        for (&id, backend) in &view.backends {
            if backend.down || self.marks.get(id).kind == Kind::Held {
                self.exempt.insert(id);
            } else if self.exempt.remove(&id) {
                for (_, watch) in self.watches.range_mut(Probe::all_of(id)) {
                    watch.recheck(self.now);
                }
                self.news += 1;
            }
        }
    }

    /// Begins to watch backends that are new, and forgets those that are gone.
    fn watch_backends(
        &mut self,
        view: &View,
        random: &mut impl FnMut() -> u64,
        now: Mono,
        wall: Wall,
    ) {
        let checks = &self.policy.checks;
        self.watches.retain(|probe, _| {
            let backend = view.backends.get(&probe.backend);
            backend
                .is_some_and(|backend| Self::concerns(&checks[probe.check], probe.backend, backend))
        });
        for (&id, backend) in &view.backends {
            for (check, plan) in checks.iter().enumerate() {
                if Self::concerns(plan, id, backend) {
                    let watch = self.watches.entry(Probe { backend: id, check });
                    watch.or_insert_with(|| Watch::new(plan.rhythm, random(), now, wall));
                }
            }
        }
    }
}
