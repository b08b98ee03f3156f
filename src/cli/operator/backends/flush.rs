//! `flush` and `backend rebalance`: users move to where they belong.

use super::changes::judge;
use crate::operator::connection::backends::backend_ids;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table, cell};
use crate::operator::display::sessions;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::{Done, connect};
use homing_api::Response;
use homing_api::operator::flush::{Flush, FlushOptions, FlushUsers, Flushed};
use homing_wire::identity::BackendId;

/// Moves the users of one backend or of all to where they belong.
pub(crate) fn run(common: &AdminOptions, host: &str, options: &FlushOptions) -> Done {
    let mut client = connect(common)?;
    let targets: Vec<_> = match host {
        "all" => vec![None],
        host => backend_ids(host, || client.hosts())?
            .into_iter()
            .map(Some)
            .collect(),
    };
    let mut outcome = Outcome::default();
    let mut flushes = Vec::new();
    let mut text = String::new();
    for target in targets {
        let mut flush = client.run(&FlushUsers {
            backend: target,
            options: options.clone(),
            counts: true,
        })?;
        let reply = &flush.ended.reply;
        let failed = match target {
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
        flushes.push((target, flush));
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
        sessions::name_counted(&mut client, &rows[0].ended);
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
    let titles = ["flushed", "users before#", "users after#"];
    let counts = ["sessions ended#", "survived#"];
    // Of a Dovecot's sessions nothing is known.
    let is_counted = rows.iter().any(|row| row.ended.sessions_ended.is_some());
    let mut table = match is_counted {
        true => Table::new(&[&titles[..], &counts].concat()),
        false => Table::new(&titles),
    };
    for row in rows {
        let address = row.address.clone().unwrap_or_default();
        let [before, after] = [row.users_before, row.users_after].map(cell);
        let [ended, survived] = [row.ended.sessions_ended, row.ended.sessions_survived].map(cell);
        match is_counted {
            true => table.row([address, before, after, ended, survived]),
            false => table.row([address, before, after]),
        }
    }
    table
}
