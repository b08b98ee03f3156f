//! One user's migration, step by step (docs/homes.md, migrating users).
//!
//! Each step is decided by a report of all directors that was asked for after the step before. A job may be killed at
//! any point: the user then stays suspended, and the [`Note`] tells the next run what to do.

use std::collections::BTreeSet;

use super::copy_command::{CopyCommand, Route};
use super::link::{LinkError, ReconnectingClient};
use super::note::{Note, Owner, session_member};
use super::progress::{Ending, Verdict};
use homing_api::homes::{HomesReport, Obstacle, Placement};
use homing_core::Mono;

const BY_HAND: &str = "check the copy and the map, then run `homing resume`";

/// What all jobs of a run share.
pub(super) struct Shared<'a> {
    pub(super) link: ReconnectingClient<'a>,
    /// The text of `--run`.
    pub(super) command: &'a str,
    /// The mailboxes that have had a job. Two names of the list may be one mailbox.
    pub(super) seen: BTreeSet<String>,
    /// Another user may be suspended now.
    pub(super) has_room: bool,
}

enum Stage {
    /// Nothing is known, or it is asked again.
    Checking,
    /// It needs the command, and waits for room.
    Queued,
    /// The command of an earlier run has this session, and still runs.
    Orphan(i32),
    /// The suspension is sent, and the command waits for its confirmation.
    Suspending(CopyCommand, Route),
    Running(CopyCommand, Route),
    /// The command has succeeded.
    Copied(Route),
    /// It has failed, in these words.
    NotCopied(String),
    /// The copy is in doubt for this reason, which the note must say before the job ends.
    Doubtful(String),
    /// The job ends so when all directors have resumed the user.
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
    /// As it was typed, and after the first report as the directors name it.
    pub(super) user: String,
    pub(super) tag: String,
    /// When it was last asked about.
    pub(super) asked: Mono,
    /// Since when it waits in this stage.
    pub(super) waits_since: Option<Mono>,
    stage: Stage,
    is_known: bool,
    /// The suspension that this job has made or taken over.
    note: Option<Note>,
    /// An earlier run had left the user suspended.
    is_inherited: bool,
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
    pub(super) fn new(user: String, tag: String) -> Job {
        Job {
            user,
            tag,
            asked: Mono(0),
            waits_since: None,
            stage: Stage::Checking,
            is_known: false,
            note: None,
            is_inherited: false,
        }
    }

    /// Whether it counts for `--parallel`.
    pub(super) fn is_busy(&self) -> bool {
        !matches!(self.stage, Stage::Checking | Stage::Queued)
    }

    pub(super) fn is_queued(&self) -> bool {
        matches!(self.stage, Stage::Queued)
    }

    /// Whether its next step needs a report.
    pub(super) fn needs_report(&self) -> bool {
        !matches!(self.stage, Stage::Orphan(_) | Stage::Running(..))
    }

    /// Whether this run has changed nothing for the user.
    pub(super) fn is_untouched(&self) -> bool {
        !self.is_busy() || matches!(self.stage, Stage::Orphan(_))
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

    /// Looks at the command; true: it has ended.
    pub(super) fn poll(&mut self) -> bool {
        let next = match &mut self.stage {
            Stage::Orphan(session) if session_member(*session).is_none() => Stage::Checking,
            Stage::Running(command, route) => match command.status() {
                None => return false,
                Some(Ok(status)) if status.success() => Stage::Copied(route.clone()),
                Some(Ok(status)) => Stage::NotCopied(format!("the command has failed ({status})")),
                Some(Err(error)) => Stage::Doubtful(format!("the command is lost ({error})")),
            },
            _ => return false,
        };
        self.enter(next);
        true
    }

    /// The run ends: a command that has not begun never does.
    pub(super) fn cancel(&mut self) -> Option<Step> {
        matches!(self.stage, Stage::Suspending(..))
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
            Stage::NotCopied(first) | Stage::Doubtful(first) => {
                over(Verdict::Suspended, format!("{first}, and {why}"))
            }
            Stage::Copied(_) => {
                let text = format!("the command has succeeded, but {why}");
                over(Verdict::Suspended, text)
            }
            Stage::Resuming(_) => {
                let text = format!("the end of the suspension is not confirmed: {why}");
                over(Verdict::Suspended, text)
            }
            _ if self.is_inherited => over(Verdict::Suspended, why),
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
            Stage::Checking | Stage::Queued => self.check(report, index, shared),
            Stage::Suspending(..) => self.confirm(report, index),
            Stage::Copied(route) => self.verify_copy(report, index, &route.clone()),
            Stage::NotCopied(why) => self.verify_failure(report, index, why.clone(), shared),
            Stage::Doubtful(why) => {
                let ending = over(Verdict::Suspended, format!("{why}: {BY_HAND}"));
                self.mark_failed(shared).map(|()| ending)
            }
            Stage::Resuming(ending) => self.resume(report, index, ending.clone(), shared),
            Stage::Orphan(_) | Stage::Running(..) => Ok(Step::Advanced),
        };
        step.unwrap_or_else(|early| early)
    }

    fn own_reason(&self) -> String {
        self.note.as_ref().map(Note::to_string).unwrap_or_default()
    }

