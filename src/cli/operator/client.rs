//! One connection to a director. A request is sent only when the reply to the one before has come:
//! Dovecot throws away lines that wait behind a command (docs/protocol/admin.md, waiting).

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use super::failure::Failure;
use super::output;
use super::place::Place;
use homing_api::operator::{Answer, Conversation};
use homing_net::clock;
use homing_wire::admin::read::{self, Host, Unexpected};
use homing_wire::admin::{Command, FAILED, Fact, GREETING, MAX_LINE, User, handshake};

/// A director greets at once; one that is just being started by Dovecot's master, soon.
const GREETING_LIMIT: Duration = Duration::from_secs(5);
/// A command may wait 30 s to run and 30 s more for its OK (docs/protocol/admin.md, waiting).
const REPLY_LIMIT: Duration = Duration::from_secs(70);
/// Longest line of a director; its longest rows have a tag or the words of an error.
const MAX_ROW: u64 = 8192;

enum Stream {
    Unix(UnixStream),
    Tcp(TcpStream),
}

impl Stream {
    fn limit(&self, limit: Option<Duration>) -> io::Result<()> {
        match self {
            Stream::Unix(stream) => stream.set_read_timeout(limit),
            Stream::Tcp(stream) => stream.set_read_timeout(limit),
        }
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Stream::Unix(stream) => stream.write_all(bytes),
            Stream::Tcp(stream) => stream.write_all(bytes),
        }
    }
}

impl Read for Stream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Unix(stream) => stream.read(bytes),
            Stream::Tcp(stream) => stream.read(bytes),
        }
    }
}

/// A director that has greeted.
pub(super) struct Client {
    stream: BufReader<Stream>,
    place: Place,
}

impl Client {
    /// Connects and exchanges greetings.
    pub(super) fn connect(place: Place) -> Result<Client, Failure> {
        let stream = dial(&place).map_err(|error| cannot_connect(&place, &error))?;
        let mut client = Client {
            stream: BufReader::with_capacity(1 << 16, stream),
            place,
        };
        client.limit(Some(GREETING_LIMIT))?;
        client.send(GREETING)?;
        let Some(line) = client.line()? else {
            let what = "disconnected before it had greeted: see its log";
            return Err(Failure::temporary(format!("{} {what}", client.place)));
        };
        if handshake(&line).is_err() {
            return Err(Failure::protocol(format!(
                "{} is not the admin socket of a director: it says \"{}\"",
                client.place,
                line[..line.len().min(64)].escape_ascii()
            )));
        }
        client.limit(Some(REPLY_LIMIT))?;
        Ok(client)
    }

    /// Where it is connected to.
    pub(super) fn place(&self) -> &Place {
        &self.place
    }

    /// One command that has a reply of one line.
    pub(super) fn request(&mut self, command: &Command<'_>) -> Result<Answer, Failure> {
        Ok(Answer::of(&self.ask(command)?))
    }

    /// One command, and the first line of what comes back.
    pub(super) fn ask(&mut self, command: &Command<'_>) -> Result<Vec<u8>, Failure> {
        // A flush ends when every user of its backends has been looked at, and at most this many move at
        // a time: hours in a large installation. And a gentle order waits for people.
        let endless = matches!(
            command,
            Command::HostResetUsers { .. } | Command::Gently { .. }
        );
        if endless {
            self.limit(None)?;
        }
        let line = now(Conversation::ask(self, command))?;
        if endless {
            self.limit(Some(REPLY_LIMIT))?;
        }
        Ok(line)
    }

    /// One command that has a list of rows.
    pub(super) fn rows<T: Send>(
        &mut self,
        command: &Command<'_>,
        read: fn(&[u8]) -> Result<T, Unexpected>,
    ) -> Result<Vec<T>, Failure> {
        now(Conversation::rows(self, command, read))
    }

    /// The backends.
    pub(super) fn hosts(&mut self) -> Result<Vec<Host>, Failure> {
        self.rows(&Command::HostList, read::host)
    }

    /// Whether it is a Homing. Any director is asked in words that it understands
    /// (docs/protocol/admin.md, questions to homing only).
    pub(super) fn is_homing(&mut self) -> Result<bool, Failure> {
        Ok(!self.facts_of_nobody()?.is_empty())
    }

    /// Refuses another director. `does`: what only a Homing does. `instead`: the end of the sentence, which says what would be right.
    pub(super) fn must_be_homing(&mut self, does: &str, instead: &str) -> Result<(), Failure> {
        match self.is_homing()? {
            true => Ok(()),
            false => Err(Failure::temporary(format!(
                "{}: only a Homing {does}, and this director is none{instead}",
                self.place
            ))),
        }
    }

    /// Whether it can be asked about logins: a Homing of before would hang up.
    pub(super) fn knows_logins(&mut self) -> Result<bool, Failure> {
        Ok(self.facts_of_nobody()?.iter().any(|fact| fact.0 == FAILED))
    }

