//! Why a user is where it is, and why logins have failed.

use std::net::IpAddr;

use serde::Serialize;

use crate::operator::connection::client::Client;
use crate::operator::connection::source::{AdminOptions, Source};
use crate::operator::display::output::{self, Table, aligned};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::args::WhyArgs;
use crate::operator::proxy::mail;
use crate::operator::ring::ring_report;
use crate::operator::{Done, connect};
use homing_api::attacks::AttackRow;
use homing_api::documents::Why;
use homing_api::operator::conversation::block_on;
use homing_api::operator::user_summary::{ShowUser, UserSummary};
use homing_api::operator::why::{self, ExplainUser};
use homing_api::requests::RingWhy;
use homing_api::ring_report::{RingReport, UNLISTED_SESSIONS};
use homing_api::user_tag::TagSource;
use homing_core::ip_text::ip_text;
use homing_core::words::counted;
use homing_os::clock;
use homing_wire::admin::{ANOTHER_PROXY, Command, FAILED, FailureRow, THIS_PROXY};
use homing_wire::identity::BackendId;
use homing_wire::name_text::host_text;

/// Runs `homing why`.
pub(crate) fn run(args: &WhyArgs) -> Done {
    match &args.user {
        Some(user) => of_user(args, user),
        None if args.attacks => attacks(&args.common),
        None if args.ring => failures_of_ring(&args.common, false),
        None => failures(args),
    }
}

/// The last logins that have failed.
fn failures(args: &WhyArgs) -> Done {
    let mut client = connect(&args.common)?;
    client.must_be_homing("keeps failed logins", "")?;
    let all = client.rows::<FailureRow>(&Command::Failures(None))?;
    output::list(args.common.json, &all, || {
        failure_table(all.iter().map(|it| (it, "")))
    })?;
    let attacked = client.features()?.attacks;
    if attacked > 0 && !args.common.json {
        let accounts = counted(attacked, "account");
        eprintln!("{accounts} under a brute force attack: see `homing user failures --attacks`");
    }
    Ok(Outcome::default())
}

/// The accounts under attack.
pub(crate) fn attacks(common: &AdminOptions) -> Done {
    let all = block_on(why::attacks(&mut connect(common)?, None))?;
    output::list(common.json, &all, || {
        Table::of(&all)
            .column("user", |row| &row.user)
            .column("since", |row| output::time(row.since))
            .column("guesses#", |row| row.guesses)
            .column("last", |row| output::time(row.last))
            .column("client", |row| ip_text(row.client))
            .column("slowed", |row| if row.is_slowed { "yes" } else { "no" })
            .build()
    })?;
    Ok(Outcome::default())
}

fn attack_text(attack: &AttackRow) -> String {
    let consequence = match attack.is_slowed {
        true => "logins from new addresses are slowed",
        false => "logins are not slowed",
    };
    format!(
        "since {}: {} wrong passwords, the last from {}; {consequence}",
        output::time(attack.since),
        attack.guesses,
        ip_text(attack.client)
    )
}

/// Each row with its proxy, which is empty where only one was asked.
fn failure_table<'a>(all: impl Iterator<Item = (&'a FailureRow, &'a str)>) -> Table {
    let mut table = Table::new(&["last", "times#", "user", "tag", "client", "proxy", "reason"]);
    for (it, proxy) in all {
        table.row([
            output::time(it.last),
            it.count.to_string(),
            it.user.clone(),
            it.tag.clone(),
            it.client.map(ip_text).unwrap_or_default(),
            match proxy {
                "" => it.proxy.map(ip_text).unwrap_or_default(),
                proxy => output::proxy(proxy).to_owned(),
            },
            it.text.clone(),
        ]);
    }
    table
}

/// Shows the failed logins of all proxies, or with `local` of one.
pub(crate) fn failures_of_ring(common: &AdminOptions, local: bool) -> Done {
    let mut outcome = Outcome::default();
    let request = RingWhy { user: None, local };
    let report = ring_report::ask(&mut connect(common)?, request, &mut outcome)?;
    let rows = report.failures.iter().map(|it| (&it.row, &*it.proxy));
    match common.json {
        true => output::json(&report)?,
        false => output::print(
            &failure_table(rows)
                .wide(common.wide)
                .render(output::terminal()),
        )?,
    }
    Ok(outcome)
}

/// The JSON of `why USER --ring`.
#[derive(Serialize)]
struct WhyInRing<'a> {
    places: &'a [Why],
    #[serde(flatten)]
    report: &'a RingReport,
}

