//! `homing events`.

use clap::Args;

use super::TierOptions;
use crate::operator::display::output::{self, safe};
use crate::operator::failure::Outcome;
use crate::operator::ring::ring_report::name_unanswered;
use crate::operator::{Done, connect};
use homing_api::tier::{ListTierEvents, TierEvent};

#[derive(Args, Debug)]
pub(crate) struct EventsArgs {
    #[command(flatten)]
    options: TierOptions,
    /// Only the commands of operators.
    #[arg(long)]
    commands: bool,
    /// How many events are shown, the newest last.
    #[arg(long, value_name = "N", default_value_t = 50)]
    limit: usize,
}

pub(crate) fn run(args: &EventsArgs) -> Done {
    let request = ListTierEvents {
        local: args.options.local,
    };
    let mut events = super::call(&mut connect(&args.options.common)?, request)?;
    events
        .items
        .retain(|event| !args.commands || event.is_command());
    events
        .items
        .drain(..events.items.len().saturating_sub(args.limit));
    match args.options.common.json {
        true => output::json(&events)?,
        false => output::print(&String::from_iter(
            events
                .items
                .iter()
                .map(|event| line(event, events.answered.len())),
        ))?,
    }
    let mut outcome = Outcome::default();
    name_unanswered(&events.unanswered, &mut outcome);
    Ok(outcome)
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
