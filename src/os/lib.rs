//! The operating system's services: sockets and their drivers, clocks, threads, memory and the sandbox.
//!
//! | module | what it does |
//! |---|---|
//! | [`clock`], [`wake`], [`mailbox`] | time, and messages between threads |
//! | [`process_channel`], [`descriptors`] | frames and descriptors between processes |
//! | [`threads`], [`spread`] | starts threads on their CPUs; spreads connections over them |
//! | [`executor`], [`pause`] | makes a pinned thread an executor; suspends a thread for an upgrade |
//! | [`sandbox`], [`privileges`] | confines threads; drops root's rights |
//! | [`program`] | runs an operator's program with a time limit |
//! | [`files`] | replaces a file atomically, and notices that one has changed |
//! | [`store`] | the state folder: all files that a process leaves for the next one |
//! | [`memory`] | the caps on memory, and whether a large load fits below them |
//! | [`container`] | the mounts of a container |
//! | [`release`] | version and commit of the program |
//! | [`random`], [`wiping_allocator`], `say` | single calls of the system, and the log |
//! | [`io`], [`tcp`] | single calls on descriptors; the kernel's side of a TCP connection |
//! | [`driver`] | tells a state machine what happens to its sockets, by io_uring or epoll |
//! | [`metrics`] | counters that any file can declare |
//! | [`known_names`] | the DNS names behind ids |
//! | [`resolver`] | addresses and SRV records from DNS |
//! | [`acceptor`] | how many connections there may be |

pub mod acceptor;
pub mod clock;
pub mod container;
pub mod descriptors;
pub mod driver;
pub mod executor;
pub mod files;
pub mod io;
pub mod known_names;
pub mod mailbox;
pub mod memory;
pub mod metrics;
pub mod pause;
pub mod privileges;
pub mod process_channel;
pub mod program;
pub mod random;
pub mod release;
pub mod resolver;
pub mod sandbox;
pub mod spread;
pub mod store;
pub mod tcp;
pub mod threads;
pub mod wake;
pub mod wiping_allocator;

use std::io::Error;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};

use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::IpBindAddressNoPort;
use socket2::{Domain, SockAddr, SockRef, Socket, Type};

/// Connections that may wait for `accept`. The kernel cuts it to `net.core.somaxconn`, which is
/// the operator's limit; a smaller value of ours would only refuse logins in the burst after a
/// restart, when every login process connects at once.
pub const BACKLOG: i32 = 65_535;

/// For the log: the kernel refuses connections for a moment. `what`: one of them.
pub fn refusal(what: &str, error: &Error) -> String {
    format!("cannot accept {what}: {error}; others wait in the backlog")
}

/// A TCP socket that must be dialled to `to`, from an address if one is given.
///
/// # Errors
/// Out of descriptors, or the address is not this machine's.
pub fn socket(source: Option<IpAddr>, to: SocketAddr) -> Result<OwnedFd, Error> {
    let socket = Socket::new(Domain::for_address(to), Type::STREAM.nonblocking(), None)?;
    socket.set_tcp_nodelay(true)?;
    tcp::use_all_source_ports(socket.as_fd());
    if let Some(source) = source {
        // The kernel chooses the port when it knows the other side: each has all ports for itself.
        setsockopt(&socket, IpBindAddressNoPort, &true)?;
        socket.bind(&SockAddr::from(SocketAddr::new(source, 0)))?;
    }
    Ok(socket.into())
}

/// Whether a connect has failed for a lack of this host, which says nothing of the other side: descriptors, memory, a
/// source port, a source address, or the whole address family.
pub fn is_local_fault(error: &Error) -> bool {
    use libc::{EADDRINUSE, EADDRNOTAVAIL, EAFNOSUPPORT, EMFILE, ENFILE, ENOBUFS, ENOMEM};
    matches!(
        error.raw_os_error(),
        Some(EMFILE | ENFILE | ENOBUFS | ENOMEM | EADDRNOTAVAIL | EADDRINUSE | EAFNOSUPPORT)
    )
}

/// Whether `to` is an IPv6 address, and this host has IPv6 switched off. A missing route does not count. No packet is
/// sent.
pub fn lacks_family(to: IpAddr) -> bool {
    let connect = || {
        let socket = Socket::new(Domain::IPV6, Type::DGRAM, None)?;
        socket.connect(&SocketAddr::new(to, 9).into())
    };
    let is_off = |error: Error| {
        matches!(
            error.raw_os_error(),
            Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL)
        )
    };
    to.to_canonical().is_ipv6() && connect().is_err_and(is_off)
}

/// The address at the other end; `None`: it has gone, or is on a path. A listener that was handed over may take both
/// families, and shows IPv4 addresses inside IPv6 ones then.
pub fn peer(fd: &OwnedFd) -> Option<SocketAddr> {
    let address = SockRef::from(fd).peer_addr().ok()?.as_socket()?;
    Some(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_socket_is_dialled_from_the_address_that_was_wanted() {
        for (own, host) in [("127.0.0.77", "127.0.0.1:0"), ("::1", "[::1]:0")] {
            let own: IpAddr = own.parse().unwrap();
            let listener = TcpListener::bind(host).unwrap();
            let to = listener.local_addr().unwrap();
            let socket = Socket::from(socket(Some(own), to).unwrap());
            // Non-blocking: it goes on by itself.
            let _ = socket.connect(&to.into());
            assert_eq!(listener.accept().unwrap().1.ip(), own);
        }
    }
}
