//! One user's migration, step by step (docs/migrate/dovecot-2.4.md).
//!
//! Each step is decided by a report of all proxies that was asked for after the step before. A job may be killed at
//! any point: the user then stays suspended, and the [`MigrationNote`] tells the next run what to do.

use super::MigrateArgs;
use super::backend_checks::BackendChecks;
use super::copier::{CopyEnd, MessageCount, ProxyCopy, RunningCopy};
use super::copy_command::{CopyCommand, Route};
use super::groups::{Membership, Phase};
use super::link::{LinkError, ReconnectingClient};
use super::note::{Owner, own_note, session_member};
use super::preflight::Plan;
use super::progress::{Ending, Verdict};
use homing_api::home_records::ChangeHomes;
use homing_api::homes::{HomesReport, Obstacle, Placement};
use homing_api::requests::ApiError;
use homing_core::Mono;
use homing_mail::user_map::REQUIRE_RECORDS;
use homing_os::clock;
use homing_wire::copy::{CopyStatus, CopyStep, StartCopy};
use homing_wire::record_text::MigrationNote;

const BY_HAND: &str = "check the copy and the map, then run `homing user resume`";
/// How often a copy begins again because the proxy has restarted.
const MAX_REPETITIONS: u32 = 3;

/// What all jobs of a run share.
pub(super) struct Shared<'a> {
    pub(super) link: ReconnectingClient<'a>,
    args: &'a MigrateArgs,
    /// The new homes become records. Otherwise the command of `--run` must change the map.
    uses_records: bool,
    /// Dovecot's auth may name a place that would win over such a record.
    checks_auth: bool,
    checks: BackendChecks<'a>,
    /// Another user may begin now.
    pub(super) has_room: bool,
}

impl<'a> Shared<'a> {
    pub(super) fn new(
        args: &'a MigrateArgs,
        link: ReconnectingClient<'a>,
        uses_records: bool,
        plan: &Plan,
        checks: BackendChecks<'a>,
    ) -> Shared<'a> {
        Shared {
            link,
            args,
            uses_records,
            checks_auth: uses_records && plan.auth_may_override(),
            checks,
            has_room: false,
        }
    }
}

enum Stage {
    /// Nothing is known, or it is asked again.
    Checking,
    /// The user needs a copy, and waits for room.
    Queued,
    /// The command of an earlier run has this session, and still runs.
    Orphan(i32),
    /// The proxy makes the first copy, while the user works.
    Preparing(ProxyCopy, Route),
    /// The first copy has succeeded, and the job keeps its room.
    Prepared,
    /// The suspension is sent, and the copy waits for its confirmation. `None`: the proxy copies.
    Suspending(Option<CopyCommand>, Route),
    Running(RunningCopy, Route),
    /// The operator's command has succeeded, and the proxy is to compare.
    Unchecked(Route),
    /// The copy has succeeded.
    Copied(Route),
    /// The copy has failed, in these words.
    NotCopied(Ending),
    /// The copy is in doubt for this reason, which the note must say before the job ends.
    Doubtful(String),
    /// The job ends so when all proxies have resumed the user.
    Resuming(Ending),
}

/// What a step has led to.
pub(super) enum Step {
    /// A new stage.
    Advanced,
    /// The job waits, for this reason.
    Waits(String),
    Over(Ending),
}

pub(super) struct Job {
    /// The user's name as it was typed, and after the first report as the proxies name it.
    pub(super) user: String,
    pub(super) tag: String,
    /// When the job was last asked about.
    pub(super) asked: Mono,
    /// Since when the job waits in this stage.
    pub(super) waits_since: Option<Mono>,
    pub(super) membership: Membership,
    stage: Stage,
    is_known: bool,
    /// The suspension that this job has made or taken over.
    note: Option<MigrationNote>,
    /// An earlier run had left the user suspended.
    is_inherited: bool,
    /// The step before the suspension has succeeded.
    is_prepared: bool,
    /// The preparation has found shared or public folders.
    shares_folders: bool,
    repetitions: u32,
    /// What that step has said of the new backend.
    target_state: Option<String>,
    /// The messages of that step.
    count: MessageCount,
    /// What the proxy has found in its comparison.
    comparison: Option<Box<CopyStatus>>,
    /// When this job has suspended the user, and when it has lifted that.
    suspended: Option<Mono>,
    resumed: Option<Mono>,
}