    /// Whether any director has it.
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
            (self.user, self.is_known) = (home.user.clone(), true);
            if !shared.seen.insert(self.user.clone()) {
                return Ok(over(Verdict::Skipped, "listed twice"));
            }
        }
        let why = report.user(index).find_map(|it| it.1.suspension.as_deref());
        self.note = why.and_then(Note::parse);
        self.is_inherited = self.note.is_some();
        self.exclude_earlier_run()?;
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
                let text = format!("at {tag}, where an earlier run had left the user suspended");
                Ok(self.enter(Stage::Resuming(Ending::new(Verdict::Migrated, text))))
            }
            (None, _) if tag == self.tag => Ok(over(Verdict::Skipped, format!("already at {tag}"))),
            (None, Some(why)) => {
                let text = format!("suspended by an operator ({why}): run `homing resume` first");
                Ok(over(Verdict::Refused, text))
            }
            _ if shared.has_room => self.suspend(tag, placement, shared),
            _ => Ok(self.enter(Stage::Queued)),
        }
    }

    /// No two commands run for one user.
    fn exclude_earlier_run(&mut self) -> Result<(), Step> {
        let Some(note) = &self.note else {
            return Ok(());
        };
        let text = match note.owner() {
            Owner::Gone => return Ok(()),
            Owner::Command(_) => return Err(self.enter(Stage::Orphan(note.session))),
            Owner::Running(pid) => format!("another `homing migrate` has this user: process {pid}"),
            Owner::Unknown => format!(
                "{note}, which is another machine: repeat it there, or run `homing resume` when its command has ended"
            ),
        };
        Err(over(Verdict::Refused, text))
    }

    fn suspend(
        &mut self,
        tag: &str,
        placement: Placement<'_>,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        let mut backend = |ip: Option<_>, of: Option<&str>| {
            let tag = of.map_or_else(|| self.tag.clone(), str::to_owned);
            ip.ok_or_else(|| self.give_up(&format!("tag {tag} has no backend in service")))
        };
        let route = Route {
            old_tag: tag.to_owned(),
            old_backend: backend(placement.backend, Some(tag))?,
            new_backend: backend(placement.target, None)?,
        };
        let hosts = match route.old_backend.is_named() || route.new_backend.is_named() {
            true => shared.link.hosts()?,
            false => Vec::new(),
        };
        let command = CopyCommand::prepare(shared.command, &self.user, &self.tag, &route, &hosts)
            .map_err(|error| self.give_up(&format!("sh cannot be started: {error}")))?;
        let note = Note::new(tag, &self.tag, command.session());
        let change = (self.own_reason(), Some(note.to_string()));
        match shared.link.change(&self.user, change) {
            Err(LinkError::Refused(error)) => Err(self.give_up(&error.to_string())),
            // It may have arrived: the next report tells.
            Ok(()) | Err(LinkError::Lost(_)) => {
                self.note = Some(note);
                Ok(self.enter(Stage::Suspending(command, route)))
            }
        }
    }

    /// Runs the command when the mailbox is closed everywhere, and the map still says what the command is told.
    fn confirm(&mut self, report: &HomesReport, index: usize) -> Result<Step, Step> {
        let own = self.own_reason();
        let has_own = self.has_own_suspension(report, index);
        // The director was killed before it had passed the suspension on, or another run was faster.
        if !has_own && report.unanswered.is_empty() {
            return Ok(self.enter(Stage::Checking));
        }
        let unconfirmed = report.unconfirmed(index, Some(&own));
        if let Some(obstacle) = unconfirmed.into_iter().next() {
            return Err(obstacle.into());
        }
        let now = report.placement(index)?;
        match std::mem::replace(&mut self.stage, Stage::Checking) {
            Stage::Suspending(mut command, route)
                if now.tag == Some(&route.old_tag)
                    && now.backend == Some(route.old_backend)
                    && now.target == Some(route.new_backend) =>
            {
                command.release();
                Ok(self.enter(Stage::Running(command, route)))
            }
            // The next check finds this job's own note.
            _ => Ok(self.enter(Stage::Checking)),
        }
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
                    "an operator has resumed the user while the command ran: the copy may lack new mail",
                ),
            },
        )
    }

    fn verify_copy(
        &mut self,
        report: &HomesReport,
        index: usize,
        route: &Route,
    ) -> Result<Step, Step> {
        self.expect_own_suspension(report, index)?;
        let now = report.placement(index)?;
        if now.tag != Some(&self.tag) {
            let (is, tag) = (now.words(false), &self.tag);
            return Err(Step::Waits(format!(
                "the map says {is}: the command must change it to {tag} at all proxies"
            )));
        }
        let Route {
            old_tag,
            old_backend,
            new_backend,
        } = route;
        Ok(self.enter(match now.backend == Some(*new_backend) {
            true => {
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
        why: String,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        if self.note.as_ref().is_some_and(|it| !it.has_failed) {
            self.expect_own_suspension(report, index)?;
            self.mark_failed(shared)?;
        }
        let now = report.placement(index)?;
        let old = self.note.as_ref().map_or("", |it| &it.from);
        Ok(match now.tag == Some(old) {
            true => {
                let text = format!("{why}; the user is still at {old}");
                self.enter(Stage::Resuming(Ending::new(Verdict::Failed, text)))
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
        let failed = self.note.clone().map(|it| Note {
            has_failed: true,
            ..it
        });
        let change = (before, failed.as_ref().map(Note::to_string));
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
        // Again after a restart of the director. It refuses if the suspension is lifted already, or is another one.
        if has_own && shared.link.change(&self.user, (own, None)).is_ok() {
            return Ok(Step::Advanced);
        }
        Err(obstacle.into())
    }
}
