//! What clients and backends say to each other, and a connection that may have TLS.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use homing_tls::trust;
use mio::net::TcpStream;
use mio::{Events, Poll};
use rustls::client::Resumption;
use rustls::crypto::{SupportedKxGroup, aws_lc_rs};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, HandshakeKind, NamedGroup};
use socket2::{Domain, Socket, Type};

/// A usual command of a mail client.
pub const ASK: &[u8; 30] = b"a01 UID FETCH 123456 (FLAGS)\r\n";
/// Bytes of the tagged line that ends an answer.
pub const DONE: usize = "a01 OK done\r\n".len();
/// Bytes of the answer to [`ASK`].
pub const ANSWER: usize = 200;
/// Asks for a body.
pub const FETCH: &[u8] = b"a01 FETCH 1 BODY.PEEK[]\r\n";
const BODY: usize = 10_000_000;
const NAMES: usize = 256;

/// A command that uploads a body. Its answer has [`DONE`] bytes.
pub fn append() -> &'static [u8] {
    static COMMAND: OnceLock<Vec<u8>> = OnceLock::new();
    COMMAND.get_or_init(|| {
        let mut command = format!("a01 APPEND INBOX {{{BODY}+}}\r\n").into_bytes();
        command.resize(command.len() + BODY, b'x');
        command.extend_from_slice(b"\r\n");
        command
    })
}

/// Bytes of the answer to [`FETCH`].
pub fn fetched() -> usize {
    format!("* 1 FETCH (BODY[] {{{BODY}}}\r\n)\r\n").len() + BODY + DONE
}

/// TLS 1.3 with the same key exchange and cipher for all proxies.
pub fn tls(resume: bool) -> Arc<ClientConfig> {
    tls_with(aws_lc_rs::kx_group::SECP256R1, resume)
}

/// TLS 1.3 with X25519MLKEM768 as the only group. A proxy that negotiates another one serves no login.
pub fn post_quantum_tls() -> Arc<ClientConfig> {
    tls_with(aws_lc_rs::kx_group::X25519MLKEM768, false)
}

/// A ClientHello with an X25519 share, as its record.
pub fn client_hello() -> io::Result<Vec<u8>> {
    let name = ServerName::try_from("mail.example").map_err(io::Error::other)?;
    let config = tls_with(aws_lc_rs::kx_group::X25519, false);
    let mut client = ClientConnection::new(config, name).map_err(io::Error::other)?;
    let mut hello = Vec::new();
    client.write_tls(&mut hello)?;
    Ok(hello)
}

fn tls_with(group: &'static dyn SupportedKxGroup, resume: bool) -> Arc<ClientConfig> {
    let provider = Arc::new(rustls::crypto::CryptoProvider {
        kx_groups: vec![group],
        cipher_suites: vec![aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256],
        ..aws_lc_rs::default_provider()
    });
    let mut config = trust::client(provider, None).expect("no CA is needed");
    config.resumption = match resume {
        true => Resumption::in_memory_sessions(8 * NAMES),
        false => Resumption::disabled(),
    };
    Arc::new(config)
}

/// A client's connection to the proxy.
pub struct Connection {
    pub stream: TcpStream,
    tls: Option<Box<ClientConnection>>,
    /// Bytes that the proxy has not taken yet.
    unsent: VecDeque<u8>,
}

impl Connection {
    /// The connection of the client with this number. rustls keeps few tickets for each server's name, so there are
    /// many names.
    pub fn new(
        stream: TcpStream,
        tls: Option<&Arc<ClientConfig>>,
        user: usize,
    ) -> io::Result<Connection> {
        let name = format!("mail{}.example", user % NAMES);
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        let connect = |config| ClientConnection::new(Arc::clone(config), name);
        let tls = tls.map(connect).transpose().map_err(io::Error::other)?;
        Ok(Connection {
            stream,
            tls: tls.map(Box::new),
            unsent: VecDeque::new(),
        })
    }

    /// The group that the handshake has really used.
    pub fn group(&self) -> Option<NamedGroup> {
        Some(self.tls.as_ref()?.negotiated_key_exchange_group()?.name())
    }

    /// Whether its TLS session was resumed.
    pub fn is_resumed(&self) -> bool {
        let kind = self.tls.as_ref().and_then(|tls| tls.handshake_kind());
        kind == Some(HandshakeKind::Resumed)
    }

    /// Sends `bytes` behind what waits already, as far as there is room.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.tls {
            None => self.unsent.extend(bytes),
            Some(tls) => {
                tls.set_buffer_limit(None);
                tls.writer().write_all(bytes)?;
                while tls.wants_write() {
                    tls.write_tls(&mut self.unsent)?;
                }
            }
        }
        while !self.unsent.is_empty() {
            match self.stream.write(self.unsent.as_slices().0) {
                Ok(sent) => drop(self.unsent.drain(..sent)),
                Err(error) if is_later(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads until nothing is there, and gives `each` what it means. An end is an error.
    pub fn read(&mut self, buffer: &mut [u8], mut each: impl FnMut(&[u8])) -> io::Result<()> {
        loop {
            let count = match self.stream.read(buffer) {
                Ok(0) => return Err(io::Error::other("the proxy has hung up")),
                Ok(count) => count,
                Err(error) if is_later(&error) => break,
                Err(error) => return Err(error),
            };
            let Some(tls) = &mut self.tls else {
                each(&buffer[..count]);
                continue;
            };
            let mut sealed = &buffer[..count];
            while !sealed.is_empty() {
                tls.read_tls(&mut sealed)?;
                let state = tls.process_new_packets().map_err(io::Error::other)?;
                let mut plain = vec![0; state.plaintext_bytes_to_read()];
                tls.reader().read_exact(&mut plain)?;
                each(&plain);
            }
        }
        self.send(b"")
    }
}

/// An address for the client with this number alone: in the /16 of the proxy, which must be on loopback, from x.x.64.0 on.
pub fn own_address(proxy: SocketAddr, number: usize) -> io::Result<Ipv4Addr> {
    match (proxy.ip(), u16::try_from(64 * 256 + number)) {
        (IpAddr::V4(ip), Ok(host)) if ip.is_loopback() => Ok(Ipv4Addr::from_bits(
            ip.to_bits() & 0xffff_0000 | u32::from(host),
        )),
        _ => Err(io::Error::other(
            "a storm needs a proxy in 127.0.0.0/8, and has at most 49,152 clients",
        )),
    }
}

/// Begins a connection, and does not wait for it.
pub fn connect(from: Ipv4Addr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None)?;
    socket.bind(&SocketAddr::from((from, 0)).into())?;
    match socket.connect(&to.into()) {
        Err(error) if !is_later(&error) && error.raw_os_error() != Some(libc::EINPROGRESS) => {
            Err(error)
        }
        _ => Ok(TcpStream::from_std(socket.into())),
    }
}

/// Waits for events, at most until that time. A signal ends the wait without events.
pub fn wait(poll: &mut Poll, events: &mut Events, until: Option<Instant>) -> io::Result<()> {
    let timeout = until.map(|until| until.saturating_duration_since(Instant::now()));
    match poll.poll(events, timeout) {
        Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
        polled => polled,
    }
}

/// Whether the error only means that the socket is not ready.
pub fn is_later(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::NotConnected | io::ErrorKind::Interrupted
    )
}
