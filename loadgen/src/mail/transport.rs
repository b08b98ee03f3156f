//! A TCP connection, with or without TLS.

use std::io::{self, IoSlice, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use homing_tls::{TlsPeer, trust};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, HandshakeKind};

use socket2::{Domain, SockRef, Socket, Type};

use super::tickets::Tickets;
use crate::error::Error;
use crate::plan::Session;

/// A longer line is nonsense. A long answer is read in portions of this size.
pub(crate) const INBOX_MAX: usize = 64 * 1024;

/// How far a read has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Received {
    /// Nothing more is there now.
    All,
    /// The inbox is full.
    Part,
    /// The peer has closed.
    End,
}

/// A client connection.
pub(crate) struct Transport {
    stream: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

fn connect_from(from: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(to), Type::STREAM.nonblocking(), None)?;
    socket.bind(&SocketAddr::new(from, 0).into())?;
    match socket.connect(&to.into()) {
        Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => return Err(error),
        _ => {}
    }
    Ok(TcpStream::from_std(socket.into()))
}

/// Passes on an error of [`Transport::connect`], unless it is no fault of the target's.
pub(crate) fn targets_fault(error: io::Error) -> Result<io::Error, Error> {
    match error.raw_os_error() {
        Some(libc::EMFILE | libc::EADDRNOTAVAIL) => {
            let what = "the generator has no descriptor or local port left (ulimit -n, net.ipv4.ip_local_port_range)";
            Err(Error::kernel(what)(error))
        }
        _ => Ok(error),
    }
}

impl Transport {
    /// Begins to connect. The first writable event ends it.
    pub(crate) fn connect(
        address: SocketAddr,
        from: Option<IpAddr>,
        registry: &Registry,
        token: Token,
    ) -> io::Result<Self> {
        let mut stream = match from {
            None => TcpStream::connect(address)?,
            Some(from) => connect_from(from, address)?,
        };
        registry.register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(Self { stream, tls: None })
    }

