//! Commands that send one typed request: their arguments, and what they print.

use std::num::NonZeroU32;
use std::thread;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, Table};
use crate::operator::display::sessions;
use crate::operator::failure::{Failure, Outcome};
use crate::operator::options::values;
use crate::operator::{Done, connect};
use homing_api::requests::{
    AddBan, ApiError, BanEnded, Completed, EndBan, Failback, Failover, Join, Leave, ListBans,
    TypedRequest,
};
use homing_os::clock;
use homing_wire::admin::{Command, MailSessionRow, Network};
use homing_wire::words::exact_duration;

/// How often `leave --wait` lists the sessions.
const LOOK_PAUSE: Duration = Duration::from_secs(1);
/// How long after their time the last sessions may take to end. A backend gets 5 s to close.
pub(super) const CLOSING_TIME: Duration = Duration::from_secs(10);

#[derive(Subcommand, Debug)]
pub(crate) enum RequestCommand {
    /// Ban an address or a network at all proxies of the ring; or list the bans.
    Ban(BanArgs),
    /// Take this proxy out of service: it accepts no mail clients until `homing proxy resume`. It stays in the ring.
    #[command(hide = true)]
    Leave(LeaveArgs),
    /// Give a tag that has failed over back to its primaries. Their copy of the mail must be current.
    #[command(hide = true)]
    Failback(FailbackArgs),
    /// Let the standby of a tag take over.
    #[command(hide = true)]
    Failover(FailoverArgs),
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("action").args(["time", "end"]))]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub(crate) struct BanArgs {
    #[command(subcommand)]
    command: Option<BanCommand>,
    #[command(flatten)]
    common: AdminOptions,
    /// Duration, such as "1 hour" or 3600; -1 is permanent.
    #[arg(long = "for", value_name = "TIME", value_parser = values::ban_seconds, allow_negative_numbers = true,
        requires = "network")]
    time: Option<u32>,
    /// The reason, shown in the list of bans.
    #[arg(long, value_name = "TEXT", default_value = "", requires = "time")]
    why: String,
    /// Lift the ban of NETWORK.
    #[arg(long, conflicts_with = "time", requires = "network")]
    end: bool,
    /// Address or network, as 192.0.2.0/24. Without it the bans are shown.
    #[arg(requires = "action")]
    network: Option<Network>,
}

#[derive(Subcommand, Debug)]
enum BanCommand {
    /// Show the bans.
    List(AdminOptions),
}

#[derive(Args, Debug)]
pub(crate) struct LeaveArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// Graceful: also end each session when it is idle, and the rest after this time, such as "10 min" or 600.
    #[arg(long = "gentle", value_name = "TIME", value_parser = values::seconds)]
    graceful: Option<NonZeroU32>,
    /// Return only when all sessions have ended, as a container's preStop hook must.
    #[arg(long, requires = "graceful")]
    wait: bool,
}

#[derive(Args, Debug)]
pub(crate) struct FailbackArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// The tag. All its sessions at the standby end before one begins at a primary.
    tag: String,
}

#[derive(Args, Debug)]
pub(crate) struct FailoverArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// Also if the standby is down or behind. Users then miss the mail that only the primary has.
    #[arg(long)]
    force: bool,
    /// The tag. All its sessions at the primaries end before one begins at the standby.
    tag: String,
}

pub(crate) fn run(command: &RequestCommand) -> Done {
    match command {
        RequestCommand::Ban(args) => ban(args),
        RequestCommand::Failback(args) => failback(args),
        RequestCommand::Failover(args) => failover(args),
        RequestCommand::Leave(args) => leave(&args.common, args.graceful.map(u32::from), args.wait),
    }?;
    Ok(Outcome::default())
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        match error {
            ApiError::NotFound(text) => Failure::not_found(text),
            other => Failure::temporary(other),
        }
    }
}

/// Connects to the proxy that the operator means, if it takes commands about mail clients. `does`: what others do not
/// do.
fn connect_to_proxy(common: &AdminOptions, does: &str) -> Result<Client, Failure> {
    let mut client = connect(common)?;
    client.must_be_homing(does, "")?;
    Ok(client)
}

/// `graceful`: the seconds after which the last sessions end. Without it they go on. `waits`: for their end.
pub(crate) fn leave(
    common: &AdminOptions,
    graceful: Option<u32>,
    waits: bool,
) -> Result<(), Failure> {
    change_listeners(common, Leave { graceful })?;
    let sessions = graceful.map_or_else(|| "sessions go on".to_owned(), sessions::deadline);
    report_done(
        common,
        &format!("this proxy accepts no clients until `homing proxy resume`; {sessions}"),
    )?;
    match graceful.filter(|_| waits) {
        Some(seconds) => await_last_session(common, Duration::from_secs(seconds.into())),
        None => Ok(()),
    }
}

