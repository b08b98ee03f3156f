//! The listeners of Dovecot's director service: what they become, and what must change in Dovecot
//! so that its processes find them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::conf::{Section, is_yes};
use super::{Import, NoteKind, write};
use crate::address::parse_address;
use crate::listening::listener::DEFAULT_MODE;
use crate::{ListenerKind, Transport};

/// A listener of the new configuration file.
pub(super) struct Found {
    pub(super) kind: ListenerKind,
    /// What the listener was in Dovecot, e.g. `unix_listener login/director`.
    pub(super) was: String,
    /// The listener's keys but for `type`, as lines of TOML.
    pub(super) keys: String,
}

/// The directory in which a foreign program may not listen: Dovecot's master tries every socket there at its start, and
/// gives up when one answers.
const LOGIN: &str = "login/";

/// Whether somebody has turned on a listener of the director. The file that Dovecot ships names them, without a mode or
/// a port.
pub(super) fn are_asked_for(root: &Section) -> bool {
    let is_on = |listener: &Section| {
        let port = listener.get("port").is_some_and(|port| port != "0");
        port || listener
            .get("mode")
            .is_some_and(|mode| parse_mode(mode) != Some(0))
    };
    root.service("director")
        .is_some_and(|service| service.sections.iter().any(is_on))
}

/// Where it cannot be known which listener the other directors know this one by.
const SORTED: &str = "listeners of type ring: other directors know this one by the first, and doveconf has sorted them \
                      by name. Put that one first which is first in Dovecot's files, or import dovecot.conf itself";

/// For a second import, after the changes of the first.
const ALREADY_OFF: &str = "Dovecot's director is switched off, so its listeners are not in this file. Keep those that \
                           Homing's present file has";

/// All listeners that exist in Dovecot. FIFOs come first, so that the one login processes write to
/// gets the plain name.
pub(super) fn import(import: &mut Import<'_>) -> Vec<Found> {
    let empty = Section::default();
    let service = import.root.service("director").unwrap_or(&empty);
    let mut found = Vec::new();
    let mut names = BTreeSet::new();
    let mut off = DisabledService::default();
    for (kind, transport) in [
        ("fifo_listener", Transport::Fifo),
        ("unix_listener", Transport::Unix),
    ] {
        for section in service.of_kind(kind) {
            on_path(import, section, transport, &mut names, &mut off, &mut found);
        }
    }
    if !service
        .of_kind("unix_listener")
        .any(|s| below(&import.base_dir, &s.name).eq_ignore_ascii_case("director-admin"))
    {
        // Built in; the only one that exists without being asked for.
        let section = Section {
            kind: "unix_listener".to_owned(),
            name: "director-admin".to_owned(),
            ..Section::default()
        };
        let unix = Transport::Unix;
        on_path(import, &section, unix, &mut names, &mut off, &mut found);
    }
    found.extend(userdb_of_the_include(import, service, &found));
    let mut rings = 0;
    for section in service.of_kind("inet_listener") {
        let known = found.len();
        on_tcp(import, section, &mut off, &mut found);
        let is_ring = |it: &Found| it.kind == ListenerKind::Ring;
        rings += usize::from(found[known..].iter().any(is_ring));
    }
    if import.is_sorted && rings > 1 {
        import.note(NoteKind::Notice, SORTED);
    }
    if service.get("process_min_avail").is_some_and(|n| n != "0") {
        off.keep_no_process();
    }
    if off.is_empty() {
        import.is_director_off = true;
        import.note(NoteKind::Notice, ALREADY_OFF);
        return found;
    }
    off.note(
        import,
        "director",
        "switch the old director off, or two directors run",
    );
    found
}

