//! A blocking connection to a listener of this machine, with TLS and one time limit.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};

use homing_core::Mono;
use homing_mail::Refusal;
use homing_os::clock;
use homing_tls::key_exchange::all_groups;
use homing_tls::{Tls, trust};

/// The timeout for one whole connection. It is longer than the proxy's default patience with a backend, whose failure
/// says more.
const TIME_LIMIT: Duration = Duration::from_secs(45);
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// How long the end of a session may take to arrive here.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);
/// Most bytes of the response to one command.
const MAX_RESPONSE: usize = 1 << 20;

/// Why a login or a command has not succeeded.
#[derive(Debug, thiserror::Error)]
pub(super) enum MailError {
    #[error("no response within {} s", TIME_LIMIT.as_secs())]
    Timeout,
    #[error(
        "no connection within {} s: a firewall must let this machine reach its own ports",
        CONNECT_LIMIT.as_secs()
    )]
    NoConnection,
    /// The proxy has refused, in these words.
    #[error("the response is \"{1}\"")]
    Refused(Refusal, String),
    #[error("{0}")]
    Broken(String),
    /// What has the port, if anything, is not the running proxy.
    #[error("{0}: does Homing listen there? A new listener needs `homing upgrade`")]
    NotHoming(String),
}

impl From<io::Error> for MailError {
    fn from(error: io::Error) -> MailError {
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => MailError::Timeout,
            _ => MailError::Broken(error.to_string()),
        }
    }
}

/// The response to a command.
pub(super) struct Response {
    /// All lines but the last, each behind a CRLF.
    pub before: String,
    pub last: String,
}

/// One connection to a listener.
pub(super) struct Connection {
    socket: Socket,
    tls: Option<Tls>,
    deadline: Mono,
    /// What has come behind the last response.
    unread: Vec<u8>,
}

impl Connection {
    fn new(domain: Domain) -> io::Result<Connection> {
        Ok(Connection {
            socket: Socket::new(domain, Type::STREAM, None)?,
            tls: None,
            deadline: clock::mono() + TIME_LIMIT,
            unread: Vec::new(),
        })
    }

    /// Chooses and returns the source, so that a connection to `listener` can be announced before it is made.
    pub fn bind(listener: SocketAddr) -> io::Result<(Connection, SocketAddr)> {
        let connection = Connection::new(Domain::for_address(listener))?;
        let mut source = listener;
        source.set_port(0);
        connection.socket.bind(&source.into())?;
        let bound = connection.socket.local_addr()?.as_socket();
        Ok((connection, bound.unwrap_or(source)))
    }

    /// Connects after [`Connection::bind`].
    pub fn connect(&self, listener: SocketAddr) -> Result<(), MailError> {
        let connected = self.socket.connect_timeout(&listener.into(), CONNECT_LIMIT);
        connected.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionRefused => {
                MailError::NotHoming("connection refused".to_owned())
            }
            io::ErrorKind::TimedOut => MailError::NoConnection,
            _ => error.into(),
        })
    }

    /// Connects to a Unix socket.
    pub fn to_path(path: &Path) -> io::Result<Connection> {
        let connection = Connection::new(Domain::UNIX)?;
        connection
            .socket
            .connect_timeout(&SockAddr::unix(path)?, CONNECT_LIMIT)?;
        Ok(connection)
    }

    /// Returns bytes of [`Connection::receive`] that belong to the next response.
    pub fn put_back(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// Sends a command, and reads its response.
    pub fn ask(&mut self, command: &str, is_last: fn(&str) -> bool) -> Result<Response, MailError> {
        self.send(format!("{command}\r\n").as_bytes())?;
        self.response(is_last)
    }

    /// Reads lines up to one that `is_last`.
    pub fn response(&mut self, is_last: fn(&str) -> bool) -> Result<Response, MailError> {
        let mut before = String::new();
        while before.len() + self.unread.len() < MAX_RESPONSE {
            let Some(end) = self.unread.iter().position(|&byte| byte == b'\n') else {
                // A handshake may be under way.
                self.send(b"")?;
                let received = self.receive()?;
                self.unread.extend(received);
                continue;
            };
            let line = String::from_utf8_lossy(self.unread[..end].trim_ascii_end()).into_owned();
            self.unread.drain(..=end);
            if is_last(&line) {
                return Ok(Response { before, last: line });
            }
            before.extend(["\r\n", &line]);
        }
        Err(MailError::Broken("the response has no end".to_owned()))
    }

    /// Why the proxy has no session of a successful login: the backend has ended it, or another program has the port.
    pub fn explain_missing_session(mut self) -> MailError {
        self.deadline = clock::mono() + CLOSE_LIMIT;
        // The deadline ends it.
        loop {
            match self.receive() {
                Ok(_) => {}
                Err(MailError::Timeout) => {
                    let why = "the running proxy has no session of this login";
                    return MailError::NotHoming(why.to_owned());
                }
                Err(_) => {
                    let why = "the password was accepted, but the session ended at once: see the backend's log";
                    return MailError::Broken(why.to_owned());
                }
            }
        }
    }

    /// Sends the last command, and waits until the connection is closed, so that the backend has closed the mailbox.
    pub fn close(mut self, command: &str) {
        if self.send(format!("{command}\r\n").as_bytes()).is_ok() {
            while self.receive().is_ok() {}
        }
    }

    /// Any certificate will do: the connection stays on this machine, and `homing check` has read the files.
    pub fn begin_tls(&mut self, server: IpAddr) -> Result<(), MailError> {
        let config = trust::client(all_groups(), None).expect("it has no CA that could be bad");
        let tls = Tls::client(Arc::new(config), server, None);
        self.tls = Some(tls.map_err(|error| MailError::Broken(format!("TLS: {error}")))?);
        Ok(())
    }

    /// Also sends what TLS itself has to say.
    pub fn send(&mut self, plain: &[u8]) -> Result<(), MailError> {
        self.socket.set_write_timeout(Some(self.time_left()?))?;
        let Some(tls) = &mut self.tls else {
            return Ok(self.socket.write_all(plain)?);
        };
        let mut sealed = Vec::new();
        tls.seal(plain);
        tls.take(&mut sealed);
        Ok(self.socket.write_all(&sealed)?)
    }

    /// The next bytes. During a handshake there are none.
    pub fn receive(&mut self) -> Result<Vec<u8>, MailError> {
        self.socket.set_read_timeout(Some(self.time_left()?))?;
        let mut buffer = [0; 16 * 1024];
        let length = self.socket.read(&mut buffer)?;
        if length == 0 {
            return Err(MailError::Broken("the connection was closed".to_owned()));
        }
        let Some(tls) = &mut self.tls else {
            return Ok(buffer[..length].to_vec());
        };
        let mut plain = Vec::new();
        tls.open(&buffer[..length], &mut plain)
            .map_err(|error| MailError::Broken(format!("TLS: {error}")))?;
        Ok(plain)
    }

    fn time_left(&self) -> Result<Duration, MailError> {
        let left = self.deadline.duration_since(clock::mono());
        // A socket takes a shorter limit for none.
        match left < Duration::from_millis(1) {
            true => Err(MailError::Timeout),
            false => Ok(left),
        }
    }
}
