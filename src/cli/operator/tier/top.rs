//! `homing top`: the tier, live.

use std::io::{self, Write};
use std::time::Duration;

use clap::{Args, ValueEnum};
use terminal_size::{Height, terminal_size};

use super::backends::{self, BackendRow};
use super::{TierOptions, figures, proxies};
use crate::operator::connection::client::Client;
use crate::operator::display::live;
use crate::operator::display::output::{self, Table, safe};
use crate::operator::failure::{Failure, Outcome};
use crate::operator::{Done, connect};
use homing_api::tier::{Consumer, TierReport, TrafficRates};
use homing_os::clock;

const REFRESH: Duration = Duration::from_secs(2);
/// Rows of each of the three lists, without a terminal to fill.
const ROWS: usize = 10;
/// Lines beside the rows of the three lists and of the proxies: the first line, titles, gaps and the cursor's line.
const FRAME_LINES: usize = 11;
/// Puts the cursor at the top, and clears the screen.
const CLEAR: &[u8] = b"\x1b[H\x1b[2J";

#[derive(Args, Debug)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    options: TierOptions,
    /// Print one view, and exit. So do --json, and output that is no terminal.
    #[arg(long)]
    once: bool,
    /// What orders backends, users and clients.
    #[arg(long, value_name = "BY", default_value = "bytes")]
    sort: Measure,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Measure {
    Bytes,
    Sessions,
    Logins,
}

impl Measure {
    /// Sorts the heaviest to the front. `figures`: the sessions and the rates of a row.
    fn sort<T>(self, rows: &mut [T], figures: impl Fn(&T) -> (u64, TrafficRates)) {
        let weight = |row: &T| {
            let (sessions, rates) = figures(row);
            match self {
                Measure::Bytes => rates.bytes(),
                Measure::Sessions => sessions as f64,
                Measure::Logins => rates.logins + rates.failures,
            }
        };
        rows.sort_by(|one, other| weight(other).total_cmp(&weight(one)));
    }
}

pub(crate) fn run(args: &TopArgs) -> Done {
    let common = &args.options.common;
    let mut client = connect(common)?;
    if args.once || common.json || output::terminal().is_none() {
        let tier = ask(&mut client, args)?;
        match common.json {
            true => output::json(&tier)?,
            false => output::print(&view(&mut client, &tier, args, ROWS)?)?,
        }
        let mut outcome = Outcome::default();
        super::name_silent(&tier, &mut outcome);
        return Ok(outcome);
    }
    // Until the operator ends it, or the terminal or the proxy is gone.
    loop {
        let tier = ask(&mut client, args)?;
        let height = terminal_size().map_or(24, |(_, Height(height))| usize::from(height));
        let taken = FRAME_LINES + tier.proxies.len() + 2 * tier.unanswered.len();
        let text = view(
            &mut client,
            &tier,
            args,
            (height.saturating_sub(taken) / 3).max(1),
        )?;
        io::stdout().write_all(CLEAR).map_err(Failure::temporary)?;
        output::print(&text)?;
        if live::pause_unless_quit(REFRESH).is_break() {
            return Ok(Outcome::default());
        }
    }
}

fn ask(client: &mut Client, args: &TopArgs) -> Result<TierReport, Failure> {
    let mut tier = super::call(client, args.options.request())?;
    for consumers in [&mut tier.users, &mut tier.clients] {
        args.sort.sort(consumers, |consumer| {
            (consumer.sessions, consumer.per_second)
        });
    }
    Ok(tier)
}

/// `rows`: the most that each list has.
fn view(
    client: &mut Client,
    tier: &TierReport,
    args: &TopArgs,
    rows: usize,
) -> Result<String, Failure> {
    let hosts = client.hosts()?;
    let verdict = args.options.verdict(client);
    let mut backends = BackendRow::all(client, &hosts, tier, verdict.as_ref())?;
    args.sort.sort(&mut backends, |row| {
        (row.traffic.sessions, row.traffic.per_second)
    });
    backends.truncate(rows);
    let [
        sessions,
        logins,
        failures,
        deliveries,
        to_backend,
        to_client,
    ] = figures::summary_cells(&tier.traffic);
    let scope = if args.options.local {
        safe(&tier.asked)
    } else {
        "tier".to_owned()
    };
    let sessions = match (tier.serves_dovecot(), tier.traffic.sessions) {
        (true, 0) => "sessions at Dovecot's login processes are not counted".to_owned(),
        (true, _) => format!("{sessions} sessions, without those at Dovecot's login processes"),
        (false, _) => format!("{sessions} sessions"),
    };
    let mut text = format!(
        "{}  {scope}: {sessions}\nper second: {logins} logins, {failures} failed, {deliveries} mails, {to_backend} \
         in, {to_client} out\n",
        output::time(clock::real().0)
    );
    text.extend(proxies::unreachable_lines(tier).map(|line| line + "\n"));
    let tables = [
        proxies::table(tier, verdict.as_ref()),
        backends::table(&backends),
        consumer_table("user", &tier.users, rows),
        consumer_table("client", &tier.clients, rows),
    ];
    for table in tables {
        text += "\n";
        text += &table
            .wide(args.options.common.wide)
            .without_notes()
            .render(output::terminal());
    }
    Ok(text)
}

fn consumer_table(title: &'static str, consumers: &[Consumer], rows: usize) -> Table {
    let mut table = Table::new(&[&[title], &figures::TITLES[..]].concat());
    for consumer in consumers.iter().take(rows) {
        table.row(
            [consumer.network.as_ref().unwrap_or(&consumer.name).clone()]
                .into_iter()
                .chain(figures::cells(consumer.sessions, &consumer.per_second)),
        );
    }
    table
}