impl From<Obstacle> for Step {
    fn from(obstacle: Obstacle) -> Step {
        Step::Waits(obstacle.to_string())
    }
}

impl From<LinkError> for Step {
    fn from(error: LinkError) -> Step {
        Step::Waits(error.to_string())
    }
}

fn over(verdict: Verdict, text: impl Into<String>) -> Step {
    Step::Over(Ending::new(verdict, text))
}

impl Job {
    pub(super) fn new(user: String, tag: String, membership: Membership) -> Job {
        Job {
            user,
            tag,
            asked: Mono(0),
            waits_since: None,
            stage: Stage::Checking,
            is_known: false,
            note: None,
            is_inherited: false,
            is_prepared: false,
            shares_folders: false,
            repetitions: 0,
            target_state: None,
            membership,
            count: MessageCount::default(),
            comparison: None,
            suspended: None,
            resumed: None,
        }
    }

    /// Whether the job counts for `--parallel`.
    pub(super) fn is_busy(&self) -> bool {
        match self.stage {
            Stage::Checking | Stage::Queued => false,
            Stage::Prepared => !self.membership.is_held() || self.suspended.is_some(),
            _ => true,
        }
    }

    /// How far the first pass is.
    pub(super) fn count(&self) -> MessageCount {
        match &self.stage {
            Stage::Preparing(copy, _) => copy.count,
            _ => self.count,
        }
    }

    pub(super) fn is_queued(&self) -> bool {
        matches!(self.stage, Stage::Queued)
    }

    /// Whether the job's next step needs a report.
    pub(super) fn needs_report(&self) -> bool {
        match self.stage {
            Stage::Orphan(_) | Stage::Preparing(..) | Stage::Running(..) => false,
            Stage::Prepared | Stage::Suspending(..) | Stage::Copied(_) => {
                !self.membership.is_held()
            }
            _ => true,
        }
    }

    /// Whether this run has changed nothing for the user.
    pub(super) fn is_untouched(&self) -> bool {
        match self.stage {
            Stage::Orphan(_) => true,
            Stage::Prepared if self.note.is_some() => false,
            _ => !self.is_busy(),
        }
    }

    /// The process of an earlier run that the job waits for.
    pub(super) fn orphan(&self) -> Option<i32> {
        match self.stage {
            Stage::Orphan(session) => Some(session),
            _ => None,
        }
    }

    fn enter(&mut self, stage: Stage) -> Step {
        (self.stage, self.waits_since) = (stage, None);
        Step::Advanced
    }

    /// Adds what the report has of this job.
    pub(super) fn with_figures(&self, mut ending: Ending) -> Ending {
        let times = self.suspended.zip(self.resumed);
        ending.suspended_ms = times.map(|(from, to)| to.since(from) / 1_000_000);
        match &self.comparison {
            _ if ending.verdict != Verdict::Migrated => {}
            Some(status) => {
                ending.add_comparison(status);
                let gap = "the private flags of guests in shared and public folders (they are not copied)";
                ending
                    .not_compared
                    .extend(self.shares_folders.then(|| gap.to_owned()));
            }
            None if self.suspended.is_none() => {
                ending.not_compared =
                    vec!["the mailboxes that an earlier run has copied".to_owned()];
            }
            None => {
                ending.not_compared = vec![
                    "anything (after --run Homing needs migration_password_file for that)"
                        .to_owned(),
                ];
            }
        }
        ending
    }