/// The socket at which `dist/dovecot/dovecot-2.4.conf` has LMTP and doveadm ask, with the rights of their present one.
/// `None`: no process of Dovecot asks this director, or the socket is among those `found`.
fn userdb_of_the_include(import: &Import<'_>, service: &Section, found: &[Found]) -> Option<Found> {
    let path = format!("{}/login/director/userdb", import.base_dir);
    let path_line = write::key("path", &path);
    let is_asked = |known: &Found| {
        known.kind == ListenerKind::Userdb || known.was.starts_with("unix_listener login/")
    };
    let is_there = |known: &Found| known.keys.starts_with(&path_line);
    if !found.iter().any(is_asked) || found.iter().any(is_there) {
        return None;
    }
    let present = service.of_kind("unix_listener").find_map(|section| {
        let kind = ListenerKind::in_service(&section.name, Transport::Unix, false);
        let mode = section
            .peek("mode")
            .map_or(Some(DEFAULT_MODE), parse_mode)?;
        let exists = kind == ListenerKind::Userdb && (1..=0o777).contains(&mode);
        exists.then(|| socket_keys(section, &path, mode))
    });
    Some(Found {
        kind: ListenerKind::Userdb,
        was: "not in Dovecot 2.3: LMTP and doveadm of 2.4 ask here, by dovecot-2.4.conf".to_owned(),
        keys: present.unwrap_or_else(|| write::path_keys(&path, DEFAULT_MODE)),
    })
}

/// The listeners that need more than Dovecot's master hands over: a list of networks.
pub(super) fn with_networks(import: &mut Import<'_>) -> Vec<Found> {
    let mut found = Vec::new();
    let director = import.root.service("director");
    for section in director.iter().flat_map(|it| it.of_kind("inet_listener")) {
        if ListenerKind::in_service(&section.name, Transport::Tcp, false).needs_allow() {
            on_tcp(import, section, &mut DisabledService::default(), &mut found);
        }
    }
    found
}

fn on_path(
    import: &mut Import<'_>,
    section: &Section,
    transport: Transport,
    names: &mut BTreeSet<String>,
    off: &mut DisabledService,
    found: &mut Vec<Found>,
) {
    let was = format!("{} {}", section.kind, section.name);
    let off_by_default = ["login/director", "login/proxy-notify"].contains(&section.name.as_str());
    let mode = match section.get("mode") {
        Some(text) => parse_mode(text),
        None if off_by_default => Some(0),
        None => Some(DEFAULT_MODE),
    };
    if mode == Some(0) {
        return; // does not exist
    }
    off.named(&was, "mode");
    let Some(mode) = mode.filter(|m| *m <= 0o777) else {
        let mode = section.get("mode").unwrap_or_default();
        return import.note(
            NoteKind::Dropped,
            format!("{was}: its mode {mode} is not understood"),
        );
    };
    let kind = ListenerKind::in_service(&section.name, transport, false);
    if kind == ListenerKind::Ring {
        let text = format!("{was}: other directors cannot reach it, by its name it is for them");
        return import.note(NoteKind::Dropped, text);
    }
    let base_dir = &import.base_dir;
    let path = match below(base_dir, &section.name).strip_prefix(LOGIN) {
        Some(name) if !name.contains('/') => {
            let file = file_name(kind, name, names);
            let path = format!("{base_dir}/login/director/{file}");
            moved(import, name, kind, transport, &path);
            path
        }
        // The path stays the same for its clients, and so do the permissions.
        _ if section.name.starts_with('/') => section.name.clone(),
        _ => format!("{base_dir}/{}", section.name),
    };
    let mut keys = socket_keys(section, &path, mode);
    if kind == ListenerKind::Notify && transport == Transport::Unix {
        keys += "fifo = false\n";
    }
    found.push(Found { kind, was, keys });
}

/// The keys of a listener at a path, with the owner and group that it has in Dovecot.
pub(super) fn socket_keys(section: &Section, path: &str, mode: u32) -> String {
    let mut keys = write::path_keys(path, mode);
    for (ours, theirs) in [("owner", "user"), ("group", "group")] {
        if let Some(name) = section.get(theirs).filter(|name| !name.is_empty()) {
            keys += &write::key(ours, name);
        }
    }
    keys
}

