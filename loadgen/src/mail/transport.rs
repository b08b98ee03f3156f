//! A TCP connection, with or without TLS.

use std::io::{self, Read, Write};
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

use socket2::{Domain, Socket, Type};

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

    /// Reads what is there, until the inbox is full.
    pub(crate) fn read(&mut self, scratch: &mut [u8], inbox: &mut Vec<u8>) -> io::Result<Received> {
        loop {
            if inbox.len() > INBOX_MAX {
                return Ok(Received::Part);
            }
            let read = match &mut self.tls {
                None => self.stream.read(scratch),
                Some(tls) => tls.read_tls(&mut self.stream),
            };
            match read {
                Ok(0) => return Ok(Received::End),
                Ok(count) => match &mut self.tls {
                    None => inbox.extend_from_slice(&scratch[..count]),
                    Some(tls) => decrypted(tls, scratch, inbox)?,
                },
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
        if let Some(tls) = &mut self.tls {
            if !outbox.is_empty() {
                tls.writer().write_all(outbox)?;
                outbox.clear();
            }
            while tls.wants_write() {
                match tls.write_tls(&mut self.stream) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                    Ok(_) => {}
                }
            }
            return Ok(());
        }
        while !outbox.is_empty() {
            match self.stream.write(outbox) {
                Ok(count) => drop(outbox.drain(..count)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

fn decrypted(
    tls: &mut ClientConnection,
    scratch: &mut [u8],
    inbox: &mut Vec<u8>,
) -> io::Result<()> {
    tls.process_new_packets().map_err(explained)?;
    loop {
        match tls.reader().read(scratch) {
            Ok(0) => return Ok(()),
            Ok(count) => inbox.extend_from_slice(&scratch[..count]),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

/// How TLS is done. Unless the plan resumes, every handshake is a full one, as of a client that comes for the first time.
pub(super) fn tls_config(
    session: &Session,
    tickets: &Arc<Tickets>,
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
    config.resumption = match session.tls_resume {
        true => Resumption::store(Arc::clone(tickets) as _),
        false => Resumption::disabled(),
    };
    Ok(Arc::new(config))
}

fn explained(error: rustls::Error) -> io::Error {
    io::Error::other(TlsPeer::LoadTarget.explain(&error))
}
