//! The `[[listener]]` tables.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Component, Path, PathBuf};

use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use ipnet::IpNet;
use toml::de::{DeTable, DeValue};

use super::own_backends::{self, Written};
use super::own_logins;
use crate::grammar::address::split_host_port;
use crate::grammar::written::place_text;
use crate::grammar::{address, kinds, ranges};
use crate::loading::problem::Problems;
use crate::schema::keys::{self, LISTENER_KEYS, string, string_or_number};
use crate::schema::value::InvalidValue;
use crate::tier::network::Network;
use crate::tier::servers::{HEALTH_PORT, RING_PORT};
use crate::{
    CertificateDemand, Clients, Haproxy, ListenAddress, Listener, ListenerKind, SslOptions,
};

/// Longest path of a unix socket in bytes, without the final NUL (`sun_path`).
pub const MAX_SOCKET_PATH: usize = 107;
/// Most listeners, more than anyone has. It bounds the keeper's messages and descriptors.
pub const MAX_LISTENERS: usize = 64;
/// Permission bits without `mode`.
pub const DEFAULT_MODE: u32 = 0o600;

const KEY: &str = "listener";
const ONLY_FOR_MAIL: &str = "only for mail clients, as with type = \"imap\"";

/// A listener, and the table that it was made from.
pub(crate) struct Listed {
    pub(crate) listener: Listener,
    /// The byte offset of the listener's path or address.
    pub(crate) at: usize,
    table: Table,
}

impl Listed {
    /// A ring or health listener as a table with only its type would make it. `at`: what implies it.
    pub(crate) fn implied(kind: ListenerKind, at: usize, problems: &mut Problems<'_>) -> Listed {
        let table = Table {
            kind: Some(kind),
            ..Table::default()
        };
        Listed {
            listener: table.on_tcp(kind, placeholder(kind), at, problems),
            at,
            table,
        }
    }

    /// Whether its address is still to be taken from `director_servers`.
    pub(crate) fn needs_own_address(&self) -> bool {
        self.listener.kind.clients() == Clients::Directors && self.table.address.is_none()
    }

    /// The same listener at another address.
    pub(crate) fn bound_to(&self, address: SocketAddr) -> Listed {
        let mut listener = self.listener.clone();
        listener.place = ListenAddress::Tcp(address);
        Listed {
            listener,
            at: self.at,
            table: self.table.clone(),
        }
    }

    /// The listener's own backends as they were written, and where.
    pub(crate) fn own_backends(&self) -> Option<(&Listener, &[Written], usize)> {
        let at = self.table.place("backends")?;
        Some((&self.listener, &self.table.backends, at))
    }
}

/// The valid keys of one table.
#[derive(Clone, Default)]
struct Table {
    kind: Option<ListenerKind>,
    path: Option<PathBuf>,
    address: Option<SocketAddr>,
    mode: Option<u32>,
    owner: Option<String>,
    group: Option<String>,
    fifo: Option<bool>,
    allow: Vec<IpNet>,
    haproxy: bool,
    haproxy_secured: bool,
    ssl: Option<bool>,
    client_certificate: CertificateDemand,
    ssl_options: Option<SslOptions>,
    backends: Vec<Written>,
    mail_backend_haproxy: Option<bool>,
    mail_auth_headers: Vec<String>,
    /// The byte offset of each value.
    places: BTreeMap<&'static str, usize>,
}

/// All tables of the key `listener`. What is wrong inside one leaves it out.
pub(crate) fn read(value: &DeValue<'_>, at: usize, problems: &mut Problems<'_>) -> Vec<Listed> {
    let mut listed = Vec::new();
    keys::each_table(KEY, (value, at), problems, |table, at, problems| {
        let before = problems.errors.len();
        let listeners = read_table(table, at, problems);
        if problems.errors.len() == before {
            listed.extend(listeners);
        }
    });
    if listed.len() > MAX_LISTENERS {
        let accepted = format!("at most {MAX_LISTENERS}");
        problems.error(Some(at), KEY, "Too many listeners", accepted);
    }
    listed
}

