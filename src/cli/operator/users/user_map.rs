//! `homing user-map`: the map in force at one proxy, and its reload.

use std::time::Duration;

use clap::Args;

use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output;
use crate::operator::failure::{Failure, Outcome};
use crate::operator::{Done, connect};
use homing_api::requests::{ReloadUserMap, ShowUserMap, UserMapStatus};

/// Between two questions while the file is read.
const PAUSE: Duration = Duration::from_millis(50);
/// Ten minutes. A file is read in seconds, unless its disk hangs.
const MAX_PAUSES: usize = 12_000;

#[derive(Args, Debug)]
pub(crate) struct UserMapArgs {
    #[command(flatten)]
    common: AdminOptions,
    /// Read the map file again, but not the configuration, and wait for the result.
    #[arg(long)]
    reload: bool,
    /// Accept the map with this digest, although it drops or changes over 1 % of the lines. Implies --reload.
    #[arg(long, value_name = "DIGEST", value_parser = digest)]
    confirm: Option<String>,
}

fn digest(text: &str) -> Result<String, homing_api::requests::ApiError> {
    ReloadUserMap::digest(text).map(|it| format!("{it:016x}"))
}

pub(crate) fn run(args: &UserMapArgs) -> Done {
    let mut client = connect(&args.common)?;
    let (confirm, reloads) = (args.confirm.clone(), args.reload || args.confirm.is_some());
    let mut status = match reloads {
        true => client.call(ReloadUserMap { confirm })??,
        false => client.call(ShowUserMap {})??,
    };
    for _ in 0..MAX_PAUSES {
        if !(reloads && status.is_loading) {
            break;
        }
        std::thread::sleep(PAUSE);
        status = client.call(ShowUserMap {})??;
    }
    match args.common.json {
        true => output::json(&status)?,
        false => output::print(&format!("{}\n", output::safe(&line(&status))))?,
    }
    if reloads && status.is_loading {
        return Err(Failure::temporary("the map file is still being read"));
    }
    if let Some(refusal) = &status.refusal {
        return Err(Failure::temporary(output::safe(refusal)));
    }
    if let Some(digest) = args
        .confirm
        .as_ref()
        .filter(|it| status.digest.as_ref() != Some(it))
    {
        eprintln!(
            "homing: the map in force is not {digest}: the confirmation waits for a reload that finds it"
        );
    }
    Ok(Outcome::default())
}

fn line(status: &UserMapStatus) -> String {
    let mut line = status
        .source
        .clone()
        .unwrap_or("user_map is not set".to_owned());
    if let Some((names, digest)) = status.names.zip(status.digest.as_ref()) {
        line += &format!(
            ": {}, digest {digest}",
            homing_wire::words::counted(names, "name")
        );
    }
    line + if status.is_loading {
        "; a reload is in progress"
    } else {
        ""
    }
}