    /// Whether the connection stands by now, or why it never will.
    pub(crate) fn is_connected(&self) -> io::Result<bool> {
        if let Some(error) = self.stream.take_error()? {
            return Err(error);
        }
        match self.stream.peer_addr() {
            Ok(_) => {
                // A login is a few short lines to and fro, and each waits for the other.
                self.stream.set_nodelay(true)?;
                Ok(true)
            }
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Whether the server has answered the ClientHello.
    pub(crate) fn has_server_hello(&self) -> bool {
        self.tls
            .as_ref()
            .is_some_and(|tls| tls.negotiated_cipher_suite().is_some())
    }

    /// Whether the TLS handshake is complete.
    pub(crate) fn is_secured(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| !tls.is_handshaking())
    }

    /// TLS begins.
    pub(crate) fn secure(
        &mut self,
        config: &Arc<ClientConfig>,
        name: &ServerName<'static>,
    ) -> io::Result<()> {
        let tls = ClientConnection::new(Arc::clone(config), name.clone());
        self.tls = Some(Box::new(tls.map_err(explained)?));
        Ok(())
    }

    /// Whether the TLS session was resumed. `None` without TLS.
    pub(crate) fn is_resumed(&self) -> Option<bool> {
        Some(self.tls.as_ref()?.handshake_kind() == Some(HandshakeKind::Resumed))
    }

    /// Reads what is there, until the inbox is full. `is_closed`: an event has announced the peer's end.
    ///
    /// Without that a short read was the last, since further bytes cause another event.
    pub(crate) fn read(
        &mut self,
        is_closed: bool,
        scratch: &mut [u8],
        inbox: &mut Vec<u8>,
    ) -> io::Result<Received> {
        loop {
            if inbox.len() > INBOX_MAX {
                return Ok(Received::Part);
            }
            match self.stream.read(scratch) {
                Ok(0) => return Ok(Received::End),
                Ok(count) => {
                    let is_open = match &mut self.tls {
                        None => inbox.write_all(&scratch[..count]).is_ok(),
                        Some(tls) => decrypt(tls, &scratch[..count], inbox)?,
                    };
                    if !is_open {
                        return Ok(Received::End);
                    }
                    if count < scratch.len() && !is_closed {
                        return Ok(Received::All);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(Received::All);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends what is in the outbox, as far as the kernel takes it; the rest waits for the next
    /// writable event.
    pub(crate) fn write(&mut self, outbox: &mut Vec<u8>) -> io::Result<()> {
        let mut sent = 0;
        self.write_parts([outbox], &mut sent)?;
        outbox.drain(..sent);
        Ok(())
    }

    /// Sends the parts from their byte `sent` on, and advances it. False: the rest waits for the next writable event.
    pub(crate) fn write_parts<const N: usize>(
        &mut self,
        parts: [&[u8]; N],
        sent: &mut usize,
    ) -> io::Result<bool> {
        let mut slices = parts.map(IoSlice::new);
        let mut rest = &mut slices[..];
        IoSlice::advance_slices(&mut rest, *sent);
        loop {
            let taken = match &mut self.tls {
                Some(tls) if tls.wants_write() => tls.write_tls(&mut self.stream).map(|_| 0),
                _ if rest.is_empty() => return Ok(true),
                Some(tls) => match tls.writer().write_vectored(rest)? {
                    // Its buffer is full until the handshake has ended.
                    0 => return Ok(false),
                    count => Ok(count),
                },
                None => {
                    SockRef::from(&self.stream).send_vectored_with_flags(rest, libc::MSG_NOSIGNAL)
                }
            };
            match taken {
                Ok(count) => {
                    *sent += count;
                    IoSlice::advance_slices(&mut rest, count);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(rest.is_empty());
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Appends the text of these records. False: the peer has ended TLS.
fn decrypt(
    tls: &mut ClientConnection,
    mut records: &[u8],
    inbox: &mut Vec<u8>,
) -> io::Result<bool> {
    while !records.is_empty() {
        tls.read_tls(&mut records)?;
        let state = tls.process_new_packets().map_err(explained)?;
        let length = inbox.len();
        inbox.resize(length + state.plaintext_bytes_to_read(), 0);
        tls.reader().read_exact(&mut inbox[length..])?;
        if state.peer_has_closed() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// How TLS is done. Unless the plan resumes, every handshake is a full one, as of a client that comes for the first time.
pub(super) fn tls_config(
    session: &Session,
    tickets: Option<&Arc<Tickets>>,
) -> Result<Arc<ClientConfig>, Error> {
    let provider = Arc::new(rustls::crypto::CryptoProvider {
        // As usual clients list them. The key share is for the first.
        kx_groups: vec![
            aws_lc_rs::kx_group::X25519,
            aws_lc_rs::kx_group::SECP256R1,
            aws_lc_rs::kx_group::SECP384R1,
        ],
        ..aws_lc_rs::default_provider()
    });
    let path = session.tls_ca.as_deref();
    let wrong = |problem: String| Error::Plan {
        setting: "--tls-ca",
        problem: format!("{}: {problem}", path.unwrap_or(Path::new("")).display()),
        right: "a file of certificates in PEM or DER",
    };
    let authorities = path.map(trust::certificates).transpose();
    let authorities = authorities.map_err(|error| wrong(error.to_string()))?;
    let config = trust::client(provider, authorities);
    let mut config = config.ok_or_else(|| wrong("it has no usable certificate".to_owned()))?;
    config.resumption = match tickets.filter(|_| session.tls_resume) {
        Some(tickets) => Resumption::store(Arc::clone(tickets) as _),
        None => Resumption::disabled(),
    };
    Ok(Arc::new(config))
}

fn explained(error: rustls::Error) -> io::Error {
    io::Error::other(TlsPeer::LoadTarget.explain(&error))
}
