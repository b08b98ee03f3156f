//! Options before the command or between its words, as `doveadm -v director …` has them: `homing -c FILE status`,
//! `homing ring -c FILE status`.

use std::ffi::{OsStr, OsString};

use clap::Command;
use clap::error::{Error, ErrorKind};

/// The options that every admin command takes, and whether a value follows.
const COMMON: [(&str, bool); 9] = [
    ("-a", true),
    ("--socket-path", true),
    ("-c", true),
    ("--config", true),
    ("-v", false),
    ("--verbose", false),
    ("--json", false),
    ("--wide", false),
    ("--expand-env", false),
];

/// Puts these options behind the last word of the command. A word that is no command comes before them, so that it is
/// the one that is refused. `help` gets none.
///
/// # Errors
/// There is no command, only options.
pub(super) fn behind_the_command(
    line: Vec<OsString>,
    root: &Command,
) -> Result<Vec<OsString>, Error> {
    let written = line.get(1..).unwrap_or_default().join(OsStr::new(" "));
    let mut words = line.into_iter();
    let mut before: Vec<OsString> = words.next().into_iter().collect();
    let mut moved = Vec::new();
    let mut rest = words.peekable();
    // `ring status` is one command.
    let mut command = root;
    while let Some(word) = rest.peek() {
        if let Some(takes) = takes_value(word) {
            moved.extend(rest.by_ref().take(1 + usize::from(takes)));
        } else if let Some(known) = command.find_subcommand(word) {
            before.extend(rest.next());
            command = known;
        } else {
            break;
        }
    }
    if command.has_subcommands() && !moved.is_empty() {
        let needs_one = command.is_subcommand_required_set();
        match rest.peek() {
            Some(word) if word == "help" => moved.clear(),
            // One that can do without has options of its own, whose values must follow them.
            Some(word) if needs_one || !word.as_encoded_bytes().starts_with(b"-") => {
                before.extend(rest.next());
            }
            None if needs_one => {
                let what = format!("there is no command in 'homing {}'", written.display());
                let what = what + &taken(&moved, command);
                return Err(no_command(what, &before, root));
            }
            _ => {}
        }
    }
    Ok(before.into_iter().chain(moved).chain(rest).collect())
}

/// Says so if an option has taken the command for its value.
fn taken(options: &[OsString], command: &Command) -> String {
    let is_taken = |pair: &&[OsString]| {
        takes_value(&pair[0]) == Some(true) && command.find_subcommand(&pair[1]).is_some()
    };
    let told = |pair: &[OsString]| {
        let (option, value) = (pair[0].display(), pair[1].display());
        format!(": '{value}' is the value of '{option}'")
    };
    let mut pairs = options.windows(2);
    pairs.find(is_taken).map(told).unwrap_or_default()
}

/// `before`: the words that lead to where the command is missing.
fn no_command(what: String, before: &[OsString], root: &Command) -> Error {
    let mut root = root.clone();
    root.build();
    let mut command = &mut root;
    for word in before.iter().skip(1) {
        command = command.find_subcommand_mut(word).expect("found before");
    }
    command.error(ErrorKind::MissingSubcommand, what)
}

/// Whether every admin command takes this option.
pub(super) fn is_common(option: &str) -> bool {
    COMMON.iter().any(|(name, _)| *name == option)
}

/// Whether a common option takes the next word as its value. `None`: the word is no common option.
fn takes_value(word: &OsStr) -> Option<bool> {
    let word = word.to_str()?;
    let found = COMMON.iter().find(|(name, _)| *name == word);
    let with_value = || {
        let joined = |(name, takes): &(&str, bool)| {
            let long = name.starts_with("--") && word.strip_prefix(name)?.starts_with('=');
            let short = name.len() == 2 && word.starts_with(name) && !word.starts_with("--");
            (*takes && (long || short)).then_some(false)
        };
        COMMON.iter().find_map(joined)
    };
    found.map(|(_, takes)| *takes).or_else(with_value)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn options_may_stand_before_the_command() {
        let moved = |line: &str| {
            let line = line.split(' ').map(OsString::from).collect();
            let line = behind_the_command(line, &super::super::Cli::command());
            let line = line.expect("there is a command");
            line.join(OsStr::new(" ")).into_string().expect("text")
        };
        for (line, expected) in [
            ("homing -v move a b", "homing move -v a b"),
            (
                "homing -c F --json ring status x",
                "homing ring status -c F --json x",
            ),
            (
                "homing --config=F -a/run/x status",
                "homing status --config=F -a/run/x",
            ),
            ("homing status -v", "homing status -v"),
            (
                "homing ring -c F status --wide",
                "homing ring status -c F --wide",
            ),
            (
                "homing backend health -c F hold x",
                "homing backend health hold -c F x",
            ),
            ("homing backend health -c F", "homing backend health -c F"),
            ("homing --version", "homing --version"),
            ("homing -x status", "homing -x status"),
            ("homing -c F statu x", "homing statu -c F x"),
            ("homing -c F --help", "homing --help -c F"),
            ("homing -c F help status", "homing help status"),
        ] {
            assert_eq!(moved(line), expected);
        }
    }
}
