//! Backends that are known by their DNS names: `name:` and `srv:` (docs/guides/named-backends.md). Nothing is looked up
//! here.

use std::collections::BTreeMap;
use std::fmt;

use super::network::Network;
use super::servers::{self, MAX_BACKENDS, START_WEIGHT};
use crate::grammar::backend_name::InvalidItem;
use crate::grammar::written::configured_backend;
use crate::loading::document::Item;
use crate::loading::problem::Problems;
use crate::{Config, ConfiguredBackend, key};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::name_text::prefixed_name;

const KEY: &str = key::director_mail_servers.name;
const SRV_PREFIX: &str = "srv:";

/// One `srv:` item of `director_mail_servers`. Each target of its SRV records becomes a named backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MailService {
    /// The name that has the SRV records.
    pub name: DnsName,
    /// The tag of its backends, empty for none.
    pub tag: String,
}

/// As it is written in a configuration file.
impl fmt::Display for MailService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.tag.as_str() {
            "" => write!(f, "{SRV_PREFIX}{}", self.name),
            tag => write!(f, "{SRV_PREFIX}{}@{tag}", self.name),
        }
    }
}

impl ConfiguredBackend {
    /// The name that is its identity; `None`: an address is.
    pub fn dns_name(&self) -> Option<DnsName> {
        self.id.dns_name(self.name.as_deref())
    }

    /// The arguments by which `homing backend add` adds this backend with its tag, quoted for a shell.
    pub fn add_arguments(&self) -> String {
        let host = match &self.name {
            Some(name) if self.id.is_named() => format!("name:{name}"),
            Some(name) => name.clone(),
            None => self.id.to_string(),
        };
        match self.tag.as_str() {
            "" => host,
            tag => format!("{host} --tag '{}'", tag.replace('\'', r"'\''")),
        }
    }
}

impl Config {
    /// Whether `director_mail_servers` has an item with a prefix.
    pub(crate) fn has_named_backends(&self) -> bool {
        let mut servers = self.director_mail_servers.iter();
        !self.backend_services.is_empty() || servers.any(|server| server.id.is_named())
    }

    /// The tag of each item of `director_mail_servers`, with repetitions. An SRV set counts although it may be empty.
    pub fn backend_tags(&self) -> impl Iterator<Item = &str> {
        let servers = self.director_mail_servers.iter();
        let services = self.backend_services.iter();
        let of_servers = servers.map(|server| server.tag.as_str());
        of_servers.chain(services.map(|service| service.tag.as_str()))
    }
}

/// The value of `director_mail_servers`, with its SRV sets.
pub(crate) fn show(config: &Config) -> String {
    let servers = config.director_mail_servers.iter().map(configured_backend);
    let services = config.backend_services.iter();
    Vec::from_iter(servers.chain(services.map(MailService::to_string))).join(" ")
}

/// Whether an item of the list has a prefix.
pub(crate) fn has_any(items: &[Item]) -> bool {
    let has_prefix = |text: &str| text.starts_with(SRV_PREFIX) || prefixed_name(text).is_some();
    items.iter().any(|item| has_prefix(&item.text))
}

/// Gives `config` all backends and SRV sets of the list, which stands at the offset `at`.
pub(crate) fn resolve(
    items: &[Item],
    at: Option<usize>,
    config: &mut Config,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) {
    let mut named = NamedItems::default();
    let mut others = items.to_vec();
    others.retain(|item| !named.take(item, network, problems));
    let mut all = match others.is_empty() && !items.is_empty() {
        true => Vec::new(),
        false => servers::configured_backends(&others, at, network, problems),
    };
    if let Some(server) = all.iter().find(|server| server.id.is_named()) {
        let what = format!("{} is in 100::/64, which is reserved", server.id);
        problems.error(at, KEY, what, "another address, or name:HOST");
    }
    all.extend(named.servers.into_values());
    all.sort_by_key(|server| server.id);
    if all.len() > MAX_BACKENDS {
        let accepted = format!("at most {MAX_BACKENDS} backends");
        problems.error(at, KEY, "Too many backends", accepted);
    }
    config.director_mail_servers = all;
    config.backend_services = named.services.into_values().collect();
}

/// The items that have a prefix.
#[derive(Default)]
struct NamedItems {
    servers: BTreeMap<BackendId, ConfiguredBackend>,
    services: BTreeMap<DnsName, MailService>,
}

impl NamedItems {
    /// Returns false if the item has no prefix.
    fn take(&mut self, item: &Item, network: &dyn Network, problems: &mut Problems<'_>) -> bool {
        let (place, tag) = item.text.split_once('@').unwrap_or((&item.text, ""));
        let service = place.strip_prefix(SRV_PREFIX).map(str::parse);
        let is_service = service.is_some();
        let name: DnsName = match service.or_else(|| prefixed_name(place)) {
            None => return false,
            Some(Ok(name)) => name,
            Some(Err(cause)) => {
                let invalid = InvalidItem {
                    item: place.to_owned(),
                    cause,
                };
                let accepted = key::director_mail_servers.accepts();
                problems.error(Some(item.at), KEY, invalid.to_string(), accepted);
                return true;
            }
        };
        network.admit_name(&name);
        let tag = tag.to_owned();
        let (written, earlier) = if is_service {
            let service = MailService { name, tag };
            let written = service.to_string();
            let earlier = self.services.insert(service.name.clone(), service);
            (written, earlier.map(|service| service.to_string()))
        } else {
            let server = ConfiguredBackend {
                id: BackendId::of_name(&name),
                name: Some(name.into()),
                tag,
                weight: START_WEIGHT,
            };
            let written = configured_backend(&server);
            let earlier = self.servers.insert(server.id, server);
            (written, earlier.as_ref().map(configured_backend))
        };
        match earlier {
            None => {}
            Some(earlier) if earlier == written => {
                let what = format!("{written} is listed more than once: it counts once");
                problems.warning(Some(item.at), KEY, what);
            }
            // Another tag, or another name with the same hash.
            Some(earlier) => {
                let what = format!("{earlier} and {written} have the same identity");
                problems.error(Some(item.at), KEY, what, "each name once, with one tag");
            }
        }
        true
    }
}
