//! The ports of Dovecot's login services: the listeners that they become, and how Dovecot gives them up.

use homing_mail::Protocol;

use super::conf::{Section, Set};
use super::listeners::{DisabledService, Found, addresses, place};
use super::{Import, NoteKind, write};
use crate::ListenerKind;

/// Whether login processes run with a configuration.
pub(super) fn has_logins(root: &Section) -> bool {
    let is_login = |service: &Section| {
        let mut all = Protocol::ALL.into_iter();
        all.any(|it| runs(service, it.process_name()))
    };
    root.find("protocols").is_some() || root.of_kind("service").any(is_login)
}

/// The listeners of all protocols that Dovecot serves, those too that exist without being written.
pub(super) fn import(import: &mut Import<'_>) -> Vec<Found> {
    let served = import.root.find("protocols").map(|set| set.value);
    let served = served.unwrap_or_else(|| "imap pop3".to_owned());
    let mut found = Vec::new();
    for protocol in Protocol::ALL {
        if served.split([' ', ',']).any(|it| it == protocol.service()) {
            found.extend(of_protocol(import, protocol.service(), protocol));
        }
    }
    if !found.is_empty() {
        import.note(NoteKind::Notice, BACKEND_TLS);
    }
    found
}

const BACKEND_TLS: &str = "Homing uses STARTTLS with each backend that offers it, and Dovecot's proxy only if the passdb \
                           says so. With TLS a backend's default limits allow 100 sessions. First set service_count = 0 \
                           for the login services of the backends (2.4: restart_request_count = unlimited): see \
                           docs/guides/backends.md";

/// Whether a service runs such processes.
pub(super) fn runs(service: &Section, process: &str) -> bool {
    let program = service.peek("executable").unwrap_or_default().split(' ');
    let program = program.map(|path| path.rsplit('/').next()).next();
    service.name == process || program.flatten() == Some(process)
}

fn of_protocol(import: &mut Import<'_>, theirs: &str, protocol: Protocol) -> Vec<Found> {
    let process = protocol.process_name();
    let built_in = Section {
        name: process.to_owned(),
        ..Section::default()
    };
    let services = import.root.of_kind("service");
    let mut services: Vec<_> = services.filter(|it| runs(it, process)).collect();
    if !services.iter().any(|it| it.name == process) {
        services.insert(0, &built_in);
    }
    let mut found = Vec::new();
    for service in services {
        let mut off = DisabledService::default();
        for section in inet_listeners(import, service, theirs, protocol) {
            listener(import, service, &section, protocol, &mut off, &mut found);
        }
        if !off.is_empty() {
            let why = format!(
                "Homing listens for {} from now on, so Dovecot must give up these ports",
                protocol.name()
            );
            off.keep_no_process();
            off.note(import, &service.name, &why);
        }
    }
    usual(protocol, found)
}

/// The listeners of a service. Its own one has two that are built in: for the protocol's port, and for that with TLS.
fn inet_listeners(
    import: &Import<'_>,
    service: &Section,
    theirs: &str,
    protocol: Protocol,
) -> Vec<Section> {
    let mut all: Vec<_> = service.of_kind("inet_listener").cloned().collect();
    if service.name != protocol.process_name() {
        return all;
    }
    // 2.3 has no listener `submissions`.
    let tls_port = protocol
        .tls_port()
        .filter(|_| theirs != "submission" || import.is_of_24());
    let built_in = [
        Some((theirs.to_owned(), protocol.port(), "no")),
        tls_port.map(|port| (format!("{theirs}s"), port, "yes")),
    ];
    for (n, (name, port, ssl)) in built_in.into_iter().flatten().enumerate() {
        let known = all
            .iter()
            .position(|it| it.name.eq_ignore_ascii_case(&name));
        let n = known.unwrap_or_else(|| {
            let n = n.min(all.len());
            let section = Section {
                name,
                ..Section::default()
            };
            all.insert(n, section);
            n
        });
        for (key, value) in [("port", port.to_string()), ("ssl", ssl.to_owned())] {
            let settings = &mut all[n].settings;
            settings
                .entry(key.to_owned())
                .or_insert(Set::new(value, String::new()));
        }
    }
    all
}

fn listener(
    import: &mut Import<'_>,
    service: &Section,
    section: &Section,
    protocol: Protocol,
    off: &mut DisabledService,
    found: &mut Vec<Found>,
) {
    let root = import.root;
    let is_yes = |key: &str| section.get(key) == Some("yes");
    let (port, tls) = (section.get("port").unwrap_or("0"), is_yes("ssl"));
    if port == "0" || tls && root.get("ssl") == Some("no") {
        return; // does not exist
    }
    let name = format!("inet_listener {}", section.name);
    let name = name.trim_end();
    let was = format!("{name} of {}", service.name);
    let tls_port = protocol.tls_port();
    let is_usual = tls == (tls_port.is_some() && port.parse().ok() == tls_port);
    let ssl = (!is_usual).then_some(tls);
    let (haproxy, known) = (is_yes("haproxy"), found.len());
    for item in addresses(root, section) {
        if let Some((_, address)) = place(import, &was, item, port) {
            found.push(Found {
                kind: ListenerKind::Mail(protocol),
                was: was.clone(),
                keys: write::mail_keys(Some(&address), haproxy, ssl),
            });
        }
    }
    if found.len() == known {
        return; // only names of hosts, which have a note
    }
    off.port(section, name, port);
    if haproxy {
        import.note(NoteKind::Notice, HAPROXY);
    }
}

const HAPROXY: &str = "haproxy = yes: Dovecot counts every connection with a PROXY header as secured, and accepts \
                       passwords there without TLS. So does haproxy_secured = true. Take it out if the load balancer \
                       says who has TLS (send-proxy-v2-ssl of HAProxy), or passes TLS on. Clients from other networks \
                       than haproxy_trusted_networks are served without a header; Dovecot refuses them";

/// A protocol's usual ports on all addresses are one listener without an address.
fn usual(protocol: Protocol, mut found: Vec<Found>) -> Vec<Found> {
    let ports = [Some(protocol.port()), protocol.tls_port()];
    let places = ports.into_iter().flatten();
    let places: Vec<_> = places
        .flat_map(|port| [format!("*:{port}"), format!("[::]:{port}")])
        .collect();
    for haproxy in [false, true] {
        let keys = |address: Option<&String>| write::mail_keys(address, haproxy, None);
        let usual: Vec<_> = places.iter().map(Some).map(keys).collect();
        if usual
            .iter()
            .all(|keys| found.iter().any(|it| it.keys == *keys))
        {
            found.retain(|it| !usual.contains(&it.keys));
            let one = Found {
                kind: ListenerKind::Mail(protocol),
                was: format!("service {}", protocol.process_name()),
                keys: keys(None),
            };
            found.insert(0, one);
        }
    }
    found
}
