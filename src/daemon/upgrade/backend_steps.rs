//! From a survey of backends and relays to the steps by which all of them get passwords.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use homing_proxy::{PortTrust, Server, SurveyedPort};
use homing_settings::Config;
use homing_wire::identity::BackendId;
use homing_wire::name_text::with_prefix;

use super::known_backends::NotLocated;

/// What some backends or relays need. Each list has servers as the settings write them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackendStep {
    /// Their certificates are self-signed.
    Pin {
        /// The servers.
        servers: BTreeSet<String>,
    },
    /// Their certificates come from a CA that is not trusted.
    AddAuthority {
        /// The servers.
        servers: BTreeSet<String>,
        /// The CA's distinguished name.
        issuer: String,
        /// The file or directory of CAs that the settings name. `None`: the system's CAs apply.
        place: Option<PathBuf>,
    },
    /// Their certificates lack the expected names, and have this one in common.
    SetName {
        /// The servers.
        servers: BTreeSet<String>,
        /// The value for `mail_backend_tls_name`.
        name: String,
        /// The `[[tag]]` table that gets the line.
        tag: Option<String>,
    },
    /// Some ports of backends or relays offer no TLS.
    AllowClearText {
        /// Each as `SERVER:PORT`.
        ports: Vec<String>,
        /// The whole new value of `mail_backends_without_tls`.
        list: String,
        /// The `[[tag]]` table that gets the line.
        tag: Option<String>,
    },
    /// No line helps with the TLS of this port.
    Repair {
        /// The port, as `SERVER:PORT`.
        port: String,
        /// The cause, with its remedy.
        why: String,
    },
    /// No port of this server responds, so nothing is known of its certificate.
    Start {
        /// The server.
        server: BackendId,
        /// The failure at its first port.
        why: String,
    },
    /// A name of backends is not found, so nothing is known of them.
    Locate(NotLocated),
}

impl fmt::Display for BackendStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = |servers: &BTreeSet<String>| Vec::from_iter(servers.iter().cloned()).join(" ");
        let table = |tag: &Option<String>| match tag {
            Some(tag) => format!("in [[tag]] {tag}"),
            None => "above the first table".to_owned(),
        };
        match self {
            BackendStep::Pin { servers } => write!(
                f,
                "{}: the certificate is self-signed, and its key is not pinned\n  \
                 compare the fingerprints, and pin them: homing backend trust",
                joined(servers)
            ),
            BackendStep::AddAuthority {
                servers,
                issuer,
                place,
            } => {
                let servers = joined(servers);
                write!(
                    f,
                    "{servers}: the certificate comes from the unknown CA {issuer}\n  "
                )?;
                match place {
                    Some(place) => write!(f, "add that CA to {}", place.display()),
                    // Releases that know no pins would verify all backends by a named CA.
                    None => f.write_str(
                        "add that CA to the system's CAs in /etc/ssl/certs, on Debian by update-ca-certificates. \
                         Or name it in ssl_client_ca_file, if all backends have TLS and a certificate from it",
                    ),
                }
            }
            BackendStep::SetName { servers, name, tag } => write!(
                f,
                "{}: the certificate is for another name\n  set {}: mail_backend_tls_name = \"{name}\"",
                joined(servers),
                table(tag)
            ),
            BackendStep::AllowClearText { ports, list, tag } => write!(
                f,
                "{}: there is no TLS\n  give the server a certificate. Or send it passwords and mail in clear text, \
                 and accept any certificate of it:\n  set {}: mail_backends_without_tls = \"{list}\"",
                ports.join(" "),
                table(tag)
            ),
            BackendStep::Repair { port, why } => write!(f, "{port}: {why}"),
            BackendStep::Start { server, why } => write!(
                f,
                "{server}: its certificate is unknown: {why}\n  start the server, or take it out of service: \
                 homing backend disable {server}"
            ),
            BackendStep::Locate(error) => write!(f, "{error}\n  repair DNS, or remove the name"),
        }
    }
}

/// A server as the settings and the file of pins write it.
pub fn written(server: &Server) -> String {
    let name = server.id.dns_name(server.host_name.as_deref());
    name.map_or_else(|| server.id.wire_text(), |name| with_prefix(&name))
}

fn written_port(port: &SurveyedPort) -> String {
    let server = written(&port.server);
    if port.server.id.is_named() || port.server.address.is_ipv4() {
        format!("{server}:{}", port.port)
    } else {
        format!("[{server}]:{}", port.port)
    }
}

fn repair(port: &SurveyedPort, why: &str) -> BackendStep {
    let (port, why) = (written_port(port), why.to_owned());
    BackendStep::Repair { port, why }
}

/// The steps for all ports of a survey that would get no password.
pub fn backend_steps(config: &Config, ports: &[SurveyedPort]) -> Vec<BackendStep> {
    let mut by_tag: BTreeMap<Option<&str>, Vec<&SurveyedPort>> = BTreeMap::new();
    let mut by_server: BTreeMap<BackendId, Vec<&SurveyedPort>> = BTreeMap::new();
    for port in ports {
        by_tag
            .entry(port.server.tag.as_deref())
            .or_default()
            .push(port);
        by_server.entry(port.server.id).or_default().push(port);
    }
    let mut steps = Vec::from_iter(pins(ports));
    for (tag, ports) in by_tag {
        let config = config.of_tag(tag.unwrap_or_default());
        steps.extend(authorities(&config, &ports));
        steps.extend(names(tag, &ports));
        steps.extend(clear_text(&config, tag, &ports));
    }
    steps.extend(ports.iter().filter_map(beyond_settings));
    steps.extend(by_server.values().filter_map(|ports| start(ports)));
    steps
}

