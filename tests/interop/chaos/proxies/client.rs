//! One connection of a mail client.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use socket2::SockRef;

use homing_kit::e2e::PATIENCE;

pub struct Client(BufReader<TcpStream>);

impl Client {
    /// Every later read and write waits for [`PATIENCE`] at most.
    pub fn connect(to: SocketAddr) -> io::Result<Client> {
        let stream = TcpStream::connect_timeout(&to, PATIENCE)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        Ok(Client(BufReader::new(stream)))
    }

    pub fn stream(&self) -> &TcpStream {
        self.0.get_ref()
    }

    /// An IMAP login. The error of a refusal has its text.
    pub fn log_in(&mut self, user: &str) -> io::Result<()> {
        self.line()?;
        self.ask(&format!("LOGIN {user} secret")).map(drop)
    }

    /// The next line, without its end. The end of the connection is an error.
    pub fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let whole = line.strip_suffix("\r\n").ok_or(ErrorKind::UnexpectedEof)?;
        Ok(whole.to_owned())
    }

    pub fn send_line(&mut self, line: &str) -> io::Result<()> {
        self.stream().write_all(format!("{line}\r\n").as_bytes())
    }

    /// Sends an IMAP command with a tag.
    pub fn send(&mut self, command: &str) -> io::Result<()> {
        self.send_line(&format!("a {command}"))
    }

    pub fn send_append(&mut self, size: usize) -> io::Result<()> {
        self.send(&format!("APPEND INBOX {{{size}+}}\r\n{}", "x".repeat(size)))
    }

    /// The text of the next tagged OK. Any other tagged answer is an error.
    pub fn answer(&mut self) -> io::Result<String> {
        loop {
            let line = self.line()?;
            if let Some(text) = line.strip_prefix("a OK ") {
                return Ok(text.to_owned());
            } else if !line.starts_with('*') {
                return Err(io::Error::other(line));
            }
        }
    }

    pub fn ask(&mut self, command: &str) -> io::Result<String> {
        self.send(command)?;
        self.answer()
    }

    /// Waits until the proxy ends the connection, without another line.
    #[track_caller]
    pub fn expect_end(&mut self, limit: Duration) {
        self.stream()
            .set_read_timeout(Some(limit))
            .expect("a timeout");
        let read = self.line();
        let has_ended = read
            .as_ref()
            .is_err_and(|it| it.kind() != ErrorKind::WouldBlock);
        assert!(has_ended, "the session has not ended: {read:?}");
    }

    /// Closes with a reset.
    pub fn reset(self) {
        let set = SockRef::from(self.stream()).set_linger(Some(Duration::ZERO));
        set.expect("SO_LINGER");
    }
}
