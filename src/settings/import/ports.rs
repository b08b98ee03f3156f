//! The ports of Dovecot's login services: the listeners that they become, and how Dovecot gives them up.

use homing_mail::Protocol;

use super::conf::{Section, Set};
use super::listeners::{DisabledService, Found, addresses, is_on, place, this_machine};
use super::login::{self, Access};
use super::{Import, NoteKind, cleartext, write};
use crate::{Haproxy, ListenerKind, key};

/// Whether login processes run with a configuration.
pub(super) fn has_logins(root: &Section) -> bool {
    let is_login = |service: &Section| {
        let mut all = Protocol::ALL.into_iter();
        all.any(|it| runs(service, it.process_name()))
    };
    root.find("protocols").is_some() || root.of_kind("service").any(is_login)
}

/// The listeners of all protocols that Dovecot serves, those too that exist without being written.
pub(super) fn import(import: &mut Import<'_>, access: &Access) -> Vec<Found> {
    let served = import.root.find("protocols").map(|set| set.value);
    let by_default = if import.is_of_24() { "" } else { "imap pop3" };
    let served = served.unwrap_or_else(|| by_default.to_owned());
    let mut found = Vec::new();
    for protocol in Protocol::ALL {
        if served.split([' ', ',']).any(|it| it == protocol.service()) {
            found.extend(of_protocol(import, protocol.service(), protocol, access));
        }
    }
    if !found.is_empty() {
        import.note(NoteKind::Notice, BACKEND_TLS);
    }
    found
}

const BACKEND_TLS: &str = "Homing needs TLS and a trusted certificate at each backend: run homing backend trust. \
                           Dovecot's proxy uses TLS only if the passdb says so. With TLS a backend's default limits \
                           allow 100 sessions. First set service_count = 0 for the login services of the backends \
                           (2.4: restart_request_count = unlimited): see docs/guides/backends.md";

/// Whether a service runs such processes.
pub(super) fn runs(service: &Section, process: &str) -> bool {
    let program = service.peek("executable").unwrap_or_default().split(' ');
    let program = program.map(|path| path.rsplit('/').next()).next();
    service.name == process || program.flatten() == Some(process)
}

fn of_protocol(
    import: &mut Import<'_>,
    theirs: &str,
    protocol: Protocol,
    access: &Access,
) -> Vec<Found> {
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
            found.extend(listener(
                import, service, &section, protocol, access, &mut off,
            ));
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
            // Dovecot 2.4 also takes the setting with the section's prefix.
            let prefixed = settings.get(&format!("inet_listener_{key}")).cloned();
            settings
                .entry(key.to_owned())
                .or_insert(prefixed.unwrap_or(Set::new(value, String::new())));
        }
    }
    all
}