    /// Looks at the copy. `None`: there is none, or it still runs.
    pub(super) fn poll(&mut self, shared: &mut Shared<'_>) -> Option<Step> {
        if let Some(step) = self.heed_objection() {
            return Some(step);
        }
        let next = match &mut self.stage {
            Stage::Orphan(session) if session_member(*session).is_none() => Stage::Checking,
            Stage::Preparing(copy, route) => match copy.poll(&mut shared.link)? {
                CopyEnd::Done(status) => {
                    if !shared.args.split_shared {
                        self.membership.learn(&status, route);
                    }
                    self.membership.reach(Phase::Prepared);
                    self.is_prepared = true;
                    self.shares_folders =
                        !status.shares_with.is_empty() || !status.shares_with_groups.is_empty();
                    self.count = copy.count;
                    self.target_state = status.target_state;
                    Stage::Prepared
                }
                CopyEnd::Refused(why) => {
                    return Some(self.withdraw(Ending::new(Verdict::Refused, why)));
                }
                CopyEnd::Forgotten(_) if self.repetitions < MAX_REPETITIONS => self.repeat(),
                CopyEnd::Failed(why) | CopyEnd::Forgotten(why) | CopyEnd::Lost(why) => {
                    return Some(self.withdraw(Ending::new(Verdict::Failed, why)));
                }
            },
            Stage::Running(copy, route) => match copy.poll(&mut shared.link)? {
                CopyEnd::Done(status) => {
                    self.comparison = matches!(copy, RunningCopy::AtProxy(_)).then_some(status);
                    if self.comparison.is_none()
                        && shared.checks.can_inspect(&route.old_tag, &self.tag)
                    {
                        Stage::Unchecked(route.clone())
                    } else {
                        self.membership.reach(Phase::Copied);
                        Stage::Copied(route.clone())
                    }
                }
                CopyEnd::Refused(why) => Stage::NotCopied(Ending::new(Verdict::Refused, why)),
                CopyEnd::Forgotten(_) if self.repetitions < MAX_REPETITIONS => self.repeat(),
                CopyEnd::Failed(why) | CopyEnd::Forgotten(why) => {
                    Stage::NotCopied(Ending::new(Verdict::Failed, why))
                }
                CopyEnd::Lost(why) => Stage::Doubtful(why),
            },
            _ => return None,
        };
        Some(self.enter(next))
    }

    /// Keeps the user at the old tag for the sake of shared folders. A step that runs is waited for.
    fn heed_objection(&mut self) -> Option<Step> {
        let why = self.membership.objection()?;
        let is_due = matches!(
            self.stage,
            Stage::Queued | Stage::Prepared | Stage::Suspending(..) | Stage::Copied(_)
        );
        let ending = is_due.then(|| Ending::new(Verdict::Refused, why))?;
        Some(self.withdraw(ending))
    }

    /// Ends the job without a new home. A suspended user is resumed if the map still has the old one.
    fn withdraw(&mut self, ending: Ending) -> Step {
        match self.note {
            Some(_) => self.enter(Stage::NotCopied(ending)),
            None => Step::Over(ending),
        }
    }

    /// The next check begins the step again.
    fn repeat(&mut self) -> Stage {
        self.repetitions += 1;
        Stage::Prepared
    }

    /// The run ends: a command that has not begun never does. A last copy by dsync is short, and still runs.
    pub(super) fn cancel(&mut self) -> Option<Step> {
        matches!(self.stage, Stage::Suspending(Some(_), _))
            .then(|| self.undo(Ending::new(Verdict::NotStarted, "")))
    }

    /// The command has not run. Only a suspension of this run is lifted.
    fn undo(&mut self, ending: Ending) -> Step {
        match self.is_inherited {
            true => over(Verdict::Suspended, ending.or("the run was stopped")),
            false => self.enter(Stage::Resuming(ending)),
        }
    }

