//! One connection to a backend.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::{Deref, DerefMut};
use std::os::fd::OwnedFd;
use std::sync::Arc;

use homing_core::Mono;
use homing_mail::{Secret, proxy_protocol};
use homing_net::driver::Driver;
use homing_net::{Stream, Tls, TlsError};
use rustls::ClientConfig;

/// What a backend is told before anything else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyHeader {
    /// Nothing: it expects no header.
    None,
    /// The connection is Homing's own.
    Local,
    /// The client's address, and the address to which it has connected.
    Client(SocketAddr, SocketAddr),
}

/// How a backend's certificate is judged.
#[derive(Clone, Debug)]
pub struct UpstreamTls {
    /// Has the authorities, or accepts any certificate.
    pub config: Arc<ClientConfig>,
    /// The backend's address. The certificate must have it if there is no name.
    pub ip: IpAddr,
    /// The name that the certificate must have.
    pub name: Option<Box<str>>,
}

/// What the bytes of a backend have brought.
pub struct UpstreamInput {
    /// They have completed the TLS handshake. The owner tells its dialogue so before it passes `plain` on.
    pub is_secured: bool,
    /// Their plain text, which may be empty.
    pub plain: Result<Secret, TlsError>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Connecting,
    Handshake,
    Open,
}

/// One connection to a backend. It refers to no owner, so a session may have several.
///
/// It dereferences to its [`Stream`], by which the owner sends, relays and closes.
pub struct Upstream {
    stream: Stream,
    phase: Phase,
}

impl Upstream {
    /// Connects a socket from [`homing_net::socket`]. The driver reports the result to `token`, by `until` at the latest.
    ///
    /// # Errors
    /// The kernel refuses to try.
    pub fn dial(
        socket: OwnedFd,
        to: SocketAddr,
        until: Mono,
        token: u32,
        io: &mut dyn Driver,
    ) -> io::Result<Upstream> {
        let stream = Stream::new(io.dial(socket, to, until, token)?);
        Ok(Upstream {
            stream,
            phase: Phase::Connecting,
        })
    }

    /// One whose handshake, if any, another process has made.
    pub fn resumed(stream: Stream) -> Upstream {
        let phase = Phase::Open;
        Upstream { stream, phase }
    }

    /// For [`Upstream::resumed`] in another process, or for its close.
    pub fn into_stream(self) -> Stream {
        self.stream
    }

    /// The backend has accepted the connection. Sends the header, which precedes TLS.
    pub fn connected(&mut self, header: ProxyHeader, io: &mut dyn Driver) {
        self.phase = Phase::Open;
        let addresses = match header {
            ProxyHeader::None => return,
            ProxyHeader::Local => None,
            ProxyHeader::Client(client, local) => Some((client, local)),
        };
        self.stream
            .send(Secret::new(proxy_protocol::write(addresses)), io);
    }

    /// Begins the handshake: right after [`Upstream::connected`], or after STARTTLS.
    ///
    /// # Errors
    /// No certificate can have the expected name.
    pub fn start_tls(&mut self, tls: UpstreamTls, io: &mut dyn Driver) -> Result<(), TlsError> {
        let client = Tls::client(tls.config, tls.ip, tls.name.as_deref())?;
        self.stream.begin_tls(client, io);
        self.phase = Phase::Handshake;
        Ok(())
    }

    /// Takes the bytes that the driver has received, or `kept` bytes of a handshake that have waited for the CPU.
    pub fn receive(&mut self, kept: Option<&[u8]>, io: &mut dyn Driver) -> UpstreamInput {
        let plain = match kept {
            Some(bytes) => self.stream.open_kept(bytes, io),
            None => self.stream.open(io),
        };
        let is_secured = self.is_handshaking() && self.stream.is_ready();
        if is_secured {
            self.phase = Phase::Open;
        }
        UpstreamInput { is_secured, plain }
    }

    /// Whether the backend has accepted the connection.
    pub fn is_connected(&self) -> bool {
        self.phase != Phase::Connecting
    }

    /// Whether TLS has begun and is not usable yet.
    pub fn is_handshaking(&self) -> bool {
        self.phase == Phase::Handshake
    }
}

impl Deref for Upstream {
    type Target = Stream;

    fn deref(&self) -> &Stream {
        &self.stream
    }
}

impl DerefMut for Upstream {
    fn deref_mut(&mut self) -> &mut Stream {
        &mut self.stream
    }
}
