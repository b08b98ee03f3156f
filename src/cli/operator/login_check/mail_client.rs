//! A blocking mail client that logs in over TLS, with the dialogue that the proxy itself uses at backends.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use super::listeners::MailListener;
use homing_core::Mono;
use homing_mail::back::BackendLogin;
use homing_mail::dialogue::backend::{BackendQuirks, Outcome, StartTls};
use homing_mail::log::BackendFailureKind;
use homing_mail::origin::Origin;
use homing_mail::sasl::Credentials;
use homing_mail::{Protocol, Refusal};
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

/// One connection to a listener.
pub(super) struct MailClient {
    listener: MailListener,
    socket: Socket,
    source: SocketAddr,
    tls: Option<Tls>,
    deadline: Mono,
}

impl MailClient {
    /// Chooses the source port, so that the connection can be announced before it is made.
    pub fn bind(listener: MailListener) -> Result<MailClient, MailError> {
        let socket = Socket::new(Domain::for_address(listener.address), Type::STREAM, None)?;
        let mut source = listener.address;
        source.set_port(0);
        socket.bind(&source.into())?;
        Ok(MailClient {
            listener,
            source: socket.local_addr()?.as_socket().unwrap_or(source),
            socket,
            tls: None,
            deadline: clock::mono() + TIME_LIMIT,
        })
    }

    /// Where the connection comes from.
    pub fn source(&self) -> SocketAddr {
        self.source
    }

    /// Connects, and logs in. `client`: the address under which the proxy knows this connection.
    pub fn log_in(
        &mut self,
        credentials: &Arc<Credentials>,
        client: IpAddr,
    ) -> Result<(), MailError> {
        let address = self.listener.address.into();
        match self.socket.connect_timeout(&address, CONNECT_LIMIT) {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                return Err(MailError::NotHoming("connection refused".to_owned()));
            }
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                return Err(MailError::NoConnection);
            }
            connected => connected?,
        }
        let starttls = match self.listener.has_implicit_tls {
            true => self.begin_tls().map(|()| StartTls::Never)?,
            false => StartTls::Required,
        };
        let quirks = BackendQuirks {
            is_stranger: true,
            is_stepwise: true,
            ..BackendQuirks::default()
        };
        let origin = Arc::new(Origin::of_homing(match client {
            IpAddr::V4(ip) => format!("[{ip}]"),
            IpAddr::V6(ip) => format!("[IPv6:{ip}]"),
        }));
        let protocol = self.listener.protocol;
        let mut login = BackendLogin::new(protocol, Arc::clone(credentials), origin, starttls)
            .with(quirks, &[]);
        // The deadline ends it.
        loop {
            let outcome = login.next_outcome();
            self.send(&std::mem::take(login.out()))?;
            match outcome {
                None => login.receive(&self.receive()?),
                Some(Outcome::StartTls) => {
                    self.begin_tls()?;
                    login.secured();
                }
                Some(Outcome::Accepted(..)) => return Ok(()),
                Some(Outcome::Refused(refusal, words)) => {
                    let words = String::from_utf8_lossy(&words).into_owned();
                    let refusal = match refusal {
                        // An auth server's rejection has no response code in POP3, as with nginx.
                        Refusal::Other { code, .. } if code.is_empty() => Refusal::Credentials,
                        refusal => refusal,
                    };
                    return Err(MailError::Refused(refusal, words));
                }
                Some(Outcome::Failed {
                    trouble: BackendFailureKind::NoTls,
                    ..
                }) => return Err(MailError::NotHoming("it offers no TLS".to_owned())),
                Some(Outcome::NoMethod(_, why) | Outcome::Failed { why, .. }) => {
                    return Err(MailError::Broken(why));
                }
                Some(Outcome::Challenge(_)) => {
                    return Err(MailError::Broken("an unexpected challenge".to_owned()));
                }
            }
        }
    }

    /// Sends an IMAP command after the login. Returns the untagged responses.
    pub fn imap_command(&mut self, command: &str) -> Result<String, MailError> {
        self.send(format!("check {command}\r\n").as_bytes())?;
        let mut response = "\r\n".to_owned();
        while response.len() < MAX_RESPONSE {
            response.push_str(&String::from_utf8_lossy(&self.receive()?));
            if let Some((untagged, tagged)) = response.split_once("\r\ncheck ")
                && let Some((status, _)) = tagged.split_once("\r\n")
            {
                return match status
                    .get(..2)
                    .is_some_and(|word| word.eq_ignore_ascii_case("OK"))
                {
                    true => Ok(untagged.to_owned()),
                    false => Err(MailError::Refused(Refusal::Broken, status.to_owned())),
                };
            }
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

    /// Logs out, and waits until the connection is closed, so that the backend has closed the mailbox.
    pub fn log_out(mut self) {
        let command = match self.listener.protocol {
            Protocol::Imap => "check LOGOUT\r\n",
            Protocol::ManageSieve => "LOGOUT\r\n",
            Protocol::Pop3 | Protocol::Submission => "QUIT\r\n",
        };
        if self.send(command.as_bytes()).is_ok() {
            while self.receive().is_ok() {}
        }
    }

    /// Any certificate will do: the connection stays on this machine, and `homing check` has read the files.
    fn begin_tls(&mut self) -> Result<(), MailError> {
        let config = trust::client(all_groups(), None).expect("it has no CA that could be bad");
        let tls = Tls::client(Arc::new(config), self.listener.address.ip(), None);
        self.tls = Some(tls.map_err(|error| MailError::Broken(format!("TLS: {error}")))?);
        Ok(())
    }

    /// Also sends what TLS itself has to say.
    fn send(&mut self, plain: &[u8]) -> Result<(), MailError> {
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
    fn receive(&mut self) -> Result<Vec<u8>, MailError> {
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
