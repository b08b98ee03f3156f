//! The settings of Dovecot's director, and of its service.

use super::conf::{Section, Set};
use super::listeners::Found;
use super::{Import, ImportError, NoteKind, write};
use crate::loading::resolve::check_username_hash;
use crate::table::{self, TABLE};
use crate::{ListenerKind, key};

/// Carries over what the director is told by its settings. `name` and `version`: those of the configuration.
pub(super) fn import(
    import: &mut Import<'_>,
    name: &str,
    version: Option<&str>,
) -> Result<(), ImportError> {
    consistent_hashing(import, name, version)?;
    username_hash(import.root)?;
    for spec in TABLE.iter() {
        if spec.name == key::auth_master_user_separator.name {
            separator(import, version)?;
        } else if spec.name == key::client_limit.name {
            client_limit(import);
        } else if spec.name == key::user.name {
            user(import);
        } else if spec.name.starts_with("director_") || spec.name == key::base_dir.name {
            setting(import, spec);
        }
    }
    leftovers(import);
    Ok(())
}

fn username_hash(root: &Section) -> Result<(), ImportError> {
    let Some(set) = root.nonempty("director_username_hash") else {
        return Ok(());
    };
    check_username_hash(&set.value).map_err(|what| ImportError::UsernameHash {
        at: set.at.clone(),
        value: set.value.clone(),
        what,
    })
}

/// A setting that Dovecot 2.3 refuses to start with.
const OF_22: &str = "director_doveadm_port";

fn consistent_hashing(
    import: &mut Import<'_>,
    name: &str,
    version: Option<&str>,
) -> Result<(), ImportError> {
    let Some(set) = import.root.setting("director_consistent_hashing") else {
        let old = |version: &&str| {
            ["2.0", "2.1", "2.2"]
                .iter()
                .any(|old| version.starts_with(old))
        };
        return match version.filter(old) {
            None => match import.root.settings.get(OF_22) {
                Some(set) => Err(ImportError::OfOldProxy { at: set.at.clone() }),
                None => Ok(()),
            },
            Some(version) => Err(ImportError::NotYetConsistent {
                at: format!("{name}:1"),
                version: version.to_owned(),
            }),
        };
    };
    if set.value != "yes" {
        return Err(ImportError::NotConsistent { at: set.at.clone() });
    }
    let text = format!(
        "{}: director_consistent_hashing = yes: it is always on here",
        set.at
    );
    import.note(NoteKind::Notice, text);
    Ok(())
}

/// Carries one setting over as it is, if it is valid here.
pub(super) fn setting(import: &mut Import<'_>, spec: &'static table::Spec) {
    let Some(set) = import.root.nonempty(spec.name) else {
        return;
    };
    if !import.is_valid(spec, set) {
        return;
    }
    match spec.name {
        "director_flush_socket" | "director_flush_script" => {
            let value = flush(import, spec.name, set.value.clone());
            import.carry(spec, &value);
        }
        _ => import.carry(spec, &set.value),
    }
}

/// Dovecot's director sees its paths from inside `base_dir`.
fn flush(import: &mut Import<'_>, key: &str, value: String) -> String {
    let director = import.root.service("director");
    let chroot = director.and_then(|s| s.get("chroot")).unwrap_or(".");
    let Some(inside) = value.strip_prefix("unix:/").filter(|_| chroot == ".") else {
        return value;
    };
    let outside = format!("unix:{}/{inside}", import.base_dir);
    let text = format!(
        "{key}: Dovecot's director sees {value} from inside {}, it is written as {outside}",
        import.base_dir
    );
    import.note(NoteKind::Notice, text);
    outside
}

/// Carries the separator over at every host, since proxies whose separators differ do not serve side by side.
fn separator(import: &mut Import<'_>, version: Option<&str>) -> Result<(), ImportError> {
    let root = import.root;
    let old = root.nonempty("master_user_separator");
    let new = root.nonempty("auth_master_user_separator");
    let Some(Set { value, at, .. }) = old.or(new) else {
        return Ok(());
    };
    if old.is_some() {
        let text = format!(
            "{at}: master_user_separator is called auth_master_user_separator here, as from Dovecot 2.3.20 on"
        );
        import.note(NoteKind::Notice, text);
    } else if version.is_none_or(ignores_separator) {
        if let (Some(version), Some(fields)) = (version, destuser_with(root, value)) {
            return Err(ImportError::UncutDestuser {
                at: fields.at.clone(),
                version: version.to_owned(),
            });
        }
        let text = format!(
            "{at}: auth_master_user_separator: keep it at all hosts. Directors of Dovecot 2.3.19 and older ignore it. \
             That matters only if the passdb returns a destuser with this character: then first give all of them \
             master_user_separator with the same value"
        );
        import.note(NoteKind::Notice, text);
    }
    if value.is_ascii() {
        import
            .settings
            .push((key::auth_master_user_separator.name, write::string(value)));
    } else {
        import.note(
            NoteKind::Dropped,
            format!("{at}: the separator '{value}' is not ASCII"),
        );
    }
    Ok(())
}

/// Whether the director of this Dovecot reads only `master_user_separator`.
fn ignores_separator(version: &str) -> bool {
    let numbers = version
        .split('.')
        .map_while(|part| part.parse::<u32>().ok());
    numbers.lt([2, 3, 20])
}