    /// The job has waited too long, for this reason.
    pub(super) fn give_up(&mut self, why: &str) -> Step {
        match &self.stage {
            Stage::Suspending(..) => self.undo(Ending::new(Verdict::Failed, why)),
            Stage::Unchecked(_) => self.withdraw(Ending::new(Verdict::Failed, why)),
            Stage::NotCopied(first) => {
                over(Verdict::Suspended, format!("{}, and {why}", first.or("")))
            }
            Stage::Doubtful(first) => over(Verdict::Suspended, format!("{first}, and {why}")),
            Stage::Copied(_) => {
                let text = format!("the copy has succeeded, but {why}");
                over(Verdict::Suspended, text)
            }
            Stage::Resuming(_) => {
                let text = format!("the end of the suspension is not confirmed: {why}");
                over(Verdict::Suspended, text)
            }
            _ if self.is_inherited => over(Verdict::Suspended, why),
            _ if self.note.is_some() => self.undo(Ending::new(Verdict::Failed, why)),
            _ => over(Verdict::Failed, why),
        }
    }

    /// Takes the next step, by what the report says about the user at `index`.
    pub(super) fn step(
        &mut self,
        report: &HomesReport,
        index: usize,
        shared: &mut Shared<'_>,
    ) -> Step {
        let step = match &self.stage {
            Stage::Checking | Stage::Queued | Stage::Prepared => self.check(report, index, shared),
            Stage::Suspending(..) => self.confirm(report, index, shared),
            Stage::Unchecked(route) => self.begin_last_step(route.clone(), shared),
            Stage::Copied(route) => self.verify_copy(report, index, &route.clone(), shared),
            Stage::NotCopied(ending) => self.verify_failure(report, index, &ending.clone(), shared),
            Stage::Doubtful(why) => {
                let ending = over(Verdict::Suspended, format!("{why}: {BY_HAND}"));
                self.mark_failed(shared).map(|()| ending)
            }
            Stage::Resuming(ending) => self.resume(report, index, ending.clone(), shared),
            Stage::Orphan(_) | Stage::Preparing(..) | Stage::Running(..) => Ok(Step::Advanced),
        };
        step.unwrap_or_else(|early| early)
    }

    fn own_reason(&self) -> String {
        self.note
            .as_ref()
            .map(MigrationNote::to_string)
            .unwrap_or_default()
    }

    /// Whether any proxy has this job's own suspension.
    fn has_own_suspension(&self, report: &HomesReport, index: usize) -> bool {
        let own = Some(self.own_reason());
        report.user(index).any(|it| it.1.suspension == own)
    }

    /// Decides whether the user needs the command, and suspends the user if there is room.
    fn check(
        &mut self,
        report: &HomesReport,
        index: usize,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        if let Some((_, home)) = report.user(index).next().filter(|_| !self.is_known) {
            self.user.clone_from(&home.user);
            self.is_known = true;
        }
        let why = report.user(index).find_map(|it| it.1.suspension.as_deref());
        let note = why.and_then(MigrationNote::parse);
        self.is_inherited = note.is_some() && (self.is_inherited || note != self.note);
        self.note = note;
        self.exclude_earlier_run()?;
        let has_room = shared.has_room || matches!(self.stage, Stage::Prepared);
        let placement = report.placement(index)?;
        let Some(tag) = placement.tag else {
            return Ok(over(Verdict::Refused, "the user_map names no home"));
        };
        match (&self.note, why) {
            (Some(note), _) if tag != note.from && (note.has_failed || tag != note.to) => {
                let text = format!("{note}, and the map says tag {tag}: {BY_HAND}");
                Ok(over(Verdict::Suspended, text))
            }
            (Some(_), _) if tag == self.tag => {
                let record = report
                    .user(index)
                    .find_map(|(_, home)| home.record.as_deref());
                if let Some(obstacle) =
                    record.and_then(|tag| report.unconfirmed_record(index, Some(tag)))
                {
                    return Err(obstacle.into());
                }
                let text = format!("at {tag}, where an earlier run had left the user suspended");
                Ok(self.enter(Stage::Resuming(Ending::new(Verdict::Migrated, text))))
            }
            (None, _) if tag == self.tag => Ok(over(Verdict::Skipped, format!("already at {tag}"))),
            (None, Some(why)) => {
                let text =
                    format!("suspended by an operator ({why}): run `homing user resume` first");
                Ok(over(Verdict::Refused, text))
            }
            _ if !has_room => Ok(self.enter(Stage::Queued)),
            _ => {
                let route = self.route(tag, placement)?;
                match self.preparation(&route, shared) {
                    Some(step) => {
                        let copy = self.start_at_proxy(step, &route, shared)?;
                        Ok(self.enter(Stage::Preparing(copy, route)))
                    }
                    None => self.suspend(route, shared),
                }
            }
        }
    }

