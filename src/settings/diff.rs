//! What a reload would change, and whether it can.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use homing_wire::identity::BackendId;

use super::grammar::written::{configured_backend, place_text};
use super::schema::table::{Reload, Spec, TABLE, find};
use super::{Config, ConfiguredBackend, HealthCheck, Listener, key};

/// One difference between two configurations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The setting, as the new file spells it; `listener` for a `[[listener]]` table.
    pub key: &'static str,
    /// Whether the change takes effect at once.
    pub reload: Reload,
    /// The difference, in one line for people.
    pub text: String,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = match self.reload {
            Reload::Live => "changed",
            Reload::Restart => "needs a restart",
            Reload::RingDecides => "not changed in a running proxy",
        };
        write!(f, "{}: {}: {effect}", self.key, self.text)?;
        f.write_str(consequence(self.key, self.reload))
    }
}

/// What the change does that one would not expect.
fn consequence(name: &str, reload: Reload) -> &'static str {
    let is_one_of = |keys: &[&Spec]| keys.iter().any(|key| key.name == name);
    let is_rule = find(name).is_some_and(Spec::is_placement_rule);
    if is_rule && reload == Reload::Restart {
        ", or an upgrade, while all proxies are drained (docs/operate/upgrades.md, settings of the whole ring)"
    } else if is_rule || is_one_of(&[key::username_alias_file]) {
        "; sessions of mailboxes that have another name now end, and mail clients connect again"
    } else if reload == Reload::RingDecides {
        "; use homing backend add, remove or weight"
    } else if name == "listener" {
        ", or an upgrade: run homing upgrade (docs/operate/upgrades.md, changing listeners)"
    } else if reload == Reload::Restart && !is_one_of(&[key::user, key::group]) {
        ", or an upgrade: run homing upgrade"
    } else {
        ""
    }
}

/// As [`diff`], at a running proxy. Commands change the ring's backends, so a line for one that the ring has as the new
/// file lists it, or lacks as that does, would ask for what is done. `in_ring`: the tag of each backend of the ring.
pub fn diff_in_ring(
    old: &Config,
    new: &Config,
    in_ring: &BTreeMap<BackendId, &[u8]>,
) -> Vec<Change> {
    let listed = BTreeSet::from_iter(new.director_mail_servers.iter().map(|backend| backend.id));
    let known = BTreeMap::from_iter(
        old.director_mail_servers
            .iter()
            .map(|backend| (backend.id, &backend.tag)),
    );
    let followed = new.director_mail_servers.iter().filter(|backend| {
        known.get(&backend.id) != Some(&&backend.tag)
            && in_ring.get(&backend.id) == Some(&backend.tag.as_bytes())
    });
    let followed = BTreeMap::from_iter(followed.map(|backend| (backend.id, backend)));
    let others = old.director_mail_servers.iter().filter(|backend| {
        let is_removed = !listed.contains(&backend.id) && !in_ring.contains_key(&backend.id);
        !is_removed && !followed.contains_key(&backend.id)
    });
    let running = Config {
        director_mail_servers: others.chain(followed.values().copied()).cloned().collect(),
        ..old.clone()
    };
    diff(&running, new)
}

/// All differences: settings in the table's order, one line for each backend that differs, then
/// listeners.
pub fn diff(old: &Config, new: &Config) -> Vec<Change> {
    // Changes of `base_dir` are not told once more with everything that is in it.
    let live = new.clone().in_place_of(old);
    let mut changes = Vec::new();
    let mut add = |key, reload, lines: Vec<String>| {
        changes.extend(lines.into_iter().map(|text| Change { key, reload, text }));
    };
    // The start has chosen the default, or has found that it cannot be written.
    let has_default_state = old.has_default_state_path && new.has_default_state_path;
    for spec in TABLE.iter() {
        let lines = match spec.reload() {
            _ if has_default_state && spec.name == key::state_path.name => Vec::new(),
            Reload::Live => setting(spec, old, &live),
            Reload::Restart => setting(spec, old, new),
            Reload::RingDecides => {
                configured_backends(&old.director_mail_servers, &new.director_mail_servers)
            }
        };
        add(new.written_name(spec), spec.reload(), lines);
    }
    add(
        new.written_name(key::director_mail_servers),
        Reload::Restart,
        mail_services(old, new),
    );
    if old.mail_auth.query() != live.mail_auth.query() {
        // The value as it is shown has no query.
        let line = "the URL has another query".to_owned();
        add(key::mail_auth.name, Reload::Live, vec![line]);
    }
    let tags = old.tags.iter().chain(&new.tags);
    for tag in BTreeSet::from_iter(tags.map(|it| it.name.as_str())) {
        add("tag", Reload::Live, of_tag(tag, old, &live));
    }
    let (checks, name) = (&old.health_checks, |it: &HealthCheck| it.name.clone());
    let lines = tables((checks, &live.health_checks), name, name, "other");
    add("health_check", Reload::Live, lines);
    let show = |it: &Listener| format!("{} {}", it.kind.name(), place_text(&it.place));
    let (listeners, other) = (&old.listeners, "other type or permissions:");
    let lines = tables(
        (listeners, &new.listeners),
        |it| it.place.clone(),
        show,
        other,
    );
    add("listener", Reload::Restart, lines);
    changes
}

