//! Whether Dovecot's proxy may have checked logins itself.
//!
//! Its backends may accept any password, and the import cannot see them. So this module lists what is known to check
//! nothing, and all else counts as a check.

use std::fmt;

use super::conf::{Conf, Section};

/// Fields of a passdb that neither reject a login, nor say where it goes or under which name.
const HARMLESS_FIELDS: [&str; 8] = [
    "director_proxy_maybe",
    "nodelay",
    "proxy",
    "proxy_always",
    "proxy_maybe",
    "proxy_nopipelining",
    "proxy_refresh",
    "proxy_timeout",
];

/// How the names of settings and sections begin that check logins outside a passdb's own section.
const CHECKING: [&str; 4] = ["passdb", "oauth2", "auth_policy", "auth_ssl"];

/// Settings by which auth rejects names that a backend may accept. Without a passdb for master users it rejects each
/// name with the separator.
const RESTRICTING_NAMES: [&str; 2] = ["auth_master_user_separator", "auth_username_chars"];

/// Why Dovecot's auth must still be asked. No variant has a value that could be a password.
pub(super) enum Reason {
    /// A passdb does more than accept every password.
    Passdb { driver: String },
    /// A setting outside the passdbs may reject logins.
    Setting { name: String, at: String },
    /// An `!include_try` has given nothing to read.
    UnreadInclude { at: String },
    /// Dovecot logs nobody in without a passdb, so the configuration is incomplete.
    NoPassdb,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Passdb { driver } => {
                write!(f, "passdb {driver} may check passwords or name backends")
            }
            Reason::Setting { name, at } => write!(f, "{at}: {name} may check logins"),
            Reason::UnreadInclude { at } => write!(
                f,
                "{at}: !include_try names a missing or unreadable file, whose passdb may check passwords"
            ),
            Reason::NoPassdb => write!(
                f,
                "there is no global passdb in this configuration, and one elsewhere may check passwords"
            ),
        }
    }
}

/// The first reason to ask Dovecot's auth. `None`: the proxy has passed every login on, whatever its password.
pub(super) fn find(conf: &Conf) -> Option<Reason> {
    if let Some(reason) = in_section(&conf.root, "") {
        return Some(reason);
    }
    if let Some(at) = conf.unread_include.clone() {
        return Some(Reason::UnreadInclude { at });
    }
    let has_passdb = conf.root.of_kind("passdb").next().is_some();
    (!has_passdb).then_some(Reason::NoPassdb)
}

/// Searches at every depth. `prefix` is what the sections around add to a name, as in `auth_policy { server_url = … }`.
fn in_section(section: &Section, prefix: &str) -> Option<Reason> {
    let in_sections = section.sections.iter().find_map(|inner| {
        if inner.kind == "passdb" {
            let driver = driver(inner).to_owned();
            return (!accepts_all(inner)).then_some(Reason::Passdb { driver });
        }
        match inner.name.is_empty() {
            true => in_section(inner, &format!("{prefix}{}_", inner.kind)),
            false => in_section(inner, ""),
        }
    });
    in_sections.or_else(|| {
        section.settings.iter().find_map(|(key, set)| {
            let name = format!("{prefix}{key}");
            let at = set.at.clone();
            may_check(&name, &set.value).then_some(Reason::Setting { name, at })
        })
    })
}

/// An empty value counts, since doveconf prints a hidden password so.
fn may_check(name: &str, value: &str) -> bool {
    let sends_password =
        |mechanism: &str| ["", "plain", "login"].contains(&mechanism.to_ascii_lowercase().as_str());
    // Auth itself verifies other mechanisms, such as GSSAPI. Dovecot 2.4 also writes them as `gssapi = yes`.
    match name.strip_prefix("auth_mechanisms") {
        Some("") => !value.split([' ', '\t', ',']).all(sends_password),
        Some(item) => value != "no" && !sends_password(item.trim_start_matches(['_', '/'])),
        // Without auth Homing offers the backends' SCRAM, and does so without TLS too.
        None if name == "ssl" => value == "required",
        None if RESTRICTING_NAMES.contains(&name) => !value.is_empty(),
        None => value != "no" && CHECKING.iter().any(|start| name.starts_with(start)),
    }
}

/// In Dovecot 2.4 a passdb's name is its default driver.
pub(super) fn driver(passdb: &Section) -> &str {
    let written = passdb.peek("driver").or(passdb.peek("passdb_driver"));
    written.unwrap_or(&passdb.name)
}

/// Whether a passdb is static, has `nopassword`, and has nothing else that bears on a login.
fn accepts_all(passdb: &Section) -> bool {
    let Some(fields) = fields(passdb).filter(|_| driver(passdb) == "static") else {
        return false;
    };
    let is_nopassword = |(name, value): &(&str, &str)| {
        *name == "nopassword" && ["", "y", "Y", "yes", "1"].contains(value)
    };
    let is_harmless =
        |field: &(&str, &str)| is_nopassword(field) || HARMLESS_FIELDS.contains(&field.0);
    fields.iter().any(is_nopassword) && fields.iter().all(is_harmless)
}

/// The names and values of the fields that a static passdb returns. `None`: it has more than a name, a driver and fields.
fn fields(passdb: &Section) -> Option<Vec<(&str, &str)>> {
    let mut fields = Vec::new();
    for (key, set) in &passdb.settings {
        match key.strip_prefix("passdb_").unwrap_or(key) {
            "name" | "driver" => {}
            "args" | "default_fields" | "override_fields" => {
                let words = set.value.split_whitespace();
                fields.extend(words.map(|word| word.split_once('=').unwrap_or((word, ""))));
            }
            _ => return None,
        }
    }
    for group in &passdb.sections {
        if !["fields", "passdb_fields"].contains(&group.kind.as_str()) {
            return None;
        }
        let settings = group.settings.iter();
        fields.extend(settings.map(|(name, set)| (name.as_str(), set.value.as_str())));
    }
    Some(fields)
}
