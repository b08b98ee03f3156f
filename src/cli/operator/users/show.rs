//! `homing user show`: first the answer, then what it rests on.

use super::why;
use crate::operator::Done;
use crate::operator::connection::source::Source;
use crate::operator::display::output::{self, Table, safe};
use crate::operator::display::table::smtp_code_position;
use crate::operator::failure::Failure;
use crate::operator::proxy::mail;
use crate::operator::tier::{TierOptions, verdict};
use crate::print::is_for_people;
use homing_api::operator::user_summary::{ShowUser, UserSummary};
use homing_api::ring_report::RingDelivery;
use homing_core::ip_text::ip_text;

/// More deliveries would scroll the answer off a terminal.
const DELIVERIES_SHOWN: usize = 5;

pub(crate) fn run(options: &TierOptions, user: &str) -> Done {
    if user.trim().is_empty() {
        return Err(Failure::usage("the user's name is empty"));
    }
    let (mut client, explain) = why::prepare(&Source::new(&options.common), user, None)?;
    let local = options.local;
    let summary = why::summarize(&mut client, &ShowUser { explain, local })?;
    match options.common.json {
        true => output::json(&summary)?,
        false => print(&summary, options.common.wide)?,
    }
    // An outage also concerns a user who has not tried to log in yet.
    if is_for_people() && !options.common.json && !local {
        verdict::warn(verdict::ask(&mut client).as_ref());
    }
    Ok(why::name_gaps(&summary))
}

fn print(summary: &UserSummary, is_wide: bool) -> Result<(), Failure> {
    let room = output::terminal();
    let report = &summary.report;
    let answer = match is_for_people() {
        true => summary.headline.clone(),
        false => summary.answer.clone(),
    };
    output::print(&format!("{}\n", output::folded(&safe(&answer), 0, room)))?;
    if !report.sessions.is_empty() {
        output::print("\nSessions:\n")?;
        mail::print_of_ring(&report.sessions, is_wide)?;
    }
    for failures in report
        .failures
        .chunk_by(|one, next| one.proxy == next.proxy)
    {
        let lines = String::from_iter(failures.iter().map(|failure| why::line(&failure.row)));
        output::print(&format!(
            "\nFailures at proxy {}:\n{lines}",
            safe(output::proxy(&failures[0].proxy))
        ))?;
    }
    if !report.deliveries.is_empty() {
        let count = report.deliveries.len();
        let shown = match is_for_people() && !is_wide {
            true => count.min(DELIVERIES_SHOWN),
            false => count,
        };
        let note = match shown < count {
            true => format!(" (--wide shows all {count})"),
            false => String::new(),
        };
        let table = delivery_table(&report.deliveries, shown).wide(is_wide);
        output::print(&format!("\nLast deliveries{note}:\n{}", table.render(room)))?;
    }
    for place in &summary.places {
        let text = match is_for_people() && !is_wide {
            true => why::brief_text(place, room),
            false => why::text(place, room),
        };
        output::print(&format!("\nPlacement:\n{text}"))?;
    }
    Ok(())
}

fn delivery_table(deliveries: &[RingDelivery], limit: usize) -> Table {
    let mut table = Table::new(&[
        "time",
        "backend@",
        "result",
        "proxy@",
        "client@",
        "recipient",
        "response!",
    ])
    .leaving(&["client", "recipient", "proxy", "backend"]);
    let mut newest_first = Vec::from_iter(deliveries);
    newest_first.sort_by_key(|delivery| std::cmp::Reverse(delivery.row.at));
    newest_first.truncate(limit);
    for RingDelivery { proxy, row } in newest_first {
        table.row([
            output::time(row.at),
            output::cell(row.backend.map(|id| id.to_string())),
            match is_for_people() && is_deferral(&row.result, &row.detail) {
                true => "deferred".to_owned(),
                false => row.result.clone(),
            },
            output::proxy(proxy).to_owned(),
            ip_text(row.client),
            row.user.clone(),
            row.detail.clone(),
        ]);
    }
    table
}

/// Whether the backend has answered 4xx. The released result `refused` covers both 4xx and 5xx.
fn is_deferral(result: &str, detail: &str) -> bool {
    result == "refused"
        && smtp_code_position(detail).is_some_and(|start| detail[start..].starts_with('4'))
}

#[test]
fn only_a_temporary_rejection_is_a_deferral() {
    assert!(is_deferral(
        "refused",
        "Failed to send message: 451 4.2.0 Internal error"
    ));
    assert!(!is_deferral(
        "refused",
        "Failed to send message: 552 5.2.2 Over 450 MB"
    ));
    assert!(!is_deferral("in_doubt", "451 4.4.2 Connection lost"));
}