fn setting(spec: &Spec, old: &Config, new: &Config) -> Vec<String> {
    Vec::from_iter(arrow(&spec.show(old), &spec.show(new)))
}

fn arrow(before: &str, after: &str) -> Option<String> {
    (before != after).then(|| format!("{} -> {}", quoted(before), quoted(after)))
}

/// What changes for the backends of a tag through its table. A global setting has its own line.
fn of_tag(tag: &str, old: &Config, new: &Config) -> Vec<String> {
    let tables = [old, new].map(|it| it.tag(tag));
    if tables[0] == tables[1] {
        return Vec::new();
    }
    let [before, after] = tables.map(|table| table.cloned().unwrap_or_default().pair_values());
    let pairs = before.into_iter().zip(after);
    let standby =
        pairs.filter_map(|((key, before), (_, after))| Some((key, arrow(&before, &after)?)));
    let [old, new] = [old, new].map(|it| it.of_tag(tag));
    let is_set = |spec: &&Spec| tables.iter().flatten().any(|it| it.sets(spec.name));
    let change = |spec: &Spec| Some((spec.name, setting(spec, &old, &new).pop()?));
    let settings = TABLE.iter().filter(is_set).filter_map(change);
    let line = |(name, change)| format!("{tag}: {name}: {change}");
    standby.chain(settings).map(line).collect()
}

fn quoted(text: &str) -> &str {
    if text.is_empty() { "(none)" } else { text }
}

fn named(server: &ConfiguredBackend) -> String {
    match &server.name {
        Some(name) if !server.id.is_named() => format!("{} ({name})", configured_backend(server)),
        _ => configured_backend(server),
    }
}

/// One line for each `srv:` item that is new, is gone, or has another tag.
fn mail_services(old: &Config, new: &Config) -> Vec<String> {
    tables(
        (&old.backend_services, &new.backend_services),
        |service| service.name.clone(),
        ToString::to_string,
        "other tag:",
    )
}

/// Backends are told apart by address and tag; a change of the tag alone is shown as such.
fn configured_backends(old: &[ConfiguredBackend], new: &[ConfiguredBackend]) -> Vec<String> {
    let key = |s: &ConfiguredBackend| (s.id, s.tag.clone());
    let before: BTreeMap<_, _> = old.iter().map(|s| (key(s), s)).collect();
    let after: BTreeMap<_, _> = new.iter().map(|s| (key(s), s)).collect();
    let mut gone: Vec<_> = before
        .iter()
        .filter(|(k, _)| !after.contains_key(*k))
        .collect();
    let mut lines = Vec::new();
    for (k, server) in &after {
        let Some(was) = before.get(k) else {
            let moved = gone
                .iter()
                .position(|((backend, _), _)| *backend == server.id);
            lines.push(match moved {
                Some(at) => format!(
                    "would change {} to {}",
                    named(gone.remove(at).1),
                    named(server)
                ),
                None => format!("would add {}", named(server)),
            });
            continue;
        };
        if was != server {
            lines.push(format!("would change {} to {}", named(was), named(server)));
        }
    }
    lines.extend(
        gone.into_iter()
            .map(|(_, server)| format!("would remove {}", named(server))),
    );
    lines
}

/// One line for each table that is new, is gone, or has changed. Tables are told apart by `identity`.
fn tables<T: PartialEq, I: PartialEq>(
    (old, new): (&[T], &[T]),
    identity: fn(&T) -> I,
    show: fn(&T) -> String,
    changed: &str,
) -> Vec<String> {
    let has = |list: &[T], table: &T| list.iter().any(|it| identity(it) == identity(table));
    let came = new.iter().filter(|it| !old.contains(it));
    let came = came.map(|it| (if has(old, it) { changed } else { "new" }, it));
    let gone = old.iter().filter(|it| !has(new, it)).map(|it| ("gone", it));
    let line = |(word, table)| format!("{word} {}", show(table));
    came.chain(gone).map(line).collect()
}
