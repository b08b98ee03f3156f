//! `flush`, `backend rebalance` and `backend disable`: users move to where they belong.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use super::changes::{Changes, judge};
use super::pace::PlannedMoves;
use super::plan_command;
use crate::operator::connection::backends::{Target, backend_ids};
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table, cell};
use crate::operator::display::sessions;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::{Done, connect};
use homing_api::Response;
use homing_api::operator::backends::BackendChange;
use homing_api::operator::disable::DisableBackends;
use homing_api::operator::drain::Pace;
use homing_api::operator::flush::{Flush, FlushOptions, FlushUsers, Flushed};
use homing_wire::identity::BackendId;

/// Moves the users of `host`, or of all backends, to where they belong. `is_paced`: the moves are spread over the time
/// of a graceful flush, as those of a drain are.
pub(crate) fn run(
    common: &AdminOptions,
    host: Option<&str>,
    options: &FlushOptions,
    is_paced: bool,
) -> Done {
    let mut client = connect(common)?;
    let backends = host
        .map(|host| backend_ids(host, || client.hosts()))
        .transpose()?;
    let rate = plan_rate(&mut client, backends.as_deref(), options, is_paced)?;
    let mut flushes = Vec::new();
    for backend in backends.map_or(vec![None], |ids| ids.into_iter().map(Some).collect()) {
        let request = FlushUsers {
            backend,
            options: options.clone(),
            counts: true,
            rate,
        };
        flushes.push((backend, client.run(&request)?));
    }
    print(common, &mut client, flushes)
}

/// Warns if a graceful flush cannot keep its time. Returns the users a second of a paced one.
fn plan_rate(
    client: &mut Client,
    backends: Option<&[BackendId]>,
    options: &FlushOptions,
    is_paced: bool,
) -> Result<Option<NonZeroU32>, Failure> {
    let Some(within) = options.graceful else {
        return Ok(None);
    };
    if !client.features()?.is_homing {
        return Ok(None);
    }
    // The flush itself reports an unknown backend.
    let mut moves = plan_command::moves(client, None, None)?;
    moves.retain(|flow| {
        backends.is_none_or(|ids| flow.from.is_some_and(|from| ids.contains(&from)))
    });
    let planned = PlannedMoves {
        users: moves.iter().map(|flow| flow.users).sum(),
        seconds: within.get().into(),
        is_paced,
        max_parallel: options.max_parallel,
    };
    planned.warn_if_late(backends.unwrap_or_default(), client)?;
    let pace = Pace::of(None, Some(within)).filter(|_| is_paced);
    Ok(pace.map(|pace| pace.rate_for(planned.users)))
}

/// Takes `target` out of service, and moves its users. Only the moves are printed, so that `--json` gives one document.
pub(crate) fn disable(common: &AdminOptions, target: &Target<'_>) -> Done {
    let mut client = connect(common)?;
    let request = DisableBackends {
        backends: target.ids(|| client.hosts())?,
        verbose: common.reports_changes(),
        flushes_ranges: client.features()?.is_homing,
    };
    match client.run(&request)? {
        Ok(flushes) => {
            let is_unfinished = flushes.iter().any(|it| it.ended.reply != Response::OK);
            let targets = request.backends.into_iter().map(Some);
            let outcome = print(common, &mut client, targets.zip(flushes).collect())?;
            if is_unfinished {
                eprintln!(
                    "The backend stays down. Repeat the command until it succeeds, or undo it with `homing backend enable`"
                );
            }
            Ok(outcome)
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
        match *target {
            Some(backend) => sessions::warn_of_fixed(backend, flush.sessions_fixed),
            None => text = sessions::text(&flush.ended),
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
    let lists = [before, after].map(Option::unwrap_or_default);
    let by_id = lists
        .each_ref()
        .map(|rows| BTreeMap::from_iter(rows.iter().map(|row| (row.id, row))));
    for (target, flush) in &mut flushes {
        [flush.before, flush.after] = match *target {
            Some(backend) => by_id
                .each_ref()
                .map(|rows| Vec::from_iter(rows.get(&backend).copied().cloned())),
            None => lists.clone(),
        };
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