fn read_table(written: &DeTable<'_>, start: usize, problems: &mut Problems<'_>) -> Vec<Listed> {
    let mut table = Table::default();
    let read = |name, value: &DeValue<'_>, at| table.read_key(name, value, at);
    let is_valid = keys::read_keys((KEY, written), &LISTENER_KEYS, problems, read);
    if table.kind != Some(ListenerKind::Mail(Protocol::Submission)) {
        let what = "Only a submission listener can have its own backends";
        table.refuse("backends", what, "nothing", problems);
    }
    if table.kind.is_some_and(|it| it.mail().is_none()) {
        let what = "Only clients that log in can be asked for a certificate";
        table.refuse("client_certificate", what, ONLY_FOR_MAIL, problems);
        for key in ["mail_backend_haproxy", "mail_auth_headers"] {
            let what = "Only a listener whose clients log in can have its own";
            table.refuse(key, what, ONLY_FOR_MAIL, problems);
        }
    }
    let mut listeners = Vec::new();
    let at = table
        .place("path")
        .or(table.place("address"))
        .unwrap_or(start);
    match (table.kind, &table.path, table.address) {
        _ if !is_valid => {}
        (None, ..) => problems.error(
            Some(start),
            "listener.type",
            "It is missing",
            LISTENER_KEYS[0].accepts,
        ),
        (Some(kind), Some(path), None) => listeners.extend(table.on_path(kind, path, problems)),
        (Some(kind), None, Some(address)) => {
            listeners.push(table.on_tcp(kind, address, at, problems))
        }
        (Some(kind @ ListenerKind::Mail(protocol)), None, None) => {
            listeners
                .extend(usual_addresses(protocol).map(|it| table.on_tcp(kind, it, at, problems)));
        }
        (Some(kind @ (ListenerKind::Ring | ListenerKind::Health)), None, None) => {
            listeners.push(table.on_tcp(kind, placeholder(kind), at, problems));
        }
        (_, Some(_), Some(_)) => {
            let what = "It has a path and an address";
            table.refuse("address", what, "one of them", problems);
        }
        (_, None, None) => {
            let what = "It has neither a path nor an address";
            problems.error(Some(start), KEY, what, "one of them");
        }
    }
    let listed = |listener| Listed {
        listener,
        at,
        table: table.clone(),
    };
    listeners.into_iter().map(listed).collect()
}

/// The address of a ring or health listener until it gets this machine's entry of `director_servers`.
fn placeholder(kind: ListenerKind) -> SocketAddr {
    let port = match kind {
        ListenerKind::Ring => RING_PORT,
        _ => HEALTH_PORT,
    };
    (Ipv4Addr::UNSPECIFIED, port).into()
}

/// Where a listener for mail clients is that has no address: on the protocol's ports, in IPv4 and IPv6.
fn usual_addresses(protocol: Protocol) -> impl Iterator<Item = SocketAddr> {
    let everywhere: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    let ports = [protocol.port()].into_iter().chain(protocol.tls_port());
    let on = move |ip| ports.clone().map(move |port| SocketAddr::new(ip, port));
    everywhere.into_iter().flat_map(on)
}

impl Table {
    fn read_key(
        &mut self,
        name: &'static str,
        value: &DeValue<'_>,
        at: usize,
    ) -> Result<(), InvalidValue> {
        match name {
            "type" => {
                let name = string(value)?;
                let kind = ListenerKind::of(name);
                self.kind = Some(kind.ok_or_else(|| format!("Unknown type '{name}'"))?);
            }
            "path" => self.path = Some(path(string(value)?)?),
            "address" => self.address = Some(tcp_address(string(value)?)?),
            "mode" => self.mode = Some(mode(value)?),
            "owner" => self.owner = Some(name_or_number(value)?),
            "group" => self.group = Some(name_or_number(value)?),
            "fifo" => self.fifo = Some(yes_or_no(value)?),
            "haproxy" => self.haproxy = yes_or_no(value)?,
            "haproxy_secured" => self.haproxy_secured = yes_or_no(value)?,
            "ssl" => self.ssl = Some(yes_or_no(value)?),
            "client_certificate" => {
                self.client_certificate = choice(CertificateDemand::ALL, string(value)?)?
            }
            "ssl_options" => self.ssl_options = Some(choice(SslOptions::ALL, string(value)?)?),
            "allow" => self.allow = keys::list(value, network)?,
            "backends" => self.backends = own_backends::read(value)?,
            "mail_backend_haproxy" => self.mail_backend_haproxy = Some(yes_or_no(value)?),
            "mail_auth_headers" => self.mail_auth_headers = own_logins::read_headers(value)?,
            _ => unreachable!("every key of the table is read"),
        }
        self.places.insert(name, at);
        Ok(())
    }

    fn place(&self, key: &str) -> Option<usize> {
        self.places.get(key).copied()
    }

