//! The two server lists: `director_servers` and `director_mail_servers`
//! (docs/reference/configuration.md, server lists).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::network::{Network, is_temporary};
use crate::grammar::address::{parse_address, split_host_port, warn_if_unusual};
use crate::grammar::kinds;
use crate::grammar::ranges::{self, ends_of_range};
use crate::grammar::written::configured_backend;
use crate::loading::document::Item;
use crate::loading::problem::{Problem, Problems};
use crate::schema::table::Spec;
use crate::{ConfiguredBackend, Listener, ListenerKind, key};
use homing_wire::identity::{BackendId, MemberId};
use homing_wire::named_member::NamedMember;

/// Most backends: they are numbered with 16 bits, and slots of removed ones are kept for a while.
pub const MAX_BACKENDS: usize = 16_384;
/// Most proxies: a change takes one turn of the ring, so real rings are far smaller.
pub const MAX_PROXIES: usize = 1_024;
/// Virtual nodes of a backend at start.
pub const START_WEIGHT: u32 = 100;

/// The port that Dovecot's manual gives directors.
pub(crate) const RING_PORT: u16 = 9090;
/// The port of a health listener without an address. The manual has 9091 for admin listeners.
pub(crate) const HEALTH_PORT: u16 = 9092;

const PROXIES: &str = key::director_servers.name;
const BACKENDS: &str = key::director_mail_servers.name;

/// One entry of `director_servers` with its place in the file.
pub(crate) struct Entry<'i> {
    pub(crate) address: SocketAddr,
    at: usize,
    /// What it was looked up by.
    pub(crate) name: Option<&'i str>,
}

/// The proxies, sorted, and which of them we are. `ring` are our ring listeners in their order.
/// Says nothing more when the list or a listener is faulty already.
pub(crate) fn proxies(
    items: &[Item],
    ring: &[SocketAddr],
    network: &dyn Network,
    problems: &mut Problems<'_>,
) -> (Vec<SocketAddr>, Option<SocketAddr>) {
    let Some(first) = items
        .first()
        .filter(|_| !problems.errors.iter().any(leaves_proxies_unknown))
    else {
        return (Vec::new(), None);
    };
    let Some(&own) = ring.first() else {
        lacks_ring_listener(Some(first.at), problems);
        return (Vec::new(), None);
    };
    let before = problems.errors.len();
    let entries = proxy_entries(items, own.port(), network, problems);
    if problems.errors.len() > before || !one_family(&entries, problems) {
        return (Vec::new(), None);
    }
    let me = ourselves(&entries, own, network, problems);
    if let Some(me) = me {
        refuse_second_selves(&entries, me, ring, network, problems);
    }
    (entries.iter().map(|e| e.address).collect(), me)
}

/// Whether the error is in the list of proxies, or in a listener, which may be the one that gives the ring's port.
fn leaves_proxies_unknown(error: &Problem) -> bool {
    error.key == PROXIES || error.key.starts_with("listener")
}

/// Reports a list of proxies for which Dovecot's master has no ring socket.
pub(crate) fn lacks_ring_listener(at: Option<usize>, problems: &mut Problems<'_>) {
    let what = "No inet_listeners defined for director service (for standalone keep director_servers empty)";
    problems.error(
        at,
        PROXIES,
        what,
        "an inet_listener in Dovecot's service director",
    );
}

/// Where a ring listener probably is that nobody has seen yet: everywhere, on the port of the list.
pub(crate) fn likely_listener(proxies: &[Item]) -> SocketAddr {
    let port = |item: &Item| kinds::port(split_host_port(&item.text)?.1?).ok();
    let port = proxies.iter().find_map(port).unwrap_or(RING_PORT);
    SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port)
}

/// Our ring listeners, in the order in which a proxy looks at them.
pub(crate) fn ring_listeners(handed: &[SocketAddr], listeners: &[Listener]) -> Vec<SocketAddr> {
    let rings = listeners.iter().filter(|it| it.kind == ListenerKind::Ring);
    let own = rings.filter_map(|it| it.place.tcp());
    handed.iter().copied().chain(own).collect()
}

