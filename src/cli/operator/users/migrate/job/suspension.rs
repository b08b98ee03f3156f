//! A job's suspension, which keeps the mailbox closed from the last copy until the home has changed.

use super::{BY_HAND, Job, Shared, Stage, Step, UserReport, over};
use crate::operator::users::migrate::copier::RunningCopy;
use crate::operator::users::migrate::copy_command::{CopyCommand, Route};
use crate::operator::users::migrate::groups::Phase;
use crate::operator::users::migrate::link::LinkError;
use crate::operator::users::migrate::note::own_note;
use crate::operator::users::migrate::progress::{Ending, Verdict};
use homing_core::Mono;
use homing_os::clock;
use homing_wire::record_text::MigrationNote;

impl Job {
    fn own_reason(&self) -> String {
        self.note
            .as_ref()
            .map(MigrationNote::to_string)
            .unwrap_or_default()
    }

    /// Whether any proxy has this job's own suspension.
    fn has_own_suspension(&self, report: UserReport<'_>) -> bool {
        let own = Some(self.own_reason());
        report.homes().any(|home| home.suspension == own)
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
        CopyCommand::prepare(
            text,
            self.account(),
            &self.user,
            &self.tag,
            route,
            &backends,
        )
        .map_err(|error| self.give_up(&format!("sh cannot be started: {error}")))
    }

    pub(super) fn suspend(&mut self, route: Route, shared: &mut Shared<'_>) -> Result<Step, Step> {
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
        self.findings.suspended.get_or_insert_with(clock::mono);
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
    pub(super) fn confirm(
        &mut self,
        report: UserReport<'_>,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        let own = self.own_reason();
        let has_own = self.has_own_suspension(report);
        // The proxy was killed before it had passed the suspension on, or another run was faster.
        if !has_own && report.ring.unanswered.is_empty() {
            return Ok(self.enter(Stage::Prepared));
        }
        report.confirm_suspension(Some(&own))?;
        let now = report.placement()?;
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

    /// The copy counts only if the user was suspended all the time.
    pub(super) fn expect_own_suspension(&self, report: UserReport<'_>) -> Result<(), Step> {
        if self.has_own_suspension(report) {
            return Ok(());
        }
        Err(match report.suspension() {
            Some(why) => over(
                Verdict::Suspended,
                format!("an operator has replaced the suspension ({why}): {BY_HAND}"),
            ),
            None => over(
                Verdict::Failed,
                "an operator has resumed the user during the copy: it may lack new mail",
            ),
        })
    }

    /// Keeps later runs from resuming the user at the new tag.
    pub(super) fn mark_failed(&mut self, shared: &mut Shared<'_>) -> Result<(), Step> {
        let before = self.own_reason();
        let failed = self.note.clone().map(|note| MigrationNote {
            has_failed: true,
            ..note
        });
        let change = (before, failed.as_ref().map(MigrationNote::to_string));
        shared.link.change(&self.user, change)?;
        self.note = failed;
        Ok(())
    }

    pub(super) fn resume(
        &mut self,
        report: UserReport<'_>,
        ending: Ending,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        let own = self.own_reason();
        let Err(obstacle) = report.confirm_suspension(None) else {
            return Ok(Step::Over(Box::new(ending)));
        };
        let has_own = self.has_own_suspension(report);
        // Again after a restart of the proxy. It refuses if the suspension is lifted already, or is another one.
        if has_own && shared.link.change(&self.user, (own, None)).is_ok() {
            self.findings.resumed = Some(clock::mono());
            return Ok(Step::Advanced);
        }
        Err(obstacle.into())
    }
}
