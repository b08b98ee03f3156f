//! Users: status, map, move, kick.

use std::collections::{HashMap, HashSet};
use std::num::NonZeroU32;

use super::user_names;
use crate::operator::backends::changes::judge;
use crate::operator::backends::status;
use crate::operator::connection::backends::{UNKNOWN, backend_ids};
use crate::operator::connection::client::Client;
use crate::operator::connection::source::{AdminOptions, Source};
use crate::operator::display::output::{self, Table, lossy};
use crate::operator::display::sessions;
use crate::operator::display::table::safe;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::options::args::{MapArgs, StatusArgs};
use crate::operator::{Done, connect};
use crate::print::is_for_people;
use homing_api::Response;
use homing_api::documents::Mapped;
use homing_api::operator::places::LocateUser;
use homing_api::operator::users::{KickUser, MoveUser, Moved};
use homing_api::user_tag::UserTag;
use homing_mail::name::{Rules, hashed};
use homing_wire::admin::{Command, Reply, User, UserRow};
use homing_wire::identity::BackendId;
use homing_wire::name_text::prefixed_name;

/// Whom somebody means with a word that may be a name or a user hash: the name, unless only the hash is known.
fn meant(
    source: &Source<'_>,
    client: &mut Client,
    user: &str,
    tag: Option<&str>,
) -> Result<User, Failure> {
    let Ok(number) = user.parse() else {
        return Ok(User::Name(user.into()));
    };
    // The proxy would take the digits for a hash.
    let name = source.hash(client, user)?;
    for (hash, is_name) in [(name, true), (number, false)] {
        let found = client.run(&LocateUser {
            user: User::Hash(hash),
            name: None,
            tag: tag.map(str::to_owned),
        })?;
        if found.places.iter().any(|(_, row, _)| row.current.is_some()) {
            if !is_name {
                eprintln!("no user {user} is known: this is the user with the hash {user}");
            }
            return Ok(User::Hash(hash));
        }
    }
    Ok(User::Hash(name))
}

/// Says what keeps a user from logging in.
fn name_obstacles(home: &UserTag) {
    let suspension = home.suspension.as_ref();
    let suspension = suspension.map(|why| format!("{} is suspended: {why}", home.user));
    for line in home.problem().into_iter().chain(suspension) {
        eprintln!("{}", output::safe(&line));
    }
}

/// Where a user is and would go: under one tag, at its home, or without a map under all tags.
pub(crate) fn status(args: &StatusArgs, user: &str, tag: Option<&str>) -> Done {
    let source = Source::new(&args.common);
    let mut client = source.connect()?;
    if let Ok(backend) = user.parse::<BackendId>() {
        if client.hosts()?.iter().any(|host| host.id == backend) {
            return status::run(args, Some(backend));
        }
        eprintln!("no backend has the address {user}: this is the user of that name");
    }
    if let Ok(name) = prefixed_name(user).unwrap_or_else(|| user.parse())
        && client
            .hosts()?
            .iter()
            .any(|host| host.name.as_ref() == Some(&name))
    {
        return status::run(args, Some(BackendId::of_name(&name)));
    }
    let request = LocateUser {
        user: meant(&source, &mut client, user, tag)?,
        name: Some(user.to_owned()),
        tag: tag.map(str::to_owned),
    };
    let found = client.run(&request)?;
    if let Some(home) = &found.home {
        name_obstacles(home);
    }
    let text = |backend: Option<BackendId>| backend.map(|id| id.to_string());
    let rows = found.rows(user);
    output::list(args.common.json, &rows, || {
        let titles = ["tag", "current@", "expires@", "hashed@", "initial config@"];
        let leaving = &["initial config", "expires"];
        let mut table = Table::new(&titles).leaving(leaving).wide(args.common.wide);
        for (tag, row, _) in &found.places {
            let expires = row.current.map(|it| output::time(it.1));
            table.row([
                lossy(tag),
                text(row.current.map(|it| it.0)).unwrap_or_default(),
                expires.unwrap_or_default(),
                text(row.hashed).unwrap_or_default(),
                text(row.initial).unwrap_or_default(),
            ]);
        }
        table
    })?;
    Ok(Outcome::default())
}

