//! Backends: status, add, update, up, down, remove, flush.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::logins;
use crate::operator::connection::backends::{UNKNOWN, backend_ids, ids_of, name_to_add};
use crate::operator::connection::client::{Client, now};
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table, cell, lossy};
use crate::operator::display::sessions;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::options::args::{
    AddArgs, BackendArgs, FlushArgs, SortBy, StatusArgs, UpdateArgs,
};
use crate::operator::proxy::{process, sandbox};
use crate::operator::tier::status_notes;
use crate::operator::{Done, connect};
use homing_api::Response;
use homing_api::documents::{Backend, state};
use homing_api::in_service::takes_users;
use homing_api::operator::backends::{self, NewBackend, NewWeight};
use homing_api::operator::flush::{self, Flush, FlushRequest, Flushed};
use homing_api::shares::{Shares, balance};
use homing_core::ip_text::{ip_order, ip_text};
use homing_wire::admin::{Command, HealthRow, Host, PairRole, Reply};
use homing_wire::identity::BackendId;

/// Who has taken backends out of service, where proxies check their health.
fn takers(
    client: &mut Client,
    backends: &[Host],
) -> Result<BTreeMap<BackendId, &'static str>, Failure> {
    if !backends.iter().any(|backend| backend.down) || !client.is_homing()? {
        return Ok(BTreeMap::new());
    }
    let rows = client.rows::<HealthRow>(&Command::HealthList)?;
    let who = |row: HealthRow| match row.set_by.as_str() {
        "health" => Some((row.backend, "health")),
        "hand" => Some((row.backend, "operator")),
        _ => None,
    };
    Ok(rows.into_iter().filter_map(who).collect())
}

/// All backends, or one.
pub(crate) fn status(args: &StatusArgs, only: Option<BackendId>) -> Done {
    let mut client = connect(&args.common)?;
    let all = client.hosts()?;
    let shares = Shares::of(&all);
    let mut backends = all.clone();
    backends.retain(|row| only.is_none_or(|backend| row.id == backend));
    let takers = match args.common.json {
        true => BTreeMap::new(),
        false => takers(&mut client, &backends)?,
    };
    if only.is_none() && !args.common.json {
        logins::tell(&mut client)?;
        status_notes::tell(&mut client, &all)?;
    }
    // The ids of names are in no useful order.
    backends.sort_by(|a, b| a.name.cmp(&b.name));
    if let Some(by) = args.sort {
        sort(&mut backends, by, &shares);
    }
    let rows: Vec<_> = backends
        .iter()
        .map(|row| Backend::of(row, &shares))
        .collect();
    output::list(args.common.json, &rows, || {
        table(args, &backends, &shares, &takers)
    })?;
    logins::warn_of_hidden_faults(&mut client);
    if !args.common.json {
        warn_of_failing_checks(&mut client, &backends);
    }
    if only.is_none() && !args.common.json {
        sandbox::tell(&mut client)?;
        process::tell_release(&mut client)?;
    }
    Ok(Outcome::default())
}

/// Names checks that fail at backends which stay in service, such as that of LMTP. The table shows them as up. A failure
/// of this question must not fail a script.
fn warn_of_failing_checks(client: &mut Client, backends: &[Host]) {
    if !client.is_homing().unwrap_or_default() {
        return;
    }
    let shown: BTreeSet<BackendId> = backends.iter().map(|backend| backend.id).collect();
    let rows = client.rows::<HealthRow>(&Command::HealthList);
    for row in rows.unwrap_or_default() {
        let stays = ["in-service", "floor"].contains(&row.decision.as_str());
        if row.state == "down" && stays && shown.contains(&row.backend) {
            let (ip, why) = (ip_text(row.backend), row.error.unwrap_or_default());
            let text = format!(
                "backend {ip} is in service, but fails check {}: {why}",
                row.check
            );
            eprintln!("homing: {}", output::safe(&text));
        }
    }
}

/// A difference in per cent.
fn signed(off: i64) -> String {
    let sign = if off > 0 { "+" } else { "" };
    format!("{sign}{off} %")
}

fn sort(backends: &mut [Host], by: SortBy, shares: &Shares<'_>) {
    // The same order for those that are equal, whatever the proxy's.
    backends.sort_by(|a, b| a.name.cmp(&b.name).then(ip_order(a.id, b.id)));
    match by {
        SortBy::Problems => backends.sort_by_key(takes_users),
        SortBy::Users => backends.sort_by_key(|backend| Reverse(backend.users)),
        SortBy::Balance => {
            backends.sort_by_key(|backend| Reverse(balance(backend.users, shares.users(backend))));
        }
        SortBy::Weight => backends.sort_by_key(|backend| Reverse(backend.weight)),
        SortBy::Tag => backends.sort_by(|a, b| a.tag.cmp(&b.tag)),
        SortBy::Address => {}
    }
}

