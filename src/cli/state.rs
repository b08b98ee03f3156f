//! `homing state`: shows the state on disk.

use std::path::PathBuf;
use std::process::ExitCode;

use homing_cluster::state;
use homing_core::state::{Saved, SavedBackend};
use homing_daemon::preflight::Exit;
use homing_os::{clock, known_names};
use homing_settings as settings;
use serde_json::json;

use super::print::{self, is_for_people};

/// `homing state`.
#[derive(clap::Args)]
pub(super) struct StateArgs {
    /// The state file; state_path by default.
    file: Option<PathBuf>,
    /// Configuration file.
    #[arg(long, short, default_value = "/etc/homing/homing.toml")]
    config: PathBuf,
    /// As JSON.
    #[arg(long)]
    json: bool,
}

/// Why there is no state to show. Each variant names the file at fault.
#[derive(Debug, thiserror::Error)]
enum ShowStateError {
    #[error("{} is invalid (see homing check): correct it, or name the state file", .0.display())]
    InvalidConfig(PathBuf),
    #[error("{} has no state_path: name the file", .0.display())]
    NoStatePath(PathBuf),
    #[error("{}: {}", .0.display(), .1)]
    Unreadable(PathBuf, state::Unread),
}

/// Shows a file.
pub(super) fn show(args: &StateArgs) -> ExitCode {
    let read =
        |path: PathBuf| state::read(&path).map_err(|error| ShowStateError::Unreadable(path, error));
    match find(args).and_then(read) {
        Ok(saved) => {
            print(&saved, args.json);
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("homing: {error}");
            ExitCode::from(Exit::Config.code())
        }
    }
}

fn find(args: &StateArgs) -> Result<PathBuf, ShowStateError> {
    if let Some(file) = &args.file {
        return Ok(file.clone());
    }
    let loaded = settings::load(&args.config)
        .map_err(|_| ShowStateError::InvalidConfig(args.config.clone()))?;
    let path = loaded.settings.state_path;
    path.ok_or_else(|| ShowStateError::NoStatePath(args.config.clone()))
}

fn print(saved: &Saved, json: bool) {
    let named = |backend: &SavedBackend| backend.id.dns_name(backend.name.as_deref());
    for name in saved.backends.iter().filter_map(named) {
        known_names::learn(&name);
    }
    let rows = saved.backends.iter().zip(&saved.users);
    if json {
        let backend = |(it, users): (&SavedBackend, &Vec<_>)| {
            json!({
                "address": it.id.to_string(),
                "name": it.name,
                "tag": String::from_utf8_lossy(&it.tag),
                "vhosts": it.weight,
                "down": it.down,
                "by_hand": it.by_hand(),
                "by_health": it.mark.is_some_and(|line| line.mark.is_down_by_health()),
                "last_updown_change": Some(it.last_updown_change.0).filter(|time| *time > 0),
                "users": users.len(),
            })
        };
        let all: Vec<_> = rows.map(backend).collect();
        let text = json!({
            "created": saved.head.created.0,
            "director_user_expire": saved.head.expire_secs,
            "director_username_hash": saved.head.username_hash,
            "backends": all,
            "users": saved.user_count(),
        });
        println!("{text:#}");
        return;
    }
    let users = print::counted(saved.user_count(), "user");
    match saved.age(clock::real()) {
        Some(age) => println!("made {age} s ago, {users}"),
        None => println!("made in the future, {users}"),
    }
    let key = match is_for_people() {
        true => "weight",
        false => "vhosts",
    };
    for (it, users) in rows {
        let state = if it.down { "down" } else { "up" };
        let (ip, weight, count) = (it.id, it.weight, users.len());
        let tag = String::from_utf8_lossy(&it.tag);
        let by = match it.mark {
            _ if it.by_hand() => "\tset by hand",
            Some(line) if line.mark.is_down_by_health() => "\tset by health",
            _ => "",
        };
        println!("{ip}\t{state}\t{key}={weight}\tusers={count}\ttag={tag:?}{by}");
    }
}
