//! One connection to a proxy. A request is sent only when the reply to the one before has come:
//! Dovecot throws away lines that wait behind a command (docs/protocol/admin.md, waiting).

use std::fmt::Display;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use socket2::Socket;

use super::place::Place;
use crate::operator::display::output;
use crate::operator::failure::Failure;
use homing_api::names::ListNames;
use homing_api::operator::Conversation;
use homing_api::released;
use homing_api::requests::{ApiError, TypedRequest};
use homing_api::response::{ReadError, Response, Row};
use homing_os::{clock, known_names};
use homing_wire::admin::{
    Command, FAILED, GREETING, Host, MAX_LINE, Peer, REQUESTS, User, handshake, waiting_causes,
};
use homing_wire::name_text::may_have_id;

/// A proxy greets at once; one that is just being started by Dovecot's master, soon.
const GREETING_LIMIT: Duration = Duration::from_secs(5);
/// A command may wait 30 s to run and 30 s more for its OK (docs/protocol/admin.md, waiting).
const REPLY_LIMIT: Duration = Duration::from_secs(70);
/// Longest line of a proxy; its longest rows have a tag or the words of an error.
const MAX_ROW: u64 = 8192;
/// Longest reply to a typed request: room for 20,000 bans, each with the longest reason.
const MAX_JSON: u64 = 128 << 20;

/// A proxy that has greeted.
pub(crate) struct Client {
    stream: BufReader<Socket>,
    place: Place,
    names: NamesState,
}

/// Whether the proxy was asked for the names behind ids. One that sends no id is never asked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NamesState {
    Unneeded,
    Needed,
    Asked,
}

impl Client {
    /// Connects and exchanges greetings.
    pub(crate) fn connect(place: Place) -> Result<Client, Failure> {
        let stream = dial(&place).map_err(|error| cannot_connect(&place, &error))?;
        let mut client = Client {
            stream: BufReader::with_capacity(1 << 16, stream),
            place,
            names: NamesState::Unneeded,
        };
        client.limit(Some(GREETING_LIMIT))?;
        client.send(GREETING)?;
        let Some(line) = client.line(MAX_ROW)? else {
            let what = "disconnected before its greeting: see its log";
            return Err(Failure::temporary(format!("{} {what}", client.place)));
        };
        if let Some(causes) = waiting_causes(&line) {
            let causes = String::from_utf8_lossy(causes);
            return Err(Failure::temporary(format!(
                "the proxy serves nobody yet. Its start waits for the network: {}",
                output::safe(&causes)
            )));
        }
        if handshake(&line).is_err() {
            return Err(Failure::protocol(format!(
                "{} is not the admin socket of a proxy: it says \"{}\"",
                client.place,
                line[..line.len().min(64)].escape_ascii()
            )));
        }
        client.limit(Some(REPLY_LIMIT))?;
        Ok(client)
    }

    /// Where it is connected to.
    pub(crate) fn place(&self) -> &Place {
        &self.place
    }

    /// One command that has a reply of one line.
    pub(crate) fn request(&mut self, command: &Command) -> Result<Response, Failure> {
        // A flush ends when every user of its backends has been looked at, and at most this many move at
        // a time: hours in a large installation. And a graceful command waits for people.
        let endless = matches!(
            command,
            Command::HostResetUsers { .. } | Command::Graceful { .. }
        );
        if endless {
            self.limit(None)?;
        }
        let response = now(self.ask(command))?;
        if endless {
            self.limit(Some(REPLY_LIMIT))?;
        }
        Ok(response)
    }

    /// Sends a typed request. A daemon that lacks the generic line gets the released one. The inner error is the
    /// handler's.
    pub(crate) fn call<R: TypedRequest>(
        &mut self,
        request: R,
    ) -> Result<Result<R::Reply, ApiError>, Failure> {
        let request = request.into();
        let knows_generic = self.knows(REQUESTS)?;
        let command = match request.generic_command() {
            // JSON is longer, so a request may fit only in its released line.
            generic if knows_generic && generic.line().len() < MAX_LINE => generic,
            _ => request.oldest_command(),
        };
        if !knows_generic && matches!(command, Command::Request(_)) {
            let what = "only a Homing of this version or later knows this command";
            return Err(Failure::temporary(format!("{}: {what}", self.place)));
        }
        match released::result(now(self.ask(&command))?) {
            Ok(reply) => serde_json::from_value(reply)
                .map(Ok)
                .map_err(|error| self.unexpected(&error)),
            Err(error) => Ok(Err(error)),
        }
    }

    /// One command that has a list of rows.
    pub(crate) fn rows<T: Row>(&mut self, command: &Command) -> Result<Vec<T>, Failure> {
        now(Conversation::rows(self, command))
    }

    /// The proxies. Only the JSON form of the command says who has left, so that is tried first.
    pub(crate) fn proxies(&mut self) -> Result<Vec<Peer>, Failure> {
        let command = Command::DirectorList { tls: true };
        if self.knows(REQUESTS)? {
            let json = serde_json::json!({ "Command": command }).to_string();
            let reply = now(self.ask(&Command::Request((&json).into())))?;
            let reply = released::result(reply).map(serde_json::from_value);
            if let Ok(Ok(Response::Directors(peers))) = reply {
                return Ok(peers);
            }
        }
        self.rows(&command)
    }

    /// The backends.
    pub(crate) fn hosts(&mut self) -> Result<Vec<Host>, Failure> {
        self.rows(&Command::HostList)
    }

    /// Whether it is a Homing. Any proxy is asked in words that it understands
    /// (docs/protocol/admin.md, questions to homing only).
    pub(crate) fn is_homing(&mut self) -> Result<bool, Failure> {
        Ok(!now(self.facts(User::Hash(0)))?.is_empty())
    }

