//! Guesses the admin socket of a file that has a typo in the very lines that state it.

use std::path::{Path, PathBuf};

use strsim::osa_distance;
use toml::de::DeTable;

use super::problem::Problems;
use super::variables;
use crate::listening::listener::tcp_address;
use crate::{Config, ListenAddress, key};

/// Bounds the work, which grows with the square of a line's length. A socket's path has at most 107 bytes.
const MAX_LINE: usize = 200;
/// Each guess costs a connection.
const MAX_GUESSES: usize = 8;

/// The admin addresses that a configuration would state with one character changed, as far as they `exist`.
///
/// Any of them may be another proxy's, so the caller must have the proxy there confirm its file.
pub fn guess_admin_addresses(
    text: &str,
    exist: &dyn Fn(&ListenAddress) -> bool,
) -> Vec<ListenAddress> {
    let lines = text.lines().map(without_trailing_comment);
    let lines = Vec::from_iter(lines.filter(|line| (1..=MAX_LINE).contains(&line.len())));
    let tables = lines.chunk_by(|_, next| !is_header(next));
    let tables = Vec::from_iter(tables.filter(|table| !is_commented_out(table)));
    let admin_tables = tables
        .iter()
        .filter(|table| table.iter().any(|line| resembles(line, "type=admin")));
    let mut guesses = Vec::new();
    for line in admin_tables.copied().flatten() {
        guesses.extend(readings(line, "path", exist));
        let addresses = readings(line, "address", exist);
        // Of several similar ports some belong to other services.
        if addresses.len() == 1 {
            guesses.extend(addresses);
        }
    }
    // A service of Dovecot's master has no listeners in its file.
    if !tables.iter().any(|table| is_header(table[0])) {
        for line in &lines {
            guesses.extend(readings(line, key::base_dir.name, exist));
        }
        let is_base_dir = |line: &&str| !line.starts_with('#') && has_key(line, key::base_dir.name);
        if !lines.iter().any(is_base_dir) {
            guesses.extend(Some(below(&Config::default().base_dir)).filter(exist));
        }
    }
    guesses.truncate(MAX_GUESSES);
    guesses
}

fn without_trailing_comment(line: &str) -> &str {
    line.split_once(" # ").map_or(line, |(code, _)| code).trim()
}

fn is_commented_out(table: &[&str]) -> bool {
    table.iter().all(|line| line.starts_with('#'))
}

fn is_header(line: &str) -> bool {
    line.starts_with('[') && !line.contains('=') || resembles(line, "[[listener]]")
}

/// Whether the line is at most one typo from `model`, which has neither blanks nor quotes.
fn resembles(line: &str, model: &str) -> bool {
    let bare = line.replace([' ', '\t', '"', '\''], "");
    bare.len() <= 2 * model.len() && osa_distance(&bare, model) <= 1
}

/// Whether the line begins with something like `key`. A lost or added character shifts the rest, and so counts twice.
fn has_key(line: &str, key: &str) -> bool {
    osa_distance(&String::from_iter(line.chars().take(key.len())), key) <= 2
}

/// The existing addresses that the line gives to `key`: as it stands, or else with one typo undone.
fn readings(line: &str, key: &str, exist: &dyn Fn(&ListenAddress) -> bool) -> Vec<ListenAddress> {
    if !has_key(line, key) {
        return Vec::new();
    }
    match read(line, key) {
        Some(address) if exist(&address) => return vec![address],
        // A valid port that is closed means a stopped proxy. The next port is another service.
        Some(ListenAddress::Tcp(_)) => return Vec::new(),
        _ => {}
    }
    let mut found = Vec::new();
    for address in corrections(line).iter().filter_map(|line| read(line, key)) {
        if exist(&address) && !found.contains(&address) {
            found.push(address);
        }
    }
    found
}

/// The line with one character added, removed, replaced, or swapped with the next.
fn corrections(line: &str) -> Vec<String> {
    let mut corrections = Vec::new();
    let alphabet = Vec::from_iter(('!'..='~').map(String::from));
    for position in (0..=line.len()).filter(|position| line.is_char_boundary(*position)) {
        let (head, tail) = line.split_at(position);
        let mut rest = tail.chars();
        let first = rest.next();
        corrections.push([head, rest.as_str()].concat());
        for character in &alphabet {
            corrections.push([head, character, tail].concat());
            corrections.push([head, character, rest.as_str()].concat());
        }
        if let Some((first, second)) = first.zip(rest.next()) {
            corrections.push(format!("{head}{second}{first}{}", rest.as_str()));
        }
    }
    corrections
}

/// Reads `key = value`, with or without quotes.
fn read(line: &str, key: &str) -> Option<ListenAddress> {
    let value = line.strip_prefix(key)?.trim_start().strip_prefix('=')?;
    let value = expanded(value.trim_matches([' ', '\t', '"', '\'']))?;
    match key {
        "address" => tcp_address(&value).ok().map(ListenAddress::Tcp),
        _ if !value.starts_with('/') => None,
        "path" => Some(ListenAddress::Unix(PathBuf::from(value))),
        _ => Some(below(Path::new(&value))),
    }
}

fn expanded(value: &str) -> Option<String> {
    if !value.contains('$') {
        return Some(value.to_owned());
    }
    let line = format!("value = '{value}'");
    let mut table = DeTable::parse(&line).ok()?.into_inner();
    variables::expand(&mut table, &mut Problems::new(Path::new(""), &line));
    table.get("value")?.get_ref().as_str().map(str::to_owned)
}

fn below(base_dir: &Path) -> ListenAddress {
    ListenAddress::Unix(base_dir.join("director-admin"))
}
