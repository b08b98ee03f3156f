//! The user's home after the last copy: the new one if that has succeeded, and otherwise the old one.

use super::{BY_HAND, Job, Shared, Stage, Step, UserReport, over};
use crate::operator::display::output;
use crate::operator::users::migrate::copy_command::Route;
use crate::operator::users::migrate::groups::Phase;
use crate::operator::users::migrate::link::LinkError;
use crate::operator::users::migrate::progress::{Ending, Verdict};
use homing_api::home_records::ChangeHomes;
use homing_api::requests::ApiError;
use homing_mail::user_map::REQUIRE_RECORDS;

impl Job {
    /// Records the new home, and waits until it is on all disks.
    fn record_home(
        &mut self,
        report: UserReport<'_>,
        route: &Route,
        shared: &mut Shared<'_>,
    ) -> Result<(), Step> {
        if !report.records().any(|tag| tag == self.tag) {
            if let Some(obstacle) = report.ring.unfit_for_records() {
                return Err(obstacle.into());
            }
            if report.placement()?.target != Some(route.new_backend) {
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
        Ok(report.confirm_record(&self.tag)?)
    }

    pub(super) fn verify_copy(
        &mut self,
        report: UserReport<'_>,
        route: &Route,
        shared: &mut Shared<'_>,
    ) -> Result<Step, Step> {
        self.expect_own_suspension(report)?;
        // A record that the user has would win over a changed map.
        if shared.uses_records || report.records().next().is_some() {
            self.record_home(report, route, shared)?;
        }
        self.membership.reach(Phase::Switching);
        let now = report.placement()?;
        if now.tag != Some(&self.tag) {
            let is = now.words(false);
            let tag = output::tag(&self.tag);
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

    pub(super) fn verify_failure(
        &mut self,
        report: UserReport<'_>,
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
            self.expect_own_suspension(report)?;
            self.mark_failed(shared)?;
        }
        let now = report.placement()?;
        let old = self.note.as_ref().map_or("", |note| &note.from);
        Ok(match now.tag == Some(old) {
            true => {
                let text = format!("{why}; the user is still at {}", output::tag(old));
                self.enter(Stage::Resuming(Ending::new(ending.verdict, text)))
            }
            false => {
                let text = format!("{why}, but the map says {}: {BY_HAND}", now.words(false));
                over(Verdict::Suspended, text)
            }
        })
    }
}
