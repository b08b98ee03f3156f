//! Clients that Homing's own proxy turns away.

use std::borrow::Cow;

use super::args::BanArgs;
use super::client::Client;
use super::failure::{Failure, Outcome};
use super::output::{self, Table};
use super::{Done, connect_to_proxy};
use homing_api::documents::Ban;
use homing_api::operator::Answer;
use homing_wire::admin::{BanCommand, BanRow, Command, Reply};

/// Bans a network, ends a ban, or lists them.
pub(super) fn run(args: &BanArgs) -> Done {
    let mut client = connect_to_proxy(&args.common, "turns clients away")?;
    let Some(network) = args.network else {
        return list(args, &mut client);
    };
    let command = match args.time {
        Some(seconds) => Command::Bans(BanCommand::Add {
            network,
            seconds,
            why: Cow::Borrowed(args.why.as_bytes()),
        }),
        None => Command::Bans(BanCommand::End(network)),
    };
    match client.request(&command)? {
        Answer::Known(Reply::Ok) => Ok(Outcome::default()),
        Answer::Known(Reply::NotFound) => {
            Err(Failure::not_found(format!("{network} is not banned")))
        }
        Answer::Known(Reply::Trusted) => Err(Failure::temporary(format!(
            "{network} has addresses of haproxy_trusted_networks, login_trusted_networks or mail_unlimited_networks, \
             which are never banned"
        ))),
        other => Err(Failure::temporary(other.text())),
    }
}

fn list(args: &BanArgs, client: &mut Client) -> Done {
    let rows = client.rows(&Command::Bans(BanCommand::List), BanRow::read)?;
    let all: Vec<Ban> = rows.into_iter().map(Ban::of).collect();
    output::list(args.common.json, &all, || {
        let mut table = Table::new(&["network", "since", "left#", "why", "by"]);
        for it in &all {
            table.row([
                it.network.clone(),
                output::time(it.since),
                format!("{} s", it.seconds_left),
                it.why.clone(),
                it.by.clone(),
            ]);
        }
        table.wide(args.common.wide)
    })?;
    Ok(Outcome::default())
}