    fn facts_of_nobody(&mut self) -> Result<Vec<Fact>, Failure> {
        let nobody = Command::UserLookup {
            user: User::Hash(0),
            tag: Cow::Borrowed(b""),
            why: true,
        };
        Ok(read::facts(&self.ask(&nobody)?))
    }

    fn send(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let sent = self.stream.get_mut().write_all(bytes);
        sent.map_err(|error| Failure::temporary(format!("{}: {error}", self.place)))
    }

    /// The next line without its end; `None`: the director has closed the connection.
    fn line(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let mut line = Vec::new();
        let read = (&mut self.stream)
            .take(MAX_ROW)
            .read_until(b'\n', &mut line);
        match read {
            Ok(_) if line.last() == Some(&b'\n') => {
                line.pop();
                if line.last() == Some(&b'\r') {
                    line.pop();
                }
                Ok(Some(line))
            }
            Ok(read) if read as u64 == MAX_ROW => Err(Failure::protocol(format!(
                "{}: a line of more than {MAX_ROW} bytes",
                self.place
            ))),
            // A line without its end is no line.
            Ok(_) => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => Ok(None),
            Err(error) if is_timeout(&error) => Err(Failure::temporary(format!(
                "{} does not answer: is it the admin socket of a director, and does that run?",
                self.place
            ))),
            Err(error) => Err(Failure::temporary(format!("{}: {error}", self.place))),
        }
    }

    fn limit(&self, limit: Option<Duration>) -> Result<(), Failure> {
        let set = self.stream.get_ref().limit(limit);
        set.map_err(|error| Failure::temporary(format!("{}: {error}", self.place)))
    }
}

/// What comes of a conversation that blocks where it has to wait.
pub(super) fn now<T>(conversation: impl Future<Output = T>) -> T {
    match pin!(conversation).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(done) => done,
        Poll::Pending => unreachable!("a client waits for nothing but its calls"),
    }
}

impl Conversation for Client {
    type Fault = Failure;
    const COUNTS_BEFORE: u32 = 12;
    const RESTORES_BY: usize = 32;

    async fn say(&mut self, command: &Command<'_>) -> Result<(), Failure> {
        let mut line = Vec::new();
        command.write(&mut line);
        if line.len() > MAX_LINE {
            return Err(Failure::usage(format!(
                "{}: with its arguments {} bytes, and a director reads at most {MAX_LINE}",
                command.word(),
                line.len()
            )));
        }
        self.send(&line)
    }

    async fn reply(&mut self, command: &Command<'_>) -> Result<Vec<u8>, Failure> {
        self.line()?.ok_or_else(|| {
            Failure::temporary(format!(
                "{} hung up on {}: the director has ended, or does not take the arguments; its log says why",
                self.place,
                command.word()
            ))
        })
    }

    async fn long_order(
        &mut self,
        order: Command<'_>,
        gentle: Option<u32>,
    ) -> Result<Answer, Failure> {
        let Some(seconds) = gentle else {
            return self.request(&order);
        };
        self.must_be_homing("sees whether sessions are quiet", ": leave --gentle out")?;
        eprintln!(
            "waiting until nothing is under way in the sessions, until {} at most; the order goes on if this is interrupted",
            output::time(clock::wall().0 + u64::from(seconds))
        );
        self.request(&order.gently(gentle))
    }

    async fn is_homing(&mut self) -> Result<bool, Failure> {
        self.is_homing()
    }

    async fn pause(&mut self, time: Duration) {
        thread::sleep(time);
    }

    fn unexpected(&self, what: &dyn Display) -> Failure {
        Failure::protocol(format!("{}: {what}", self.place))
    }

    fn remark(&mut self, text: &str) {
        eprintln!("{text}");
    }
}

fn dial(place: &Place) -> io::Result<Stream> {
    match place {
        Place::Unix(path) => UnixStream::connect(path).map(Stream::Unix),
        Place::Tcp { addresses, .. } => {
            let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
            for address in addresses {
                match TcpStream::connect_timeout(address, GREETING_LIMIT) {
                    Ok(stream) => {
                        // A flush may wait for hours for a machine that is gone.
                        socket2::SockRef::from(&stream).set_keepalive(true)?;
                        return Ok(Stream::Tcp(stream));
                    }
                    Err(error) => last = error,
                }
            }
            Err(last)
        }
    }
}

fn cannot_connect(place: &Place, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        io::ErrorKind::NotFound => {
            "; does the director run? -a names another socket, -c the director's settings file"
        }
        io::ErrorKind::PermissionDenied => "; only the socket's owner may use it, usually root",
        io::ErrorKind::ConnectionRefused => "; nobody listens there: does the director run?",
        _ => "",
    };
    Failure::temporary(format!("cannot connect to {place}: {error}{hint}"))
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut
    )
}