    /// The step at the proxy before the user is suspended. `None`: there is none, or it is done.
    fn preparation(&self, route: &Route, shared: &Shared<'_>) -> Option<CopyStep> {
        match shared.args.run {
            _ if self.is_prepared => None,
            None if !self.is_inherited => Some(CopyStep::First),
            _ if shared.checks.can_inspect(&route.old_tag, &self.tag) => Some(CopyStep::Inspect),
            _ => (shared.checks_auth && !self.is_inherited).then_some(CopyStep::Auth),
        }
    }

    /// No two commands run for one user.
    fn exclude_earlier_run(&mut self) -> Result<(), Step> {
        let Some(note) = self.note.as_ref().filter(|_| self.is_inherited) else {
            return Ok(());
        };
        let text = match Owner::of(note) {
            Owner::Gone => return Ok(()),
            Owner::Command(pid) => {
                return Err(self.enter(Stage::Orphan(note.session.unwrap_or(pid))));
            }
            Owner::Running(pid) => {
                format!("another `homing user migrate` has this user: process {pid}")
            }
            Owner::Unknown => format!(
                "{note}, which is another machine: repeat it there, or run `homing user resume` when its command has \
                 ended"
            ),
        };
        Err(over(Verdict::Refused, text))
    }

    fn route(&mut self, tag: &str, placement: Placement<'_>) -> Result<Route, Step> {
        let mut backend = |id: Option<_>, of: Option<&str>| {
            let tag = of.map_or_else(|| self.tag.clone(), str::to_owned);
            id.ok_or_else(|| self.give_up(&format!("tag {tag} has no backend in service")))
        };
        Ok(Route {
            old_tag: tag.to_owned(),
            old_backend: backend(placement.backend, Some(tag))?,
            new_backend: backend(placement.target, None)?,
        })
    }

    /// While the copy of a killed run goes on at the proxy, the job waits.
    fn start_at_proxy(
        &self,
        step: CopyStep,
        route: &Route,
        shared: &mut Shared<'_>,
    ) -> Result<ProxyCopy, LinkError> {
        let args = shared.args;
        let request = StartCopy {
            target_state: self.target_state.clone(),
            ..shared.checks.request(step, &self.user, route)
        };
        ProxyCopy::start(
            request,
            u64::from(args.timeout.get()) * Mono::SECOND,
            &mut shared.link,
        )
    }

    fn prepare_command(
        &mut self,
        text: &str,
        route: &Route,
        shared: &mut Shared<'_>,
    ) -> Result<CopyCommand, Step> {
        let backends = match route.old_backend.is_named() || route.new_backend.is_named() {
            true => shared.link.hosts()?,
            false => Vec::new(),
        };
        CopyCommand::prepare(text, &self.user, &self.tag, route, &backends)
            .map_err(|error| self.give_up(&format!("sh cannot be started: {error}")))
    }

    fn suspend(&mut self, route: Route, shared: &mut Shared<'_>) -> Result<Step, Step> {
        let command = match &shared.args.run {
            Some(text) => Some(self.prepare_command(text, &route, shared)?),
            None => None,
        };
        let note = own_note(
            &route.old_tag,
            &self.tag,
            command.as_ref().map(CopyCommand::session),
        );
        let change = (self.own_reason(), Some(note.to_string()));
        self.membership.reach(Phase::Suspending);
        self.membership.reroute(&route);
        self.suspended.get_or_insert_with(clock::mono);
        match shared.link.change(&self.user, change) {
            Err(LinkError::Refused(error)) => Err(self.give_up(&error.to_string())),
            // It may have arrived: the next report tells.
            Ok(()) | Err(LinkError::Lost(_)) => {
                self.note = Some(note);
                Ok(self.enter(Stage::Suspending(command, route)))
            }
        }
    }