    /// Refuses another proxy. `does`: what only a Homing does. `instead`: the end of the sentence, which says what would be right.
    pub(crate) fn must_be_homing(&mut self, does: &str, instead: &str) -> Result<(), Failure> {
        match self.is_homing()? {
            true => Ok(()),
            false => Err(Failure::temporary(format!(
                "{}: only a Homing {does}, and this director is not one{instead}",
                self.place
            ))),
        }
    }

    /// Whether it can be asked about logins: a Homing of before would hang up.
    pub(crate) fn knows_logins(&mut self) -> Result<bool, Failure> {
        self.knows(FAILED)
    }

    /// Whether the proxy announces this fact, and with it some commands.
    pub(crate) fn knows(&mut self, fact: &str) -> Result<bool, Failure> {
        Ok(now(self.facts(User::Hash(0)))?
            .iter()
            .any(|it| it.0 == fact))
    }

    /// Lets the output show names in the place of the ids that a reply had. If that fails, the reply still counts.
    fn learn_names(&mut self) {
        if self.names == NamesState::Needed {
            self.names = NamesState::Asked;
            if let Ok(Ok(reply)) = self.call(ListNames {}) {
                reply.names.iter().for_each(known_names::learn);
            }
        }
    }

    fn send(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let sent = self.stream.get_mut().write_all(bytes);
        sent.map_err(|error| Failure::temporary(format!("{}: {error}", self.place)))
    }

    /// The next line without its end; `None`: the proxy has closed the connection.
    fn line(&mut self, most: u64) -> Result<Option<Vec<u8>>, Failure> {
        let mut line = Vec::new();
        let read = (&mut self.stream).take(most).read_until(b'\n', &mut line);
        match read {
            Ok(_) if line.last() == Some(&b'\n') => {
                line.pop();
                if line.last() == Some(&b'\r') {
                    line.pop();
                }
                if self.names == NamesState::Unneeded && may_have_id(&line) {
                    self.names = NamesState::Needed;
                }
                Ok(Some(line))
            }
            Ok(read) if read as u64 == most => Err(Failure::protocol(format!(
                "{}: a line of more than {most} bytes",
                self.place
            ))),
            // A line without its end is no line.
            Ok(_) => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => Ok(None),
            Err(error) if is_timeout(&error) => Err(Failure::temporary(format!(
                "{} does not respond: is it the admin socket of a proxy, and does that run?",
                self.place
            ))),
            Err(error) => Err(Failure::temporary(format!("{}: {error}", self.place))),
        }
    }

    fn limit(&self, limit: Option<Duration>) -> Result<(), Failure> {
        let set = self.stream.get_ref().set_read_timeout(limit);
        set.map_err(|error| Failure::temporary(format!("{}: {error}", self.place)))
    }
}

/// What comes of a conversation that blocks where it has to wait.
pub(crate) fn now<T>(conversation: impl Future<Output = T>) -> T {
    match pin!(conversation).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(done) => done,
        Poll::Pending => unreachable!("a client waits for nothing but its calls"),
    }
}

impl Conversation for Client {
    type Fault = Failure;
    const COUNTS_BEFORE: u32 = 12;
    const RESTORES_BY: usize = 32;

    async fn say(&mut self, command: &Command) -> Result<(), Failure> {
        let mut line = command.line();
        line.push(b'\n');
        if line.len() > MAX_LINE {
            return Err(Failure::usage(format!(
                "{}: with its arguments {} bytes, and a proxy reads at most {MAX_LINE}",
                command.word(),
                line.len()
            )));
        }
        self.send(&line)
    }

    async fn reply(&mut self, command: &Command) -> Result<Response, Failure> {
        let most = match command {
            Command::Request(_) => MAX_JSON,
            _ => MAX_ROW,
        };
        let next_line = || {
            self.line(most)?.ok_or_else(|| {
                Failure::temporary(format!(
                    "{} hung up on {}: the proxy has stopped, or rejects the arguments; its log says why",
                    self.place,
                    command.word()
                ))
            })
        };
        let response = Response::read(command, next_line).map_err(|error| match error {
            ReadError::Connection(failure) => failure,
            other => self.unexpected(&other),
        })?;
        self.learn_names();
        Ok(response)
    }

    async fn long_command(
        &mut self,
        command: Command,
        graceful: Option<u32>,
    ) -> Result<Response, Failure> {
        let Some(seconds) = graceful else {
            return self.request(&command);
        };
        self.must_be_homing(
            "sees whether sessions are quiet",
            ": leave --gentle out, or give --now",
        )?;
        eprintln!(
            "waiting until the sessions are idle, until {} at most; the command goes on if this is interrupted",
            output::time(clock::wall().0 + u64::from(seconds))
        );
        self.request(&command.gracefully(graceful))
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

fn dial(place: &Place) -> io::Result<Socket> {
    match place {
        Place::Unix(path) => UnixStream::connect(path).map(Socket::from),
        Place::Tcp { addresses, .. } => {
            let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
            for address in addresses {
                match TcpStream::connect_timeout(address, GREETING_LIMIT) {
                    Ok(stream) => {
                        // A flush may wait for hours for a machine that is gone.
                        let socket = Socket::from(stream);
                        return socket.set_keepalive(true).map(|()| socket);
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
            "; does the proxy run? -a names another socket, -c the proxy's configuration file"
        }
        io::ErrorKind::PermissionDenied => "; only the socket's owner may use it, usually root",
        io::ErrorKind::ConnectionRefused => "; nobody listens there: does the proxy run?",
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