/// The setting of a passdb that puts `separator` into the name for the backend, as `destuser=%u*proxy` does.
fn destuser_with<'c>(root: &'c Section, separator: &str) -> Option<&'c Set> {
    let is_such_a_field = |field: &str| {
        let name = field.strip_prefix("destuser=");
        name.is_some_and(|name| name.contains(separator))
    };
    let passdbs = root.of_kind("passdb");
    let mut settings = passdbs.flat_map(|passdb| passdb.settings.values());
    settings.find(|set| set.value.split_whitespace().any(is_such_a_field))
}

/// Listeners for mail clients bring health checks with them. A proxy without a ring would act on these at once, against
/// a poolmon at its admin socket. In a ring nothing acts without a health listener, which no import writes.
pub(super) fn leave_failovers_to_poolmon(import: &mut Import<'_>, listeners: &[Found]) {
    let directors = import.root.peek("director_servers").unwrap_or_default();
    let is_alone = directors.split_whitespace().count() <= 1;
    let is_admin = |listener: &Found| listener.kind == ListenerKind::Admin;
    if is_alone && listeners.iter().any(is_admin) {
        let text = "health_act = false: health checks only report, since poolmon may run here. When it is stopped, or \
                    if you have none, delete that line for automatic failovers";
        import.note(NoteKind::Notice, text);
        let off = (key::health_act.name, "false".to_owned());
        import.settings.push(off);
    }
}

/// Dovecot's directors have no TLS, so a ring with them needs the exception.
pub(super) fn allow_plain_ring(import: &mut Import<'_>, listeners: &[Found]) {
    let directors = import.root.peek("director_servers").unwrap_or_default();
    let is_ring = |listener: &Found| listener.kind == ListenerKind::Ring;
    if !directors.trim().is_empty() || listeners.iter().any(is_ring) {
        let text = "director_ring_tls_required = false: the ring trusts a source address, as Dovecot's directors do. \
                    When the last one has gone, set director_ring_secret_file, and then delete that line";
        import.note(NoteKind::Notice, text);
        let off = (key::director_ring_tls_required.name, "false".to_owned());
        import.settings.push(off);
    }
}

/// The user to whom Dovecot gives its own sockets.
pub(super) fn internal_user(root: &Section) -> &str {
    root.get("default_internal_user").unwrap_or("dovecot")
}

/// The user that Homing becomes: that of Dovecot's director, who may open the sockets of auth and ipc, but never root.
pub(super) fn account(root: &Section) -> &str {
    let own = root.service("director").and_then(|s| s.get("user"));
    let own = own.filter(|name| !["", "root"].contains(name));
    own.unwrap_or(internal_user(root))
}

/// Writes [`account`] into the configuration file.
pub(super) fn user(import: &mut Import<'_>) {
    let root = import.root;
    let user = account(root);
    let own = root.service("director").and_then(|s| s.setting("user"));
    if let Some(set) = own.filter(|set| set.value == "root") {
        let text = format!(
            "{}: service director: user = root: Homing becomes an unprivileged user, {user}",
            set.at
        );
        import.note(NoteKind::Dropped, text);
    }
    import.settings.push((key::user.name, write::string(user)));
}

fn client_limit(import: &mut Import<'_>) {
    let director = import.root.service("director");
    let own = director
        .and_then(|s| s.get("client_limit"))
        .filter(|v| *v != "0");
    let Some(value) = own.or_else(|| import.root.get("default_client_limit")) else {
        return;
    };
    match key::client_limit.number(value) {
        // Not as it was written: TOML's numbers have no leading zeros.
        Ok(number) => import
            .settings
            .push((key::client_limit.name, number.to_string())),
        Err(wrong) => import.note(NoteKind::Dropped, format!("client_limit: {wrong}")),
    }
}

/// Settings about the director that have no place here.
fn leftovers(import: &mut Import<'_>) {
    let root = import.root;
    for (key, set) in &root.settings {
        let reason = match key.as_str() {
            OF_22 => "an inet_listener whose name ends in -doveadm took its place",
            "verbose_proctitle" => "the process title does not change here",
            "director_consistent_hashing" => continue,
            key if key.starts_with("director_") && table::find(key).is_none() => "unknown setting",
            _ => continue,
        };
        let text = format!("{}: {key} = {}: {reason}", set.at, set.read().value);
        import.note(NoteKind::Dropped, text);
    }
    for filter in root.sections.iter().filter(|it| it.is_filter()) {
        filtered(import, filter);
    }
    for service in root.of_kind("service").filter(|s| s.name == "director") {
        for (key, set) in &service.settings {
            let reason = match key.as_str() {
                "client_limit" | "user" => continue,
                "executable" | "process_limit" | "process_min_avail" | "service_count"
                | "idle_kill" => "Homing is one process that runs all the time",
                "group" | "extra_groups" | "chroot" => {
                    "Homing has the groups of its user, and no chroot"
                }
                _ => "it has no counterpart",
            };
            let (at, value) = (&set.at, &set.read().value);
            let text = format!("{at}: service director: {key} = {value}: {reason}");
            import.note(NoteKind::Dropped, text);
        }
    }
}

fn filtered(import: &mut Import<'_>, filter: &Section) {
    for (key, set) in filter
        .settings
        .iter()
        .filter(|(key, _)| key.starts_with("director_"))
    {
        let text = format!(
            "{}: {key} = {} inside {} {}: the director reads global settings only",
            set.at,
            set.read().value,
            filter.kind,
            filter.name
        );
        import.note(NoteKind::Dropped, text);
    }
    for inner in &filter.sections {
        filtered(import, inner);
    }
}