pub(crate) fn proxy_entries<'i>(
    items: &'i [Item],
    port: u16,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) -> Vec<Entry<'i>> {
    let mut entries = BTreeMap::new();
    for item in items {
        match proxy_item(&item.text, network) {
            Ok((ips, item_port)) => {
                let host = host_part(&item.text);
                warn_if_unusual(host, Some(item.at), PROXIES, problems);
                for ip in ips {
                    // Neighbours are known by the address that their packets come from.
                    let address = SocketAddr::new(ip.to_canonical(), item_port.unwrap_or(port));
                    entries.entry(address).or_insert(Entry {
                        address,
                        at: item.at,
                        name: Some(host).filter(|host| parse_address(host).is_none()),
                    });
                }
            }
            Err(wrong) => wrong.report(item, key::director_servers, problems),
        }
    }
    if entries.len() > MAX_PROXIES {
        let what = format!("{} proxies are too many", entries.len());
        problems.error(
            Some(items[0].at),
            PROXIES,
            what,
            format!("at most {MAX_PROXIES}"),
        );
    }
    let entries: Vec<_> = entries.into_values().collect();
    let named = entries
        .iter()
        .filter_map(|entry| Some((entry.name?, entry.address.ip(), entry.at)));
    let all: Vec<IpAddr> = entries.iter().map(|entry| entry.address.ip()).collect();
    warn_of_loopback(PROXIES, named, &all, problems);
    entries
}

/// Why an item gives no addresses.
struct Wrong {
    what: String,
    /// DNS has not answered.
    is_temporary: bool,
}

impl From<String> for Wrong {
    fn from(what: String) -> Wrong {
        Wrong {
            what,
            is_temporary: false,
        }
    }
}

impl Wrong {
    fn reworded(self, words: impl FnOnce(&str) -> String) -> Wrong {
        Wrong {
            what: words(&self.what),
            ..self
        }
    }

    fn report(self, item: &Item, key: &Spec, problems: &mut Problems<'_>) {
        let (at, accepted) = (Some(item.at), key.accepts());
        problems.network_error(self.is_temporary, at, key.name, self.what, &accepted);
    }
}

fn proxy_item(item: &str, network: &dyn Network) -> Result<(Vec<IpAddr>, Option<u16>), Wrong> {
    let invalid = || format!("Invalid proxy host:port in '{item}'");
    let (host, port) = split_host_port(item).ok_or_else(invalid)?;
    if let Some(what) = ranges::refusal(host) {
        return Err(what.into());
    }
    let port = port.map(kinds::port).transpose().map_err(|_| invalid())?;
    let ips = addresses_of(host, network)
        .map_err(|wrong| wrong.reworded(|why| format!("Unknown proxy host: {item}{why}")))?;
    if let Some(ip) = ips.iter().find(|ip| MemberId::new(**ip, 0).is_named()) {
        let what = format!("{ip} is in 100::/64, which is reserved for the ids of named proxies");
        return Err(what.into());
    }
    Ok((ips, port))
}

fn host_part(item: &str) -> &str {
    split_host_port(item).map_or(item, |(host, _)| host)
}

/// All addresses of an address or a name. The error is the reason in brackets, or nothing.
fn addresses_of(host: &str, network: &dyn Network) -> Result<Vec<IpAddr>, Wrong> {
    if let Some(ip) = parse_address(host) {
        return Ok(vec![ip]);
    }
    if !is_name(host) {
        return Err(ranges::odd_dash(host).into());
    }
    match network.addresses(host) {
        Ok(ips) if ips.is_empty() => Err(" (the name has no address)".to_owned().into()),
        Ok(mut ips) => {
            ips.sort();
            ips.dedup();
            Ok(ips)
        }
        Err(error) => Err(Wrong {
            what: format!(" ({error})"),
            is_temporary: is_temporary(&error),
        }),
    }
}

fn is_name(host: &str) -> bool {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
    !host.is_empty() && host.len() <= 255 && host.chars().all(good)
}

/// All names that will be looked up.
pub(crate) fn host_names<'i>(proxies: &'i [Item], backends: &'i [Item]) -> BTreeSet<&'i str> {
    let backends = backends.iter().map(|item| {
        let text = item.text.as_str();
        text.split_once('@').map_or(text, |(place, _)| place)
    });
    let backends = backends.filter(|place| ends_of_range(place).is_none());
    let proxies = proxies
        .iter()
        .filter(|item| !NamedMember::is_meant_by(&item.text));
    let hosts = proxies.map(|item| host_part(&item.text));
    let hosts = hosts.chain(backends);
    hosts
        .filter(|host| parse_address(host).is_none() && is_name(host) && !ranges::is_part(host))
        .collect()
}

/// Debian writes `127.0.1.1 HOST` into /etc/hosts, where a machine finds itself under an address that nobody else
/// knows.
fn warn_of_loopback<'e>(
    key: &str,
    named: impl Iterator<Item = (&'e str, IpAddr, usize)>,
    others: &[IpAddr],
    problems: &mut Problems<'_>,
) {
    if others.iter().all(IpAddr::is_loopback) {
        return;
    }
    for (name, ip, at) in named.filter(|(_, ip, _)| ip.is_loopback()) {
        let what = format!(
            "{}, which other machines do not know",
            by_hosts_file(name, ip)
        );
        problems.warning(Some(at), key, what);
    }
}

