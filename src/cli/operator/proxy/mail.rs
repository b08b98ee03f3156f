//! The sessions of mail clients at Homing's own proxies.

use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table};
use crate::operator::display::sessions;
use crate::operator::failure::{Failure, Outcome};
use crate::operator::ring::ring_report;
use crate::operator::{Done, connect};
use homing_api::documents::MailSession;
use homing_api::requests::RingSessions;
use homing_api::ring_report::{RingSession, UNLISTED_SESSIONS};
use homing_core::ip_text::ip_text;
use homing_wire::admin::{Command, MailSessionRow};

/// Lists the sessions of the proxy that is asked.
pub(crate) fn of_proxy(common: &AdminOptions, request: &RingSessions) -> Done {
    let all = list(request, common)?;
    output::list(common.json, &all, || table(&all, false).wide(common.wide))?;
    Ok(Outcome::default())
}

/// Lists the sessions of all proxies, which one of them asks.
pub(crate) fn of_ring(common: &AdminOptions, request: RingSessions) -> Done {
    let mut outcome = Outcome::default();
    let report = ring_report::ask(&mut connect(common)?, request, &mut outcome)?;
    match common.json {
        true => output::json(&report)?,
        false => print_of_ring(&report.sessions, common.wide)?,
    }
    if report.serves_dovecot && !common.json {
        eprintln!("{UNLISTED_SESSIONS}");
    }
    Ok(outcome)
}

/// Prints a table of sessions, each with its proxy.
pub(crate) fn print_of_ring(sessions: &[RingSession], wide: bool) -> Result<(), Failure> {
    let named = |session: &RingSession| {
        MailSession::of(session.row.clone(), Some(output::proxy(&session.proxy)))
    };
    let all: Vec<_> = sessions.iter().map(named).collect();
    output::list(false, &all, || table(&all, true).wide(wide))
}

/// The sessions of one proxy.
fn list(request: &RingSessions, common: &AdminOptions) -> Result<Vec<MailSession>, Failure> {
    let mut client = connect(common)?;
    let place = client.place().to_string();
    client.must_be_homing("has sessions of mail clients", "")?;
    let command = Command::MailSessions {
        user: request.user.as_deref().map(Into::into),
        backend: request.backend,
    };
    let rows = client.rows::<MailSessionRow>(&command)?;
    if !common.json
        && let Some(count) = sessions::proxies(&mut client)
    {
        eprintln!(
            "these are the sessions at {place} alone: the ring has {count} proxies. Without --local all are asked"
        );
    }
    if !common.json && rows.is_empty() && !client.features()?.is_mail_only {
        eprintln!("{UNLISTED_SESSIONS}");
    }
    let rows = rows.into_iter();
    Ok(rows.map(|row| MailSession::of(row, Some(&place))).collect())
}

fn table(all: &[MailSession], has_several: bool) -> Table {
    Table::of(all)
        .column("user", |session| &session.row.user)
        .column("protocol", |session| match &session.row.command {
            Some(command) => format!("{} {command}", session.row.protocol),
            None => session.row.protocol.clone(),
        })
        .column("client@", |session| ip_text(session.row.client))
        .column("backend@", |session| session.row.backend)
        .column("since@", |session| output::time(session.row.since))
        .column("idle#", |session| format!("{} s", session.row.idle))
        .column("in#", |session| session.row.to_backend)
        .column("out#", |session| session.row.to_client)
        .column("tls", |session| if session.row.tls { "yes" } else { "no" })
        .column("proxy", |session| {
            output::cell(session.proxy.as_ref().filter(|_| has_several))
        })
        .build()
        .leaving(&["tls", "in", "out", "since", "idle", "protocol"])
}
