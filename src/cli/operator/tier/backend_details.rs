//! `homing backend show`: all that the tier knows of one backend.

use serde::Serialize;

use super::backends::{BackendRow, protocol_table};
use super::verdict;
use crate::operator::connection::backends::{UNKNOWN, backend_ids};
use crate::operator::display::output::{self, safe};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::args::BackendArgs;
use crate::operator::{Done, connect};
use homing_api::command_line::command_line;
use homing_api::ring_report::{RingDelivery, RingFailure};
use homing_api::tier::ShowTier;
use homing_api::verdict::Finding;
use homing_core::failures::Reason;
use homing_wire::admin::{Command, FailureRow, HealthRow};
use homing_wire::audit::LoggedCommand;

/// Enough failures to show the backend's own error. `homing user failures` has all.
const FAILURES_SHOWN: usize = 3;

#[derive(Serialize)]
struct BackendDetails<'a> {
    #[serde(flatten)]
    row: &'a BackendRow,
    checks: Vec<&'a HealthRow>,
    /// The findings of the verdict that name the backend.
    findings: Vec<&'a Finding>,
    failures: Vec<&'a RingFailure>,
    failed_deliveries: Vec<&'a RingDelivery>,
}

pub(crate) fn show(args: &BackendArgs) -> Done {
    let mut client = connect(&args.common)?;
    let backends = client.hosts()?;
    let wanted = backend_ids(&args.host, || Ok(backends.clone()))?;
    let tier = super::call(&mut client, ShowTier::default())?;
    let verdict = verdict::ask(&mut client);
    let rows = BackendRow::all(&mut client, &backends, &tier, verdict.as_ref())?;
    let checks = client.rows::<HealthRow>(&Command::HealthList)?;
    let found = Vec::from_iter(
        rows.iter()
            .filter(|row| wanted.contains(&row.id))
            .map(|row| BackendDetails {
                row,
                checks: checks
                    .iter()
                    .filter(|check| check.backend == row.id)
                    .collect(),
                findings: verdict
                    .iter()
                    .flat_map(|verdict| &verdict.findings)
                    .filter(|finding| {
                        finding
                            .culprits
                            .iter()
                            .any(|culprit| culprit.name == row.backend.address)
                    })
                    .collect(),
                failed_deliveries: tier
                    .deliveries
                    .iter()
                    .filter(|delivery| {
                        delivery.row.backend == Some(row.id) && delivery.row.result != "ok"
                    })
                    .take(FAILURES_SHOWN)
                    .collect(),
                failures: tier
                    .failures
                    .iter()
                    .filter(|failure| failure.row.backend == Some(row.id))
                    .filter(|failure| !is_caused_by_client(&failure.row))
                    .take(FAILURES_SHOWN)
                    .collect(),
            }),
    );
    if found.is_empty() {
        return Err(Failure::not_found(format!(
            "{}: {UNKNOWN}",
            safe(&args.host)
        )));
    }
    if args.common.json {
        output::json(&found)?;
    } else {
        let texts = Vec::from_iter(found.iter().map(|details| details.text(args.common.wide)));
        output::print(&texts.join("\n"))?;
    }
    let mut outcome = Outcome::default();
    super::name_silent(&tier, &mut outcome);
    Ok(outcome)
}

impl BackendDetails<'_> {
    fn text(&self, is_wide: bool) -> String {
        let backend = &self.row.backend;
        let mut facts = vec![
            ("backend", backend.address.clone()),
            (
                "state",
                verdict::state_cell(self.row.state(), "up", backend.condition.as_ref()),
            ),
        ];
        facts.extend(
            self.findings
                .iter()
                .map(|finding| ("fault", finding.text.clone())),
        );
        facts.extend(
            self.failures
                .iter()
                .map(|failure| ("failure", failure_text(&failure.row))),
        );
        for RingDelivery { row, .. } in &self.failed_deliveries {
            facts.push((
                "delivery",
                format!("{} {}: {}", output::time(row.at), row.user, row.detail),
            ));
        }
        if let Some(disabled) = &self.row.disabled {
            let text = format!("{} by {}", output::time(disabled.at), disabled.by);
            facts.push(("disabled", safe(&text)));
        }
        facts.extend(self.row.drain_text().map(|text| ("drain", text)));
        if !backend.tag.is_empty() {
            facts.push(("tag", backend.tag.clone()));
        }
        facts.push(("weight", backend.weight.to_string()));
        facts.push(("users", backend.users.to_string()));
        facts.extend(
            backend
                .login_p99_us
                .map(|micros| ("login p99", output::duration(micros.saturating_mul(1000)))),
        );
        facts.extend(self.checks.iter().map(|check| ("check", check_text(check))));
        if let Some(check) = self.checks.first() {
            facts.push(("decision", check.reason.clone()));
            facts.extend(last_change(check).map(|text| ("last change", text)));
        }
        let room = output::terminal();
        let traffic = protocol_table(std::slice::from_ref(self.row)).wide(is_wide);
        format!("{}\n{}", output::aligned(facts, room), traffic.render(room))
    }
}

/// Wrong passwords and the like say nothing of the backend, and would crowd out its own errors.
fn is_caused_by_client(failure: &FailureRow) -> bool {
    [
        Reason::Credentials,
        Reason::ClientNoTls,
        Reason::ClientLeft,
        Reason::ClientRequest,
    ]
    .iter()
    .any(|reason| reason.word() == failure.reason)
}

fn failure_text(failure: &FailureRow) -> String {
    let FailureRow {
        user, text, detail, ..
    } = failure;
    format!("{} {user}: {text}. {detail}", output::time(failure.last))
}

fn check_text(check: &HealthRow) -> String {
    let mut text = format!(
        "{}: {} since {}",
        check.check,
        check.state,
        output::time(check.since)
    );
    text.extend(
        check
            .error
            .as_ref()
            .map(|error| format!("; last error: {error}")),
    );
    text
}

fn last_change(check: &HealthRow) -> Option<String> {
    let command = command_line(&LoggedCommand::decode(check.order.as_ref()?));
    Some(format!(
        "{command}, {} by {}",
        output::time(check.ordered_at?),
        check.ordered_by.as_ref()?
    ))
}