/// A path as it is from `base_dir`, if it is there. `/var/run` is `/run`.
fn below<'p>(base_dir: &str, path: &'p str) -> &'p str {
    let short = |path: &'p str| match path.strip_prefix("/var") {
        Some(rest) if rest.starts_with("/run/") => rest,
        _ => path,
    };
    let base_dir = base_dir
        .strip_prefix("/var")
        .filter(|rest| rest.starts_with("/run/"))
        .unwrap_or(base_dir);
    let inside = short(path).strip_prefix(base_dir);
    let inside = inside.and_then(|rest| rest.strip_prefix('/'));
    inside.map_or(path, |rest| rest.trim_start_matches('/'))
}

/// What a listener is called in `login/director/`: by its kind, the second of a kind by its old name.
fn file_name(kind: ListenerKind, name: &str, names: &mut BTreeSet<String>) -> String {
    let plain = if kind == ListenerKind::Login {
        "auth"
    } else {
        kind.name()
    };
    let numbered = (2..).map(|n| format!("{name}-{n}"));
    let mut all = [plain.to_owned(), name.to_owned()]
        .into_iter()
        .chain(numbered);
    all.find(|f| names.insert(f.clone())).unwrap_or_default()
}

/// Notes what in Dovecot's configuration names a listener that was in `login/`.
fn moved(
    import: &mut Import<'_>,
    name: &str,
    kind: ListenerKind,
    transport: Transport,
    path: &str,
) {
    let file = path.rsplit('/').next().unwrap_or_default();
    if kind == ListenerKind::Login {
        let mut blocks = String::new();
        for service in import.root.of_kind("service") {
            let executable = service.peek("executable").unwrap_or_default();
            if let Some(program) = executable.strip_suffix(&format!(" {name}")) {
                let service = &service.name;
                blocks += &format!(
                    "\nservice {service} {{\n  executable = {program} director/{file}\n}}"
                );
            }
        }
        if !blocks.is_empty() {
            let text = format!("login processes find Homing at another socket:{blocks}");
            import.note(NoteKind::Change, text);
        }
    } else if transport == Transport::Fifo {
        let text = format!(
            "login processes report to another FIFO:\nlogin_proxy_notify_path = director/{file}"
        );
        import.note(NoteKind::Change, text);
    } else {
        let text = format!(
            "what names {}/login/{name} must name {path}",
            import.base_dir
        );
        import.note(NoteKind::Change, text);
    }
}

/// Octal with a leading 0, else decimal, as Dovecot reads it.
pub(super) fn parse_mode(text: &str) -> Option<u32> {
    match text.strip_prefix('0') {
        Some("") => Some(0),
        Some(octal) => u32::from_str_radix(octal, 8).ok(),
        None => text.parse().ok(),
    }
}

fn on_tcp(
    import: &mut Import<'_>,
    section: &Section,
    off: &mut DisabledService,
    found: &mut Vec<Found>,
) {
    let was = format!("inet_listener {}", section.name)
        .trim_end()
        .to_owned();
    let port = section.get("port").unwrap_or("0").to_owned();
    if port == "0" {
        return; // does not exist
    }
    off.port(section, &was, &port);
    let kind = ListenerKind::in_service(&section.name, Transport::Tcp, false);
    for key in ["ssl", "haproxy"] {
        if is_on(section, key) {
            import.note(
                NoteKind::Dropped,
                format!("{was}: {key} = yes: not for this listener"),
            );
        }
    }
    let family = (kind == ListenerKind::Ring).then(|| ring_family(import.root));
    for item in addresses(import.root, &Section::default(), section) {
        let Some((ip, address)) = place(import, &was, &item, &port) else {
            continue;
        };
        if family.is_some_and(|v6| v6 != ip.is_ipv6()) {
            let text =
                format!("{was} on {item}: all directors of the ring are of the other family");
            import.note(NoteKind::Dropped, text);
            continue;
        }
        let mut keys = write::key("address", &address);
        if kind.needs_allow() {
            keys += &format!("allow = {}\n", write::list(&this_machine(ip)));
            let clients = match kind {
                ListenerKind::Admin => "administrators",
                _ => "lookups",
            };
            let text = format!(
                "{was}: {clients} over TCP need a list of networks; it is this machine only \
                 until you change it"
            );
            import.note(NoteKind::Notice, text);
        }
        let was = was.clone();
        found.push(Found { kind, was, keys });
    }
}

