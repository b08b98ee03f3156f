//! Ring and health listeners without an address, or without a table. They get this machine's entry of
//! `director_servers`, so that one file fits all machines of a ring.

use std::net::SocketAddr;

use super::listener::Listed;
use crate::loading::document::{Document, Item};
use crate::loading::problem::Problems;
use crate::tier::network::Network;
use crate::tier::servers::{self, Entry, RING_PORT};
use crate::{ListenAddress, ListenerKind, key};

const PROXIES: &str = key::director_servers.name;

/// Adds both listeners to a file that lists proxies and has no ring listener. One with a ring listener gets no other,
/// since earlier releases ran it without votes.
pub(crate) fn imply(document: &mut Document, problems: &mut Problems<'_>) {
    let Some(at) = document
        .list(key::director_servers)
        .first()
        .map(|item| item.at)
    else {
        return;
    };
    let has = |listeners: &[Listed], kind| listeners.iter().any(|it| it.listener.kind == kind);
    // A table with an error may be the ring's.
    let has_wrong_table = (problems.errors.iter()).any(|error| error.key.starts_with("listener"));
    if has_wrong_table || has(&document.listeners, ListenerKind::Ring) {
        return;
    }
    for kind in [ListenerKind::Ring, ListenerKind::Health] {
        if !has(&document.listeners, kind) {
            document.listeners.push(Listed::implied(kind, at, problems));
        }
    }
}

/// Gives those listeners their address, or reports why there is none.
pub(crate) fn fill(document: &mut Document, network: &dyn Network, problems: &mut Problems<'_>) {
    let listeners = || document.listeners.iter();
    let Some(first) = listeners().find(|it| it.needs_own_address()) else {
        return;
    };
    let items = document.list(key::director_servers);
    if items.is_empty() {
        if document.place(key::director_servers).is_none() || problems.errors.is_empty() {
            let what = "It has no address, and director_servers is empty";
            let accepted =
                "address = \"IP:PORT\", or the addresses of the ring in director_servers";
            problems.error(Some(first.at), "listener", what, accepted);
        }
        return;
    }
    let mut rings = listeners().filter(|it| it.listener.kind == ListenerKind::Ring);
    let written = rings.next().filter(|it| !it.needs_own_address());
    let own = match written.and_then(|it| it.listener.place.tcp()) {
        Some(ring) if !ring.ip().is_unspecified() => Some(ring),
        ring => find(items, ring.map(|it| it.port()), network, problems),
    };
    let Some(own) = own else {
        return;
    };
    for listed in &mut document.listeners {
        let (is_open, listener) = (listed.needs_own_address(), &mut listed.listener);
        if let (true, ListenAddress::Tcp(address)) = (is_open, &mut listener.place) {
            *address = match listener.kind {
                ListenerKind::Ring => own,
                _ => SocketAddr::new(own.ip(), address.port()),
            };
        }
    }
}

/// The one entry that is this machine. `port`: that of the ring listener, if the file names it.
fn find(
    items: &[Item],
    port: Option<u16>,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) -> Option<SocketAddr> {
    // What is wrong with the list itself is reported where it is read for good.
    let mut unreported = Problems::new("".as_ref(), "");
    let usual = port.unwrap_or(RING_PORT);
    let entries = servers::proxy_entries(items, usual, network, &mut unreported);
    if !unreported.errors.is_empty() || !servers::one_family(&entries, &mut unreported) {
        return None;
    }
    let is_own = |it: &&Entry<'_>| {
        port.is_none_or(|port| port == it.address.port()) && network.is_local(it.address.ip())
    };
    let own: Vec<&Entry<'_>> = entries.iter().filter(is_own).collect();
    let is_all_loopback = entries.iter().all(|it| it.address.ip().is_loopback());
    let hidden = own.iter().find_map(|it| {
        let ip = it.address.ip();
        (ip.is_loopback() && !is_all_loopback).then_some((it.name?, ip))
    });
    // This machine's address may be late.
    let is_temporary = own.is_empty();
    let (what, accepted) = match (own.as_slice(), hidden) {
        (_, Some((name, ip))) => (
            servers::by_hosts_file(name, ip),
            "addresses that the other machines can reach",
        ),
        ([one], None) => return Some(one.address),
        ([], None) => (
            format!("No entry is an address of this machine: {}", list(&entries)),
            "all proxies of the ring, this one included",
        ),
        (_, None) => (
            format!(
                "Several entries are addresses of this machine: {}",
                list(own)
            ),
            "one entry for each machine, or an address in the ring listener",
        ),
    };
    problems.network_error(is_temporary, Some(items[0].at), PROXIES, what, accepted);
    None
}

fn list<'e>(entries: impl IntoIterator<Item = &'e Entry<'e>>) -> String {
    let show = |it: &Entry<'_>| match it.name {
        Some(name) => format!("{} ({name})", it.address),
        None => it.address.to_string(),
    };
    entries.into_iter().map(show).collect::<Vec<_>>().join(", ")
}
