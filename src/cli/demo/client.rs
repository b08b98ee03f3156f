//! The demo's mail client and MTA: one blocking connection each.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};

use super::backends::MARK;
use super::check::PATIENCE;
use super::error::DemoError;

/// The built-in backends accept any.
pub(super) const PASSWORD: &str = "secret";
/// Lines of one response. The longest has a mail of a few lines.
const MAX_LINES: usize = 100;

/// Why a client has not got what it asked for.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClientError {
    #[error("the connection was closed")]
    Closed,
    #[error("nothing has arrived in {} s", PATIENCE.as_secs())]
    Silent,
    #[error("unexpected response: {0}")]
    Unexpected(String),
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for ClientError {
    fn from(error: io::Error) -> ClientError {
        match error.kind() {
            io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => ClientError::Closed,
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => ClientError::Silent,
            _ => ClientError::Io(error),
        }
    }
}

/// Whom a connection is for, and where it goes.
struct Origin {
    user: String,
    proxy: SocketAddr,
}

impl Origin {
    fn error(&self, source: impl Into<ClientError>) -> DemoError {
        DemoError::Client {
            user: self.user.clone(),
            proxy: self.proxy,
            source: source.into(),
        }
    }
}

struct Connection {
    origin: Origin,
    stream: BufReader<TcpStream>,
}

impl Connection {
    fn open(proxy: SocketAddr, user: &str) -> Result<Connection, DemoError> {
        let user = user.to_owned();
        let origin = Origin { user, proxy };
        let connect = || -> io::Result<TcpStream> {
            let stream = TcpStream::connect_timeout(&proxy, PATIENCE)?;
            stream.set_read_timeout(Some(PATIENCE))?;
            stream.set_nodelay(true)?;
            Ok(stream)
        };
        let stream = BufReader::new(connect().map_err(|error| origin.error(error))?);
        Ok(Connection { origin, stream })
    }

    fn send(&mut self, text: &str) -> Result<(), DemoError> {
        let sent = self.stream.get_ref().write_all(text.as_bytes());
        sent.map_err(|error| self.origin.error(error))
    }

    /// Sends a text, and returns all lines up to the first that `is_last`, which must begin with `good`.
    fn ask(
        &mut self,
        text: &str,
        good: &str,
        is_last: fn(&str) -> bool,
    ) -> Result<String, DemoError> {
        self.send(text)?;
        let mut response = String::new();
        for _ in 0..MAX_LINES {
            let line = self.line().map_err(|error| self.origin.error(error))?;
            response += &line;
            if is_last(&line) {
                return match line.starts_with(good) {
                    true => Ok(response),
                    false => Err(self.unexpected(&line)),
                };
            }
        }
        Err(self.unexpected(&response))
    }

    fn line(&mut self) -> Result<String, ClientError> {
        let mut line = String::new();
        match self.stream.read_line(&mut line)? {
            0 => Err(ClientError::Closed),
            _ => Ok(line),
        }
    }

    fn unexpected(&self, response: &str) -> DemoError {
        let response = response.trim_end().to_owned();
        self.origin.error(ClientError::Unexpected(response))
    }
}

/// Delivers a mail by LMTP, as an MTA does.
pub(super) fn deliver(proxy: SocketAddr, recipient: &str, mail: &str) -> Result<(), DemoError> {
    let mut connection = Connection::open(proxy, recipient)?;
    let is_last = |line: &str| line.get(3..4) != Some("-");
    let mut ask = |text: &str, code| connection.ask(text, code, is_last).map(drop);
    ask("", "220")?;
    ask("LHLO mx.example.org\r\n", "250")?;
    ask("MAIL FROM:<ben@example.net>\r\n", "250")?;
    ask(&format!("RCPT TO:<{recipient}>\r\n"), "250")?;
    ask("DATA\r\n", "354")?;
    ask(&format!("{mail}.\r\n"), "250")?;
    ask("QUIT\r\n", "221")
}

/// An IMAP session after its login.
pub(super) struct ImapClient(Connection);

impl ImapClient {
    pub(super) fn log_in(proxy: SocketAddr, user: &str) -> Result<ImapClient, DemoError> {
        let mut client = ImapClient(Connection::open(proxy, user)?);
        client.0.ask("", "* OK", |_| true)?;
        client.command(&format!("LOGIN {user} {PASSWORD}"))?;
        Ok(client)
    }

    pub(super) fn user(&self) -> &str {
        &self.0.origin.user
    }

    pub(super) fn proxy(&self) -> SocketAddr {
        self.0.origin.proxy
    }

    /// Asks the backend at the other end for its address.
    pub(super) fn ask_backend(&mut self) -> Result<IpAddr, DemoError> {
        let response = self.command("ID NIL")?;
        let after_mark = response.split_once(MARK).map(|(_, rest)| rest);
        let address = after_mark.and_then(|rest| rest.split('"').next()?.parse().ok());
        address.ok_or_else(|| self.0.unexpected(&response))
    }

    /// The response that has the mail in INBOX.
    pub(super) fn fetch(&mut self) -> Result<String, DemoError> {
        self.command("SELECT INBOX")?;
        self.command("FETCH 1 BODY[]")
    }

    /// Sends the first half of a mail by APPEND. The command is in progress until [`ImapClient::finish_upload`].
    pub(super) fn begin_upload(&mut self, mail: &str) -> Result<(), DemoError> {
        let command = format!("a APPEND INBOX {{{}}}\r\n", mail.len());
        self.0.ask(&command, "+", |line| !line.starts_with("* "))?;
        self.0.send(&mail[..mail.len() / 2])
    }

    /// Sends the second half of the mail, and waits for the backend's OK.
    pub(super) fn finish_upload(&mut self, mail: &str) -> Result<(), DemoError> {
        self.complete(&mail[mail.len() / 2..]).map(drop)
    }

    /// Waits until the proxy closes the connection. Only untagged lines may come before that.
    pub(super) fn wait_for_close(&mut self) -> Result<(), DemoError> {
        for _ in 0..MAX_LINES {
            match self.0.line() {
                Ok(line) if line.starts_with("* ") => {}
                Ok(line) => return Err(self.0.unexpected(&line)),
                Err(ClientError::Closed) => return Ok(()),
                Err(error) => return Err(self.0.origin.error(error)),
            }
        }
        Err(self.0.unexpected("untagged lines without an end"))
    }

    fn command(&mut self, command: &str) -> Result<String, DemoError> {
        self.complete(&format!("a {command}"))
    }

    /// Sends the last line of a command, and returns the response.
    fn complete(&mut self, line: &str) -> Result<String, DemoError> {
        let is_tagged = |line: &str| line.starts_with("a ");
        self.0.ask(&format!("{line}\r\n"), "a OK", is_tagged)
    }
}
