//! This process's command line, as `homing events` shows it.

use std::path::Path;
use std::sync::OnceLock;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

use crate::{leading, shell};
use homing_os::{privileges, random};
use homing_wire::audit::Invocation;

/// The options whose values are shown. Any other may have a password, as the shell command of `--run` often does.
const PUBLIC_OPTIONS: [&str; 24] = [
    "accept",
    "all-of",
    "by",
    "confirm",
    "copy-timeout",
    "domain",
    "exclude",
    "for",
    "from",
    "gentle",
    "login",
    "max-failures",
    "max-parallel",
    "parallel",
    "passdb-field",
    "rate",
    "report",
    "tag",
    "timeout",
    "to",
    "until",
    "username-hash",
    "why",
    "within",
];

static OWN: OnceLock<Invocation> = OnceLock::new();

/// Keeps the parsed command line for all connections of this process.
pub(crate) fn remember(root: &Command, matches: &ArgMatches) {
    OWN.get_or_init(|| Invocation::new(random::seed(), &words(root, matches).join(" ")));
}

/// `None` until the command line is parsed.
pub(crate) fn own() -> Option<&'static Invocation> {
    OWN.get()
}

/// The operator who has become root for this command. `None`: root itself has logged in, or nobody has.
pub(crate) fn login_uid() -> Option<u32> {
    // Without pam_loginuid, as in a container, only sudo knows.
    let of_sudo = std::env::var("SUDO_UID").ok();
    let of_sudo = of_sudo.and_then(|uid| uid.parse().ok());
    let mut uids = privileges::login_uid("self").into_iter().chain(of_sudo);
    uids.find(|&uid| uid != 0 && privileges::is_root())
}

/// The arguments in their typed order, without the options that only select a proxy or a form of output.
fn words(command: &Command, matches: &ArgMatches) -> Vec<String> {
    if let Some((name, inner)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        return [vec![name.to_owned()], words(subcommand, inner)].concat();
    }
    let is_typed =
        |arg: &&Arg| matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine);
    let mut typed = Vec::from_iter(command.get_arguments().filter(is_typed));
    typed.sort_by_key(|arg| matches.index_of(arg.get_id().as_str()));
    typed
        .into_iter()
        .flat_map(|arg| argument_words(arg, matches))
        .collect()
}

fn argument_words(arg: &Arg, matches: &ArgMatches) -> Vec<String> {
    let values = matches.get_raw(arg.get_id().as_str()).into_iter().flatten();
    let values = values.map(|value| shell::word(Path::new(value)));
    let Some(name) = arg.get_long() else {
        return values.filter(|_| arg.is_positional()).collect();
    };
    let option = format!("--{name}");
    if leading::is_common(&option) {
        Vec::new()
    } else if !arg.get_action().takes_values() {
        vec![option]
    } else if PUBLIC_OPTIONS.contains(&name) {
        values.map(|value| format!("{option} {value}")).collect()
    } else {
        vec![format!("{option} …")]
    }
}

#[test]
fn a_value_that_may_have_a_password_is_left_out() {
    let root = <crate::Cli as clap::CommandFactory>::command();
    let line =
        "homing user migrate -va ./admin --yes ann@example.org --run=PASSWORD=hunter2 --to new";
    let matches = root.clone().get_matches_from(line.split(' '));
    assert_eq!(
        words(&root, &matches).join(" "),
        "user migrate --yes ann@example.org --run … --to new"
    );
}