/// The networks from which programs of this machine reach a listener at `ip`. Their source is that address itself.
pub(super) fn this_machine(ip: IpAddr) -> String {
    let loopback = "127.0.0.0/8 ::1";
    if ip.is_unspecified() || ip.is_loopback() {
        loopback.to_owned()
    } else {
        format!("{loopback} {ip}")
    }
}

/// Whether a boolean setting of an `inet_listener` is true. Dovecot 2.4 also takes it with the section's prefix.
pub(super) fn is_on(listener: &Section, key: &str) -> bool {
    let value = listener.get(key);
    let value = value.or_else(|| listener.get(&format!("inet_listener_{key}")));
    value.is_some_and(is_yes)
}

/// Where an `inet_listener` of a service listens, as it is written there.
pub(super) fn addresses(root: &Section, service: &Section, listener: &Section) -> Vec<String> {
    // Dovecot 2.3 has `address`. In 2.4 each of the sections can have `listen`.
    let places = [
        (listener, "address"),
        (listener, "listen"),
        (service, "listen"),
        (root, "listen"),
    ];
    let listed = places
        .into_iter()
        .find_map(|(section, key)| section.find(key).filter(|set| !set.value.is_empty()));
    let listed = listed.map_or_else(|| "*, ::".to_owned(), |set| set.value);
    let items = listed.split([' ', ',']).filter(|item| !item.is_empty());
    items.map(str::to_owned).collect()
}

/// One of its addresses, and how it is written here with the port. `None`, with a note, for a name.
pub(super) fn place(
    import: &mut Import<'_>,
    was: &str,
    item: &str,
    port: &str,
) -> Option<(IpAddr, String)> {
    if item == "*" {
        return Some((IpAddr::from([0, 0, 0, 0]), format!("*:{port}")));
    }
    let ip = parse_address(item);
    if ip.is_none() {
        let text = format!("{was}: its address {item} is a name: write an address");
        import.note(NoteKind::Dropped, text);
    }
    ip.map(|ip| match ip {
        IpAddr::V4(v4) => (ip, format!("{v4}:{port}")),
        IpAddr::V6(v6) => (ip, format!("[{v6}]:{port}")),
    })
}

/// True when the ring's directors have IPv6 addresses.
fn ring_family(root: &Section) -> bool {
    let servers = root.get("director_servers").unwrap_or_default();
    servers.split(' ').any(|s| s.matches(':').count() > 1)
}

/// What switches a service of Dovecot off.
#[derive(Default)]
pub(super) struct DisabledService {
    /// Lines of a block for the end of the configuration.
    block: String,
    /// Listeners without a name, which can only be changed where they are written.
    in_place: Vec<String>,
}

impl DisabledService {
    pub(super) fn named(&mut self, was: &str, key: &str) {
        self.block
            .push_str(&format!("\n  {was} {{\n    {key} = 0\n  }}"));
    }

    /// Switches an `inet_listener` off. `was`: how its section begins.
    pub(super) fn port(&mut self, section: &Section, was: &str, port: &str) {
        let Some(set) = section
            .settings
            .get("port")
            .filter(|_| section.name.is_empty())
        else {
            return self.named(was, "port");
        };
        self.in_place.push(format!(
            "{}: an inet_listener without a name has port = {port}: write port = 0 there, in Dovecot's \
             configuration. The same in another place is a second listener",
            set.at
        ));
    }

    /// Dovecot 2.3 crashes in a process that it starts for a service without listeners.
    pub(super) fn keep_no_process(&mut self) {
        self.block.push_str("\n  process_min_avail = 0");
    }

    pub(super) fn is_empty(&self) -> bool {
        self.block.is_empty() && self.in_place.is_empty()
    }

    /// Notes what to write for the service, and why.
    pub(super) fn note(self, import: &mut Import<'_>, service: &str, why: &str) {
        for text in self.in_place {
            import.note(NoteKind::Change, text);
        }
        let text = format!("{why}:\nservice {service} {{{}\n}}", self.block);
        import.note(NoteKind::Change, text);
    }
}
