//! `homing backend trust`: shows the keys of backends, and pins them. It needs no running proxy.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use clap::Args;

use crate::ConfigArgs;
use crate::operator::Done;
use crate::operator::connection::source::load;
use crate::operator::failure::{Code, Failure, Outcome};
use homing_daemon::upgrade::backend_steps::{backend_steps, written};
use homing_daemon::upgrade::known_backends::{KnownBackend, known_backends, locate_all};
use homing_os::files::{self, Leftover};
use homing_proxy::{PortTrust, Server, SurveyError, SurveyedPort, survey};
use homing_settings::network::{Network, SystemNetwork};
use homing_settings::{Config, address_range, describe_problems};
use homing_tls::inspection::ServerIdentity;
use homing_tls::pin::KeyPin;
use homing_wire::identity::BackendId;
use homing_wire::name_text::prefixed_name;
use homing_wire::words::counted;

pub(crate) const HEADING: &str = "# The keys that `homing backend trust` has pinned. Delete a line to end the trust in its key.\n";
/// Homing's user must read the file, which holds no secret.
const MODE: u32 = 0o644;
/// Most names of a certificate that are shown. A hoster's may have a hundred.
const MAX_NAMES: usize = 3;

#[derive(Args, Debug)]
pub(crate) struct TrustArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// The tag that a new backend will get, if that has ports or CAs of its own.
    #[arg(short, long, requires = "hosts")]
    tag: Option<String>,
    /// Pin without a question the self-signed keys of backends that have no pin yet.
    #[arg(long, conflicts_with = "fingerprint")]
    yes: bool,
    /// Pin this key wherever it is shown: also a changed one, and one in a certificate from a CA.
    #[arg(long, value_name = "sha256:HEX")]
    fingerprint: Option<KeyPin>,
    /// Address, range, name:HOST, or a host name [default: all backends and relays].
    #[arg(value_name = "HOST")]
    hosts: Vec<String>,
}

/// One key of one server, with the ports that show it.
struct ShownKey<'a> {
    identity: &'a ServerIdentity,
    ports: Vec<&'a SurveyedPort>,
}

impl ShownKey<'_> {
    fn lacks_pin(&self) -> bool {
        self.ports.iter().any(|port| port.lacks_pin())
    }

    /// Whether the server has pins, and none for this key: another server may have its address.
    fn has_changed(&self) -> bool {
        self.lacks_pin() && self.ports.iter().any(|port| port.has_pin)
    }

    fn print(&self, server: &str) {
        let state = if self.has_changed() {
            "NOT THE PINNED KEY"
        } else if self.ports.iter().any(|port| port.is_key_pinned) {
            "pinned"
        } else if self
            .ports
            .iter()
            .all(|port| port.trust == PortTrust::Accepted)
        {
            "trusted"
        } else {
            "not trusted"
        };
        let protocols = Vec::from_iter(self.ports.iter().map(|port| port.protocol)).join(" ");
        let ServerIdentity {
            pin, issuer, names, ..
        } = self.identity;
        let origin = issuer
            .as_ref()
            .map_or("self-signed".to_owned(), |issuer| format!("from {issuer}"));
        let names = String::from_iter(names.iter().take(MAX_NAMES).map(|name| format!(", {name}")));
        println!("{server} ({protocols}): {state}, {origin}{names}\n  {pin}");
    }
}

/// Succeeds if all ports that respond get passwords afterwards.
pub(crate) fn run(args: &TrustArgs) -> Done {
    let file = &args.config.config;
    let config = load(file).map_err(|problems| {
        Failure::new(Code::Settings, describe_problems(&problems).join("\n"))
    })?;
    let mut outcome = Outcome::default();
    let servers = servers(args, &config, &mut outcome)?;
    let mut ports = ports_of(&servers, args, &config)?;
    if servers.is_empty() && ports.is_empty() {
        return Err(Failure::not_found(
            "no backend was found, so nothing was tried",
        ));
    } else if ports.is_empty() {
        println!(
            "no pin is needed for {}: each is at this machine, has an exception, or gets no password from here",
            counted(servers.len(), "backend")
        );
    }
    let mut keys: BTreeMap<(String, KeyPin), ShownKey<'_>> = BTreeMap::new();
    for port in &ports {
        if let Some(identity) = &port.identity {
            let entry = keys.entry((written(&port.server), identity.pin));
            let ports = Vec::new();
            entry
                .or_insert(ShownKey { identity, ports })
                .ports
                .push(port);
        }
    }
    keys.iter().for_each(|((server, _), key)| key.print(server));
    if let Some(pin) = args.fingerprint
        && keys.keys().all(|(_, shown)| *shown != pin)
    {
        return Err(Failure::not_found(format!(
            "no backend has shown {pin}: nothing is pinned"
        )));
    }
    let chosen = keys.iter().filter(|(_, key)| is_chosen(key, args));
    let lines = Vec::from_iter(chosen.map(|((server, pin), _)| format!("{server} {pin}\n")));
    if !lines.is_empty() && is_confirmed(lines.len(), args)? {
        let pins = config.pin_file.as_deref();
        let pins = pins.ok_or_else(|| Failure::usage("the configuration file has no path"))?;
        append(pins, &lines.concat()).map_err(|error| {
            Failure::temporary(format!("{}: {error}: nothing is pinned", pins.display()))
        })?;
        println!(
            "{}: {} pinned. Each proxy needs these lines",
            pins.display(),
            counted(lines.len(), "key")
        );
        ports = ports_of(&servers, args, &config)?;
    }
    report_rest(&config, &ports, &mut outcome);
    Ok(outcome)
}

