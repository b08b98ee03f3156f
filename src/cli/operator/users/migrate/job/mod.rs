//! One user's migration, step by step (docs/migrate/dovecot-2.4.md).
//!
//! Each step is decided by a report of all proxies that was asked for after the step before. A job may be killed at
//! any point: the user then stays suspended, and the [`MigrationNote`] tells the next run what to do.
//!
//! | module | what it is about |
//! |---|---|
//! | `check` | whether the user needs a migration |
//! | `copy` | the start and the end of each copy |
//! | `suspension` | the suspension is made, confirmed and lifted |
//! | `home` | the home after the last copy |
//! | `user_report` | what all proxies say about the user |
//! | `findings` | figures for the report of the run |

mod check;
mod copy;
mod findings;
mod home;
mod suspension;
mod user_report;

use super::MigrateArgs;
use super::backend_checks::BackendChecks;
use super::copier::{MessageCount, ProxyCopy, RunningCopy};
use super::copy_command::{CopyCommand, Route};
use super::groups::{Membership, Phase};
use super::link::{LinkError, ReconnectingClient};
use super::preflight::Plan;
use super::progress::{Ending, Verdict};
use findings::Findings;
use homing_api::homes::{HomesReport, Obstacle};
use homing_core::Mono;
use homing_wire::record_text::MigrationNote;
use user_report::UserReport;

const BY_HAND: &str = "check the copy and the map, then run `homing user resume`";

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
    Over(Box<Ending>),
}

pub(super) struct Job {
    /// The name of the mailbox, as the proxies have it in records.
    pub(super) user: String,
    /// The name in the operator's list.
    pub(super) given: String,
    pub(super) tag: String,
    /// When the job was last asked about.
    pub(super) asked: Mono,
    /// Since when the job waits in this stage.
    pub(super) waits_since: Option<Mono>,
    pub(super) membership: Membership,
    stage: Stage,
    /// The suspension that this job has made or taken over.
    note: Option<MigrationNote>,
    /// An earlier run had left the user suspended.
    is_inherited: bool,
    /// The step before the suspension has succeeded.
    is_prepared: bool,
    repetitions: u32,
    /// What that step has said of the new backend.
    target_state: Option<String>,
    /// The messages of that step.
    count: MessageCount,
    pub(super) findings: Findings,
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
    Step::Over(Box::new(Ending::new(verdict, text)))
}

impl Job {
    pub(super) fn new(user: String, given: String, tag: String, membership: Membership) -> Job {
        Job {
            user,
            given,
            tag,
            asked: Mono(0),
            waits_since: None,
            stage: Stage::Checking,
            note: None,
            is_inherited: false,
            is_prepared: false,
            repetitions: 0,
            target_state: None,
            membership,
            count: MessageCount::default(),
            findings: Findings::default(),
        }
    }

    /// The name for the operator's command. If no backend can be asked, that is the given name with its capitals and
    /// its domain. But an alias or a name with an address extension is rarely an account.
    fn account(&self) -> &str {
        let given = self.given.trim();
        let rest = self.user.strip_prefix(&given.to_ascii_lowercase());
        let is_spelling = rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('@'));
        let assumed = if is_spelling { given } else { &self.user };
        self.findings.account.as_deref().unwrap_or(assumed)
    }

    /// Whether the job counts for `--parallel`.
    pub(super) fn is_busy(&self) -> bool {
        match self.stage {
            Stage::Checking | Stage::Queued => false,
            Stage::Prepared => !self.membership.is_held() || self.findings.suspended.is_some(),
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
        self.stage = stage;
        self.waits_since = None;
        Step::Advanced
    }

    /// Ends the job without a new home. A suspended user is resumed if the map still has the old one.
    fn withdraw(&mut self, ending: Ending) -> Step {
        match self.note {
            Some(_) => self.enter(Stage::NotCopied(ending)),
            None => Step::Over(Box::new(ending)),
        }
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
        ring: &HomesReport,
        index: usize,
        shared: &mut Shared<'_>,
    ) -> Step {
        let report = UserReport { ring, index };
        let step = match &self.stage {
            Stage::Checking | Stage::Queued | Stage::Prepared => self.check(report, shared),
            Stage::Suspending(..) => self.confirm(report, shared),
            Stage::Unchecked(route) => self.begin_last_step(route.clone(), shared),
            Stage::Copied(route) => self.verify_copy(report, &route.clone(), shared),
            Stage::NotCopied(ending) => self.verify_failure(report, &ending.clone(), shared),
            Stage::Doubtful(why) => {
                let ending = over(Verdict::Suspended, format!("{why}: {BY_HAND}"));
                self.mark_failed(shared).map(|()| ending)
            }
            Stage::Resuming(ending) => self.resume(report, ending.clone(), shared),
            Stage::Orphan(_) | Stage::Preparing(..) | Stage::Running(..) => Ok(Step::Advanced),
        };
        step.unwrap_or_else(|early| early)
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
}
