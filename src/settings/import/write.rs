//! Writes the configuration file of an import.

use std::fmt::Write;

use super::listeners::Found;
use super::{Import, NoteKind};
use crate::Haproxy;

/// Longest comment line.
const WIDTH: usize = 98;

/// A TOML string.
pub(super) fn string(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

/// A TOML array of a blank-separated list.
pub(super) fn list(text: &str) -> String {
    array(text.split(' ').filter(|item| !item.is_empty()))
}

/// A TOML array: one line, or one item a line.
pub(super) fn array<'i>(items: impl Iterator<Item = &'i str>) -> String {
    let items: Vec<_> = items.map(string).collect();
    let line = format!("[{}]", items.join(", "));
    if line.len() <= WIDTH - 24 {
        return line;
    }
    let lines: String = items.iter().map(|item| format!("    {item},\n")).collect();
    format!("[\n{lines}]")
}

/// The whole file.
pub(super) fn settings_file(import: &Import<'_>, listeners: &[Found]) -> String {
    let version = if import.is_of_24() { "2.4" } else { "2.3" };
    let mut out =
        format!("# Settings of Homing, made from a configuration of Dovecot {version}.\n");
    let parts = [
        (NoteKind::Notice, "To know:"),
        (NoteKind::Dropped, "Not carried over:"),
        (NoteKind::Change, "To change in Dovecot's configuration:"),
    ];
    for (kind, title) in parts {
        let mut notes = import.notes.iter().filter(|n| n.kind == kind).peekable();
        if notes.peek().is_some() {
            let _ = writeln!(out, "#\n# {title}");
        }
        for note in notes {
            comment(&note.text, &mut out);
        }
    }
    out.push('\n');
    for (key, value) in &import.settings {
        let _ = writeln!(out, "{key} = {value}");
    }
    for found in listeners {
        let (was, kind) = (printable(&found.was), found.kind.name());
        let _ = writeln!(out, "\n# was {was}\n[[listener]]\ntype = \"{kind}\"");
        out += &found.keys;
    }
    out
}

/// One line that sets a key to a string.
pub(super) fn key(name: &str, value: &str) -> String {
    format!("{name} = {}\n", string(value))
}

pub(super) fn path_keys(path: &str, mode: u32) -> String {
    key("path", path) + &key("mode", &format!("{mode:04o}"))
}

/// The keys of a listener for mail clients or servers, but for its address.
pub(super) struct PortKeys<'a> {
    pub(super) haproxy: Haproxy,
    /// Only needed where the port says otherwise.
    pub(super) ssl: Option<bool>,
    /// Networks, with blanks between them. Empty: everybody may connect.
    pub(super) allow: &'a str,
    pub(super) needs_certificate: bool,
}

impl PortKeys<'_> {
    /// The lines of the listener at this address.
    pub(super) fn at(&self, address: &str) -> String {
        let mut keys = key("address", address);
        keys += match self.haproxy {
            Haproxy::No => "",
            Haproxy::Named => "haproxy = true\n",
            Haproxy::Secured => "haproxy = true\nhaproxy_secured = true\n",
        };
        if let Some(ssl) = self.ssl {
            let _ = writeln!(keys, "ssl = {ssl}");
        }
        if !self.allow.is_empty() {
            let _ = writeln!(keys, "allow = {}", list(self.allow));
        }
        if self.needs_certificate {
            keys += &key("client_certificate", "required");
        }
        keys
    }
}

/// A text that may stand in a comment, which TOML does not let control characters do.
fn printable(text: &str) -> String {
    text.chars().fold(String::new(), |mut out, c| {
        if c.is_control() {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
        out
    })
}

/// One note, wrapped; lines after a line break keep their indentation.
fn comment(text: &str, out: &mut String) {
    for (n, paragraph) in text.lines().map(printable).enumerate() {
        if n > 0 {
            let _ = writeln!(out, "#   {paragraph}");
            continue;
        }
        let mut line = String::from("# -");
        for word in paragraph.split(' ') {
            if line.len() + 1 + word.len() > WIDTH && line.len() > 3 {
                let _ = writeln!(out, "{line}");
                line = String::from("#  ");
            }
            line.push(' ');
            line.push_str(word);
        }
        let _ = writeln!(out, "{line}");
    }
}
