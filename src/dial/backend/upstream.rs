//! One connection to a backend.

use std::io;
use std::net::IpAddr;
use std::ops::{Deref, DerefMut};

use homing_mail::backend_dialogue::DialogueError;
use homing_mail::{Secret, proxy_protocol};
use homing_os::driver::Driver;
use homing_tls::{Stream, Tls, TlsError};

use super::plan::{DialPlan, ProxyHeader, TlsPlan, UpstreamTls};

/// Why a connection to a backend has failed.
#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// There was no connection.
    #[error(transparent)]
    Connect(io::Error),
    /// The backend has ended the connection.
    #[error("it has closed the connection")]
    Closed,
    /// The time is over.
    #[error("it is too slow")]
    TimedOut,
    /// The time is over, and the backend has not greeted on a connection without TLS.
    #[error(
        "it accepts connections and sends no greeting: it hangs, is at its process_limit, or this port has TLS from the \
         first byte and needs mail_backend_tls = \"implicit\""
    )]
    NoGreeting,
    /// TLS has failed.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The backend does not speak as it should.
    #[error(transparent)]
    Dialogue(#[from] DialogueError),
}

/// What a connection is ready for once the backend has accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// The dialogue begins now.
    Plain,
    /// TLS is being made. The dialogue begins with [`UpstreamInput::is_secured`].
    Handshake,
}

/// What the bytes of a backend have brought.
pub struct UpstreamInput {
    /// The bytes have completed the TLS handshake. The owner tells its dialogue so before it passes `plain` on.
    pub is_secured: bool,
    /// The plain text of the bytes, which may be empty.
    pub plain: Result<Secret, TlsError>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Connecting,
    Handshake,
    Open,
}

/// One connection to a backend, from the [`Dialer`](super::Dialer). It refers to no owner, so a client may have several.
///
/// It dereferences to its [`Stream`], by which the owner sends and closes.
pub struct Upstream {
    stream: Stream,
    phase: Phase,
    /// The address that was dialled.
    peer: IpAddr,
    header: ProxyHeader,
    /// The TLS that has yet to begin. With the flag apart, it takes less of a login than a [`TlsPlan`].
    tls: Option<UpstreamTls>,
    has_implicit_tls: bool,
}

impl Upstream {
    pub(super) fn new(stream: Stream, peer: IpAddr, plan: DialPlan) -> Upstream {
        let (tls, has_implicit_tls) = match plan.tls {
            TlsPlan::Never => (None, false),
            TlsPlan::OnRequest(tls) => (Some(tls), false),
            TlsPlan::Implicit(tls) => (Some(tls), true),
        };
        Upstream {
            stream,
            phase: Phase::Connecting,
            peer,
            header: plan.header,
            tls,
            has_implicit_tls,
        }
    }

    /// All that a relay or a close needs of it.
    pub fn into_stream(self) -> Stream {
        self.stream
    }

    /// The backend has accepted the connection. Sends the PROXY header, and begins TLS if the plan says so.
    ///
    /// # Errors
    /// No certificate can have the expected name.
    pub fn connected(&mut self, io: &mut dyn Driver) -> Result<Opening, UpstreamError> {
        self.phase = Phase::Open;
        let header = match self.header {
            ProxyHeader::None => None,
            ProxyHeader::Local => Some(proxy_protocol::write(None)),
            ProxyHeader::Client(client, local) => {
                Some(proxy_protocol::write(Some((client, local))))
            }
        };
        if let Some(header) = header {
            self.stream.send(Secret::new(header), io);
        }
        if self.has_implicit_tls {
            return self.start_tls(io).map(|()| Opening::Handshake);
        }
        Ok(Opening::Plain)
    }

    /// Whether the plan allows STARTTLS, and TLS has not begun.
    pub fn may_start_tls(&self) -> bool {
        self.tls.is_some() && !self.has_implicit_tls
    }

    /// Begins the handshake, after the dialogue has agreed on STARTTLS.
    ///
    /// # Errors
    /// The plan has no TLS, or no certificate can have the expected name.
    pub fn start_tls(&mut self, io: &mut dyn Driver) -> Result<(), UpstreamError> {
        let tls = self.tls.take().ok_or(DialogueError::NoTls)?;
        let config = tls.verification.config_at(self.peer);
        let client = Tls::client(config, self.peer, tls.name.as_deref())?;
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