    /// Reports an error at `key`, if the table has that key.
    fn refuse(&self, key: &str, what: &str, accepted: &str, problems: &mut Problems<'_>) {
        if let Some(at) = self.place(key) {
            problems.error(Some(at), &format!("{KEY}.{key}"), what, accepted);
        }
    }

    fn on_path(
        &self,
        kind: ListenerKind,
        path: &Path,
        problems: &mut Problems<'_>,
    ) -> Option<Listener> {
        let name = kind.name();
        let only_tcp = match kind.clients() {
            Clients::Mail => Some("Mail clients come over the network".to_owned()),
            Clients::Directors => Some(format!(
                "A {name} listener needs an address: neighbours are known by theirs"
            )),
            Clients::Dovecot | Clients::Operators | Clients::Servers => None,
        };
        if let Some(what) = only_tcp {
            self.refuse("path", &what, "address = \"IP:PORT\"", problems);
            return None;
        }
        self.haproxy(kind, problems);
        let what = "A path has no list of networks: mode, owner and group say who may connect";
        self.refuse("allow", what, "nothing", problems);
        let what = "A listener with a path has no options of its own";
        self.refuse("ssl_options", what, "only with an address", problems);
        let what = "A listener with a path has no implicit TLS";
        self.refuse("ssl", what, "only with an address", problems);
        if kind != ListenerKind::Notify {
            let what = format!("A listener of type {name} can't be a FIFO");
            self.refuse("fifo", &what, "only with type = \"notify\"", problems);
        }
        let place = match kind == ListenerKind::Notify && self.fifo != Some(false) {
            true => ListenAddress::Fifo(path.into()),
            false => ListenAddress::Unix(path.into()),
        };
        Some(Listener {
            owner: self.owner.clone(),
            group: self.group.clone(),
            ..Listener::new(kind, place, self.mode.unwrap_or(DEFAULT_MODE))
        })
    }

    fn on_tcp(
        &self,
        kind: ListenerKind,
        address: SocketAddr,
        at: usize,
        problems: &mut Problems<'_>,
    ) -> Listener {
        let name = kind.name();
        for key in ["mode", "owner", "group", "fifo"] {
            let what = "A listener with an address has none";
            self.refuse(key, what, "only with a path", problems);
        }
        if kind.needs_allow() && self.allow.is_empty() {
            let what = format!("A listener of type {name} on TCP needs a list of networks");
            let at = self.place("allow").or(Some(at));
            problems.error(at, "listener.allow", what, LISTENER_KEYS[7].accepts);
        } else if kind.clients() == Clients::Directors {
            let what = format!("A {name} listener accepts only the addresses in director_servers");
            self.refuse("allow", &what, "nothing", problems);
        } else if self.allow.is_empty() {
            let accepted = "at least one network; or no such key, if everybody may connect";
            self.refuse("allow", "It is empty", accepted, problems);
        }
        if !kind.is_proxied() {
            let what = format!("A listener of type {name} has no such choice");
            self.refuse("ssl", &what, ONLY_FOR_MAIL, problems);
            self.refuse("ssl_options", &what, ONLY_FOR_MAIL, problems);
        } else if kind.routed() == Some(RoutedProtocol::QuotaStatus) && self.ssl != Some(true) {
            let what = "It has no effect: quota-status has no STARTTLS";
            self.refuse("ssl_options", what, "only with ssl = true", problems);
        } else if self.client_certificate != CertificateDemand::No
            && self.ssl_options == Some(SslOptions::None)
        {
            let what = "A listener with client_certificate never sends session tickets";
            self.refuse("ssl_options", what, "no_ticket, or nothing", problems);
        }
        Listener {
            allow: self.allow.clone(),
            haproxy: self.haproxy(kind, problems),
            ssl: self.ssl,
            client_certificate: self.client_certificate,
            ssl_options: self.ssl_options,
            mail_backend_haproxy: self.mail_backend_haproxy,
            mail_auth_headers: self.mail_auth_headers.clone(),
            ..Listener::new(kind, ListenAddress::Tcp(address), 0)
        }
    }

    fn haproxy(&self, kind: ListenerKind, problems: &mut Problems<'_>) -> Haproxy {
        if self.haproxy && kind.mail().is_none() {
            let what = format!("A listener of type {} accepts no PROXY header", kind.name());
            self.refuse("haproxy", &what, ONLY_FOR_MAIL, problems);
        }
        if self.haproxy_secured && !self.haproxy {
            let what = "It has no effect without a PROXY header";
            self.refuse(
                "haproxy_secured",
                what,
                "only with haproxy = true",
                problems,
            );
        }
        match (self.haproxy, self.haproxy_secured) {
            (true, true) => Haproxy::Secured,
            (true, false) => Haproxy::Named,
            (false, _) => Haproxy::No,
        }
    }
}

