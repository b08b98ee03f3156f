//! The demo's delivery: one message goes in by LMTP, and comes back by IMAP.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The recipient.
pub(super) const USER: &str = "ben@example.org";
const MESSAGE: &str = "Subject: Welcome\r\n\r\nThis message has come through Homing.\r\n";
/// How long an answer may take. All parts are on this machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A client's connection.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(to: SocketAddr) -> io::Result<Connection> {
        let stream = TcpStream::connect(to)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Connection(BufReader::new(stream)))
    }

    /// Sends a text, and returns all lines up to the first that `is_last`. That one must begin with `good`.
    fn ask(&mut self, text: &str, good: &str, is_last: fn(&str) -> bool) -> io::Result<String> {
        self.0.get_ref().write_all(text.as_bytes())?;
        let mut answer = String::new();
        loop {
            let start = answer.len();
            if self.0.read_line(&mut answer)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            match &answer[start..] {
                line if !is_last(line) => {}
                line if line.starts_with(good) => return Ok(answer),
                line => return Err(io::Error::other(line.trim_end().to_owned())),
            }
        }
    }
}

/// Delivers the message as an MTA does. Returns the last answer.
pub(super) fn deliver(lmtp: SocketAddr) -> io::Result<String> {
    let mut mta = Connection::open(lmtp)?;
    let mut ask = |text: &str, code| mta.ask(text, code, |line| line.get(3..4) != Some("-"));
    ask("", "220")?;
    ask("LHLO mx.example.org\r\n", "250")?;
    ask("MAIL FROM:<ann@example.net>\r\n", "250")?;
    ask(&format!("RCPT TO:<{USER}>\r\n"), "250")?;
    ask("DATA\r\n", "354")?;
    let saved = ask(&format!("{MESSAGE}.\r\n"), "250")?;
    ask("QUIT\r\n", "221")?;
    Ok(saved.trim_end().to_owned())
}

/// Whether the user finds the message. Only the backend that has stored it can show it.
pub(super) fn is_in_inbox(imap: SocketAddr) -> io::Result<bool> {
    let mut client = Connection::open(imap)?;
    client.ask("", "* OK", |_| true)?;
    let mut ask = |text: &str| client.ask(text, "a OK", |line| line.starts_with("a "));
    ask(&format!("a LOGIN {USER} secret\r\n"))?;
    ask("a SELECT INBOX\r\n")?;
    let fetched = ask("a FETCH 1 BODY[]\r\n")?;
    ask("a LOGOUT\r\n")?;
    Ok(fetched.contains(MESSAGE))
}
