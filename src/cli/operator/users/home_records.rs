//! `homing user home`: the homes that Homing has changed (docs/rules/homes.md, home records).

use std::num::NonZeroU32;
use std::time::Duration;

use clap::{ArgGroup, Args};

use super::suspensions::refusal;
use super::{NAME_BYTES, question_bytes};
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, lossy, safe};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::values;
use crate::operator::{Done, connect};
use homing_api::home_records::{ChangeHomes, InitHomes, ListHomes, RecordedHome};
use homing_api::homes::{HomesReport, Obstacle, RingHomes};
use homing_api::operator::suspensions::{ResumeUser, SuspendUser};
use homing_api::requests::ApiError;
use homing_api::user_tag::FindTag;
use homing_core::Mono;
use homing_mail::user_map::{KnownTags, REQUIRE_RECORDS, map_line};
use homing_os::clock;
use homing_wire::record_text::{CHANGE_OF_HOME, is_migration};
use homing_wire::words::counted;

/// Between two questions to the ring, which carries 50 a second.
const PAUSE: Duration = Duration::from_millis(40);

/// The forms of the command, for its help.
pub(crate) const USAGE: &str = "homing user home [OPTIONS] <USER> [TAG | --forget]\n       \
    homing user home [OPTIONS] --export | --prune | --init";

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("subject").args(["user", "export", "prune", "init"]).required(true))]
pub(crate) struct HomeArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// Remove the user's record, so that the map decides again.
    #[arg(long, requires = "user", conflicts_with = "tag")]
    forget: bool,
    /// Print all records as lines of a map.
    #[arg(long)]
    export: bool,
    /// Remove the records that the maps of all proxies repeat.
    #[arg(long)]
    prune: bool,
    /// Declare that this site has no other records than those of the running proxies, at first or after a restore.
    #[arg(long)]
    init: bool,
    /// How long to wait for the proxies and for the user's sessions to end, such as "5 min" or 300.
    #[arg(long, value_name = "TIME", default_value = "60", value_parser = values::seconds)]
    timeout: NonZeroU32,
    /// Login name. Without a tag its home is shown.
    user: Option<String>,
    /// The new home. No mail is copied.
    tag: Option<String>,
}

pub(crate) fn run(args: &HomeArgs) -> Done {
    let client = &mut connect(&args.common)?;
    match &args.user {
        Some(user) if args.forget || args.tag.is_some() => change(client, user, args)?,
        Some(user) => show(client, user, args)?,
        None if args.export => export(client, args)?,
        None if args.prune => prune(client, args)?,
        None => drop(initialise(client, true, args.timeout)?),
    }
    Ok(Outcome::default())
}

/// Asks all proxies about some users, until `obstacle` finds none in their answers.
fn wait_for(
    client: &mut Client,
    users: &[String],
    timeout: NonZeroU32,
    obstacle: impl Fn(&HomesReport) -> Option<Obstacle>,
) -> Result<HomesReport, Failure> {
    let deadline = clock::mono().after(u64::from(timeout.get()) * Mono::SECOND);
    loop {
        let question = RingHomes {
            users: users.to_vec(),
            ..RingHomes::default()
        };
        let why = match client.call(question)? {
            Ok(report) => match obstacle(&report) {
                None => return Ok(report),
                Some(lasting) if lasting.is_lasting() => {
                    return Err(Failure::temporary(safe(&lasting.to_string())));
                }
                Some(passing) => passing.to_string(),
            },
            Err(ApiError::TryAgain(why)) => why,
            Err(error) => return Err(refusal(error)),
        };
        if clock::mono() >= deadline {
            return Err(Failure::temporary(safe(&why)));
        }
        std::thread::sleep(PAUSE);
    }
}

/// Has all proxies keep records from now on, and returns their answers. `force`: also if the map requires records that
/// none of them has.
pub(super) fn initialise(
    client: &mut Client,
    force: bool,
    timeout: NonZeroU32,
) -> Result<HomesReport, Failure> {
    let report = wait_for(client, &[], timeout, HomesReport::unfit_for_records)?;
    if report.uninitialised().is_none() {
        return Ok(report);
    }
    client.call(InitHomes { force })??;
    wait_for(client, &[], timeout, |report| {
        report
            .unfit_for_records()
            .or_else(|| report.uninitialised())
    })
}

/// How the maps of this ring come to require the records.
pub(super) fn advice(ring: &HomesReport) -> String {
    let mut maps = ring.proxies.iter().filter_map(|proxy| proxy.map.as_ref());
    let change = match maps.any(|map| map.is_socketmap()) {
        true => "set user_map_requires_records = true at all proxies".to_owned(),
        false => format!(
            "add the line '{REQUIRE_RECORDS}' to the map at all proxies, and to the export that writes it"
        ),
    };
    format!("So that lost records never send users to their old mailboxes, {change}, and reload.")
}

fn written(tag: &str) -> &str {
    if tag.is_empty() { "-" } else { tag }
}

fn show(client: &mut Client, user: &str, args: &HomeArgs) -> Result<(), Failure> {
    let home = client.call(FindTag {
        user: user.to_owned(),
    })??;
    if args.common.json {
        return output::json(&home);
    }
    let Some(tag) = &home.tag else {
        let text = safe(&home.problem().unwrap_or("user_map is not set".to_owned()));
        return Err(match home.map_error {
            Some(_) => Failure::temporary(text),
            None => Failure::not_found(text),
        });
    };
    let line = format!(
        "{}: tag {}, by {}",
        home.user,
        written(tag),
        home.tag_from.text(true)
    );
    output::print(&format!("{}\n", safe(&line)))
}

