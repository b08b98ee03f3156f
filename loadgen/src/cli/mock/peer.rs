//! One connection to a mock backend: its socket, its TLS, and the delays.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use mio::net::TcpStream;
use rustls::{ServerConfig, ServerConnection};

use super::dialogue::{Dialogue, DialogueEvent};
use super::listen::Service;

/// The longest line that RFC 7162 lets a client send, in bytes.
const MAX_LINE: usize = 8192;

#[derive(Clone, Copy)]
pub(super) struct Delays {
    pub(super) tls: Duration,
    pub(super) greeting: Duration,
    pub(super) login: Duration,
}

/// What all connections share.
pub(super) struct PeerContext {
    pub(super) tls: Arc<ServerConfig>,
    pub(super) delays: Delays,
    pub(super) for_nginx: Vec<SocketAddr>,
    /// Room for what is read.
    pub(super) scratch: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    AwaitsHello,
    Handshake,
    Greeting,
    Commands,
    LoggedOut,
}

/// Why [`Peer::advance`] has returned with the connection open.
pub(super) enum PeerEvent {
    /// The connection must rest for this time, which may be zero.
    Delay(Duration),
    /// The connection's first login is accepted. The answer is not sent yet.
    LoggedIn,
}

pub(super) struct Peer {
    stream: TcpStream,
    tls: Option<Box<ServerConnection>>,
    stage: Stage,
    has_greeted: bool,
    is_logged_in: bool,
    dialogue: Dialogue,
    input: Vec<u8>,
    /// How much of the dialogue's first output has been sent.
    sent: usize,
}

impl Peer {
    pub(super) fn new(stream: TcpStream, service: Service, backend: IpAddr) -> Self {
        let stage = if service == Service::Imaps {
            Stage::AwaitsHello
        } else {
            Stage::Greeting
        };
        Self {
            stream,
            tls: None,
            stage,
            has_greeted: false,
            is_logged_in: false,
            dialogue: Dialogue::new(service, backend),
            input: Vec::new(),
            sent: 0,
        }
    }

    /// Who is logged in.
    pub(super) fn user(&self) -> Option<&str> {
        self.dialogue.user().filter(|_| self.is_logged_in)
    }

    /// Whether the other end has not closed. It asks the kernel, since a frozen or busy backend has not read that far.
    pub(super) fn is_open(&self) -> bool {
        let mut socket = libc::pollfd {
            fd: self.stream.as_raw_fd(),
            events: libc::POLLRDHUP,
            revents: 0,
        };
        // SAFETY: `socket` is one valid pollfd.
        unsafe { libc::poll(&raw mut socket, 1, 0) <= 0 }
    }

    /// Reads and answers until something happens. Each error but `WouldBlock` ends the connection.
    pub(super) fn advance(&mut self, context: &mut PeerContext) -> io::Result<PeerEvent> {
        loop {
            // First, so that a client that reads nothing cannot make the output grow.
            self.send()?;
            match self.stage {
                Stage::AwaitsHello => {
                    self.stream.peek(&mut [0])?;
                    let tls = ServerConnection::new(Arc::clone(&context.tls));
                    self.tls = Some(Box::new(tls.map_err(io::Error::other)?));
                    self.stage = Stage::Handshake;
                    return Ok(PeerEvent::Delay(context.delays.tls));
                }
                Stage::Handshake => match self.tls.as_mut().filter(|tls| tls.is_handshaking()) {
                    Some(tls) => {
                        if tls.read_tls(&mut self.stream)? == 0 {
                            return Err(io::ErrorKind::UnexpectedEof.into());
                        }
                        tls.process_new_packets().map_err(io::Error::other)?;
                    }
                    None if self.has_greeted => self.stage = Stage::Commands,
                    None => self.stage = Stage::Greeting,
                },
                Stage::Greeting => {
                    self.dialogue.greet();
                    self.has_greeted = true;
                    self.stage = Stage::Commands;
                    return Ok(PeerEvent::Delay(context.delays.greeting));
                }
                Stage::Commands => match self.take_line(context)? {
                    Some(DialogueEvent::StartTls) => self.stage = Stage::AwaitsHello,
                    Some(DialogueEvent::LoggedOut) => self.stage = Stage::LoggedOut,
                    Some(DialogueEvent::LoggedIn) if !self.is_logged_in => {
                        self.is_logged_in = true;
                        return Ok(PeerEvent::LoggedIn);
                    }
                    _ => {}
                },
                Stage::LoggedOut => return Err(io::ErrorKind::ConnectionAborted.into()),
            }
        }
    }

    /// Gives the dialogue a line, or else reads more.
    fn take_line(&mut self, context: &mut PeerContext) -> io::Result<Option<DialogueEvent>> {
        self.input
            .drain(..self.dialogue.skip_upload(self.input.len()));
        if let Some(end) = memchr::memchr(b'\n', &self.input) {
            let line = String::from_utf8_lossy(&self.input[..end]);
            let event = self
                .dialogue
                .line(line.trim_end_matches('\r'), &context.for_nginx);
            self.input.drain(..=end);
            return Ok(event);
        }
        if self.input.len() > MAX_LINE {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let count = match &mut self.tls {
            None => self.stream.read(&mut context.scratch)?,
            Some(tls) => {
                rustls::Stream::new(&mut **tls, &mut self.stream).read(&mut context.scratch)?
            }
        };
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.input.extend_from_slice(&context.scratch[..count]);
        Ok(None)
    }

    fn send(&mut self) -> io::Result<()> {
        loop {
            while let Some(tls) = self.tls.as_mut().filter(|tls| tls.wants_write()) {
                tls.write_tls(&mut self.stream)?;
            }
            let Some(first) = self.dialogue.output.front() else {
                return Ok(());
            };
            self.sent += match &mut self.tls {
                None => self.stream.write(&first[self.sent..])?,
                Some(tls) => tls.writer().write(&first[self.sent..])?,
            };
            if self.sent == first.len() {
                self.dialogue.output.pop_front();
                self.sent = 0;
            }
        }
    }
}