fn yes_or_no(value: &DeValue<'_>) -> Result<bool, InvalidValue> {
    let text = value.as_str().and_then(|text| kinds::yes(text).ok());
    let is_yes = value.as_bool().or(text);
    Ok(is_yes.ok_or("It is neither true nor false")?)
}

fn choice<T: Copy>(all: &[(T, &str)], text: &str) -> Result<T, InvalidValue> {
    let found = all.iter().find(|entry| entry.1.eq_ignore_ascii_case(text));
    Ok(found.ok_or_else(|| format!("Unknown value '{text}'"))?.0)
}

fn path(text: &str) -> Result<PathBuf, InvalidValue> {
    let path = Path::new(text);
    if !path.is_absolute() {
        return Err(format!("The path '{text}' is not absolute").into());
    }
    if text.contains('\0') || path.components().any(|c| c == Component::ParentDir) {
        return Err(format!("The path {text:?} contains '..' or a NUL").into());
    }
    if text.ends_with('/') {
        return Err(format!("The path '{text}' is a directory").into());
    }
    // Without `//` and `/./`, so that equal places are equal paths.
    let path: PathBuf = path.components().collect();
    let length = path.as_os_str().len();
    if length > MAX_SOCKET_PATH {
        return Err(format!(
            "The path has {length} bytes, a socket's path can have {MAX_SOCKET_PATH}"
        )
        .into());
    }
    Ok(path)
}

pub(crate) fn tcp_address(text: &str) -> Result<SocketAddr, InvalidValue> {
    let invalid = || format!("Invalid address '{text}'");
    let (host, port) = split_host_port(text).ok_or_else(invalid)?;
    let port = port.ok_or_else(|| format!("The address '{text}' has no port"))?;
    let port = kinds::port(port)?;
    let ip = match host {
        "*" => Some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        host => address::parse_address(host).filter(|_| address::is_plain(host)),
    };
    // Sockets for IPv6 take no IPv4 here, so `::ffff:10.1.0.2` would be nowhere.
    ip.map(|ip| SocketAddr::new(ip.to_canonical(), port))
        .ok_or_else(|| invalid().into())
}

fn mode(value: &DeValue<'_>) -> Result<u32, InvalidValue> {
    if let DeValue::Integer(number) = value {
        return Err(
            format!("The number {number} has no quotes: write it as an octal string").into(),
        );
    }
    let text = string(value)?;
    match u32::from_str_radix(text, 8) {
        Ok(0) => Err("Mode 0 means that the listener does not exist: remove the table".into()),
        Ok(mode) if mode <= 0o777 && !text.starts_with('+') => Ok(mode),
        _ => Err(format!("Invalid mode '{text}'").into()),
    }
}

fn name_or_number(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = string_or_number(value)?;
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | '$');
    match !text.is_empty() && !text.starts_with('-') && text.chars().all(good) {
        true => Ok(text.to_owned()),
        false => Err(format!("Invalid name {text:?}").into()),
    }
}

/// Reads an address or a network. An IPv4-mapped one stands for its IPv4 form, which is how clients are compared.
pub(crate) fn network(text: &str) -> Result<IpNet, InvalidValue> {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok(ip.to_canonical().into());
    }
    let invalid = || ranges::refusal(text).unwrap_or_else(|| format!("Invalid network '{text}'"));
    let net: IpNet = text.parse().map_err(|_| invalid())?;
    if net.trunc() != net {
        return Err(format!("The network '{text}' has host bits set: {}?", net.trunc()).into());
    }
    let host_bits = net.max_prefix_len() - net.prefix_len();
    Ok(match net.addr().to_canonical() {
        // A shorter prefix would cut into the ones of the mapping, which the test of the host bits excludes.
        ip @ IpAddr::V4(_) => IpNet::new_assert(ip, 32 - host_bits),
        IpAddr::V6(_) => net,
    })
}

