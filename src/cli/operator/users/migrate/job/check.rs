//! Whether a user needs a migration, and with which step it begins.

use super::{BY_HAND, Job, Shared, Stage, Step, UserReport, over};
use crate::operator::display::output;
use crate::operator::users::migrate::copy_command::Route;
use crate::operator::users::migrate::note::Owner;
use crate::operator::users::migrate::progress::{Ending, Verdict};
use homing_api::homes::Placement;
use homing_wire::copy::CopyStep;
use homing_wire::record_text::MigrationNote;

impl Job {
    /// Decides whether the user needs the command, and suspends the user if there is room.
    pub(super) fn check(
        &mut self,
        report: UserReport<'_>,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        let why = report.suspension();
        let note = why.and_then(MigrationNote::parse);
        self.is_inherited = note.is_some() && (self.is_inherited || note != self.note);
        self.note = note;
        self.exclude_earlier_run()?;
        let has_room = shared.has_room || matches!(self.stage, Stage::Prepared);
        let placement = report.placement()?;
        let Some(tag) = placement.tag else {
            return Ok(over(Verdict::Refused, "the user_map names no home"));
        };
        let shown = output::tag(tag);
        match (&self.note, why) {
            (Some(note), _) if tag != note.from && (note.has_failed || tag != note.to) => {
                let text = format!("{note}, and the map says tag {shown}: {BY_HAND}");
                Ok(over(Verdict::Suspended, text))
            }
            (Some(_), _) if tag == self.tag => {
                if let Some(record) = report.records().next() {
                    report.confirm_record(record)?;
                }
                let text = format!("at {shown}, where an earlier run had left the user suspended");
                Ok(self.enter(Stage::Resuming(Ending::new(Verdict::Migrated, text))))
            }
            (None, _) if tag == self.tag => {
                Ok(over(Verdict::Skipped, format!("already at {shown}")))
            }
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
            _ if self.findings.account.is_none()
                && shared.checks.finds_accounts(&route.old_tag, &self.tag) =>
            {
                Some(CopyStep::Account)
            }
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
            let tag = output::tag(of.unwrap_or(&self.tag)).to_owned();
            id.ok_or_else(|| self.give_up(&format!("tag {tag} has no backend in service")))
        };
        Ok(Route {
            old_tag: tag.to_owned(),
            old_backend: backend(placement.backend, Some(tag))?,
            new_backend: backend(placement.target, None)?,
        })
    }
}
