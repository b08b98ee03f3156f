//! By which CAs Homing verifies backends.
//!
//! Dovecot verifies a backend if the passdb returns `ssl` or `starttls`, by the system's CAs unless others are set.
//! Without CAs in its file Homing verifies no backend at its own machine. So the file gets CAs wherever Dovecot may have
//! verified.

use std::fmt;

use super::conf::{Section, is_yes};
use super::{Import, NoteKind, certificates, password_check, restrictions};
use crate::key;

/// The system's CAs. Debian's files name this directory on every machine.
const SYSTEM: &str = "/etc/ssl/certs";
/// The CAs of Dovecot 2.3's login processes, for backends too. These processes read no `ssl_client_ca_*`.
const OF_23: &str = "ssl_ca";
/// Drivers whose passdb returns no fields but those in Dovecot's configuration.
const TRANSPARENT: [&str; 6] = ["bsdauth", "imap", "pam", "passwd", "shadow", "static"];

const VERIFIED: &str = "a backend without TLS and a valid certificate then gets no password";
const NO_FILE: &str = "Homing reads CAs from a file with an absolute path. Name such a file here";

/// Why Dovecot may have verified its backends.
enum Demand {
    /// A setting or a passdb's field at this `file:line` asks for it.
    Written { at: String },
    /// A passdb returns fields that the import cannot see.
    Unseen { driver: String },
}

impl fmt::Display for Demand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Demand::Written { at } => write!(
                f,
                "{at}: Dovecot verifies backends, so the file names CAs (ssl_client_ca_*): {VERIFIED}. List backends \
                 without TLS in mail_backends_without_tls"
            ),
            Demand::Unseen { driver } => write!(
                f,
                "passdb {driver} may return ssl or starttls, by which Dovecot verifies a backend. So the file names CAs \
                 (ssl_client_ca_*): {VERIFIED}. Delete them only if the passdb returns neither field for any user"
            ),
        }
    }
}

/// Writes `ssl_client_ca_file` and `ssl_client_ca_dir`.
pub(super) fn import(import: &mut Import<'_>) {
    let root = import.root;
    let demand = demand(root);
    if accepts_any_certificate(root) {
        import.carry(key::ssl_client_require_valid_cert, "no");
    }
    let (file, dir) = (key::ssl_client_ca_file, key::ssl_client_ca_dir);
    let has_own_of_23 = root.peek(OF_23).is_some_and(|value| !value.is_empty());
    let sources = if demand.is_some() && has_own_of_23 {
        vec![(file, OF_23)]
    } else {
        vec![(file, file.name), (dir, dir.name)]
    };
    for (spec, name) in sources {
        let Some(set) = root.find(name).filter(|set| !set.value.is_empty()) else {
            continue;
        };
        if demand.is_none() && set.value == SYSTEM {
            let text = format!(
                "{}: {name} = {SYSTEM}: Debian has it on every machine, and no passdb asks for TLS. Add it if all \
                 backends have a certificate from there: {VERIFIED}",
                set.at
            );
            import.note(NoteKind::Dropped, text);
            continue;
        }
        let is_inline = name == OF_23 && !set.value.starts_with('<');
        match certificates::file(&set) {
            Ok(path) if !is_inline => import.carry(spec, &path),
            _ => import.refuse(&set, name, NO_FILE),
        }
        if demand.is_none() {
            let text = format!(
                "{}: {name}: {VERIFIED}. Dovecot verifies a backend only if the passdb returns ssl or starttls",
                set.at
            );
            import.note(NoteKind::Notice, text);
        }
    }
    if let Some(demand) = demand {
        if !import.has(file) && !import.has(dir) {
            import.carry(dir, SYSTEM);
        }
        restrictions::of_authorities(import, &[file.name, dir.name, OF_23]);
        import.note(NoteKind::Notice, demand.to_string());
    }
}

fn accepts_any_certificate(root: &Section) -> bool {
    let name = key::ssl_client_require_valid_cert.name;
    root.inspect(name).is_some() && !root.everywhere(name).iter().any(|set| is_yes(&set.value))
}

/// `None`: Dovecot has verified no backend.
fn demand(root: &Section) -> Option<Demand> {
    if accepts_any_certificate(root) {
        return None;
    }
    let sections = Vec::from_iter([root].into_iter().chain(root.scopes()));
    let passdbs = Vec::from_iter(
        sections
            .iter()
            .flat_map(|section| section.of_kind("passdb")),
    );
    let mut of_doveadm = root.everywhere("doveadm_ssl").into_iter();
    let written = (sections.iter().chain(&passdbs))
        .find_map(|section| tls_field(section))
        .or_else(|| of_doveadm.find(|set| set.value != "no").map(|set| set.at));
    written.map(|at| Demand::Written { at }).or_else(|| {
        let passdb = passdbs.iter().find(|passdb| hides_fields(passdb))?;
        let driver = password_check::driver(passdb).to_owned();
        Some(Demand::Unseen { driver })
    })
}

/// The place of a field of this section that asks for verified TLS.
fn tls_field(section: &Section) -> Option<String> {
    let verifies = |field: &str, value: &str| {
        let name = field.split(':').next().unwrap_or_default();
        ["ssl", "starttls"].contains(&name) && value != "any-cert"
    };
    let has_fields = |name: &str| name == "args" || name.ends_with("fields");
    let mut lists = section.settings.iter().filter(|(name, _)| has_fields(name));
    let of_23 = lists.find(|(_, set)| {
        let mut words = set.value.split_whitespace();
        words.any(|word| {
            let (field, value) = word.split_once('=').unwrap_or((word, ""));
            verifies(field, value)
        })
    });
    let groups = section
        .sections
        .iter()
        .filter(|group| has_fields(&group.kind));
    let mut fields = groups.flat_map(|group| &group.settings);
    let found = of_23.or_else(|| fields.find(|(field, set)| verifies(field, &set.value)));
    found.map(|(_, set)| set.at.clone())
}

/// Whether a passdb may send a user to a backend by fields that are not in Dovecot's configuration.
fn hides_fields(passdb: &Section) -> bool {
    let value = |name: &str| passdb.peek(name).or(passdb.peek(&format!("passdb_{name}")));
    let is_on = |name: &str| value(name).is_some_and(is_yes);
    let continues =
        is_on("pass") || value("result_success").is_some_and(|rule| rule.starts_with("continue"));
    // The user's own passdb follows that of the master users, and names the backend.
    let only_checks = is_on("deny") || is_on("master") && continues;
    !only_checks && !TRANSPARENT.contains(&password_check::driver(passdb))
}
