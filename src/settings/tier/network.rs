//! What settings need to know of this machine and its network. Tests answer without one.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};

use homing_os::resolver;
use homing_os::store::DefaultFolder;
use homing_wire::dns_name::DnsName;
use homing_wire::named_member::DamagedLine;
use ipnet::IpNet;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;
use nix::unistd::{Group, Uid, User};

/// Name resolution and knowledge of this machine's own addresses.
pub trait Network: Sync {
    /// All addresses of a host name, in any order; may block. Errors: what the resolver says. Its kind is
    /// `NotFound` if the name surely has no address, and `InvalidData` if only a wildcard answers for it.
    fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>>;

    /// The `state_path` of a configuration file that sets none.
    fn default_state_path(&self, _config_file: &Path) -> Option<PathBuf> {
        None
    }

    /// Takes over the search domains that an earlier process has saved in `file`. Errors: a line is damaged.
    fn recall_names(&self, _file: &Path) -> Result<(), DamagedLine> {
        Ok(())
    }

    /// Takes over the last addresses of host names that an earlier process has saved in `file`.
    fn recall_addresses(&self, _file: &Path) {}

    /// The addresses that a host name had when DNS last answered. Empty: none are known.
    fn last_addresses(&self, _host: &str) -> Vec<IpAddr> {
        Vec::new()
    }

    /// Notes a name of the configuration that is looked up later: with a final dot or without.
    fn admit_name(&self, _name: &DnsName) {}

    /// True when packets to the address end on this machine.
    fn is_local(&self, ip: IpAddr) -> bool;

    /// The addresses of this machine's interfaces. Empty if they cannot be listed.
    fn own_networks(&self) -> Vec<IpNet> {
        Vec::new()
    }

    /// Why [`Network::is_local`] is false for all addresses of a family. `None`: it can tell.
    fn own_addresses_error(&self) -> Option<io::Error> {
        None
    }

    /// Whether this machine has the family of the address switched off.
    fn lacks_family(&self, _ip: IpAddr) -> bool {
        false
    }

    /// The name that this machine has for itself, without asking DNS.
    fn host_name(&self) -> Option<String> {
        None
    }

    /// Whether a connection to `to` comes to a listener of this machine at `listener`.
    fn reaches(&self, to: SocketAddr, listener: SocketAddr) -> bool {
        let is_everywhere = listener.ip().is_unspecified() && listener.is_ipv4() == to.is_ipv4();
        let is_here = || to.ip() == listener.ip() || is_everywhere && self.is_local(to.ip());
        to.port() == listener.port() && is_here()
    }

    /// The path with the links to its directories resolved, as far as they are there.
    fn real_path(&self, path: &Path) -> PathBuf {
        path.to_owned()
    }

    /// False when there is surely no user of this name.
    fn has_user(&self, _name: &str) -> bool {
        true
    }

    /// False when there is surely no user of this number.
    fn has_account(&self, _number: u32) -> bool {
        true
    }

    /// False when there is surely no group of this name.
    fn has_group(&self, _name: &str) -> bool {
        true
    }
}

/// Whether an error of [`Network::addresses`] may pass by itself.
pub(crate) fn is_temporary(error: &io::Error) -> bool {
    ![io::ErrorKind::NotFound, io::ErrorKind::InvalidData].contains(&error.kind())
}

/// A network that is not asked: for settings of which only the text can be wrong.
pub(crate) struct Anything;

impl Network for Anything {
    fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        // Each name has an address of its own.
        let [_, a, b, c] = crc32fast::hash(host.as_bytes()).to_be_bytes();
        Ok(vec![IpAddr::from([10, a, b, c])])
    }

    fn is_local(&self, _: IpAddr) -> bool {
        false
    }

    fn real_path(&self, path: &Path) -> PathBuf {
        // As it is on every machine with systemd.
        let run = path.strip_prefix("/var/run");
        run.map_or_else(|_| path.to_owned(), |rest| Path::new("/run").join(rest))
    }
}

/// The real network of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemNetwork;

impl Network for SystemNetwork {
    fn default_state_path(&self, config_file: &Path) -> Option<PathBuf> {
        Some(DefaultFolder::of_process()?.state_path(config_file))
    }

    fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        // The C library would read `10.2.0.011` as 10.2.0.9.
        if let Some(address) = crate::grammar::address::parse_address(host) {
            return Ok(vec![address]);
        }
        let Ok(name) = host.parse() else {
            // An IPv6 address with its interface, or an error in the C library's words.
            let found = (host, 0).to_socket_addrs();
            let found = found.map_err(|error| io::Error::new(io::ErrorKind::NotFound, error))?;
            return Ok(found.map(|address| address.ip()).collect());
        };
        let with_kind = |error| match error {
            resolver::LookupError::Wildcard(_) => io::Error::new(io::ErrorKind::InvalidData, error),
            _ => io::Error::other(error),
        };
        match resolver::addresses(&name).map_err(with_kind)? {
            found if found.is_empty() => Err(io::Error::new(
                io::ErrorKind::NotFound,
                "the name does not exist, or has no address",
            )),
            found => Ok(found),
        }
    }

    fn recall_names(&self, file: &Path) -> Result<(), DamagedLine> {
        resolver::recall(file)
    }

    fn recall_addresses(&self, file: &Path) {
        resolver::recall_addresses(file);
    }

    fn last_addresses(&self, host: &str) -> Vec<IpAddr> {
        let name = host.parse().ok();
        name.as_ref()
            .map_or_else(Vec::new, resolver::last_addresses)
    }

    fn admit_name(&self, name: &DnsName) {
        resolver::admit(name);
    }

    fn is_local(&self, ip: IpAddr) -> bool {
        // In addition to those of its interfaces a machine has what its routing table calls local. That shows by a datagram
        // socket on a port of the kernel's choice, unless anybody's address would do.
        is_own(ip) || !binds_anywhere(ip) && UdpSocket::bind((ip, 0)).is_ok()
    }

    fn own_networks(&self) -> Vec<IpNet> {
        let interfaces = getifaddrs().into_iter().flatten();
        interfaces
            .filter_map(|address| network_of(&address))
            .collect()
    }

    fn own_addresses_error(&self) -> Option<io::Error> {
        let families = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let error = getifaddrs().err()?;
        families
            .into_iter()
            .any(binds_anywhere)
            .then(|| error.into())
    }

    fn lacks_family(&self, ip: IpAddr) -> bool {
        homing_os::lacks_family(ip)
    }

    fn real_path(&self, path: &Path) -> PathBuf {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return path.to_owned();
        };
        let real = parent.canonicalize();
        real.unwrap_or_else(|_| self.real_path(parent)).join(name)
    }

    fn host_name(&self) -> Option<String> {
        nix::unistd::gethostname().ok()?.into_string().ok()
    }

    fn has_user(&self, name: &str) -> bool {
        !matches!(User::from_name(name), Ok(None))
    }

    fn has_account(&self, number: u32) -> bool {
        !matches!(User::from_uid(Uid::from_raw(number)), Ok(None))
    }

    fn has_group(&self, name: &str) -> bool {
        !matches!(Group::from_name(name), Ok(None))
    }
}

/// False if the addresses cannot be listed, which [`Network::own_addresses_error`] reports.
fn is_own(ip: IpAddr) -> bool {
    let own = SystemNetwork.own_networks();
    own.iter().any(|network| network.contains(&ip))
}

/// The address of an interface. All of a loopback interface's networks are this machine.
fn network_of(of: &InterfaceAddress) -> Option<IpNet> {
    let ip = ip_of(of.address.as_ref()?)?;
    let mask = of.netmask.as_ref().and_then(ip_of);
    match mask.filter(|_| of.flags.contains(InterfaceFlags::IFF_LOOPBACK)) {
        Some(mask) => IpNet::with_netmask(ip, mask).ok(),
        None => Some(ip.into()),
    }
}

fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|it| IpAddr::V6(it.ip())))
}

/// Whether an address that no machine has can be bound: with `ip_nonlocal_bind`, or while no interface is up.
fn binds_anywhere(ip: IpAddr) -> bool {
    let reserved: IpAddr = match ip {
        IpAddr::V4(_) => [240, 0, 0, 1].into(),
        IpAddr::V6(_) => [0x100, 0, 0, 0, 0, 0, 0, 1].into(),
    };
    UdpSocket::bind((reserved, 0)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_has_its_loopback_network_and_no_foreign_address() {
        let is_local = |ip: &str| SystemNetwork.is_local(ip.parse().unwrap());
        assert!(is_local("127.0.0.1") && is_local("127.9.8.7"));
        assert!(!is_local("192.0.2.1") && !is_local("2001:db8::1"));
        assert!(is_own("127.9.8.7".parse().unwrap()));
    }
}
