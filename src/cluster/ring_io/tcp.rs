//! One TCP connection to another proxy.

use std::net::IpAddr;

use homing_mail::Secret;

use crate::ring_tls::RingTransport;
use homing_os::driver::{Driver, Sock};
use homing_os::io::{Read, receive, write};
use homing_wire::ring::MemberId;

/// A buffer of the machine that has grown beyond this is given back once it is empty.
const KEEP: usize = 256 * 1024;
/// Reads before a connection is closed, see [`RingSocket::close`].
const LAST_READS: usize = 16;
const LAST_READ: usize = 32 * 1024;

/// The socket of one ring connection.
#[derive(Debug)]
pub(super) struct RingSocket {
    pub sock: Sock,
    /// The kernel is connecting.
    pub dialling: bool,
    /// The proxy that was dialled; `None`: the connection came to our listener.
    pub dialled: Option<MemberId>,
    /// The address at the other end.
    pub peer: IpAddr,
    /// Whether the connection is plain.
    pub link: RingTransport,
    /// Bytes that the peer had not taken when the machine last heard about it.
    pub unsent: usize,
}

impl RingSocket {
    /// A connection that came to our listener from this address.
    pub fn accepted(sock: Sock, peer: IpAddr, link: RingTransport) -> RingSocket {
        RingSocket {
            sock,
            dialling: false,
            dialled: None,
            peer,
            link,
            unsent: 0,
        }
    }

    /// A connection that is being made to a proxy, on the host `peer`.
    pub fn dialled(sock: Sock, to: MemberId, peer: IpAddr) -> RingSocket {
        RingSocket {
            dialling: true,
            dialled: Some(to),
            // Plain until the machine says otherwise.
            ..RingSocket::accepted(sock, peer, RingTransport::Plain)
        }
    }

    /// Sends `bytes` and leaves them empty.
    pub fn send(&mut self, bytes: &mut Vec<u8>, io: &mut dyn Driver) {
        self.link.seal(bytes);
        self.send_as_it_is(bytes, io);
    }

    /// As [`RingSocket::send`], for what TLS itself says.
    pub fn send_as_it_is(&self, bytes: &mut Vec<u8>, io: &mut dyn Driver) {
        let sent = self.write_now(bytes, io);
        if sent < bytes.len() {
            io.send(self.sock, Secret::new(bytes[sent..].to_vec()));
        }
        bytes.clear();
        if bytes.capacity() > KEEP {
            *bytes = Vec::new();
        }
    }

    /// Writes as much as the kernel takes at once. That need not wait for the driver's next turn, and does not count as
    /// unsent. Returns the number of bytes.
    fn write_now(&self, bytes: &[u8], io: &dyn Driver) -> usize {
        let mut sent = 0;
        while sent < bytes.len() && io.waiting(self.sock) == 0 && !io.is_write_closed(self.sock) {
            match write(io.fd(self.sock), &bytes[sent..]) {
                // If the peer is gone the driver finds out.
                None | Some(0) => break,
                Some(count) => sent += count,
            }
        }
        sent
    }

    /// Tries once to send `rest`, and closes. Received bytes are read away first: with unread ones the kernel would
    /// reset the connection, and take back what is on its way.
    pub fn close(mut self, mut rest: Vec<u8>, io: &mut dyn Driver) {
        if !self.dialling && !io.is_write_closed(self.sock) {
            self.link.seal_last(&mut rest);
            self.write_now(&rest, io);
            let mut away = vec![0; LAST_READ];
            for _ in 0..LAST_READS {
                if !matches!(receive(io.fd(self.sock), &mut away), Read::Bytes(_)) {
                    break;
                }
            }
        }
        io.close(self.sock);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd;
    use std::time::Duration;

    use super::*;
    use homing_os::wake::Wake;

    const MOMENT: Duration = Duration::from_millis(20);

    fn with_both(test: fn(RingSocket, TcpStream, &mut dyn Driver)) {
        let wake = Wake::new().unwrap();
        for new in homing_kit::drivers::available() {
            let mut io = new(wake.as_fd()).unwrap();
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let theirs = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (ours, _) = listener.accept().unwrap();
            ours.set_nonblocking(true).unwrap();
            let peer = theirs.local_addr().unwrap().ip();
            let sock = io.adopt(ours.into(), 1).unwrap();
            test(
                RingSocket::accepted(sock, peer, RingTransport::Plain),
                theirs,
                &mut *io,
            );
        }
    }

    fn turn(io: &mut dyn Driver) {
        io.wait(MOMENT).unwrap();
        while io.next().is_some() {}
    }

    #[test]
    fn a_slow_peer_gets_everything_in_order() {
        with_both(|mut conn, mut theirs, io| {
            // The period is a prime number, so no batch is a multiple of it.
            let period: Vec<u8> = (0..10_007).flat_map(u32::to_be_bytes).collect();
            let stream = period.repeat(900);
            let mut total = 0;
            let mut received = Vec::new();
            let mut buffer = vec![0; 100_000];
            for round in 0..600 {
                let length = if round % 7 == 0 { 400_000 } else { 120 };
                let mut bytes = stream[total..total + length].to_vec();
                total += bytes.len();
                conn.send(&mut bytes, io);
                assert!(bytes.is_empty());
                if round % 3 == 0 && io.waiting(conn.sock) > 0 {
                    let count = theirs.read(&mut buffer).unwrap();
                    received.extend_from_slice(&buffer[..count]);
                    turn(io);
                }
            }
            theirs.set_nonblocking(true).unwrap();
            while received.len() < total {
                turn(io);
                while let Ok(count) = theirs.read(&mut buffer) {
                    received.extend_from_slice(&buffer[..count]);
                }
            }
            assert_eq!(io.waiting(conn.sock), 0);
            assert!(
                received == stream[..total],
                "in order, nothing lost or twice"
            );
        });
    }

    #[test]
    fn the_last_words_arrive_although_the_peer_was_not_read() {
        with_both(|conn, mut theirs, io| {
            theirs.write_all(&[b'x'; 3000]).unwrap();
            conn.close(b"QUIT\n".to_vec(), io);
            turn(io);
            let mut said = String::new();
            theirs.read_to_string(&mut said).unwrap();
            assert_eq!(said, "QUIT\n");
        });
    }
}
