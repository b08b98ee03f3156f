//! Why a user is where it is, and why logins have failed.

use std::net::IpAddr;

use serde::Serialize;

use crate::operator::connection::client::{Client, now};
use crate::operator::connection::source::{AdminOptions, HashArgs, Source};
use crate::operator::display::output::{self, Table};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::args::WhyArgs;
use crate::operator::proxy::mail;
use crate::operator::ring::ring_report;
use crate::operator::{Done, connect};
use homing_api::attacks::AttackRow;
use homing_api::documents::Why;
use homing_api::operator::why;
use homing_api::requests::RingWhy;
use homing_api::ring_report::RingReport;
use homing_api::user_tag::TagSource;
use homing_core::ip_text::ip_text;
use homing_core::words::counted;
use homing_wire::admin::{FAILED, FailureRow};
use homing_wire::identity::BackendId;

/// Tells it.
pub(crate) fn run(args: &WhyArgs) -> Done {
    match &args.user {
        Some(user) => of_user(args, user),
        None if args.attacks => attacks(args),
        None if args.ring => failures_of_ring(args),
        None => failures(args),
    }
}

/// The last logins that have failed.
fn failures(args: &WhyArgs) -> Done {
    let mut client = connect(&args.common)?;
    if !client.knows_logins()? {
        return Err(Failure::temporary(format!(
            "{}: this proxy does not keep failed logins: only a Homing does, of this version or later",
            client.place()
        )));
    }
    let all = now(why::failures(&mut client, None))?;
    output::list(args.common.json, &all, || {
        failure_table(all.iter().map(|it| (it, "")))
    })?;
    let attacked = now(why::count_attacks(&mut client))?;
    if attacked > 0 && !args.common.json {
        let accounts = counted(attacked, "account");
        eprintln!("{accounts} under a brute force attack: see `homing why --attacks`");
    }
    Ok(Outcome::default())
}

/// The accounts under attack.
fn attacks(args: &WhyArgs) -> Done {
    let all = now(why::attacks(&mut connect(&args.common)?))?;
    output::list(args.common.json, &all, || {
        let mut table = Table::new(&["user", "since", "guesses#", "last", "client", "slowed"]);
        for it in &all {
            table.row([
                it.user.clone(),
                output::time(it.since),
                it.guesses.to_string(),
                output::time(it.last),
                ip_text(it.client),
                if it.is_slowed { "yes" } else { "no" }.to_owned(),
            ]);
        }
        table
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
                proxy => proxy.to_owned(),
            },
            it.text.clone(),
        ]);
    }
    table
}

/// The same at all proxies.
fn failures_of_ring(args: &WhyArgs) -> Done {
    let mut outcome = Outcome::default();
    let request = RingWhy {
        user: None,
        local: false,
    };
    let report = ring_report::ask(&mut connect(&args.common)?, request, &mut outcome)?;
    let rows = report.failures.iter().map(|it| (&it.row, &*it.proxy));
    match args.common.json {
        true => output::json(&report)?,
        false => output::print(&failure_table(rows).render(output::terminal()))?,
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
    if report.sessions.is_empty() {
        output::print("\nno sessions at the proxies that have responded\n")?;
    } else {
        output::print("\nsessions:\n")?;
        mail::print_of_ring(&report.sessions, args.common.wide)?;
    }
    if report.failures.is_empty() {
        output::print("\nno failed logins at the proxies that have responded\n")?;
    }
    for same in report.failures.chunk_by(|a, b| a.proxy == b.proxy) {
        let lines: String = same.iter().map(|it| line(&it.row)).collect();
        let proxy = output::safe(&same[0].proxy);
        output::print(&format!("\nlast failed logins at {proxy}:\n{lines}"))?;
    }
    Ok(())
}

/// Where a user is and why, under `tag` or under all tags; and the connection that has told it.
pub(super) fn explain(
    common: &AdminOptions,
    hash: &HashArgs,
    name: &str,
    tag: Option<&str>,
) -> Result<(Client, Vec<Why>), Failure> {
    let source = Source::new(common);
    let template = source.template(hash)?;
    // Only the settings of this proxy say how long its users stay.
    let stay = source
        .settings()?
        .map(|it| u64::from(it.director_user_expire));
    let mut client = source.connect()?;
    let hash = source.hash(&mut client, (hash, &template), name)?;
    let found = now(why::why(&mut client, (name, hash), tag, stay))?;
    Ok((client, found.map_err(Failure::temporary)?))
}

fn of_user(args: &WhyArgs, name: &str) -> Done {
    let (mut client, found) = explain(&args.common, &args.hash, name, args.tag.as_deref())?;
    if args.ring {
        let (mut outcome, user) = (Outcome::default(), Some(name.to_owned()));
        let report = ring_report::ask(&mut client, RingWhy { user, local: false }, &mut outcome)?;
        return print_with_ring(args, &found, &report).map(|()| outcome);
    }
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
                eprintln!(
                    "no failed login is known here; each proxy knows those of its own clients, and --ring asks all"
                );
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
        ip.map_or_else(String::new, |ip| format!(" {word} {}", ip_text(ip)))
    };
    let line = format!(
        "  {}{times}: {}{}{}{}: {}",
        output::time(it.last),
        it.protocol,
        part("from", it.client),
        part("at", it.proxy),
        part("to", it.backend.map(BackendId::released_form)),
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
    let state = why.current_state.unwrap_or("no longer in the list");
    let weight = why.current_weight.map(|it| match room {
        Some(_) => format!(", weight {it}"),
        None => format!(", {it} vhosts"),
    });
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
    let extra = why
        .extra
        .iter()
        .map(|(name, value)| (name.as_str(), value.clone()));
    pairs.extend(extra);
    pairs.push(("why", why.reason.to_owned()));
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let line = |(name, value): (&str, String)| {
        let name = output::safe(&format!("{name}:"));
        let value = output::folded(&output::safe(&value), width + 2, room);
        format!("{name:<0$} {value}\n", width + 1)
    };
    pairs.into_iter().map(line).collect()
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
            current_state: Some("down"),
            current_weight: Some(100),
            reason: "so",
            ..Why::default()
        };
        assert_eq!(
            text(&why, None),
            "user:           alice\n\
             hash:           7\n\
             tag:            none\n\
             current:        10.0.0.1 (down, 100 vhosts)\n\
             hash ring:      nowhere\n\
             initial config: nowhere\n\
             why:            so\n"
        );
        why.extra = vec![("state".to_owned(), "mo\u{1b}ves".to_owned())];
        assert!(text(&why, None).contains("state:          mo\u{fffd}ves\n"));
        why.reason = "elsewhere than the hash ring says";
        let narrow = text(&why, Some(43));
        assert!(narrow.contains("10.0.0.1 (down, weight 100)\n"), "{narrow}");
        assert!(
            narrow.ends_with("elsewhere than the hash\n                ring says\n"),
            "{narrow}"
        );
    }
}
