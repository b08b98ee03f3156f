//! Finds the admin socket in a file that has errors, so that commands still reach the running proxy.

use std::path::{Path, PathBuf};

use toml::de::{DeTable, DeValue};

use super::problem::Problems;
use super::{load, variables};
use crate::listening::listener::tcp_address;
use crate::schema::table;
use crate::{Config, ListenAddress, ListenerKind, key};

/// Where the proxy of this file has its admin socket, whatever else is wrong with the file.
///
/// `None`: the errors may concern that address. A default could then lead to another proxy on this machine.
pub fn admin_address(file: &Path) -> Option<ListenAddress> {
    let text = load::read(file).ok()?;
    let intact = match DeTable::parse(&text) {
        Ok(_) => text.clone(),
        Err(_) => Vec::from_iter(text.lines().map(intact_line)).join("\n"),
    };
    let mut root = DeTable::parse_recoverable(&intact).0.into_inner();
    // A value whose variable is not set stays as it is, and `string` skips it.
    variables::expand(&mut root, &mut Problems::new(file, &intact));
    match root.get("listener") {
        Some(listeners) => first_admin_listener(listeners.get_ref()),
        None => Some(ListenAddress::Unix(
            base_dir(&root, &text)?.join("director-admin"),
        )),
    }
}

/// A line of a file with a syntax error, or nothing if it is no TOML by itself. Any header may be that of a listener.
fn intact_line(line: &str) -> &str {
    if line.trim_start().starts_with('[') {
        "[[listener]]"
    } else if DeTable::parse(line).is_ok() {
        line
    } else {
        ""
    }
}

fn string<'t>(table: &'t DeTable<'_>, name: &str) -> Option<&'t str> {
    table
        .get(name)?
        .get_ref()
        .as_str()
        .filter(|text| !text.contains("${"))
}

fn absolute_path(table: &DeTable<'_>, name: &str) -> Option<PathBuf> {
    string(table, name)
        .map(PathBuf::from)
        .filter(|path| path.is_absolute())
}

fn first_admin_listener(listeners: &DeValue<'_>) -> Option<ListenAddress> {
    let mut tables = listeners
        .as_array()?
        .iter()
        .filter_map(|listener| listener.get_ref().as_table());
    let admin = tables.find(|listener| {
        string(listener, "type").and_then(ListenerKind::of) == Some(ListenerKind::Admin)
    })?;
    match absolute_path(admin, "path") {
        Some(path) => Some(ListenAddress::Unix(path)),
        None => tcp_address(string(admin, "address")?)
            .ok()
            .map(ListenAddress::Tcp),
    }
}

/// The `base_dir` of a service of Dovecot's master. `None`: a line may be meant as a listener or as another directory.
fn base_dir(root: &DeTable<'_>, text: &str) -> Option<PathBuf> {
    let is_setting = |name: &str| table::find(name).is_some() && root.contains_key(name);
    let mut has_settings = false;
    for line in text
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with('#'))
    {
        if line
            .split_once('=')
            .is_some_and(|(name, _)| is_setting(name.trim()))
        {
            has_settings = true;
        } else if ["/", "$", "type", key::base_dir.name]
            .iter()
            .any(|sign| line.contains(sign))
        {
            return None;
        }
    }
    match root.contains_key(key::base_dir.name) {
        true => absolute_path(root, key::base_dir.name),
        false => has_settings.then(|| Config::default().base_dir),
    }
}
