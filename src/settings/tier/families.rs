//! Settings that do not fit this host's address families, or each other's. None of these ends a start.

use std::collections::{BTreeMap, BTreeSet};

use super::network::Network;
use crate::loading::problem::Problems;
use crate::{Config, Listener, key};
use homing_wire::words::first_few;

const BACKENDS: &str = key::director_mail_servers.name;

/// `at`: the place of the list of backends.
pub(crate) fn check(
    config: &Config,
    at: Option<usize>,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) {
    warn_of_dual_stack_names(config, at, problems);
    refuse_missing_ipv6(config, at, network, problems);
    warn_of_unreachable_clients(&config.listeners, problems);
    report_unknown_addresses(network, problems);
}

fn warn_of_dual_stack_names(config: &Config, at: Option<usize>, problems: &mut Problems<'_>) {
    let mut families = BTreeMap::<_, BTreeSet<_>>::new();
    for backend in &config.director_mail_servers {
        if let Some(name) = backend.name.as_deref().filter(|_| !backend.id.is_named()) {
            let is_ipv4 = backend.id.default_locator().is_ipv4();
            families.entry(name).or_default().insert(is_ipv4);
        }
    }
    families.retain(|_, families| families.len() > 1);
    let names = Vec::from_iter(families.into_keys());
    if let Some(first) = names.first() {
        let what = format!(
            "A host with an IPv4 and an IPv6 address counts as two backends: {}. Write name:{first}, or one address",
            first_few(&names, ", ")
        );
        problems.warning(at, BACKENDS, what);
    }
}

fn refuse_missing_ipv6(
    config: &Config,
    at: Option<usize>,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) {
    let ids = config
        .director_mail_servers
        .iter()
        .map(|backend| backend.id);
    let by_ipv6 = Vec::from_iter(ids.filter(|id| !id.is_named() && id.default_locator().is_ipv6()));
    let first = by_ipv6.first();
    if first.is_some_and(|id| network.lacks_family(id.default_locator())) {
        let what = format!(
            "This host has IPv6 switched off, so it cannot reach {}",
            first_few(&by_ipv6, ", ")
        );
        let accepted = "IPv4 addresses, or name:HOST; or switch IPv6 on";
        problems.bearable(at, BACKENDS, what, accepted);
    }
}

/// Warns once for each port whose `allow` has a family on which it does not listen. Loopback is often listed in both.
fn warn_of_unreachable_clients(listeners: &[Listener], problems: &mut Problems<'_>) {
    let addresses = || listeners.iter().filter_map(|listener| listener.place.tcp());
    let open = BTreeSet::from_iter(addresses().map(|address| (address.port(), address.is_ipv4())));
    let mut unreachable = BTreeMap::new();
    for listener in listeners {
        let Some(port) = listener.place.tcp().map(|address| address.port()) else {
            continue;
        };
        for network in &listener.allow {
            let ip = network.addr();
            if !ip.is_loopback() && !open.contains(&(port, ip.is_ipv4())) {
                unreachable.entry(port).or_insert(network);
            }
        }
    }
    for (port, network) in unreachable {
        let (family, everywhere) = match network.addr().is_ipv4() {
            true => ("IPv4", "*"),
            false => ("IPv6", "[::]"),
        };
        let what = format!(
            "{network} is allowed, but port {port} does not listen on {family}. Add a listener with address = \
             \"{everywhere}:{port}\""
        );
        problems.warning(None, "listener.allow", what);
    }
}

fn report_unknown_addresses(network: &dyn Network, problems: &mut Problems<'_>) {
    let Some(error) = network.own_addresses_error() else {
        return;
    };
    let what = format!(
        "This host's addresses cannot be listed ({error}), and with ip_nonlocal_bind nothing else shows them. So Homing \
         may miss its entry in director_servers, and open no IPv6 port. Add AF_NETLINK to RestrictAddressFamilies= of \
         the unit, and restart"
    );
    // A start that waits for its address shows no warnings.
    if problems.errors.iter().any(|problem| problem.is_temporary) {
        problems.network_error(true, None, "", what, "");
    } else {
        problems.warning(None, "", what);
    }
}