    /// Begins the copy when the mailbox is closed everywhere, and the user's places are still those of the route.
    fn confirm(
        &mut self,
        report: &HomesReport,
        index: usize,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        let own = self.own_reason();
        let has_own = self.has_own_suspension(report, index);
        // The proxy was killed before it had passed the suspension on, or another run was faster.
        if !has_own && report.unanswered.is_empty() {
            return Ok(self.enter(Stage::Prepared));
        }
        let unconfirmed = report.unconfirmed(index, Some(&own));
        if let Some(obstacle) = unconfirmed.into_iter().next() {
            return Err(obstacle.into());
        }
        let now = report.placement(index)?;
        let Stage::Suspending(_, route) = &self.stage else {
            return Ok(Step::Advanced);
        };
        if now.tag != Some(&route.old_tag)
            || now.backend != Some(route.old_backend)
            || now.target != Some(route.new_backend)
        {
            // The next check finds this job's own note.
            return Ok(self.enter(Stage::Prepared));
        }
        let route = route.clone();
        self.pass_barrier(Phase::Suspended, Phase::Copying)?;
        let command = match &mut self.stage {
            Stage::Suspending(command, _) => command.take(),
            _ => None,
        };
        let Some(mut command) = command else {
            return self.begin_last_step(route, shared);
        };
        command.release();
        let deadline =
            clock::mono().after(u64::from(shared.args.copy_timeout.get()) * Mono::SECOND);
        Ok(self.enter(Stage::Running(
            RunningCopy::Command { command, deadline },
            route,
        )))
    }

    /// A member of a group ends its step at its first arrival, and takes it again when the group lets it.
    fn pass_barrier(&mut self, barrier: Phase, next: Phase) -> Result<(), Step> {
        if !self.membership.reach(barrier) {
            self.waits_since = None;
            return Err(Step::Advanced);
        }
        self.membership.reach(next);
        Ok(())
    }

    fn begin_last_step(&mut self, route: Route, shared: &mut Shared<'_>) -> Result<Step, Step> {
        let copy = self.start_at_proxy(CopyStep::Last, &route, shared)?;
        Ok(self.enter(Stage::Running(RunningCopy::AtProxy(copy), route)))
    }

    /// The copy counts only if the user was suspended all the time.
    fn expect_own_suspension(&self, report: &HomesReport, index: usize) -> Result<(), Step> {
        if self.has_own_suspension(report, index) {
            return Ok(());
        }
        Err(
            match report.user(index).find_map(|it| it.1.suspension.as_ref()) {
                Some(why) => over(
                    Verdict::Suspended,
                    format!("an operator has replaced the suspension ({why}): {BY_HAND}"),
                ),
                None => over(
                    Verdict::Failed,
                    "an operator has resumed the user during the copy: it may lack new mail",
                ),
            },
        )
    }

    /// Records the new home, and waits until it is on all disks.
    fn record_home(
        &mut self,
        report: &HomesReport,
        index: usize,
        route: &Route,
        shared: &mut Shared<'_>,
    ) -> Result<(), Step> {
        let has_record = |tag: &str| {
            report
                .user(index)
                .any(|(_, home)| home.record.as_deref() == Some(tag))
        };
        if !has_record(&self.tag) {
            if let Some(obstacle) = report.unfit_for_records() {
                return Err(obstacle.into());
            }
            if report.placement(index)?.target != Some(route.new_backend) {
                let text = format!(
                    "the mail was copied to {}, which is no longer the user's backend",
                    route.new_backend
                );
                return Err(self.enter(Stage::NotCopied(Ending::new(Verdict::Failed, text))));
            }
            self.pass_barrier(Phase::Confirmed, Phase::Switching)?;
            let change = ChangeHomes {
                users: vec![self.user.clone()],
                tag: Some(self.tag.clone()),
                copied: shared.args.run.is_none(),
            };
            return Err(match shared.link.call(change) {
                Ok(_) => Step::Advanced,
                Err(LinkError::Refused(error @ (ApiError::Refused(_) | ApiError::NotFound(_)))) => {
                    self.enter(Stage::NotCopied(Ending::new(
                        Verdict::Failed,
                        error.to_string(),
                    )))
                }
                Err(error) => error.into(),
            });
        }
        report
            .unconfirmed_record(index, Some(&self.tag))
            .map_or(Ok(()), |obstacle| Err(obstacle.into()))
    }