fn table(
    args: &StatusArgs,
    backends: &[Host],
    shares: &Shares<'_>,
    takers: &BTreeMap<BackendId, &str>,
) -> Table {
    // Behind all others, and only where it says something: scripts read columns by their number.
    let by = match takers.is_empty() {
        true => "+down by",
        false => "down by",
    };
    let titles = [
        "address",
        "tag",
        "vhosts#",
        "state",
        "state changed@",
        "users#",
        "+balance#",
        by,
    ];
    let has_roles = backends.iter().any(|backend| backend.role.is_some());
    let role = has_roles.then_some("role");
    let has_names = backends.iter().any(|backend| backend.name.is_some());
    let locator = has_names.then_some("locator@");
    let mut table = Table::new(&Vec::from_iter(
        titles.into_iter().chain(role).chain(locator),
    ))
    .leaving(&["tag", "state changed"])
    .wide(args.common.wide);
    for backend in backends {
        let taker = takers.get(&backend.id).filter(|_| backend.down);
        let cells = [
            ip_text(backend.id),
            lossy(&backend.tag),
            backend.weight.to_string(),
            state(backend.down).to_owned(),
            output::time(backend.last_updown_change),
            backend.users.to_string(),
            balance(backend.users, shares.users(backend)).map_or_else(String::new, signed),
            taker.copied().unwrap_or_default().to_owned(),
        ];
        let role = has_roles.then(|| backend.role.map_or("", PairRole::word).to_owned());
        let locator = has_names.then(|| cell(backend.locator));
        table.row(cells.into_iter().chain(role).chain(locator));
        let is_in_reserve = backend.role == Some(PairRole::Standby) && !backend.down;
        table.problem(args.sort.is_none() && !takes_users(backend) && !is_in_reserve);
    }
    table
}

/// Adds a backend, or changes its weight.
pub(crate) fn add(args: &AddArgs) -> Done {
    let (weight, tag) = (args.vhost_count, args.tag.clone());
    let new = NewBackend { weight, tag };
    let mut changes = Changes::new(connect(&args.common)?, "added");
    let name = name_to_add(&args.host, changes.client())?;
    let backends = ids_of(&args.host, name.as_ref())?;
    let command = |backend| new.command(backend, name.clone());
    changes.make_all(&backends, command, Code::Temporary, &args.common)
}

/// Changes the weight of a known backend.
pub(crate) fn update(args: &UpdateArgs) -> Done {
    let weight = args.vhost_count;
    let command = |backend| NewWeight { weight }.command(backend);
    let mut changes = Changes::new(connect(&args.common)?, "updated");
    let backends = backend_ids(&args.host, || changes.client().hosts())?;
    // doveadm exits with 75 here and with 68 for the others; scripts may rely on it.
    changes.make_all(&backends, command, Code::Temporary, &args.common)
}

/// Sends a command that has no argument but the backend. `done`: what has happened to it then.
pub(crate) fn change(
    args: &BackendArgs,
    done: &'static str,
    command: fn(BackendId) -> Command,
) -> Done {
    let mut changes = Changes::new(connect(&args.common)?, done);
    let backends = backend_ids(&args.host, || changes.client().hosts())?;
    changes.make_all(&backends, command, Code::NotFound, &args.common)
}

/// The same change of one backend after the other.
pub(crate) struct Changes {
    client: Client,
    /// What has happened to a backend when the proxy says OK.
    done: &'static str,
    /// What it means that the proxy knows no such, and what would be right.
    unknown: &'static str,
    outcome: Outcome,
    replies: Vec<backends::Done>,
}

impl Changes {
    /// Nothing is changed yet.
    pub(crate) fn new(client: Client, done: &'static str) -> Changes {
        Changes {
            client,
            done,
            unknown: UNKNOWN,
            outcome: Outcome::default(),
            replies: Vec::new(),
        }
    }

    /// The same, for a command that is about something else than the backend itself.
    pub(crate) fn of_what_may_be_missing(self, unknown: &'static str) -> Changes {
        Changes { unknown, ..self }
    }

    /// Sends a command for each backend, and says what came of it. `unknown`: the status for a backend that is none.
    pub(crate) fn make_all(
        mut self,
        backends: &[BackendId],
        command: impl Fn(BackendId) -> Command,
        unknown: Code,
        common: &AdminOptions,
    ) -> Done {
        for &backend in backends {
            let done = now(backends::change(
                &mut self.client,
                backend,
                command(backend),
            ))?;
            self.note(backend, done, unknown);
        }
        self.end(common)
    }