/// Where a user is, and the user's sessions and failed logins at all proxies.
fn print_with_ring(args: &WhyArgs, places: &[Why], report: &RingReport) -> Result<(), Failure> {
    if args.common.json {
        return output::json(&WhyInRing { places, report });
    }
    let texts: Vec<_> = places
        .iter()
        .map(|why| text(why, output::terminal()))
        .collect();
    output::print(&texts.join("\n"))?;
    if !report.sessions.is_empty() {
        output::print("\nsessions:\n")?;
        mail::print_of_ring(&report.sessions, args.common.wide)?;
    }
    if report.serves_dovecot {
        output::print(&format!("\n{UNLISTED_SESSIONS}\n"))?;
    } else if report.sessions.is_empty() {
        output::print("\nno sessions at the proxies that have responded\n")?;
    }
    if report.failures.is_empty() {
        output::print("\nno failed logins at the proxies that have responded\n")?;
    }
    for same in report.failures.chunk_by(|a, b| a.proxy == b.proxy) {
        let lines: String = same.iter().map(|it| line(&it.row)).collect();
        let proxy = output::safe(output::proxy(&same[0].proxy));
        output::print(&format!("\nlast failed logins at {proxy}:\n{lines}"))?;
    }
    Ok(())
}

/// Connects, and makes the request that explains a user under `tag` or under all tags.
pub(super) fn prepare(
    source: &Source<'_>,
    name: &str,
    tag: Option<&str>,
) -> Result<(Client, ExplainUser), Failure> {
    // Only the settings of this proxy say how long its users stay.
    let stay = source
        .optional_settings()
        .map(|settings| u64::from(settings.director_user_expire));
    let (client, hash) = source.connect_for(name)?;
    let request = ExplainUser {
        user: name.to_owned(),
        hash,
        tag: tag.map(str::to_owned),
        stay,
    };
    Ok((client, request))
}

/// Asks for all that is known of a user.
pub(super) fn summarize(client: &mut Client, request: &ShowUser) -> Result<UserSummary, Failure> {
    let found = client.run(request)?;
    let places = found.places.map_err(Failure::temporary)?;
    Ok(UserSummary::new(
        &request.explain.user,
        places,
        found.report?,
        clock::real(),
    ))
}

/// Names the proxies that have not answered. Call this last, so that the output begins with the answer.
pub(super) fn name_gaps(summary: &UserSummary) -> Outcome {
    let mut outcome = Outcome::default();
    ring_report::name_gaps(&summary.report, &mut outcome);
    outcome
}

fn of_user(args: &WhyArgs, name: &str) -> Done {
    let source = Source::new(&args.common).hashing(&args.hash);
    let (mut client, explain) = prepare(&source, name, args.tag.as_deref())?;
    if args.ring {
        let local = false;
        let summary = summarize(&mut client, &ShowUser { explain, local })?;
        return print_with_ring(args, &summary.places, &summary.report)
            .map(|()| name_gaps(&summary));
    }
    let found = client.run(&explain)?.map_err(Failure::temporary)?;
    match args.common.json {
        true => output::json(&found)?,
        false => {
            let room = output::terminal();
            let text: Vec<_> = found.iter().map(|why| text(why, room)).collect();
            let mut text = text.join("\n");
            if let Some(why) = found.first().filter(|why| !why.failures.is_empty()) {
                text.push_str("\nlast failed logins at this proxy:\n");
                why.failures.iter().for_each(|it| text.push_str(&line(it)));
            }
            output::print(&text)?;
            let is_zero = |it: &(String, String)| it.0 == FAILED && it.1 == "0";
            if found.iter().any(|why| why.extra.iter().any(is_zero)) && room.is_some() {
                eprintln!("no failed login is known here; `homing user show` asks all proxies");
            }
        }
    }
    Ok(Outcome::default())
}

/// A failed login for people.
pub(super) fn line(it: &FailureRow) -> String {
    let times = match it.count {
        1 => String::new(),
        count => format!(" {count} times since {}", output::time(it.first)),
    };
    let part = |word: &str, ip: Option<IpAddr>| {
        ip.map_or_else(String::new, |ip| format!(" {word} {}", host_text(ip)))
    };
    let line = format!(
        "  {}{times}: {}{}{}{}: {}",
        output::time(it.last),
        it.protocol,
        part("from", it.client),
        part("at", it.proxy),
        part("to", it.backend.map(BackendId::wire_form)),
        it.text,
    );
    format!(
        "{}\n    {}\n",
        output::safe(&line),
        output::safe(&it.detail)
    )
}

