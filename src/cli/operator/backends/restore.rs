//! The commands `dump` and `restore`.

use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::thread;

use super::changes::judge;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::options::args::RestoreArgs;
use crate::operator::{Done, connect};
use homing_api::Response;
use homing_api::dump::Dump;
use homing_api::operator::restore::{DumpBackends, RestoreBackends, RestoredStep};
use homing_core::words::counted;
use homing_os::known_names;
use homing_settings::text_file::{self, TextFault};

/// Longest dump: 16,384 backends with long tags have a tenth of it.
const MAX_FILE: u64 = 32 << 20;

/// Prints the backends.
pub(crate) fn dump(common: &AdminOptions) -> Done {
    let dump = connect(common)?
        .run(&DumpBackends {})?
        .map_err(Failure::temporary)?;
    match common.json {
        true => output::json(&dump)?,
        false => output::print(&dump.text())?,
    }
    Ok(Outcome::default())
}

/// Makes a proxy's backends those of a file.
pub(crate) fn restore(args: &RestoreArgs) -> Done {
    let text = file(&args.file)?;
    let dump = parse(&text, &args.file)?;
    dump.names().for_each(|name| known_names::learn(&name));
    let mut outcome = Outcome::default();
    let request = RestoreBackends {
        dump,
        remove_others: args.remove_others,
        dry_run: args.dry_run,
    };
    let (sender, ended) = sync_channel(0);
    let mut client = connect(&args.common)?.with_restored_to(sender);
    let running = thread::spawn(move || client.run(&request));
    for restored in ended {
        tell(&restored, args, &mut outcome)?;
    }
    let (steps, others) = running.join().expect("a restore does not panic")?;
    if args.common.json {
        let differences = steps.iter().map(|step| step.difference(Response::text));
        output::json(&Vec::from_iter(differences))?;
        return Ok(outcome);
    }
    if steps.is_empty() {
        output::print("nothing to do: the backends are those of the dump\n")?;
    }
    if others > 0 {
        let others = counted(others, "backend");
        eprintln!(
            "{others} beside those of the dump; --remove-others removes backends that the dump does not have"
        );
    }
    Ok(outcome)
}

/// Says what came of a step, or would.
fn tell(restored: &RestoredStep, args: &RestoreArgs, outcome: &mut Outcome) -> Result<(), Failure> {
    let step = &restored.step;
    let is_possible = step.command().is_some();
    if !is_possible {
        eprintln!("homing: {step}");
        outcome.failed(Code::Temporary);
    }
    let mut before = if args.dry_run { "would " } else { "" };
    if let Some(answer) = &restored.response
        && let Err(failure) = judge(step.backend(), answer, Code::Temporary)
    {
        outcome.report(&failure);
        before = "failed: ";
    }
    if !args.common.json && is_possible {
        output::print(&format!("{before}{step}\n"))?;
    }
    Ok(())
}

/// Reads the text of a file. Where the parser stopped helps only in a dump that somebody has changed.
fn parse(text: &str, path: &Path) -> Result<Dump, Failure> {
    let name = name(path);
    if text.trim().is_empty() {
        return Err(Failure::usage(format!(
            "{name} is empty, not the output of `homing dump`"
        )));
    }
    Dump::parse(text).map_err(|error| {
        Failure::usage(match has_keys(text) {
            true => format!("{name}: {error}"),
            false => format!("{name} is not the output of `homing dump`"),
        })
    })
}

/// Whether a line begins with a key that every dump has, in TOML or in JSON. A configuration has `backends` too.
fn has_keys(text: &str) -> bool {
    text.lines().any(|line| {
        let key = line.trim_start_matches(['{', '"', ' ', '\t']);
        key.starts_with("format") || key.starts_with("removed")
    })
}

fn file(path: &Path) -> Result<String, Failure> {
    text_file::read(path, MAX_FILE).map_err(|fault| {
        let what = format!("{}: {fault}", name(path));
        match fault {
            TextFault::Unreadable(_) => Failure::temporary(what),
            _ => Failure::usage(what),
        }
    })
}

fn name(path: &Path) -> impl std::fmt::Display {
    text_file::name(path).display()
}
