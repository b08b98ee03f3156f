//! The sessions of mail clients at Homing's own proxies.

use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table};
use crate::operator::display::sessions;
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::args::SessionsArgs;
use crate::operator::ring::ring_report;
use crate::operator::{Done, connect};
use homing_api::documents::MailSession;
use homing_api::requests::RingSessions;
use homing_api::ring_report::{RingSession, UNLISTED_SESSIONS};
use homing_core::ip_text::ip_text;
use homing_wire::admin::{Command, MailSessionRow};

/// `homing sessions`.
pub(crate) fn run(args: &SessionsArgs) -> Done {
    let (first, others) = args.proxies();
    let request = RingSessions {
        user: args.user.clone(),
        backend: args.backend,
        limit: None,
    };
    match args.ring {
        false => of_proxies(&first, &others, &request),
        true if others.is_empty() => of_ring(&first, request),
        true => Err(Failure::usage(
            "--ring asks all proxies through one: give -a only once",
        )),
    }
}

/// Lists the sessions of one proxy after the other. One that does not answer hides no other.
pub(crate) fn of_proxies(
    first: &AdminOptions,
    others: &[AdminOptions],
    request: &RingSessions,
) -> Done {
    let mut all = Vec::new();
    let mut outcome = Outcome::default();
    let has_several = !others.is_empty();
    for common in std::iter::once(first).chain(others) {
        match list(request, common, has_several) {
            Ok(some) => all.extend(some),
            Err(failure) if has_several => {
                outcome.report(&failure);
            }
            Err(failure) => return Err(failure),
        }
    }
    output::list(first.json, &all, || {
        table(&all, has_several).wide(first.wide)
    })?;
    Ok(outcome)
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
fn list(
    request: &RingSessions,
    common: &AdminOptions,
    has_several: bool,
) -> Result<Vec<MailSession>, Failure> {
    let mut client = connect(common)?;
    let place = client.place().to_string();
    client.must_be_homing("has sessions of mail clients", "")?;
    let command = Command::MailSessions {
        user: request.user.as_deref().map(Into::into),
        backend: request.backend,
    };
    let rows = client.rows::<MailSessionRow>(&command)?;
    if !has_several
        && !common.json
        && let Some(count) = sessions::proxies(&mut client)
    {
        eprintln!(
            "these are the sessions at {place} alone: the ring has {count} proxies, and -a may be given several times; \
             `homing user sessions` asks all"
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
