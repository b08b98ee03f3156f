//! From a file to settings, or to everything that is wrong with it.

use std::path::Path;

use super::problem::{Problem, Problems};
use super::resolve::{self, Sockets};
use super::text_file::{self, TextFault};
use super::{document, syntax, variables};
use crate::listening::own_address;
use crate::proxy::mail;
use crate::schema::table;
use crate::tier::network::{Anything, Network, SystemNetwork};
use crate::{Certificate, Config, Listener};

/// Longest configuration file in bytes: room for some ten thousand backends written out one by one.
const MAX_FILE: u64 = 4 << 20;

/// What came out of a configuration file without errors.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The settings.
    pub settings: Config,
    /// What was accepted but is probably not meant, in order of the file.
    pub warnings: Vec<Problem>,
}

/// A configuration that may have been read before the network was ready.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// While anything is missing, its lists of hosts are incomplete. No user may be placed by them.
    pub loaded: Loaded,
    /// The errors that may pass by themselves.
    pub missing: Vec<Problem>,
    /// All errors, in order of the file.
    errors: Vec<Problem>,
}

impl Attempt {
    fn complete(self) -> Result<Loaded, Vec<Problem>> {
        match self.errors.is_empty() {
            true => Ok(self.loaded),
            false => Err(self.errors),
        }
    }
}

/// Reads and checks a configuration file. Names are looked up and own addresses recognised by the
/// system. Errors: all problems, in order of the file; never an empty list.
pub fn load(path: &Path) -> Result<Loaded, Vec<Problem>> {
    load_with(path, &SystemNetwork, &Sockets::FromSettings)
}

/// [`load`] with a network of the caller's choice and sockets that may be handed over.
pub fn load_with(
    path: &Path,
    network: &dyn Network,
    sockets: &Sockets,
) -> Result<Loaded, Vec<Problem>> {
    attempt(path, network, sockets)?.complete()
}

/// As [`load_with`], but also succeeds if only `allow` lists are wrong, and then returns those errors too. They change
/// no other setting, so a check can go on and list everything at once. No proxy may listen by such settings.
pub fn load_for_check(
    path: &Path,
    network: &dyn Network,
    sockets: &Sockets,
) -> Result<(Loaded, Vec<Problem>), Vec<Problem>> {
    let Attempt { loaded, errors, .. } = read_settings(path, &read_file(path)?, network, sockets)?;
    if errors.iter().all(|error| error.key == "listener.allow") {
        Ok((loaded, errors))
    } else {
        Err(errors)
    }
}

/// As [`load_with`], but also succeeds while the network is not ready. Any other error may follow from that, and shows
/// only when nothing is missing.
pub fn attempt(
    path: &Path,
    network: &dyn Network,
    sockets: &Sockets,
) -> Result<Attempt, Vec<Problem>> {
    let attempt = read_settings(path, &read_file(path)?, network, sockets)?;
    if attempt.errors.is_empty() || !attempt.missing.is_empty() {
        Ok(attempt)
    } else {
        Err(attempt.errors)
    }
}

fn read_file(path: &Path) -> Result<String, Vec<Problem>> {
    read(path).map_err(|what| {
        let mut problems = Problems::new(path, "");
        problems.error(None, "", format!("The configuration file {what}"), "");
        problems.errors
    })
}

/// The certificates for mail clients that a configuration file names. No other machine is asked for anything. `None`:
/// the file is not right.
pub fn certificates(path: &Path) -> Option<Vec<Certificate>> {
    let text = read(path).ok()?;
    let mut problems = Problems::new(path, &text);
    let (document, config) = document::read(&text, &mut problems)?;
    mail::check_certificates(&document, &mut problems);
    problems
        .errors
        .is_empty()
        .then(|| config.server_certificates())
}

/// The valid `[[listener]]` tables of a configuration file. Other errors do not count: the file may be written for a
/// later version. Host names are looked up only for a ring or health listener without an address. `None`: the file
/// cannot be read, or is no TOML.
pub fn listeners(path: &Path) -> Option<Vec<Listener>> {
    let text = read(path).ok()?;
    let mut problems = Problems::new(path, &text);
    let (mut document, _) = document::read(&text, &mut problems)?;
    own_address::imply(&mut document, &mut problems);
    own_address::fill(&mut document, &SystemNetwork, &mut problems);
    let listed = document.listeners.into_iter();
    Some(listed.map(|it| it.listener).collect())
}

/// The text of a configuration file. Blanks that do not break, as web pages have them, look like others and become
/// such.
///
/// # Errors
/// The file cannot be read, is too long, or is no text.
pub fn read(path: &Path) -> Result<String, TextFault> {
    let text = text_file::read(path, MAX_FILE)?;
    Ok(text.replace(['\u{a0}', '\u{202f}'], " "))
}

/// [`load_with`] for a text that is already here; `file` only names it in messages.
pub fn parse(
    file: &Path,
    text: &str,
    network: &dyn Network,
    sockets: &Sockets,
) -> Result<Loaded, Vec<Problem>> {
    read_settings(file, text, network, sockets)?.complete()
}

/// Fails only if the text is no TOML. Any other error is in the result.
fn read_settings(
    file: &Path,
    text: &str,
    network: &dyn Network,
    sockets: &Sockets,
) -> Result<Attempt, Vec<Problem>> {
    let mut problems = Problems::new(file, text);
    let settings = document::read(text, &mut problems).map(|(document, config)| {
        resolve::resolve(document, config, network, sockets, &mut problems)
    });
    if settings.is_none() {
        syntax::tell(text, &wrong_value, &mut problems);
    }
    variables::suggest_flag(&mut problems);
    problems.use_written_names();
    problems.sort();
    let Problems {
        errors, warnings, ..
    } = problems;
    let missing = Vec::from_iter(errors.iter().filter(|it| it.is_temporary).cloned());
    match settings {
        Some(settings) => Ok(Attempt {
            loaded: Loaded { settings, warnings },
            missing,
            errors,
        }),
        None => Err(errors),
    }
}

/// What is wrong with the value of a setting that is written as TOML, and what would be right.
fn wrong_value(line: &str) -> Option<(String, String)> {
    let (name, _) = line.split_once(" = ")?;
    let spec = table::find(name)?;
    let loaded = parse(Path::new(""), line, &Anything, &Sockets::Unseen);
    let mut problems = loaded.err()?.into_iter();
    let problem = problems.find(|it| it.key == spec.name && it.line > 0)?;
    Some((problem.what, problem.accepted))
}
