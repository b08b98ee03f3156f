//! `homing events`.

use std::time::Duration;

use clap::Args;
use clap::builder::ArgPredicate;

use super::TierOptions;
use crate::operator::connection::client::Client;
use crate::operator::display::live;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::Outcome;
use crate::operator::options::values;
use crate::operator::ring::ring_report::name_unanswered;
use crate::operator::{Done, connect};
use homing_api::requests::ApiError;
use homing_api::tier::{ListTierEvents, TierEvent, TierEvents};

/// Between two queries of `--follow`. Each makes all proxies send all their events.
const FOLLOW_PAUSE: Duration = Duration::from_secs(1);
/// Events that `--follow` remembers although no proxy lists them. A proxy that was silent may list them again.
const MAX_UNLISTED: usize = 4096;

#[derive(Args, Debug)]
pub(crate) struct EventsArgs {
    #[command(flatten)]
    options: TierOptions,
    /// Only the commands of operators.
    #[arg(long)]
    commands: bool,
    /// Only those since then: an age such as 2h, or a local time such as 03:15 or "2026-03-28 03:15".
    #[arg(long, value_name = "TIME", value_parser = values::past_moment)]
    since: Option<u64>,
    /// Go on, and print new events as they happen. With --json each event is one line.
    #[arg(short, long)]
    follow: bool,
    /// How many events are shown, the newest last. --since lifts the default.
    #[arg(long, value_name = "N", default_value_t = 50)]
    #[arg(default_value_if("since", ArgPredicate::IsPresent, "1000000"))]
    limit: usize,
}

impl EventsArgs {
    fn request(&self) -> ListTierEvents {
        ListTierEvents {
            local: self.options.local,
        }
    }

    fn selects(&self, event: &TierEvent) -> bool {
        (!self.commands || event.is_command())
            && self.since.is_none_or(|since| event.until >= since)
    }
}

pub(crate) fn run(args: &EventsArgs) -> Done {
    let mut client = connect(&args.options.common)?;
    let all = super::call(&mut client, args.request())?;
    let mut shown = all.clone();
    shown.items.retain(|event| args.selects(event));
    shown
        .items
        .drain(..shown.items.len().saturating_sub(args.limit));
    match args.options.common.json && !args.follow {
        true => output::json(&shown)?,
        false => output::print(&lines(args, &shown.items, shown.answered.len()))?,
    }
    let mut outcome = Outcome::default();
    name_unanswered(&shown.unanswered, &mut outcome);
    match args.follow {
        true => follow(args, &mut client, all),
        false => Ok(outcome),
    }
}

/// Prints what is not in `seen`, until the operator interrupts it, or the output or the proxy is gone.
fn follow(args: &EventsArgs, client: &mut Client, mut seen: TierEvents) -> Done {
    while live::pause(FOLLOW_PAUSE).is_continue() {
        let now = match client.call(args.request())? {
            Err(ApiError::TryAgain(_)) => continue,
            reply => reply?,
        };
        let mut news = take_news(&mut seen.items, now.items);
        news.retain(|event| args.selects(event));
        output::print(&lines(args, &news, now.answered.len()))?;
        if now.unanswered != seen.unanswered {
            name_unanswered(&now.unanswered, &mut Outcome::default());
            seen.unanswered = now.unanswered;
        }
    }
    Ok(Outcome::default())
}

/// Returns the listed events that are new or have happened again, and adds them to `seen`.
fn take_news(seen: &mut Vec<TierEvent>, mut listed: Vec<TierEvent>) -> Vec<TierEvent> {
    let mut news = Vec::new();
    for event in &listed {
        match seen
            .iter()
            .position(|known| known.is_same(event) && known.count >= event.count)
        {
            Some(position) => drop(seen.remove(position)),
            None => news.push(event.clone()),
        }
    }
    // An event that has grown replaces its earlier form.
    seen.retain(|known| !news.iter().any(|event| event.is_same(known)));
    seen.truncate(MAX_UNLISTED);
    listed.append(seen);
    *seen = listed;
    news
}

fn lines(args: &EventsArgs, events: &[TierEvent], answered: usize) -> String {
    let text = |event: &TierEvent| match args.options.common.json {
        true => format!("{}\n", serde_json::json!(event)),
        false => line(event, answered),
    };
    events.iter().map(text).collect()
}

/// `answered`: how many proxies have answered. An event that only some of them have seen names those.
fn line(event: &TierEvent, answered: usize) -> String {
    let mut text = format!("{}  ", output::time(event.until));
    if event.level != "info" {
        text += &format!("{}: ", event.level);
    }
    text += &event.text;
    if event.count > 1 {
        text += &format!(" ({} times)", event.count);
    }
    if event.proxies.len() < answered && !event.is_command() {
        text += &format!(" (at {})", event.proxies.join(", "));
    }
    safe(&text) + "\n"
}