    /// Says what was wrong with a command that was sent. `true`: nothing.
    pub(crate) fn note(&mut self, backend: BackendId, done: backends::Done, unknown: Code) -> bool {
        let answer = &done.ended.reply;
        if let Err(mut failure) = judge(backend, answer, unknown) {
            if *answer == Response::Status(Reply::NotFound) {
                failure.text = format!("{}: {}", ip_text(backend), self.unknown);
            }
            self.outcome.report(&failure);
        }
        let is_done = *answer == Response::OK;
        self.replies.push(done);
        is_done
    }

    /// The connection, for questions in between.
    pub(crate) fn client(&mut self) -> &mut Client {
        &mut self.client
    }

    /// The connection, for more to be asked, and what came of the changes.
    pub(crate) fn leave(self) -> (Client, Outcome) {
        (self.client, self.outcome)
    }

    /// Says what came of them.
    pub(crate) fn end(self, common: &AdminOptions) -> Done {
        let left = self.replies.iter().flat_map(|it| &it.tags_without_backend);
        for tag in left.collect::<BTreeSet<_>>() {
            let of = match tag.as_str() {
                "" => String::new(),
                tag => format!(" with tag {tag}"),
            };
            eprintln!(
                "homing: this leaves no backend{of} in service: new users cannot log in until one is up"
            );
        }
        if common.json {
            output::json(&self.replies)?;
        } else if common.verbose {
            let all = self.replies.iter();
            let ok = all.filter(|it| it.ended.reply == Response::OK);
            ok.for_each(|it| eprintln!("{}: {}", it.address, self.done));
        }
        Ok(self.outcome)
    }
}

/// Whether a proxy did what it was told about a backend.
pub(crate) fn judge(ip: BackendId, answer: &Response, unknown: Code) -> Result<(), Failure> {
    let ip = ip_text(ip);
    let text = answer.text();
    let (code, text) = match *answer {
        Response::OK => return Ok(()),
        Response::Status(Reply::NotFound) => (unknown, UNKNOWN.to_owned()),
        Response::Status(Reply::SyncTimedOut) => (Code::Temporary, format!("{text}: {UNSYNCED}")),
        Response::Status(Reply::WeightTooHigh) => {
            (Code::Temporary, format!("{text}: at most 1000"))
        }
        Response::Status(Reply::TagCannotChange) => (
            Code::Temporary,
            format!("{text}: remove it first, then add it with the other tag"),
        ),
        _ => (Code::Temporary, text),
    };
    let text = format!("{ip}: {text}");
    Err(Failure { code, text })
}

/// What "Ring sync timed out" may mean.
pub(crate) const UNSYNCED: &str = "the proxies did not agree for 30 s, and the change may have been made or not; \
     `homing status` and `homing ring status` show it";

/// Moves the users of one backend or of all to where they belong.
pub(crate) fn flush(args: &FlushArgs) -> Done {
    let mut client = connect(&args.common)?;
    let targets: Vec<_> = match args.host.as_str() {
        "all" => vec![None],
        host => backend_ids(host, || client.hosts())?
            .into_iter()
            .map(Some)
            .collect(),
    };
    let mut outcome = Outcome::default();
    let (mut flushes, mut text) = (Vec::new(), String::new());
    let request = FlushRequest {
        force: args.force_flush,
        max_parallel: args.max_parallel,
        graceful: args.graceful,
    };
    for target in targets {
        let flush = now(flush::flush(&mut client, target, &request, true))?;
        let reply = &flush.ended.reply;
        let failed = match target {
            Some(backend) => judge(backend, reply, Code::NotFound).err(),
            None if *reply == Response::OK => None,
            None => Some(Failure::temporary(format!("flush: {}", reply.text()))),
        };
        sessions::name_unconfirmed(flush.ended.unconfirmed_proxies.as_deref());
        let misplaced = sessions::failure(flush.ended.misplaced.as_ref());
        for failure in failed.into_iter().chain(misplaced) {
            outcome.report(&failure);
        }
        if target.is_none() {
            text = sessions::text(&flush.ended);
        }
        flushes.push((target, flush));
    }
    let mut rows = rows_of(flushes);
    if args.common.json {
        output::json(&rows)?;
        return Ok(outcome);
    }
    rows.retain(|row| row.ended.reply == Response::OK);
    if !rows.is_empty() {
        let table = flushed(&rows).wide(args.common.wide);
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
    let before = flushes.first().map(|it| it.1.before.clone());
    let after = flushes.last().map(|it| it.1.after.clone());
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
