//! A TCP connection, with or without TLS.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use homing_net::{TlsPeer, trust};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use rustls::client::Resumption;
use rustls::crypto::ring;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};

use socket2::{Domain, Socket, Type};

use crate::error::Error;
use crate::plan::Session;

/// A session's replies before it rests are a few lines; more without an end is nonsense.
const INBOX_MAX: usize = 64 * 1024;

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

    /// Reads all that is there. True: the peer has closed.
    pub(crate) fn read(&mut self, scratch: &mut [u8], inbox: &mut Vec<u8>) -> io::Result<bool> {
        loop {
            if inbox.len() > INBOX_MAX {
                return Err(io::Error::other("the peer sent an overlong line"));
            }
            let read = match &mut self.tls {
                None => self.stream.read(scratch),
                Some(tls) => tls.read_tls(&mut self.stream),
            };
            match read {
                Ok(0) => return Ok(true),
                Ok(count) => match &mut self.tls {
                    None => inbox.extend_from_slice(&scratch[..count]),
                    Some(tls) => decrypted(tls, scratch, inbox)?,
                },
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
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

/// How TLS is done: version 1.3, every handshake a full one, as of a client that comes for the
/// first time.
pub(crate) fn tls_config(session: &Session) -> Result<Arc<ClientConfig>, Error> {
    #[expect(deprecated, reason = "ring has no post-quantum group")]
    let provider = Arc::new(rustls::crypto::CryptoProvider {
        // As usual clients list them. The key share is for the first.
        kx_groups: vec![
            ring::kx_group::X25519,
            ring::kx_group::SECP256R1,
            ring::kx_group::SECP384R1,
        ],
        ..ring::default_provider()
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
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

fn explained(error: rustls::Error) -> io::Error {
    io::Error::other(TlsPeer::LoadTarget.explain(&error))
}
