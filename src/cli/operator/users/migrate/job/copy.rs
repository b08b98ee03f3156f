//! A job's copies: how each begins, and what follows from its end.

use super::{Job, Shared, Stage, Step};
use crate::operator::users::migrate::copier::{CopyEnd, ProxyCopy, RunningCopy};
use crate::operator::users::migrate::copy_command::Route;
use crate::operator::users::migrate::groups::Phase;
use crate::operator::users::migrate::link::LinkError;
use crate::operator::users::migrate::note::session_member;
use crate::operator::users::migrate::progress::{Ending, Verdict};
use homing_core::Mono;
use homing_wire::copy::{CopyStep, StartCopy};

/// How often a copy begins again because the proxy has restarted.
const MAX_REPETITIONS: u32 = 3;

impl Job {
    /// Looks at the copy. `None`: there is none, or it still runs.
    pub(crate) fn poll(&mut self, shared: &mut Shared<'_>) -> Option<Step> {
        if let Some(step) = self.heed_objection() {
            return Some(step);
        }
        let next = match &mut self.stage {
            Stage::Orphan(session) if session_member(*session).is_none() => Stage::Checking,
            Stage::Preparing(copy, route) => match copy.poll(&mut shared.link)? {
                CopyEnd::Done(status) if copy.step == CopyStep::Account => {
                    self.findings.account =
                        Some(status.account.unwrap_or_else(|| self.user.clone()));
                    Stage::Prepared
                }
                CopyEnd::Done(status) => {
                    self.findings.note_account(&status);
                    if !shared.args.split_shared {
                        self.membership.learn(&status, route);
                    }
                    self.membership.reach(Phase::Prepared);
                    self.is_prepared = true;
                    self.findings.shares_folders =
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
                    self.findings.note_account(&status);
                    self.findings.comparison =
                        matches!(copy, RunningCopy::AtProxy(_)).then_some(status);
                    if self.findings.comparison.is_none()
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

    /// The next check begins the step again.
    fn repeat(&mut self) -> Stage {
        self.repetitions += 1;
        Stage::Prepared
    }

    /// While the copy of a killed run goes on at the proxy, the job waits.
    pub(super) fn start_at_proxy(
        &self,
        step: CopyStep,
        route: &Route,
        shared: &mut Shared<'_>,
    ) -> Result<ProxyCopy, LinkError> {
        let args = shared.args;
        let request = StartCopy {
            target_state: self.target_state.clone(),
            ..shared.checks.request(step, &self.given, route)
        };
        ProxyCopy::start(
            request,
            u64::from(args.timeout.get()) * Mono::SECOND,
            &mut shared.link,
        )
    }

    pub(super) fn begin_last_step(
        &mut self,
        route: Route,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        let copy = self.start_at_proxy(CopyStep::Last, &route, shared)?;
        Ok(self.enter(Stage::Running(RunningCopy::AtProxy(copy), route)))
    }
}