/// Which users are where.
pub(crate) fn map(args: &MapArgs) -> Done {
    let source = Source::new(&args.common).hashing(&args.hash);
    let template = source.template()?;
    let rules = source.rules()?;
    let mut scratch = Vec::new();
    let mut hash_of = |name: &[u8]| template.hash(&hashed(rules.as_ref(), name), &mut scratch).0;
    if let Some(user) = &args.user_map {
        let asked = hash_at_named_proxy(&source, user);
        let hash = asked.unwrap_or_else(|| hash_of(user.as_bytes()));
        match args.common.json {
            true => output::json(&hash)?,
            false => output::print(&format!("{hash}\n"))?,
        }
        return Ok(Outcome::default());
    }
    let mut outcome = Outcome::default();
    let mut by_hash: HashMap<u32, Vec<Vec<u8>>> = HashMap::new();
    let listed = user_names::read(args.users_file.as_deref(), &source);
    let mut client = match listed {
        // A file has all the names that are wanted.
        Err(failure) if args.users_file.is_some() => return Err(failure),
        _ if args.users_file.is_some() => None,
        // `-h` needs no proxy, and the list tells why there is none.
        _ if !args.ring => source.connect().ok(),
        _ => Some(source.connect()?),
    };
    match listed {
        Ok(names) => {
            for name in names {
                by_hash.entry(hash_of(&name)).or_default().push(name);
            }
        }
        // A proxy without Dovecot has no auth to ask.
        Err(_) if client.as_mut().is_some_and(is_mail_only) => {}
        Err(failure) => {
            eprintln!("{failure}; users are shown by their hashes, -f FILE gives names");
            outcome.failed(failure.code);
        }
    }
    let ids = |host| backend_ids(host, || connect(&args.common)?.hosts());
    let wanted = args.host.as_deref().map(ids).transpose()?;
    if let Some(client) = &mut client {
        let names =
            user_names::of_sessions(client, args.ring, only(wanted.as_deref()), &mut outcome)?;
        add_unlisted(names, rules.as_ref(), hash_of, &mut by_hash);
    }
    if let Some(hash) = args.hash_map {
        let names: Vec<_> = by_hash.remove(&hash).unwrap_or_default();
        let names: Vec<_> = names.iter().map(|name| lossy(name)).collect();
        match args.common.json {
            true => output::json(&names)?,
            false => names
                .iter()
                .try_for_each(|name| output::print(&format!("{name}\n")))?,
        }
        return Ok(outcome);
    }
    list(
        args,
        client.map_or_else(|| source.connect(), Ok)?,
        wanted.as_deref(),
        &by_hash,
    )?;
    Ok(outcome)
}

fn is_mail_only(client: &mut Client) -> bool {
    client
        .features()
        .is_ok_and(|features| features.is_mail_only)
}

/// The hash of a user as the proxy of `-a` has it. `None`: there is no `-a`, or a failure has been printed.
fn hash_at_named_proxy(source: &Source<'_>, user: &str) -> Option<u32> {
    let hash = source
        .named_proxy()?
        .and_then(|mut client| source.hash(&mut client, user));
    hash.inspect_err(|failure| {
        eprintln!("{failure}; this is the hash by the local configuration file")
    })
    .ok()
}

/// The filter for a proxy, which takes one backend or none.
fn only(wanted: Option<&[BackendId]>) -> Option<BackendId> {
    match wanted {
        Some([backend]) => Some(*backend),
        _ => None,
    }
}

/// Adds names for the hashes that have none: one for each mailbox, however it was typed.
fn add_unlisted(
    mut names: Vec<Vec<u8>>,
    rules: Option<&Rules>,
    mut hash_of: impl FnMut(&[u8]) -> u32,
    by_hash: &mut HashMap<u32, Vec<Vec<u8>>>,
) {
    let mut seen = HashSet::new();
    names.retain(|name| seen.insert(hashed(rules, name).to_ascii_lowercase()));
    names.retain(|name| !by_hash.contains_key(&hash_of(name)));
    for name in names {
        by_hash.entry(hash_of(&name)).or_default().push(name);
    }
}

fn list(
    args: &MapArgs,
    mut client: Client,
    wanted: Option<&[BackendId]>,
    by_hash: &HashMap<u32, Vec<Vec<u8>>>,
) -> Result<(), Failure> {
    let mut users = client.rows::<UserRow>(&Command::UserList(only(wanted)))?;
    if let Some(wanted) = wanted {
        users.retain(|user| wanted.contains(&user.backend));
    }
    let rows: Vec<_> = users
        .iter()
        .flat_map(|user| {
            let row = |name: Option<&Vec<u8>>| Mapped::of(name.map(|name| lossy(name)), user);
            match by_hash.get(&user.hash) {
                Some(names) => names.iter().map(|name| row(Some(name))).collect(),
                None => vec![row(None)],
            }
        })
        .collect();
    output::list(args.common.json, &rows, || {
        Table::of(&rows)
            .column("user", |row| row.user.as_deref().unwrap_or("<unknown>"))
            .column("hash#", |row| row.hash)
            .column("backend@", |row| &row.backend)
            .column("expires@", |row| output::time(row.expires))
            .build()
            .leaving(&["hash"])
            .wide(args.common.wide)
    })
}

