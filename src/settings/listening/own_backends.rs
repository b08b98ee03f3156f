//! `backends` of a `[[listener]]`: those that this listener alone sends its clients to.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use toml::de::DeValue;

use crate::grammar::address::{parse_address, split_host_port};
use crate::grammar::{kinds, ranges};
use crate::loading::problem::Problems;
use crate::schema::keys;
use crate::schema::value::InvalidValue;
use crate::tier::network::{Network, is_temporary};
use crate::{Config, Listener, ServerAddress};
use homing_wire::identity::BackendService;

/// A backend of one listener alone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwnBackend {
    /// Which backend it is, and its port.
    pub address: BackendService,
    /// The host name that it was given by.
    pub name: Option<String>,
}

impl OwnBackend {
    /// The `configured` backends of a listener at their present addresses, which [`Config::relays`] has.
    pub fn present(configured: &[OwnBackend], relays: &[ServerAddress]) -> Vec<OwnBackend> {
        let mut all = Vec::new();
        for backend in configured {
            let is_its = |relay: &&ServerAddress| {
                Some(relay.host()) == backend.name.as_deref()
                    && relay.port() == backend.address.port()
            };
            match relays.iter().find(is_its) {
                Some(relay) => all.extend(relay.addresses().iter().map(|address| OwnBackend {
                    address: BackendService::named(*address),
                    name: backend.name.clone(),
                })),
                None => all.push(backend.clone()),
            }
        }
        all.sort();
        all.dedup();
        all
    }
}

/// A listener's own backend, as it was written.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    host: String,
    port: Option<u16>,
}

/// Reads the value of the key.
pub(crate) fn read(value: &DeValue<'_>) -> Result<Vec<Written>, InvalidValue> {
    let array = value.as_array();
    if array.is_some_and(|items| items.iter().any(|it| !it.get_ref().is_str())) {
        return Err("It has an item that is not a string".into());
    }
    keys::some(value, item)
}

fn item(text: &str) -> Result<Written, InvalidValue> {
    let is_named = |rest: &str| kinds::port(rest).is_err();
    if ["name:", "srv:"]
        .iter()
        .any(|prefix| text.strip_prefix(prefix).is_some_and(is_named))
    {
        let what = "name: and srv: are for director_mail_servers. Write the plain host name, such as that of a Service";
        return Err(format!("'{text}': {what}").into());
    }
    let (host, port) = split_host_port(text)
        .filter(|(host, _)| !host.is_empty())
        .ok_or_else(|| format!("Invalid host '{text}'"))?;
    if let Some(what) = ranges::refusal(host) {
        return Err(what.into());
    }
    Ok(Written {
        host: host.to_owned(),
        port: port.map(kinds::port).transpose()?,
    })
}

/// Gives each listener its own backends. `all`: the listeners that have some, with the place of these in the file.
pub(crate) fn resolve<'l>(
    all: impl Iterator<Item = (&'l Listener, &'l [Written], usize)>,
    config: &mut Config,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) {
    // A table without an address is at several places.
    let mut known = BTreeMap::new();
    for (one, written, at) in all {
        let Some(protocol) = one.kind.mail() else {
            continue;
        };
        let port = config.backend_port(protocol);
        let found = known
            .entry(at)
            .or_insert_with(|| look_up(written, port, config, network, at, problems));
        let mut listeners = config.listeners.iter_mut();
        if let Some(listener) = listeners.find(|it| it.place == one.place) {
            listener.backends.clone_from(found);
        }
    }
}

/// Adds the host names to [`Config::relays`]. Problems name the place `at`.
fn look_up(
    written: &[Written],
    usual_port: u16,
    config: &mut Config,
    network: &dyn Network,
    at: usize,
    problems: &mut Problems<'_>,
) -> Vec<OwnBackend> {
    let key = "listener.backends";
    let mut all = Vec::new();
    for Written { host, port } in written {
        let (found, name) = match parse_address(host) {
            Some(ip) => (vec![ip], None),
            None => match network.addresses(host) {
                Ok(found) if !found.is_empty() => (found, Some(host.clone())),
                failed => {
                    let what = format!("'{host}' is not found");
                    let may_pass = failed.as_ref().is_err_and(is_temporary);
                    problems.network_error(
                        may_pass,
                        Some(at),
                        key,
                        what,
                        "hosts that can be found",
                    );
                    continue;
                }
            },
        };
        let relay = ServerAddress::new(host, port.unwrap_or(usual_port), &found);
        if name.is_some() && !config.relays.contains(&relay) {
            config.relays.push(relay.clone());
        }
        for &address in relay.addresses().iter() {
            if is_here(address, config, network) {
                let what = format!("{address} is this proxy itself: it has a listener there");
                problems.error(Some(at), key, what, "another host or port");
            }
            let name = name.clone();
            all.push(OwnBackend {
                address: BackendService::named(address),
                name,
            });
        }
    }
    all.sort();
    all.dedup();
    all
}

/// Whether clients are served there: each login would come back.
pub(crate) fn is_here(address: SocketAddr, config: &Config, network: &dyn Network) -> bool {
    let for_mail = config
        .listeners
        .iter()
        .filter(|it| it.kind.mail().is_some());
    let mut own = for_mail.filter_map(|it| it.place.tcp());
    own.any(|own| network.reaches(address, own))
}
