//! `homing user home`: the homes that Homing has changed (docs/guides/home-records.md).

use std::num::NonZeroU32;

use clap::{ArgGroup, Args};

use super::suspensions::refusal;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::values;
use crate::operator::{Done, connect};
use homing_api::home_records::RecordedHome;
use homing_api::homes::HomesReport;
use homing_api::operator::conversation::block_on;
use homing_api::operator::homes::{ChangeHome, InitTierHomes, PruneHomes, Pruned, all_records};
use homing_api::user_tag::FindTag;
use homing_mail::user_map::{REQUIRE_RECORDS, map_line};
use homing_wire::words::counted;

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
    let timeout = args.timeout;
    match &args.user {
        Some(user) if args.forget || args.tag.is_some() => change(client, user, args)?,
        Some(user) => show(client, user, args)?,
        None if args.export => export(client, args)?,
        None if args.prune => prune(client, args)?,
        None => client.run(&InitTierHomes { timeout })?.map_err(refusal)?,
    }
    Ok(Outcome::default())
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

fn change(client: &mut Client, user: &str, args: &HomeArgs) -> Result<(), Failure> {
    let reply = client.run(&ChangeHome {
        user: user.to_owned(),
        tag: args.tag.clone(),
        timeout: args.timeout,
    });
    let ring = reply.and_then(|reply| reply.map_err(refusal));
    let ring = ring.map_err(|failure| client.with_caveat(failure))?;
    if args.tag.is_some() && !ring.requires_records() {
        eprintln!("homing: {}", advice(&ring));
    }
    match args.common.json || args.common.reports_changes() {
        true => show(client, user, args),
        false => Ok(()),
    }
}

/// Prints nothing unless it has all records, and a map can hold each.
fn export(client: &mut Client, args: &HomeArgs) -> Result<(), Failure> {
    let mut all = block_on(all_records(client))??;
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
    let timeout = args.timeout;
    let Pruned { removed, kept } = client.run(&PruneHomes { timeout })?.map_err(refusal)?;
    match args.common.json {
        true => output::json(&serde_json::json!({ "removed": removed, "kept": kept })),
        false => output::print(&format!(
            "{} removed, {kept} kept\n",
            counted(removed, "record")
        )),
    }
}