/// Where the tag comes from, and the suspension. Without a map a tag that only was asked about needs no line.
fn home_lines(why: &Why) -> Vec<(&'static str, String)> {
    let (home, mut lines) = (why.home.clone().unwrap_or_default(), Vec::new());
    if home.has_map || why.tag_from == TagSource::AuthService {
        lines.push(("tag from", why.tag_from.text(home.has_map).to_owned()));
    }
    lines.extend(home.map_error.map(|it| ("map error", it)));
    if let Some((since, reason)) = home.suspended_since.zip(home.suspension) {
        lines.push((
            "suspended",
            format!("since {}: {reason}", output::time(since)),
        ));
    }
    lines
}

/// Lines of name and value. `room`: columns of the terminal; `None` when it is none.
pub(super) fn text(why: &Why, room: Option<usize>) -> String {
    aligned(facts(why, room), room)
}

/// As [`text`], without hashes and the ring's bookkeeping.
pub(super) fn brief_text(why: &Why, room: Option<usize>) -> String {
    const SHOWN: [&str; 10] = [
        "tag",
        "tag from",
        "map error",
        "suspended",
        "under attack",
        "current",
        "expires",
        "moves from",
        "moves to",
        "drain",
    ];
    let mut pairs = facts(why, room);
    pairs.retain(|(name, _)| SHOWN.contains(name));
    aligned(pairs, room) + "--wide shows why the user is placed there\n"
}

fn facts(why: &Why, room: Option<usize>) -> Vec<(&str, String)> {
    let state = why
        .current_state
        .as_deref()
        .unwrap_or("no longer in the list");
    let weight = why
        .current_weight
        .map(|weight| format!(", weight {weight}"));
    let current = match &why.current {
        Some(ip) => format!("{ip} ({state}{})", weight.unwrap_or_default()),
        None => "nowhere".to_owned(),
    };
    let place = |ip: &Option<String>| ip.clone().unwrap_or_else(|| "nowhere".to_owned());
    let mut pairs = vec![
        ("user", why.user.clone()),
        ("hash", why.hash.to_string()),
        (
            "tag",
            if why.tag.is_empty() {
                "none".to_owned()
            } else {
                why.tag.clone()
            },
        ),
    ];
    pairs.extend(home_lines(why));
    pairs.extend(
        why.attack
            .as_ref()
            .map(|it| ("under attack", attack_text(it))),
    );
    pairs.push(("current", current));
    pairs.extend(
        why.last_refresh
            .map(|it| ("last refresh", output::time(it))),
    );
    pairs.extend(why.expires.map(|it| ("expires", output::time(it))));
    pairs.push(("hash ring", place(&why.hashed)));
    pairs.push(("initial config", place(&why.initial_config)));
    let extra = why.extra.iter().map(|(name, value)| match name.as_str() {
        // The count includes deliveries.
        FAILED if room.is_some() => ("failures", value.clone()),
        name => (name, fact_text(value).to_owned()),
    });
    pairs.extend(extra);
    pairs.push(("why", why.reason.clone()));
    pairs
}

/// The value of a fact. The two codes for a proxy get the manual's terms.
fn fact_text(value: &str) -> &str {
    match value {
        THIS_PROXY => "this proxy",
        ANOTHER_PROXY => "another proxy",
        text => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_what_is_known() {
        let mut why = Why {
            user: "alice".to_owned(),
            hash: 7,
            current: Some("10.0.0.1".to_owned()),
            current_state: Some("down".to_owned()),
            current_weight: Some(100),
            reason: "so".to_owned(),
            ..Why::default()
        };
        assert_eq!(
            text(&why, None),
            "user:           alice\n\
             hash:           7\n\
             tag:            none\n\
             current:        10.0.0.1 (down, weight 100)\n\
             hash ring:      nowhere\n\
             initial config: nowhere\n\
             why:            so\n"
        );
        why.extra = vec![("state".to_owned(), "mo\u{1b}ves".to_owned())];
        assert!(text(&why, None).contains("state:          mo\u{fffd}ves\n"));
        why.reason = "elsewhere than the hash ring says".to_owned();
        let narrow = text(&why, Some(43));
        assert!(narrow.contains("10.0.0.1 (down, weight 100)\n"), "{narrow}");
        assert!(
            narrow.ends_with("elsewhere than the hash\n                ring says\n"),
            "{narrow}"
        );
    }
}
