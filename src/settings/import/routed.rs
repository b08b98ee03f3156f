//! Dovecot's services lmtp, doveadm and quota-status: the listeners that they become, and how Dovecot gives them up.

use homing_mail::routed::RoutedProtocol;

use super::conf::Section;
use super::listeners::{
    DisabledService, Found, addresses, is_on, parse_mode, place, socket_keys, this_machine,
};
use super::{Import, NoteKind, login, ports, restrictions, write};
use crate::listening::listener::DEFAULT_MODE;
use crate::{Haproxy, ListenerKind};

/// Where the operator is asked to put a password that stands in Dovecot's configuration itself.
const PASSWORD_FILE: &str = "/etc/homing/doveadm-password";
/// Dovecot has this socket of lmtp without its being written.
const BUILT_IN: (&str, u32) = ("lmtp", 0o666);

/// The listeners of all three, with the settings that they need.
pub(super) fn import(import: &mut Import<'_>) -> Vec<Found> {
    let mut all = Vec::new();
    for protocol in RoutedProtocol::ALL {
        let mut found = Vec::new();
        let mut port = None;
        for service in services(import.root, protocol) {
            let mut off = DisabledService::default();
            for section in service.of_kind("inet_listener") {
                let listeners = on_tcp(import, &service, section, protocol, &mut off);
                let own = section.get("port").filter(|_| !listeners.is_empty());
                port = port.or(own.and_then(|it| it.parse::<u16>().ok()));
                found.extend(listeners);
            }
            found.extend(on_paths(import, &service, protocol, &mut off));
            if !off.is_empty() {
                let name = protocol.name();
                let why = format!(
                    "Homing listens for {name} from now on, so Dovecot must give up these listeners"
                );
                off.note(import, &service.name, &why);
            }
        }
        match protocol {
            _ if found.is_empty() => {}
            RoutedProtocol::Lmtp => lmtp_settings(import, port),
            RoutedProtocol::Doveadm => doveadm_settings(import),
            RoutedProtocol::QuotaStatus => quota_settings(import, port),
        }
        all.extend(found);
    }
    all
}

/// The services that run a protocol's program.
fn services(root: &Section, protocol: RoutedProtocol) -> Vec<Section> {
    let runs = |service: &&Section| {
        ports::runs(service, protocol.name())
            || protocol == RoutedProtocol::Doveadm && ports::runs(service, "doveadm-server")
    };
    let mut services: Vec<_> = root.of_kind("service").filter(runs).cloned().collect();
    if protocol != RoutedProtocol::Lmtp {
        return services;
    }
    if root.service("lmtp").is_none() {
        services.push(Section {
            name: "lmtp".to_owned(),
            ..Section::default()
        });
    }
    // Dovecot's default has lmtp in 2.3 only. There it is a proxy only if the configuration says so.
    let is_served = root.find("protocols").map_or_else(
        || is_lmtp_proxy(root),
        |set| set.value.split([' ', ',']).any(|it| it == "lmtp"),
    );
    services.retain(|_| is_served);
    services
}

fn is_lmtp_proxy(root: &Section) -> bool {
    let own = root.of_kind("protocol").filter(|it| it.name == "lmtp");
    let mut sections = own.chain([root]);
    let set = sections.find_map(|it| it.find("lmtp_proxy"));
    set.is_some_and(|set| set.value == "yes")
}

fn on_tcp(
    import: &mut Import<'_>,
    service: &Section,
    section: &Section,
    protocol: RoutedProtocol,
    off: &mut DisabledService,
) -> Vec<Found> {
    let port = section.get("port").unwrap_or("0");
    if port == "0" {
        return Vec::new(); // does not exist
    }
    let name = format!("inet_listener {}", section.name);
    let name = name.trim_end();
    let was = format!("{name} of {}", service.name);
    if section.get("type").unwrap_or(&section.name) == "http" {
        let text = format!("{was}: Homing does not proxy doveadm's HTTP API");
        import.note(NoteKind::Dropped, text);
        return Vec::new();
    }
    let trusted = import.root.find("login_trusted_networks");
    let trusted = trusted.map(|set| login::networks(&set.value));
    let trusted = trusted.unwrap_or_default();
    if is_on(section, "haproxy") {
        let text = format!(
            "{was}: haproxy = yes: Homing reads no PROXY header there, so it stays with Dovecot"
        );
        import.note(NoteKind::Dropped, text);
        return Vec::new();
    }
    let mut found = Vec::new();
    for item in addresses(import.root, service, section) {
        if let Some((ip, address)) = place(import, &was, &item, port) {
            let keys = write::PortKeys {
                haproxy: Haproxy::No,
                ssl: is_on(section, "ssl").then_some(true),
                allow: &format!("{} {trusted}", this_machine(ip)),
                needs_certificate: false,
            };
            found.push(Found {
                kind: ListenerKind::Routed(protocol),
                was: was.clone(),
                keys: keys.at(&address),
            });
        }
    }
    if !found.is_empty() {
        off.port(section, name, port);
        let text = format!(
            "{was}: Dovecot accepts every client there, Homing only those of allow. That is this machine and \
             login_trusted_networks: write the networks of the real clients there"
        );
        import.note(NoteKind::Notice, text);
    }
    found
}