/// Checks that concern several listeners, or a listener and other settings.
pub(crate) fn check_together(
    listed: &[Listed],
    base_dir: &Path,
    auth: &[&Path],
    network: &dyn Network,
    problems: &mut Problems<'_>,
) {
    let real = |one: &Listed| real_place(&one.listener.place, network);
    let places: Vec<_> = listed.iter().map(real).collect();
    for (n, one) in listed.iter().enumerate() {
        let earlier = places[..n]
            .iter()
            .position(|it| it.collides_with(&places[n]));
        if let Some(earlier) = earlier.map(|n| &listed[n]) {
            let what = format!(
                "Two listeners on the same address or path: {} and {}",
                place_text(&earlier.listener.place),
                place_text(&one.listener.place)
            );
            let accepted = "a different address or path for each listener";
            problems.error(Some(one.at), KEY, what, accepted);
        }
        if let Some(path) = places[n].path() {
            check_path(path, one.at, base_dir, auth, network, problems);
        }
        let names = [&one.listener.owner, &one.listener.group];
        let places = ["owner", "group"].map(|key| one.table.place(key));
        check_names(
            ["listener.owner", "listener.group"],
            names,
            places,
            network,
            problems,
        );
    }
}

/// Checks each listener for load balancers against their networks, `trusted`.
pub(crate) fn check_balancers(listed: &[Listed], trusted: &[IpNet], problems: &mut Problems<'_>) {
    // One table can make several listeners.
    for same in listed.chunk_by(|one, next| one.at == next.at) {
        let Listed {
            listener, table, ..
        } = &same[0];
        if listener.haproxy == Haproxy::No {
            continue;
        }
        if trusted.is_empty() {
            let what = "It has no effect: haproxy_trusted_networks is not set";
            let accepted =
                "only with the networks of the load balancers in haproxy_trusted_networks";
            let at = table.place("haproxy");
            problems.bearable(at, "listener.haproxy", what.to_owned(), accepted);
        }
        let can_connect = |network: &&IpNet| {
            let mut addresses = same.iter().filter_map(|one| one.listener.place.tcp());
            addresses.any(|address| address.is_ipv4() == network.addr().is_ipv4())
        };
        // The list may name the single balancers of a larger trusted network.
        let is_shut_out = |network: &&IpNet| {
            let overlaps =
                |allowed: &IpNet| allowed.contains(*network) || network.contains(allowed);
            !listener.allow.is_empty() && !listener.allow.iter().any(overlaps)
        };
        if let Some(network) = trusted.iter().filter(can_connect).find(is_shut_out) {
            let what = format!(
                "It shuts out {network} of haproxy_trusted_networks. The list applies to the load balancer's own \
                 address, not to the client in its PROXY header"
            );
            let accepted = "a list with the load balancers; restrict their clients there";
            problems.error(table.place("allow"), "listener.allow", what, accepted);
        }
    }
}

/// Checks a user and a group, so that a name that nobody has is found before anything listens. A number needs no name.
pub(crate) fn check_names(
    keys: [&str; 2],
    names: [&Option<String>; 2],
    places: [Option<usize>; 2],
    network: &dyn Network,
    problems: &mut Problems<'_>,
) {
    let exists = [Network::has_user, Network::has_group];
    for (n, kind) in ["user", "group"].into_iter().enumerate() {
        let name = names[n].as_deref().filter(|it| it.parse::<u32>().is_err());
        if let Some(name) = name.filter(|name| !exists[n](network, name)) {
            let what = format!("There is no {kind} '{name}'");
            let accepted = format!("a {kind} of this machine");
            problems.error(places[n], keys[n], what, accepted);
        }
    }
}

/// Where a listener is, by whatever links its path leads there.
fn real_place(place: &ListenAddress, network: &dyn Network) -> ListenAddress {
    match place {
        ListenAddress::Unix(path) => ListenAddress::Unix(network.real_path(path)),
        ListenAddress::Fifo(path) => ListenAddress::Fifo(network.real_path(path)),
        ListenAddress::Tcp(_) => place.clone(),
    }
}

/// `path` has no links to directories in it.
fn check_path(
    path: &Path,
    at: usize,
    base_dir: &Path,
    auth: &[&Path],
    network: &dyn Network,
    problems: &mut Problems<'_>,
) {
    if auth.iter().any(|it| network.real_path(it) == path) {
        let what = "This is the socket of Dovecot's auth that is dialled for each client";
        problems.error(Some(at), "listener.path", what, "another path");
    }
    let name = path.file_name().unwrap_or_default();
    let mut run_dirs = auth.iter().filter_map(|a| a.parent()).chain([base_dir]);
    if run_dirs.any(|dir| network.real_path(&dir.join("login").join(name)) == path) {
        let what = "Dovecot's master tries every socket directly in its login directory when it \
                    starts, and refuses to start when one responds";
        let better = base_dir.join("login/director").join(name);
        problems.error(
            Some(at),
            "listener.path",
            what,
            format!("e.g. {}", better.display()),
        );
    }
}
