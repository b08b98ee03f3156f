//! Asks the backends which protocols they serve, and which keys they have. No password is sent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::proxy_files::{listener, quoted};
use crate::operator::display::output::safe;
use crate::operator::failure::Failure;
use homing_daemon::upgrade::backend_steps::{BackendStep, backend_steps, written};
use homing_daemon::upgrade::known_backends::{known_backends, locate_all};
use homing_mail::Protocol;
use homing_proxy::{PortTrust, Server, SurveyedPort, survey};
use homing_settings::network::SystemNetwork;
use homing_settings::{Config, Sockets, parse};
use homing_tls::pin::KeyPin;

/// What the backends have shown.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// The backends that have an address, also those that do not respond.
    pub servers: Vec<Server>,
    /// What all backends serve that respond.
    pub protocols: Vec<Protocol>,
    /// What only some of them serve, each with those that lack it.
    pub partial: Vec<(Protocol, Vec<String>)>,
    /// The self-signed keys, each with its backend as the file of pins writes it.
    pub pins: BTreeSet<(String, KeyPin)>,
    /// The name in the backends' certificates, if these come from a trusted CA and lack the backends' own names.
    pub tls_name: Option<String>,
    /// Why a backend would get no login, with the remedy.
    pub obstacles: Vec<String>,
}

/// `backends`: the value of that setting. `file`: where the configuration will be. Blocks for some seconds.
///
/// # Errors
/// The list is wrong, or no protocol is served by all backends that respond.
pub(super) fn discover(backends: &str, file: &Path) -> Result<Found, Failure> {
    // A survey leaves out ports that need no TLS, as those of this machine.
    let asking = settings(
        backends,
        "mail_backend_tls = \"starttls\"",
        &Protocol::ALL,
        file,
    )?;
    let (known, mut missing) = known_backends(&asking);
    let mut found = Found {
        servers: locate_all(&known, &mut missing),
        obstacles: missing.iter().map(ToString::to_string).collect(),
        ..Found::default()
    };
    let ports = survey(&asking, &found.servers).map_err(Failure::temporary)?;
    let responding = found.take_protocols(&ports);
    if found.protocols.is_empty() {
        let lacking = found.partial.iter().map(lacks);
        let causes = Vec::from_iter(found.obstacles.iter().cloned().chain(lacking));
        return Err(Failure::temporary(format!(
            "no protocol is served by all backends, so nothing is written\n{}",
            causes.join("\n")
        )));
    }
    let serving = settings(backends, "", &found.protocols, file)?;
    let ports = survey(&serving, &responding).map_err(Failure::temporary)?;
    found.take_keys(&serving, &ports);
    Ok(found)
}

/// The settings of a proxy for these protocols, which has no saved state.
fn settings(
    backends: &str,
    more: &str,
    protocols: &[Protocol],
    file: &Path,
) -> Result<Config, Failure> {
    // Nothing is opened. With their usual ports a backend on this machine would count as the proxy itself.
    let listeners = (1..).zip(protocols).map(|(port, protocol)| {
        listener(protocol.name()) + &format!("address = \"127.0.0.1:{port}\"\n")
    });
    let text = format!(
        "backends = {}\nstate_path = \"\"\n{more}\n{}",
        quoted(backends),
        String::from_iter(listeners)
    );
    match parse(file, &text, &SystemNetwork, &Sockets::FromSettings) {
        Ok(loaded) => Ok(loaded.settings),
        Err(problems) => {
            let causes = Vec::from_iter(problems.iter().map(|problem| safe(&problem.what)));
            Err(Failure::usage(format!("--backends: {}", causes.join("; "))))
        }
    }
}

fn lacks((protocol, backends): &(Protocol, Vec<String>)) -> String {
    format!(
        "{} does not respond at {}",
        protocol.name(),
        backends.join(" ")
    )
}

impl Found {
    /// Returns the backends that respond by any protocol.
    fn take_protocols(&mut self, ports: &[SurveyedPort]) -> Vec<Server> {
        let serves = |server: &Server, protocol: Protocol| {
            let mut own = ports.iter().filter(|port| port.server.id == server.id);
            own.any(|port| {
                port.protocol == protocol.name() && !matches!(port.trust, PortTrust::Unreachable(_))
            })
        };
        let (responding, silent): (Vec<_>, Vec<_>) = (self.servers.iter().cloned())
            .partition(|server| Protocol::ALL.iter().any(|&it| serves(server, it)));
        for protocol in Protocol::ALL {
            let lacking = responding.iter().filter(|it| !serves(it, protocol));
            let lacking = Vec::from_iter(lacking.map(written));
            if lacking.len() < responding.len() {
                match lacking.is_empty() {
                    true => self.protocols.push(protocol),
                    false => self.partial.push((protocol, lacking)),
                }
            }
        }

        let mut by_cause: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for server in &silent {
            let own = ports.iter().find(|port| port.server.id == server.id);
            if let Some(PortTrust::Unreachable(why)) = own.map(|port| &port.trust) {
                by_cause.entry(why).or_default().push(written(server));
            }
        }
        let numbers = Vec::from_iter(Protocol::ALL.map(|it| it.port().to_string())).join(", ");
        self.obstacles.extend(by_cause.iter().map(|(why, backends)| {
            format!(
                "{}: no response at the ports {numbers}: {why}\n  start Dovecot there, and pin its key at each proxy: \
                 homing backend trust",
                backends.join(" ")
            )
        }));
        responding
    }

    fn take_keys(&mut self, config: &Config, ports: &[SurveyedPort]) {
        let mut others = Vec::new();
        for port in ports {
            let shown = port.identity.as_ref().filter(|_| port.lacks_pin());
            match shown.filter(|identity| identity.issuer.is_none()) {
                Some(identity) => drop(self.pins.insert((written(&port.server), identity.pin))),
                None => others.push(port.clone()),
            }
        }
        for step in backend_steps(config, &others) {
            match step {
                BackendStep::SetName { name, .. } if self.tls_name.is_none() => {
                    self.tls_name = Some(name);
                }
                other => self.obstacles.push(other.to_string()),
            }
        }
    }

    /// What the proxies will serve and trust, for the operator to compare.
    pub fn report(&self) -> String {
        let protocols = Vec::from_iter(self.protocols.iter().map(|it| it.name()));
        let mut lines = vec![format!("The backends serve {}.", protocols.join(", "))];
        let left_out = |partial| format!("{}, so it gets no listener.", lacks(partial));
        lines.extend(self.partial.iter().map(left_out));
        lines.extend(self.tls_name.iter().map(|name| {
            format!("Their certificates for {name} come from a CA that this machine trusts.")
        }));
        if !self.pins.is_empty() {
            lines.push(
                "The proxies will trust these self-signed keys. Compare them as docs/guides/backend-tls.md says:"
                    .to_owned(),
            );
        }
        lines.extend((self.pins.iter()).map(|(backend, pin)| format!("  {backend} {pin}")));
        lines.iter().map(|line| safe(line) + "\n").collect()
    }
}