pub(crate) fn by_hosts_file(name: &str, ip: IpAddr) -> String {
    format!("{name} is {ip} here (take that line out of /etc/hosts, or write the address)")
}

pub(crate) fn one_family(entries: &[Entry<'_>], problems: &mut Problems<'_>) -> bool {
    let odd = entries
        .iter()
        .find(|e| e.address.is_ipv4() != entries[0].address.is_ipv4());
    if let Some(odd) = odd {
        let what = format!(
            "IPv4 and IPv6 proxies in one ring: {} and {}",
            entries[0].address, odd.address
        );
        problems.error(
            Some(odd.at),
            PROXIES,
            what,
            "addresses of one family for all proxies",
        );
    }
    odd.is_none()
}

/// Which entry we are: the one of our ring listener's address or, if that is a wildcard, the first
/// one that is an address of this machine.
fn ourselves(
    entries: &[Entry<'_>],
    own: SocketAddr,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) -> Option<SocketAddr> {
    let ip = match own.ip().is_unspecified() {
        false => Some(own.ip()),
        true => entries
            .iter()
            .map(|e| e.address.ip())
            .find(|ip| network.is_local(*ip)),
    };
    let me = ip.map(|ip| SocketAddr::new(ip, own.port()));
    if me.is_some_and(|me| entries.iter().any(|e| e.address == me)) {
        return me;
    }
    let mut what = match me {
        Some(me) => format!("director_servers doesn't list ourself ({me})"),
        None => "director_servers doesn't list ourself".to_owned(),
    };
    let hidden = entries.iter().find_map(|entry| {
        let ip = entry.address.ip();
        ip.is_loopback().then_some((entry.name?, ip))
    });
    if let Some((name, ip)) = hidden {
        what = format!("{what}: {}", by_hosts_file(name, ip));
    }
    let accepted = "all proxies, with the address and port of this one's ring listener";
    // With a wildcard listener, this machine's address may be late.
    let is_temporary = me.is_none() && hidden.is_none();
    let at = entries.first().map(|e| e.at);
    problems.network_error(is_temporary, at, PROXIES, what, accepted);
    None
}

/// A proxy that is listed twice under different addresses would dial itself for ever.
fn refuse_second_selves(
    entries: &[Entry<'_>],
    me: SocketAddr,
    ring: &[SocketAddr],
    network: &dyn Network,
    problems: &mut Problems<'_>,
) {
    for other in entries.iter().filter(|e| e.address != me) {
        if ring.iter().any(|own| network.reaches(other.address, *own)) {
            let what = format!(
                "{} is this proxy too, which is listed as {me}",
                other.address
            );
            problems.error(Some(other.at), PROXIES, what, "one address for each proxy");
        }
    }
}

/// The backends, sorted by address and tag, identical ones merged.
pub(crate) fn configured_backends(
    items: &[Item],
    at: Option<usize>,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) -> Vec<ConfiguredBackend> {
    let accepts = key::director_mail_servers.accepts();
    if problems.errors.iter().any(|p| p.key == BACKENDS) {
        return Vec::new();
    }
    if items.is_empty() {
        problems.error(at, BACKENDS, "Empty server list", accepts);
        return Vec::new();
    }
    if refuse_miswritten_ranges(items, &accepts, problems) {
        return Vec::new();
    }
    let mut found: BTreeMap<(IpAddr, String), ConfiguredBackend> = BTreeMap::new();
    let mut last_tags: BTreeMap<IpAddr, &str> = BTreeMap::new();
    for item in items {
        let (place, tag) = item.text.split_once('@').unwrap_or((&item.text, ""));
        match mail_item(place, network) {
            Ok((ips, name)) => {
                let ends =
                    ranges::ends_of_range(place).map(|ends| ends.map(|(text, _)| text).to_vec());
                for text in ends.unwrap_or_else(|| vec![place]) {
                    warn_if_unusual(text, Some(item.at), BACKENDS, problems);
                }
                for ip in ips {
                    last_tags.insert(ip, tag);
                    add_backend(ip, tag, name, item.at, &mut found, problems);
                }
            }
            Err(wrong) => wrong.report(item, key::director_mail_servers, problems),
        }
        if found.len() > MAX_BACKENDS {
            let accepted = format!("at most {MAX_BACKENDS} backends");
            problems.error(Some(item.at), BACKENDS, "Too many backends", accepted);
            return Vec::new();
        }
    }
    let found = one_tag_each(found, &last_tags, at, problems);
    let named = found.values().filter_map(|server| {
        Some((
            server.name.as_deref()?,
            server.id.default_locator(),
            at.unwrap_or(0),
        ))
    });
    let all: Vec<IpAddr> = found
        .values()
        .map(|server| server.id.default_locator())
        .collect();
    warn_of_loopback(BACKENDS, named, &all, problems);
    found.into_values().collect()
}

/// Whether there are ranges with blanks or another dash.
fn refuse_miswritten_ranges(items: &[Item], accepts: &str, problems: &mut Problems<'_>) -> bool {
    let texts: Vec<&str> = items.iter().map(|item| item.text.as_str()).collect();
    let before = problems.errors.len();
    let mut n = 0;
    while n < texts.len() {
        let wrong = ranges::miswritten(&texts[n..]);
        let next = n + wrong.as_ref().map_or(1, |(count, _)| *count);
        if let Some((_, what)) = wrong {
            problems.error(Some(items[n].at), BACKENDS, what, accepts);
        }
        n = next;
    }
    problems.errors.len() > before
}

fn add_backend(
    ip: IpAddr,
    tag: &str,
    name: Option<&str>,
    at: usize,
    found: &mut BTreeMap<(IpAddr, String), ConfiguredBackend>,
    problems: &mut Problems<'_>,
) {
    let server = ConfiguredBackend {
        id: BackendId::new(ip),
        name: name.map(str::to_owned),
        tag: tag.to_owned(),
        weight: START_WEIGHT,
    };
    if let Some(first) = found.get_mut(&(ip, tag.to_owned())) {
        let shown = configured_backend(&server);
        let what =
            format!("{shown} is listed more than once: it counts once, with the usual share");
        problems.warning(Some(at), BACKENDS, what);
        first.name = first.name.take().or(server.name);
        return;
    }
    found.insert((ip, tag.to_owned()), server);
}

/// Backends are told apart by address alone, in the ring and in commands. Of several tags the last one in the list
/// counts, as in a ring of Dovecot's directors, unless that leaves a tag without any backend.
fn one_tag_each(
    mut found: BTreeMap<(IpAddr, String), ConfiguredBackend>,
    last_tags: &BTreeMap<IpAddr, &str>,
    at: Option<usize>,
    problems: &mut Problems<'_>,
) -> BTreeMap<(IpAddr, String), ConfiguredBackend> {
    let counts = |(ip, tag): &(IpAddr, String)| last_tags.get(ip) == Some(&&**tag);
    let served: BTreeSet<String> = found
        .keys()
        .filter(|it| counts(it))
        .map(|it| it.1.clone())
        .collect();
    let others = found.keys().filter(|it| !counts(it));
    for (ip, tag) in others {
        let last = last_tags.get(ip).copied().unwrap_or_default();
        let what = format!("{ip} is listed with the tags '{tag}' and '{last}'");
        let accepted =
            "one tag for each backend; a server for several tags needs an address for each";
        match served.contains(tag) {
            true => {
                let what = format!("{what}: '{last}', the last one, applies");
                problems.bearable(at, BACKENDS, what, accepted);
            }
            false => {
                let what =
                    format!("{what}: the last one applies, and '{tag}' has no other backend");
                problems.error(at, BACKENDS, what, accepted);
            }
        }
    }
    found.retain(|it, _| counts(it));
    found
}

/// Addresses of an item without its tag, and the name when it is one.
fn mail_item<'i>(
    place: &'i str,
    network: &dyn Network,
) -> Result<(Vec<IpAddr>, Option<&'i str>), Wrong> {
    if let Some([(first, first_ip), (last, last_ip)]) = ends_of_range(place) {
        return Ok((ranges::range(first_ip, last_ip, first, last)?, None));
    }
    if let Some(ip) = parse_address(place) {
        return Ok((vec![ip], None));
    }
    if ranges::is_part(place) {
        let what = "A range is two addresses with a hyphen between them, and no spaces";
        return Err(format!("{what}: '{place}' is a part of one").into());
    }
    match addresses_of(place, network) {
        Ok(ips) => Ok((ips, Some(place))),
        Err(wrong) => Err(wrong.reworded(|why| {
            let port = split_host_port(place).is_some_and(|(host, port)| {
                port.is_some() && (parse_address(host).is_some() || !host.contains(':'))
            });
            let hint = if port {
                " (a backend has no port here: set imap_backend_port, lmtp_backend_port and so on)"
            } else {
                why
            };
            format!("Unknown mail host: {place}{hint}")
        })),
    }
}