/// The listeners that one `inet_listener` becomes.
fn listener(
    import: &mut Import<'_>,
    service: &Section,
    section: &Section,
    protocol: Protocol,
    access: &Access,
    off: &mut DisabledService,
) -> Vec<Found> {
    let root = import.root;
    let (port, tls) = (section.get("port").unwrap_or("0"), is_on(section, "ssl"));
    if port == "0" || tls && root.get("ssl") == Some("no") {
        return Vec::new(); // does not exist
    }
    let name = format!("inet_listener {}", section.name);
    let name = name.trim_end();
    let was = format!("{name} of {}", service.name);
    let haproxy = if !is_on(section, "haproxy") {
        Haproxy::No
    } else if cleartext::is_accepted_from_balancers(import) {
        Haproxy::Secured
    } else {
        Haproxy::Named
    };
    let balancers = root.inspect(key::haproxy_trusted_networks.name);
    let balancers = login::networks(&balancers.unwrap_or_default().value);
    if haproxy != Haproxy::No && balancers.is_empty() {
        let text = format!("{was}: {NO_BALANCERS}");
        import.note(NoteKind::Dropped, text);
        return Vec::new();
    }
    let is_internal = haproxy == Haproxy::No && cleartext::keeps_others_out(root);
    let tls_port = protocol.tls_port();
    let is_usual = tls == (tls_port.is_some() && port.parse().ok() == tls_port);
    let mut found = Vec::new();
    for item in addresses(root, service, section) {
        let Some((ip, address)) = place(import, &was, &item, port) else {
            continue;
        };
        let internal = format!("{} {}", this_machine(ip), access.plain_networks);
        let keys = write::PortKeys {
            haproxy,
            ssl: (!is_usual).then_some(tls),
            allow: match haproxy {
                Haproxy::Named | Haproxy::Secured => &balancers,
                Haproxy::No if is_internal => &internal,
                Haproxy::No => "",
            },
            needs_certificate: access.needs_certificate,
        };
        found.push(Found {
            kind: ListenerKind::Mail(protocol),
            was: was.clone(),
            keys: keys.at(&address),
        });
    }
    if found.is_empty() {
        return found; // only names of hosts, which have a note
    }
    off.port(section, name, port);
    match haproxy {
        Haproxy::Secured => import.note(NoteKind::Notice, format!("{BALANCERS}. {SECURED}")),
        Haproxy::Named => import.note(NoteKind::Notice, format!("{BALANCERS}. {NOT_SECURED}")),
        Haproxy::No if is_internal => import.note(NoteKind::Notice, INTERNAL),
        Haproxy::No => {}
    }
    if let Some(set) = cleartext::exposed_mechanisms(root).filter(|_| !tls) {
        import.refuse(&set, "auth_mechanisms", EXPOSED_MECHANISMS);
    }
    found
}

const BALANCERS: &str = "haproxy = yes: Dovecot accepts only haproxy_trusted_networks there, so allow has the same networks";
const SECURED: &str = "Dovecot accepts passwords without TLS from them, and so does haproxy_secured = true. Take it out if \
                       the load balancer says who has TLS (send-proxy-v2-ssl of HAProxy), or passes TLS on";
const NOT_SECURED: &str =
    "As in Dovecot, a load balancer that ends TLS must say so (send-proxy-v2-ssl of HAProxy)";
const NO_BALANCERS: &str = "haproxy = yes without a global haproxy_trusted_networks: Homing would accept everybody there, \
                            so it stays with Dovecot";
const INTERNAL: &str = "Dovecot has no TLS, and accepts passwords only from this machine and the networks in \
                        login_plain_networks. So allow has these. Take it out to serve everybody by STARTTLS";
const EXPOSED_MECHANISMS: &str = "Homing offers mechanisms that send no password, such as CRAM-MD5 and SCRAM, without TLS \
                                  too, and ssl = required forbids that. Take them out of Dovecot's auth, or keep only \
                                  the ports with implicit TLS";

/// A protocol's usual ports on all addresses are one listener without an address, if their other keys are the same.
fn usual(protocol: Protocol, mut found: Vec<Found>) -> Vec<Found> {
    let ports = [Some(protocol.port()), protocol.tls_port()];
    let places = ports.into_iter().flatten();
    let places = places.flat_map(|port| [format!("*:{port}"), format!("[::]:{port}")]);
    let places = Vec::from_iter(places.map(|address| write::key("address", &address)));
    let shared = found
        .iter()
        .find_map(|one| one.keys.strip_prefix(&places[0]));
    let Some(shared) = shared.map(str::to_owned) else {
        return found;
    };
    let usual = Vec::from_iter(places.iter().map(|place| format!("{place}{shared}")));
    if usual
        .iter()
        .all(|keys| found.iter().any(|one| one.keys == *keys))
    {
        found.retain(|one| !usual.contains(&one.keys));
        let one = Found {
            kind: ListenerKind::Mail(protocol),
            was: format!("service {}", protocol.process_name()),
            keys: shared,
        };
        found.insert(0, one);
    }
    found
}
