//! Sockets that refuse every connection.
//!
//! They never listen. A listener that is dropped would still accept connections while a child, which another test has
//! just forked, holds a copy of it.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrIn, UnixAddr};

/// Leaves a socket file at `path`, as a server does that has crashed.
pub fn at_path(path: &Path) {
    let socket = stream_socket(AddressFamily::Unix);
    let address = UnixAddr::new(path).expect("a short path");
    socket::bind(socket.as_raw_fd(), &address).expect("a free path");
}

/// Returns a socket and its TCP port at `ip`. No other test gets the port until the socket is dropped.
pub fn at_free_port(ip: Ipv4Addr) -> (OwnedFd, u16) {
    let socket = stream_socket(AddressFamily::Inet);
    let any_port = SockaddrIn::from(SocketAddrV4::new(ip, 0));
    socket::bind(socket.as_raw_fd(), &any_port).expect("a free port");
    let bound: SockaddrIn = socket::getsockname(socket.as_raw_fd()).expect("an address");
    (socket, bound.port())
}

fn stream_socket(family: AddressFamily) -> OwnedFd {
    socket::socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None).expect("a socket")
}
