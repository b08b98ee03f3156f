//! TCP ports that the kernel chooses, so that the demo takes none from another program.

use std::io;
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Socket, Type};

use super::error::{DemoError, cannot};

/// A port that is free at the first address is seldom taken at another.
const TRIES: usize = 20;

/// One port at several addresses. While this lives the kernel gives the port to nobody who asks for a free one, but a
/// server that names it and sets `SO_REUSEADDR` can listen there.
pub(super) struct ReservedPort {
    number: u16,
    /// Bound, and never listening.
    _sockets: Vec<Socket>,
}

impl ReservedPort {
    /// Reserves a port that is free at all `addresses`.
    pub(super) fn at(addresses: &[IpAddr]) -> Result<ReservedPort, DemoError> {
        let mut reserved = ReservedPort::try_at(addresses);
        for _ in 1..TRIES {
            match &reserved {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    reserved = ReservedPort::try_at(addresses);
                }
                _ => break,
            }
        }
        reserved.map_err(cannot(format!(
            "bind a port at {addresses:?}, for which the loopback interface must be up with 127.0.0.0/8"
        )))
    }

    fn try_at(addresses: &[IpAddr]) -> io::Result<ReservedPort> {
        let mut number = 0;
        let mut sockets = Vec::new();
        for &ip in addresses {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
            socket.bind(&SocketAddr::new(ip, number).into())?;
            // After the bind, which must fail where any other socket has the port.
            socket.set_reuse_address(true)?;
            let bound = socket.local_addr()?.as_socket();
            number = bound.ok_or(io::ErrorKind::AddrNotAvailable)?.port();
            sockets.push(socket);
        }
        Ok(ReservedPort {
            number,
            _sockets: sockets,
        })
    }

    pub(super) fn number(&self) -> u16 {
        self.number
    }
}
