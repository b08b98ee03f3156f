//! `flush`, `backend rebalance` and `backend disable`: users move to where they belong.

use super::changes::{Changes, judge};
use crate::operator::connection::backends::backend_ids;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table, cell};
use crate::operator::display::sessions;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::{Done, connect};
use homing_api::Response;
use homing_api::operator::backends::BackendChange;
use homing_api::operator::disable::DisableBackends;
use homing_api::operator::flush::{Flush, FlushOptions, FlushUsers, Flushed};
use homing_wire::identity::BackendId;

/// Moves the users of `host`, or of all backends, to where they belong.
pub(crate) fn run(common: &AdminOptions, host: Option<&str>, options: &FlushOptions) -> Done {
    let mut client = connect(common)?;
    let backends = host
        .map(|host| backend_ids(host, || client.hosts()))
        .transpose()?;
    let mut flushes = Vec::new();
    for backend in backends.map_or(vec![None], |ids| ids.into_iter().map(Some).collect()) {
        let request = FlushUsers {
            backend,
            options: options.clone(),
            counts: true,
        };
        flushes.push((backend, client.run(&request)?));
    }
    print(common, &mut client, flushes)
}

/// Takes `host` out of service, and moves its users. Only the moves are printed, so that `--json` gives one document.
pub(crate) fn disable(common: &AdminOptions, host: &str) -> Done {
    let mut client = connect(common)?;
    let request = DisableBackends {
        backends: backend_ids(host, || client.hosts())?,
        verbose: common.reports_changes(),
    };
    match client.run(&request)? {
        Ok(flushes) => {
            let targets = request.backends.into_iter().map(Some);
            print(common, &mut client, targets.zip(flushes).collect())
        }
        Err(replies) => {
            let replies = replies.into_iter().map(Ok);
            let changes = Changes::of(&request.backends, &BackendChange::Down, replies)?;
            Ok(changes.remark(common.verbose))
        }
    }
}

fn print(
    common: &AdminOptions,
    client: &mut Client,
    mut flushes: Vec<(Option<BackendId>, Flush)>,
) -> Done {
    let mut outcome = Outcome::default();
    let mut text = String::new();
    for (target, flush) in &mut flushes {
        let reply = &flush.ended.reply;
        let failed = match *target {
            Some(backend) => judge(backend, reply, Code::NotFound).err(),
            None if *reply == Response::OK => None,
            None => Some(Failure::temporary(format!("flush: {}", reply.text()))),
        };
        sessions::name_unconfirmed(flush.ended.unconfirmed_proxies.as_deref());
        let misplaced = sessions::failure(flush.ended.misplaced.take());
        for failure in failed.into_iter().chain(misplaced) {
            outcome.report(&failure);
        }
        if target.is_none() {
            text = sessions::text(&flush.ended);
        }
    }
    let mut rows = rows_of(flushes);
    if common.json {
        output::json(&rows)?;
        return Ok(outcome);
    }
    rows.retain(|row| row.ended.reply == Response::OK);
    if !rows.is_empty() {
        let table = flushed(&rows).wide(common.wide);
        output::print(&table.render(output::terminal()))?;
        if let Some(text) = text.strip_prefix(", ") {
            output::print(&format!("{text}\n"))?;
        }
        sessions::name_counted(client, &rows[0].ended);
    }
    Ok(outcome)
}

/// A host may have several addresses: users who go from one to another count once, around all flushes.
fn rows_of(mut flushes: Vec<(Option<BackendId>, Flush)>) -> Vec<Flushed> {
    let before = flushes.first().map(|(_, flush)| flush.before.clone());
    let after = flushes.last().map(|(_, flush)| flush.after.clone());
    for (_, flush) in &mut flushes {
        flush.before = before.clone().unwrap_or_default();
        flush.after = after.clone().unwrap_or_default();
    }
    let rows = |(target, flush): &(Option<BackendId>, Flush)| flush.of_each(*target);
    flushes.iter().flat_map(rows).collect()
}

fn flushed(rows: &[Flushed]) -> Table {
    let mut table = Table::of(rows)
        .column("flushed", |row| cell(row.address.as_ref()))
        .column("users before#", |row| cell(row.users_before))
        .column("users after#", |row| cell(row.users_after));
    // Of a Dovecot's sessions nothing is known.
    if rows.iter().any(|row| row.ended.sessions_ended.is_some()) {
        table = table
            .column("sessions ended#", |row| cell(row.ended.sessions_ended))
            .column("survived#", |row| cell(row.ended.sessions_survived));
    }
    table.build()
}
