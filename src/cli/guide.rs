//! Completions and manual pages, made of the command lines themselves.

use std::path::Path;
use std::process::ExitCode;

use clap::CommandFactory;
use clap_complete::Shell;

use super::{Cli, MORE_COMMANDS};
use homing_daemon::preflight::Exit;

/// The commands that only Homing itself runs.
const INTERNAL: [&str; 2] = ["keeper", "supervise-demo"];
const DESCRIPTION: &str = "\
A mail proxy for IMAP, POP3, ManageSieve, submission and LMTP that keeps each user on one backend.

Several proxies form a ring, with failover and drains of backends. Homing also works as the director behind the login \
processes of Dovecot 2.3 and 2.4.

To start, edit /etc/homing/homing.toml, then use homing check and homing run. homing config example prints such a file.";

/// The command line's definition, with the commands that the first page of help leaves out.
fn all_commands() -> clap::Command {
    Cli::command()
        .version(homing_os::release::VERSION)
        .long_about(DESCRIPTION)
        .mut_subcommands(|command| {
            let is_internal = INTERNAL.contains(&command.get_name());
            command.hide(is_internal)
        })
}

/// The commands that the help names. Completions would offer hidden ones too.
fn current_commands() -> clap::Command {
    let all = Cli::command();
    let current = all
        .get_subcommands()
        .filter(|command| !command.is_hide_set() || MORE_COMMANDS.contains(&command.get_name()))
        .map(|command| command.clone().hide(false));
    clap::Command::new("homing")
        .version(homing_os::release::VERSION)
        .args(all.get_arguments().cloned())
        .subcommands(current)
}

/// Prints the completions of a shell.
pub(super) fn completions(shell: Shell) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut current_commands(), "homing", &mut script);
    print!("{}", String::from_utf8_lossy(&script));
    ExitCode::SUCCESS
}

/// Writes `homing.1`, `homing-status.1` and so on.
pub(super) fn man(dir: &Path) -> ExitCode {
    let written =
        std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(all_commands(), dir));
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&dir.display().to_string(), &error),
    }
}

fn fail(place: &str, error: &std::io::Error) -> ExitCode {
    eprintln!("homing: {place}: cannot be written: {error}");
    ExitCode::from(Exit::Environment.code())
}