/// The step for a failure that no pin, CA or name mends.
fn beyond_settings(port: &SurveyedPort) -> Option<BackendStep> {
    match &port.trust {
        PortTrust::BrokenTls(why) => Some(repair(port, why)),
        PortTrust::Rejected(why) if !needs_first_pin(port) => Some(repair(port, why)),
        PortTrust::UnknownIssuer(why) | PortTrust::WrongName(why) if port.identity.is_none() => {
            Some(repair(port, why))
        }
        _ => None,
    }
}

/// The CA of a port's certificate. `None`: it is self-signed, or there is none.
fn issuer(port: &SurveyedPort) -> Option<&str> {
    port.identity.as_ref()?.issuer.as_deref()
}

/// Another key at a server that has a pin may be another server's.
fn needs_first_pin(port: &SurveyedPort) -> bool {
    port.lacks_pin() && issuer(port).is_none() && !port.has_pin
}

fn pins(ports: &[SurveyedPort]) -> Option<BackendStep> {
    let self_signed = ports.iter().filter(|port| needs_first_pin(port));
    let servers = BTreeSet::from_iter(self_signed.map(|port| written(&port.server)));
    (!servers.is_empty()).then_some(BackendStep::Pin { servers })
}

fn authorities(config: &Config, ports: &[&SurveyedPort]) -> Vec<BackendStep> {
    let mut by_issuer: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for port in ports {
        if let (PortTrust::UnknownIssuer(_), Some(issuer)) = (&port.trust, issuer(port)) {
            by_issuer
                .entry(issuer)
                .or_default()
                .insert(written(&port.server));
        }
    }
    let place = config
        .ssl_client_ca_file
        .as_ref()
        .or(config.ssl_client_ca_dir.as_ref());
    let step = |(issuer, servers): (&str, _)| BackendStep::AddAuthority {
        servers,
        issuer: issuer.to_owned(),
        place: place.cloned(),
    };
    by_issuer.into_iter().map(step).collect()
}

/// Names one host name that all certificates from CAs have, or else each port whose certificate lacks its own.
fn names(tag: Option<&str>, ports: &[&SurveyedPort]) -> Vec<BackendStep> {
    let from_cas = ports
        .iter()
        .filter(|port| issuer(port).is_some() && !port.is_key_pinned);
    let from_cas =
        Vec::from_iter(from_cas.filter_map(|port| Some((*port, port.identity.as_ref()?))));
    let misnamed = from_cas.iter().filter(|(port, identity)| {
        port.trust != PortTrust::Accepted && !identity.is_valid_for(&port.expected_name)
    });
    let settable = || from_cas.iter().filter(|(port, _)| !port.has_fixed_name);
    let candidates = settable().take(1).flat_map(|(_, identity)| &identity.names);
    let common = candidates
        .map(|name| name.replace('*', "backend"))
        .find(|name| settable().all(|(_, identity)| identity.is_valid_for(name)));
    let (mut steps, mut servers) = (Vec::new(), BTreeSet::new());
    for (port, _) in misnamed {
        if common.is_some() && !port.has_fixed_name {
            servers.insert(written(&port.server));
        } else {
            let name = &port.expected_name;
            let why = format!(
                "the certificate is not valid for {name}\n  add that to its subjectAltName, or list the server by a \
                 host name that the certificate has"
            );
            steps.push(repair(port, &why));
        }
    }
    if let Some(name) = common.filter(|_| !servers.is_empty()) {
        let tag = tag.map(str::to_owned);
        steps.push(BackendStep::SetName { servers, name, tag });
    }
    steps
}

/// The line has whole servers, since the last release knows no ports in that list.
fn clear_text(config: &Config, tag: Option<&str>, ports: &[&SurveyedPort]) -> Option<BackendStep> {
    let plain = Vec::from_iter(ports.iter().filter(|port| port.trust == PortTrust::NoTls));
    let servers = BTreeSet::from_iter(plain.iter().map(|port| written(&port.server)));
    let list = format!(
        "{} {}",
        config.mail_backends_without_tls,
        Vec::from_iter(servers).join(" ")
    );
    (!plain.is_empty()).then(|| BackendStep::AllowClearText {
        ports: plain.iter().map(|port| written_port(port)).collect(),
        list: list.trim_start().to_owned(),
        tag: tag.map(str::to_owned),
    })
}

/// A closed port beside one that responds is no step: its clients fail with any release.
fn start(ports: &[&SurveyedPort]) -> Option<BackendStep> {
    let causes = ports.iter().map(|port| match &port.trust {
        PortTrust::Unreachable(why) => Some(why),
        _ => None,
    });
    let causes: Vec<&String> = causes.collect::<Option<_>>()?;
    Some(BackendStep::Start {
        server: ports.first()?.server.id,
        why: (*causes.first()?).clone(),
    })
}