/// Moves one user to the first address of `host`.
pub(crate) fn move_user(
    source: &Source<'_>,
    user: &str,
    host: &str,
    graceful: Option<NonZeroU32>,
) -> Done {
    let common = source.common;
    let (mut client, hash) = source.connect_for(user)?;
    let all = backend_ids(host, || client.hosts())?;
    let Some(&backend) = all.first() else {
        return Err(Failure::temporary(format!("{host}: no address")));
    };
    let to = backend.to_string();
    if all.len() > 1 {
        eprintln!("{host} has {} addresses; the first is {to}", all.len());
    }
    let mut moved = client.run(&MoveUser {
        user: user.to_owned(),
        hash,
        backend,
        graceful,
        counts: true,
        dry_run: false,
    })?;
    let misplaced = sessions::failure(moved.ended.misplaced.take());
    if common.json {
        output::json(&moved)?;
    }
    name_fixed(&moved);
    sessions::name_unconfirmed(moved.ended.unconfirmed_proxies.as_deref());
    let user = match is_for_people() && !common.wide {
        true => output::safe(user),
        false => format!("{user} (hash {hash})"),
    };
    if moved.ended.reply == Response::Status(Reply::TryAgain) {
        return Err(Failure::temporary(format!(
            "{user} is already being moved: wait a while for that to be finished"
        )));
    }
    if let Response::Text(refusal) = &moved.ended.reply {
        let refusal = output::safe(refusal);
        return Err(Failure::temporary(format!(
            "{user} was not moved to {backend}: {refusal}"
        )));
    }
    judge(backend, &moved.ended.reply, Code::NotFound)?;
    warn_if_down(&moved);
    sessions::name_mailboxes(&moved.user, &moved.mailboxes, "which has not moved");
    if !common.json {
        let Moved { from, to, .. } = &moved;
        let fate = sessions::text(&moved.ended);
        output::print(&match from {
            None => format!("{user}: was nowhere, now on {to}{fate}\n"),
            Some(from) if from == to => format!("{user}: is on {to} already\n"),
            Some(from) => format!("{user}: moves from {from} to {to}{fate}\n"),
        })?;
        sessions::name_counted(&mut client, &moved.ended);
    }
    misplaced.map_or(Ok(Outcome::default()), Err)
}

/// Says what [`move_user`] would do.
pub(crate) fn plan_move(common: &AdminOptions, user: &str, host: &str) -> Done {
    let (mut client, hash) = Source::new(common).connect_for(user)?;
    let unknown = || Failure::not_found(format!("{host}: {UNKNOWN}"));
    let all = backend_ids(host, || client.hosts())?;
    let moved = client.run(&MoveUser {
        user: user.to_owned(),
        hash,
        backend: *all.first().ok_or_else(unknown)?,
        graceful: None,
        counts: false,
        dry_run: true,
    })?;
    match moved.ended.reply {
        Response::OK => {}
        Response::Text(refusal) => return Err(Failure::temporary(output::safe(&refusal))),
        _ => return Err(unknown()),
    }
    warn_if_down(&moved);
    let to = moved.to;
    match moved.from {
        from if common.json => {
            output::json(&serde_json::json!({ "user": user, "from": from, "to": to }))
        }
        Some(from) if from == to => output::print(&format!("{user} is on {to} already\n")),
        Some(from) => output::print(&format!("{user} would move from {from} to {to}\n")),
        None => output::print(&format!(
            "{user} is on no backend, and would be placed on {to}\n"
        )),
    }?;
    Ok(Outcome::default())
}

fn warn_if_down(moved: &Moved) {
    if moved.is_down {
        eprintln!(
            "{} is down, so the user's logins and deliveries may fail there: see `homing backend list`, or move the \
             user to another backend",
            moved.to
        );
    }
}

/// Says which sessions of a user a move leaves alone, and why.
fn name_fixed(moved: &Moved) {
    let count = moved.fixed_at.len();
    let (stay, their) = match count {
        0 => return,
        1 => ("session stays", "its"),
        _ => ("sessions stay", "their"),
    };
    let mut backends = moved.fixed_at.clone();
    backends.dedup();
    eprintln!(
        "{}: {count} {stay} on {}: {their} backend comes from the auth service, which has to name another one",
        moved.user,
        backends.join(" and ")
    );
}

/// Ends a user's sessions.
pub(crate) fn kick(common: &AdminOptions, request: &KickUser) -> Done {
    let user = &request.user;
    if user.is_empty() {
        return Err(Failure::usage("the user's name is empty"));
    }
    let mut client = connect(common)?;
    let mut kicked = client.run(request)?;
    let misplaced = sessions::failure(kicked.ended.misplaced.take());
    let ended = &kicked.ended;
    if common.json {
        output::json(&kicked)?;
    }
    sessions::name_unconfirmed(ended.unconfirmed_proxies.as_deref());
    if ended.reply != Response::OK {
        let text = ended.reply.text();
        return Err(Failure::temporary(format!("{user}: {text}")));
    }
    if kicked.other_names.is_empty() {
        sessions::name_same_hash(user, kicked.sessions_of_other_names);
    }
    for name in &kicked.other_names {
        let (user, name) = (safe(user), safe(name));
        eprintln!(
            "{user}: {name} stays connected: kick that name too if it opens the same mailbox"
        );
    }
    sessions::name_mailboxes(
        user,
        &kicked.mailboxes,
        "whose sessions under other names go on",
    );
    if !common.json && ended.sessions_ended.is_some() {
        output::print(&format!("{user}: kicked{}\n", sessions::text(ended)))?;
        sessions::name_counted(&mut client, ended);
    } else if common.reports_changes() {
        eprintln!("{user}: kicked");
    }
    misplaced.map_or(Ok(Outcome::default()), Err)
}