pub(crate) fn join(common: &AdminOptions) -> Result<(), Failure> {
    change_listeners(common, Join {})?;
    report_done(common, "this proxy accepts clients again")
}

/// Prints the result of a change whose reply has no details.
fn report_done(common: &AdminOptions, line: &str) -> Result<(), Failure> {
    if common.json {
        return output::json(&Completed::Done);
    }
    if common.reports_changes() {
        eprintln!("{line}");
    }
    Ok(())
}

/// `graceful`: the time after which the proxy ends all sessions.
fn await_last_session(common: &AdminOptions, graceful: Duration) -> Result<(), Failure> {
    let mut client = connect(common)?;
    let end = clock::mono().after(clock::nanos(graceful + CLOSING_TIME));
    let all = Command::MailSessions {
        user: None,
        backend: None,
    };
    loop {
        // First, so that logins in progress become sessions.
        thread::sleep(LOOK_PAUSE);
        let left = client.rows::<MailSessionRow>(&all)?.len();
        if left == 0 {
            return Ok(());
        }
        if clock::mono() >= end {
            return Err(Failure::temporary(format!(
                "{}: the time is over, and sessions are left: {left}. `homing user sessions --local` lists them",
                client.place()
            )));
        }
    }
}

fn change_listeners(common: &AdminOptions, request: impl TypedRequest) -> Result<(), Failure> {
    let mut client = connect_to_proxy(common, "has a proxy that can leave")?;
    let place = client.place().to_string();
    client
        .call(request)?
        .map(drop)
        .map_err(|error| match error {
            ApiError::NotFound(_) => Failure::not_found(format!(
                "{place}: this Homing has no listener for mail clients"
            )),
            ApiError::TryAgain(why) => {
                Failure::temporary(format!("{place}: {}", output::safe(&why)))
            }
            other => other.into(),
        })
}

fn failback(args: &FailbackArgs) -> Result<(), Failure> {
    let tag = args.tag.clone();
    let done = connect(&args.common)?.call(Failback { tag })??;
    match args.common.json {
        true => output::json(&done),
        false => output::print(&format!(
            "tag {}: its primaries serve again. Their copy must be current: Homing does not copy mail from the standby\n",
            output::safe(&args.tag)
        )),
    }
}

fn failover(args: &FailoverArgs) -> Result<(), Failure> {
    let request = Failover {
        tag: args.tag.clone(),
        force: args.force,
    };
    let done = connect(&args.common)?.call(request)??;
    match args.common.json {
        true => output::json(&done),
        false => output::print(&format!(
            "tag {}: its standby serves until `homing failback`\n",
            output::safe(&args.tag)
        )),
    }
}

/// Bans a network, ends a ban, or lists the bans.
fn ban(args: &BanArgs) -> Result<(), Failure> {
    let common = match &args.command {
        Some(BanCommand::List(common)) => common,
        None => &args.common,
    };
    let mut client = connect_to_proxy(common, "bans clients")?;
    let Some(network) = args.network else {
        return list_bans(common, &mut client);
    };
    let Some(seconds) = args.time else {
        return end_ban(common, &mut client, network);
    };
    let why = args.why.clone();
    client.call(AddBan {
        network,
        seconds,
        why,
    })??;
    report_done(
        common,
        &format!("{network}: banned for {}", exact_duration(seconds)),
    )
}

fn end_ban(common: &AdminOptions, client: &mut Client, network: Network) -> Result<(), Failure> {
    // The error for a network without a ban of its own names no wider ban.
    let bans = client.call(ListBans::default())??.items;
    let ended = BanEnded::of(network, bans.iter().map(|ban| ban.network));
    client
        .call(EndBan { network })?
        .map_err(|error| match (error, ended.wider_bans.first()) {
            (ApiError::NotFound(_), Some(wider)) => Failure::not_found(format!(
                "{network} has no ban of its own: end that of {wider}"
            )),
            (ApiError::NotFound(_), None) => Failure::not_found(format!("{network} is not banned")),
            (other, _) => other.into(),
        })?;
    for wider in &ended.wider_bans {
        eprintln!(
            "{network}: its own ban has ended, but that of {wider} still holds: run `homing ban {wider} --end`"
        );
    }
    if common.json {
        output::json(&ended)
    } else if ended.wider_bans.is_empty() {
        report_done(common, &format!("{network}: no longer banned"))
    } else {
        Ok(())
    }
}

fn list_bans(common: &AdminOptions, client: &mut Client) -> Result<(), Failure> {
    let bans = client.call(ListBans::default())??.items;
    output::list(common.json, &bans, || {
        Table::of(&bans)
            .column("network", |ban| ban.network)
            .column("since", |ban| output::time(ban.since))
            .column("left#", |ban| format!("{} s", ban.seconds_left))
            .column("why", |ban| &ban.why)
            .column("by", |ban| &ban.by)
            .build()
            .wide(common.wide)
    })
}