    fn verify_copy(
        &mut self,
        report: &HomesReport,
        index: usize,
        route: &Route,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        self.expect_own_suspension(report, index)?;
        // A record that the user has would win over a changed map.
        if shared.uses_records || report.user(index).any(|(_, home)| home.record.is_some()) {
            self.record_home(report, index, route, shared)?;
        }
        self.membership.reach(Phase::Switching);
        let now = report.placement(index)?;
        if now.tag != Some(&self.tag) {
            let (is, tag) = (now.words(false), &self.tag);
            return Err(Step::Waits(format!(
                "the map says {is}: the command must change it to {tag} at all proxies, unless it has the line \
                 '{REQUIRE_RECORDS}'"
            )));
        }
        let Route {
            old_tag,
            old_backend,
            new_backend,
        } = route;
        Ok(self.enter(match now.backend == Some(*new_backend) {
            true => {
                let old_tag = if old_tag.is_empty() { "-" } else { old_tag };
                let text = format!(
                    "from {old_tag} ({old_backend}) to {} ({new_backend})",
                    self.tag
                );
                Stage::Resuming(Ending::new(Verdict::Migrated, text))
            }
            false => Stage::Doubtful(format!(
                "the mail was copied to {new_backend}, which is no longer the user's backend"
            )),
        }))
    }

    fn verify_failure(
        &mut self,
        report: &HomesReport,
        index: usize,
        ending: &Ending,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        let why = ending.or("");
        // Only a command can have changed the map. Logins do not wait for a suspension that is marked so.
        if self
            .note
            .as_ref()
            .is_some_and(|note| !note.has_failed && note.session.is_some())
        {
            self.expect_own_suspension(report, index)?;
            self.mark_failed(shared)?;
        }
        let now = report.placement(index)?;
        let old = self.note.as_ref().map_or("", |it| &it.from);
        Ok(match now.tag == Some(old) {
            true => {
                let text = format!("{why}; the user is still at {old}");
                self.enter(Stage::Resuming(Ending::new(ending.verdict, text)))
            }
            false => {
                let text = format!("{why}, but the map says {}: {BY_HAND}", now.words(false));
                over(Verdict::Suspended, text)
            }
        })
    }

    /// Keeps later runs from resuming the user at the new tag.
    fn mark_failed(&mut self, shared: &mut Shared<'_>) -> Result<(), Step> {
        let before = self.own_reason();
        let failed = self.note.clone().map(|it| MigrationNote {
            has_failed: true,
            ..it
        });
        let change = (before, failed.as_ref().map(MigrationNote::to_string));
        shared.link.change(&self.user, change)?;
        self.note = failed;
        Ok(())
    }

    fn resume(
        &mut self,
        report: &HomesReport,
        index: usize,
        ending: Ending,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        let own = self.own_reason();
        let Some(obstacle) = report.unconfirmed(index, None).into_iter().next() else {
            return Ok(Step::Over(ending));
        };
        let has_own = self.has_own_suspension(report, index);
        // Again after a restart of the proxy. It refuses if the suspension is lifted already, or is another one.
        if has_own && shared.link.change(&self.user, (own, None)).is_ok() {
            self.resumed = Some(clock::mono());
            return Ok(Step::Advanced);
        }
        Err(obstacle.into())
    }
}
