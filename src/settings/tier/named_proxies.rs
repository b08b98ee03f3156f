//! A `director_servers` of `name:` entries. Nothing is looked up here, so the settings can be read without DNS.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use super::network::Network;
use super::servers::{self, MAX_PROXIES, RING_PORT};
use crate::loading::document::{Document, Item};
use crate::loading::problem::Problems;
use crate::{Config, ListenerKind, key};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::MemberId;
use homing_wire::named_member::NamedMember;

const PROXIES: &str = key::director_servers.name;

type Names = BTreeMap<MemberId, DnsName>;

/// Whether the list asks for named proxies.
pub(crate) fn are_named(items: &[Item]) -> bool {
    items
        .iter()
        .any(|item| NamedMember::is_meant_by(&item.text))
}

/// Sets the proxies and this one's entry, and gives ring and health listeners without an address theirs. `handed`: the
/// ring listeners of Dovecot's master; `None`: they are not known yet.
pub(crate) fn resolve(
    document: &mut Document,
    config: &mut Config,
    handed: Option<&[SocketAddr]>,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) {
    let items = document.list(key::director_servers);
    let at = items.first().map(|item| item.at);
    let mut listeners = document.listeners.iter();
    let ring = listeners.find(|listed| listed.listener.kind == ListenerKind::Ring);
    let written = ring.filter(|listed| !listed.needs_own_address());
    let written = written.and_then(|listed| listed.listener.place.tcp());
    let bound = handed.and_then(<[_]>::first).copied().or(written);
    let port = bound.map(|address| address.port());
    if ring.is_none() && handed.is_some_and(<[_]>::is_empty) {
        return servers::lacks_ring_listener(at, problems);
    }
    check_proof(document, config, problems);
    let Some(names) = read(items, port.unwrap_or(RING_PORT), problems) else {
        return;
    };
    let Some(me) = own_entry(document, &names, port, network, problems) else {
        return;
    };
    listen_everywhere(document, me.wire_form().port(), network);
    config.director_servers = names.keys().map(|id| id.wire_form()).collect();
    config.own_member = Some(me.wire_form());
    names.values().for_each(|name| network.admit_name(name));
    config.proxy_names = names;
}

/// `director_servers` as it is written.
pub(crate) fn show(config: &Config) -> String {
    let show = |entry: &SocketAddr| {
        let id = MemberId::new(entry.ip(), entry.port());
        let name = config.proxy_names.get(&id);
        name.map_or_else(|| entry.to_string(), |name| written(id, name))
    };
    Vec::from_iter(config.director_servers.iter().map(show)).join(" ")
}

fn written(id: MemberId, name: &DnsName) -> String {
    let name = name.clone();
    let port = Some(id.wire_form().port());
    NamedMember { name, port }.to_string()
}

/// An address admits no named proxy, so something else must.
fn check_proof(document: &Document, config: &Config, problems: &mut Problems<'_>) {
    if config.director_ring_tls_cert.is_none() && config.director_ring_secret_file.is_none() {
        let what = "Named proxies must prove who they are, and there is neither a secret nor a certificate";
        let accepted = "name: entries together with director_ring_secret_file, or with director_ring_tls_cert and _ca";
        problems.error(
            document.place(key::director_servers),
            PROXIES,
            what,
            accepted,
        );
    }
    if !config.director_ring_tls_required {
        let required = key::director_ring_tls_required;
        let what = "It has no effect: named proxies always require TLS";
        problems.warning(document.place(required), required.name, what);
    }
}