/// doveadm's sockets stay with Dovecot: its own commands on this machine use them.
fn on_paths(
    import: &mut Import<'_>,
    service: &Section,
    protocol: RoutedProtocol,
    off: &mut DisabledService,
) -> Vec<Found> {
    if protocol == RoutedProtocol::Doveadm {
        return Vec::new();
    }
    let is_built_in = |section: &Section| service.name == "lmtp" && section.name == BUILT_IN.0;
    let mut sections: Vec<_> = service.of_kind("unix_listener").cloned().collect();
    if service.name == "lmtp" && !sections.iter().any(is_built_in) {
        sections.push(Section {
            name: BUILT_IN.0.to_owned(),
            ..Section::default()
        });
    }
    let mut found = Vec::new();
    for section in &sections {
        let mode = match section.get("mode") {
            Some(text) => parse_mode(text),
            // Debian's files have it on every machine.
            None if is_built_in(section) && !is_lmtp_proxy(import.root) => continue,
            None if is_built_in(section) => Some(BUILT_IN.1),
            None => Some(DEFAULT_MODE),
        };
        let name = format!("unix_listener {}", section.name);
        let was = format!("{name} of {}", service.name);
        match mode {
            Some(0) => {} // does not exist
            Some(mode @ ..=0o777) => {
                off.named(&name, "mode");
                let path = std::path::Path::new(&import.base_dir).join(&section.name);
                found.push(Found {
                    kind: ListenerKind::Routed(protocol),
                    was,
                    keys: socket_keys(section, &path.display().to_string(), mode),
                });
            }
            _ => import.note(
                NoteKind::Dropped,
                format!("{was}: its mode is not understood"),
            ),
        }
    }
    found
}

/// Dovecot's proxy goes to the port that its client has used, unless the passdb names one.
fn lmtp_settings(import: &mut Import<'_>, port: Option<u16>) {
    if let Some(port) = port.filter(|it| *it != 24) {
        import
            .settings
            .push(("lmtp_backend_port", port.to_string()));
    }
    if !is_lmtp_proxy(import.root) {
        let text = "lmtp_proxy is not yes, so Dovecot stores mail on this machine. Homing passes all mail to \
                    director_mail_servers";
        import.note(NoteKind::Notice, text);
    }
}

/// A listener at a path has no port to go by. Without any port the loader's complaint becomes a note.
fn quota_settings(import: &mut Import<'_>, port: Option<u16>) {
    if let Some(port) = port {
        import
            .settings
            .push(("quota_status_backend_port", port.to_string()));
    }
    let text = "quota-status: each backend must run this service at quota_status_backend_port";
    import.note(NoteKind::Notice, text);
}

/// The password itself is never copied: the result is printed, and is readable by all.
fn doveadm_settings(import: &mut Import<'_>) {
    restrictions::of_doveadm(import);
    let set = import.root.find("doveadm_port");
    if let Some(Ok(port @ 1..)) = set.map(|set| set.value.parse::<u16>()) {
        import
            .settings
            .push(("doveadm_backend_port", port.to_string()));
    }
    let set = import.root.find("doveadm_password");
    let file = set.and_then(|set| Some(format!("/{}", set.value.strip_prefix("</")?)));
    if file.is_none() {
        let text = format!(
            "doveadm_password: write it into {PASSWORD_FILE}, readable only by root and Homing's user. Clients and \
             backends must have the same one"
        );
        import.note(NoteKind::Notice, text);
    }
    let file = write::string(file.as_deref().unwrap_or(PASSWORD_FILE));
    import.settings.push(("doveadm_password_file", file));
}