/// Sets or removes a record. The user is suspended meanwhile, so that no two proxies give different homes.
///
/// The sequence is no operation: if the daemon stops, the caller must know whether the user stays suspended.
fn change(client: &mut Client, user: &str, args: &HomeArgs) -> Result<(), Failure> {
    let backends = client.hosts()?;
    let known: KnownTags = backends.iter().map(|backend| &backend.tag[..]).collect();
    let tag = args
        .tag
        .as_ref()
        .map(|tag| known.find(tag.as_bytes()).map(lossy));
    let tag = tag
        .transpose()
        .map_err(|fault| Failure::not_found(safe(&fault.to_string())))?;
    let ring = initialise(client, false, args.timeout)?;
    let users = [user.to_owned()];
    let before = wait_for(client, &users, args.timeout, HomesReport::unfit_for_records)?;
    let reason = before.user(0).find_map(|(_, home)| home.suspension.clone());
    if let Some(reason) = reason.as_ref().filter(|reason| is_migration(reason)) {
        let text = format!(
            "{user} is suspended for a {reason}: let it finish, or run `homing user resume`"
        );
        return Err(Failure::temporary(safe(&text)));
    }
    if tag.is_none()
        && before.user(0).all(|(_, home)| home.record.is_none())
        && reason.as_deref() != Some(CHANGE_OF_HOME)
    {
        return Err(Failure::not_found(safe(&format!(
            "{user} has no home record"
        ))));
    }
    // An operator's suspension stays.
    let request = SuspendUser {
        user: user.to_owned(),
        why: reason.unwrap_or(CHANGE_OF_HOME.to_owned()),
        timeout: args.timeout.get(),
    };
    if before.user(0).all(|(_, home)| home.suspension.is_none()) {
        client.run(&request)?.map_err(refusal)?;
    }
    let set = |client: &mut Client| {
        wait_for(client, &users, args.timeout, |report| {
            report.unconfirmed(0, Some(&request.why)).into_iter().next()
        })?;
        let change = ChangeHomes {
            users: users.to_vec(),
            tag: tag.clone(),
            copied: false,
        };
        client.call(change)?.map_err(refusal)?;
        wait_for(client, &users, args.timeout, |report| {
            report.unconfirmed_record(0, tag.as_deref())
        })
    };
    set(client).map_err(|failure| {
        let text = format!(
            "{}. {} stays suspended: repeat the command",
            failure.text,
            safe(user)
        );
        Failure::new(failure.code, text)
    })?;
    if request.why == CHANGE_OF_HOME {
        let SuspendUser { user, timeout, .. } = request;
        client
            .run(&ResumeUser { user, timeout })?
            .map_err(refusal)?;
    }
    if tag.is_some() && !ring.requires_records() {
        eprintln!("homing: {}", advice(&ring));
    }
    match args.common.json || args.common.verbose {
        true => show(client, user, args),
        false => Ok(()),
    }
}

fn all_records(client: &mut Client) -> Result<Vec<RecordedHome>, Failure> {
    let (mut all, mut cursor) = (Vec::new(), None);
    loop {
        let part = client.call(ListHomes { cursor })??;
        all.extend(part.items);
        cursor = part.next;
        if cursor.is_none() {
            return Ok(all);
        }
    }
}

/// Prints nothing unless it has all records, and a map can hold each.
fn export(client: &mut Client, args: &HomeArgs) -> Result<(), Failure> {
    let mut all = all_records(client)?;
    all.sort_unstable_by(|one, other| one.user.cmp(&other.user));
    if args.common.json {
        return output::json(&all);
    }
    let mut text = String::new();
    for RecordedHome { user, tag, .. } in &all {
        text += &map_line(user, written(tag)).ok_or_else(|| {
            Failure::temporary(safe(&format!(
                "no line of a map file can name the user '{user}': use --json"
            )))
        })?;
    }
    output::print(&text)
}

fn prune(client: &mut Client, args: &HomeArgs) -> Result<(), Failure> {
    wait_for(client, &[], args.timeout, HomesReport::unfit_for_records)?;
    let all = all_records(client)?;
    let (mut rest, mut removed) = (&all[..], 0);
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|record| {
            bytes += question_bytes(&record.user);
            bytes <= NAME_BYTES
        });
        let (part, more) = rest.split_at(fitting.count().clamp(1, ChangeHomes::MAX_USERS));
        removed += prune_some(client, part, args)?;
        rest = more;
        std::thread::sleep(PAUSE);
    }
    let kept = all.len() - removed;
    match args.common.json {
        true => output::json(&serde_json::json!({ "removed": removed, "kept": kept })),
        false => output::print(&format!(
            "{} removed, {kept} kept\n",
            counted(removed, "record")
        )),
    }
}

/// Returns how many were removed. A suspended user may be about to get another home, and keeps the record.
fn prune_some(
    client: &mut Client,
    records: &[RecordedHome],
    args: &HomeArgs,
) -> Result<usize, Failure> {
    let names = Vec::from_iter(records.iter().map(|record| record.user.clone()));
    let report = wait_for(client, &names, args.timeout, HomesReport::unfit_for_records)?;
    let is_repeated = |(index, record): &(usize, &RecordedHome)| {
        let mut homes = report.user(*index);
        report.maps_give(*index, &record.tag)
            && homes.all(|(_, home)| {
                home.suspension.is_none() && home.record.as_ref() == Some(&record.tag)
            })
    };
    let repeated = records.iter().enumerate().filter(is_repeated);
    let users = Vec::from_iter(repeated.map(|(_, record)| record.user.clone()));
    let count = users.len();
    if count > 0 {
        client.call(ChangeHomes {
            users,
            tag: None,
            copied: false,
        })??;
    }
    Ok(count)
}