/// A CA's renewal brings a new key, and a changed key may be another server's. So both need their fingerprint.
fn is_chosen(key: &ShownKey<'_>, args: &TrustArgs) -> bool {
    key.lacks_pin()
        && match args.fingerprint {
            Some(pin) => pin == key.identity.pin,
            None => key.identity.issuer.is_none() && !key.has_changed(),
        }
}

fn is_confirmed(count: usize, args: &TrustArgs) -> Result<bool, Failure> {
    if args.yes || args.fingerprint.is_some() {
        return Ok(true);
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(
            "nothing is pinned without a terminal: compare the fingerprints, then add --yes or --fingerprint",
        ));
    }
    eprint!(
        "Compare the fingerprints with those at the backends. Pin {}? [y/N] ",
        counted(count, "key")
    );
    let mut answer = String::new();
    io::stdin()
        .read_line(&mut answer)
        .map_err(Failure::temporary)?;
    Ok(["y", "yes"].contains(&answer.trim().to_ascii_lowercase().as_str()))
}

/// Says what each port needs that still gets no password.
fn report_rest(config: &Config, ports: &[SurveyedPort], outcome: &mut Outcome) {
    let has_changed = |port: &&SurveyedPort| port.lacks_pin() && port.has_pin;
    let changed = ports.iter().filter(has_changed);
    let changed =
        changed.filter_map(|port| Some((written(&port.server), port.identity.as_ref()?.pin)));
    for (server, pin) in BTreeMap::from_iter(changed) {
        outcome.report(&Failure::temporary(format!(
            "{server}: its key has changed, or another server has its address. If the key is right: \
             homing backend trust {server} --fingerprint {pin}"
        )));
    }
    let others = Vec::from_iter(ports.iter().filter(|port| !has_changed(port)).cloned());
    for step in backend_steps(config, &others) {
        outcome.report(&Failure::temporary(step));
    }
}

/// A survey always has the relays, which count only if they are meant.
fn ports_of(
    servers: &[Server],
    args: &TrustArgs,
    config: &Config,
) -> Result<Vec<SurveyedPort>, Failure> {
    let relays = config
        .listeners
        .iter()
        .flat_map(|listener| &listener.backends);
    let relays = Vec::from_iter(relays.map(|relay| relay.address.id()));
    let listed = |id| {
        config
            .director_mail_servers
            .iter()
            .any(|backend| backend.id == id)
    };
    let backends = servers
        .iter()
        .filter(|server| listed(server.id) || !relays.contains(&server.id));
    let mut ports =
        survey(config, &Vec::from_iter(backends.cloned())).map_err(|error| match error {
            SurveyError::Setup(_) => Failure::new(Code::Settings, error),
            SurveyError::Io(_) => Failure::temporary(error),
        })?;
    ports.retain(|port| {
        args.hosts.is_empty() || servers.iter().any(|server| server.id == port.server.id)
    });
    Ok(ports)
}

/// The servers that the command line means. A name that is not found is reported.
fn servers(
    args: &TrustArgs,
    config: &Config,
    outcome: &mut Outcome,
) -> Result<Vec<Server>, Failure> {
    let (mut backends, mut missing) = known_backends(config);
    if !args.hosts.is_empty() {
        let tag = args.tag.as_deref().unwrap_or_default();
        let meant = args.hosts.iter().map(|host| meant_by(host, tag, &backends));
        backends = meant.collect::<Result<Vec<_>, _>>()?.concat();
        // A name that the operator has given must be found.
        backends
            .iter_mut()
            .for_each(|backend| backend.is_down = false);
        missing.clear();
    }
    let servers = locate_all(&backends, &mut missing);
    for error in missing {
        outcome.report(&Failure::not_found(error));
    }
    Ok(servers)
}

/// The backends that `host` stands for. One that is not `known` gets `tag`.
fn meant_by(host: &str, tag: &str, known: &[KnownBackend]) -> Result<Vec<KnownBackend>, Failure> {
    let or_known = |new: KnownBackend| {
        let found = known.iter().find(|backend| backend.id == new.id);
        found.cloned().unwrap_or(new)
    };
    if let Some(name) = prefixed_name(host) {
        let name = name.map_err(|error| Failure::usage(format!("{host}: {error}")))?;
        return Ok(vec![or_known(KnownBackend::named(&name, tag))]);
    }
    let by_name = known
        .iter()
        .filter(|backend| backend.host_name.as_deref() == Some(host));
    let by_name = Vec::from_iter(by_name.cloned());
    if !by_name.is_empty() {
        return Ok(by_name);
    }
    let addresses = match address_range(host) {
        Some(range) => range.map_err(Failure::usage)?,
        None => (SystemNetwork.addresses(host))
            .map_err(|error| Failure::not_found(format!("{host}: {error}")))?,
    };
    let new = addresses.into_iter().map(|address| KnownBackend {
        id: BackendId::new(address),
        host_name: None,
        tag: tag.to_owned(),
        is_down: false,
    });
    Ok(new.map(or_known).collect())
}

/// Adds lines to the file of pins. A proxy that reads it meanwhile finds none of them, or all.
fn append(file: &Path, lines: &str) -> io::Result<()> {
    files::replace(file, MODE, Leftover::Refuse, |new| {
        // The temporary file keeps out a second command, so no line is lost.
        let old = match fs::read_to_string(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => HEADING.to_owned(),
            other => other?,
        };
        new.set_permissions(Permissions::from_mode(MODE))?;
        write!(new, "{}\n{lines}", old.trim_end())
    })
}