/// `None`: an entry is wrong, which is reported.
fn read(items: &[Item], usual_port: u16, problems: &mut Problems<'_>) -> Option<Names> {
    let before = problems.errors.len();
    let mut names = Names::new();
    for Item { text, at, .. } in items {
        let mut refuse = |what, accepted: &str| problems.error(Some(*at), PROXIES, what, accepted);
        if !NamedMember::is_meant_by(text) {
            let what = format!(
                "'{text}' has no name: in front, and other entries have: a ring cannot mix both kinds"
            );
            refuse(what, "name:HOST[:PORT] for all proxies, or for none");
            continue;
        }
        match text.parse::<NamedMember>() {
            Err(cause) => refuse(
                format!("Invalid proxy '{text}': {cause}"),
                "name:HOST or name:HOST:PORT",
            ),
            Ok(member) => {
                let other = names.insert(member.id(usual_port), member.name.clone());
                if let Some(other) = other.filter(|other| *other != member.name) {
                    let what = format!("{other} and {} have the same id in the ring", member.name);
                    refuse(what, "another name for one of them");
                }
            }
        }
    }
    if names.len() > MAX_PROXIES {
        let what = format!("{} proxies are too many", names.len());
        problems.error(
            Some(items[0].at),
            PROXIES,
            what,
            format!("at most {MAX_PROXIES}"),
        );
    }
    (problems.errors.len() == before).then_some(names)
}

/// The entry that `director_name` means, or else the host name. `None`: there is no single one, which is reported.
fn own_entry(
    document: &Document,
    names: &Names,
    listener_port: Option<u16>,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) -> Option<MemberId> {
    let given = document.text(key::director_name);
    let (setting, text, subject) = match given.is_empty() {
        false => (key::director_name, given.to_owned(), "director_name"),
        true => {
            let host_name = network.host_name().unwrap_or_default();
            (key::director_servers, host_name, "this machine's host name")
        }
    };
    let found = match text.parse() {
        Ok(wanted) => entries_like(&wanted, names, listener_port),
        Err(_) => Vec::new(),
    };
    let how_many = match found[..] {
        [one] => return Some(one),
        [] => "No entry of director_servers matches",
        _ => "Several entries of director_servers match",
    };
    let what = format!("{how_many} {subject} '{text}'");
    let all = Vec::from_iter(names.iter().map(|(id, name)| written(*id, name))).join(", ");
    let accepted = format!("director_name = this proxy's entry, one of {all}");
    problems.error(document.place(setting), setting.name, what, accepted);
    None
}

/// The entries with this very name, or else those that differ from it only by a domain.
fn entries_like(wanted: &NamedMember, names: &Names, listener_port: Option<u16>) -> Vec<MemberId> {
    let port_of = |id: &MemberId| Some(id.wire_form().port());
    let extends = |long: &DnsName, short: &DnsName| {
        let rest = long.as_str().strip_prefix(short.as_str());
        rest.is_some_and(|rest| rest.starts_with('.'))
    };
    let has_exact = names.values().any(|name| *name == wanted.name);
    let fits = |name: &DnsName| match has_exact {
        true => *name == wanted.name,
        false => extends(name, &wanted.name) || extends(&wanted.name, name),
    };
    let mut found = Vec::from_iter(names.keys().copied().filter(|id| fits(&names[id])));
    found.retain(|id| wanted.port.is_none() || wanted.port == port_of(id));
    if found.len() > 1 && found.iter().any(|id| port_of(id) == listener_port) {
        found.retain(|id| port_of(id) == listener_port);
    }
    found
}

/// Nobody knows yet which address the others will dial, nor of which family.
fn listen_everywhere(document: &mut Document, ring_port: u16, network: &dyn Network) {
    let has_ipv6 = network.is_local(Ipv6Addr::LOCALHOST.into());
    for listed in std::mem::take(&mut document.listeners) {
        let usual = listed.listener.place.tcp();
        let Some(usual) = usual.filter(|_| listed.needs_own_address()) else {
            document.listeners.push(listed);
            continue;
        };
        let port = match listed.listener.kind {
            ListenerKind::Ring => ring_port,
            _ => usual.port(),
        };
        let listeners = &mut document.listeners;
        listeners.push(listed.bound_to((Ipv4Addr::UNSPECIFIED, port).into()));
        listeners.extend(has_ipv6.then(|| listed.bound_to((Ipv6Addr::UNSPECIFIED, port).into())));
    }
}
