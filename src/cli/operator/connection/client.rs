//! One connection to a proxy. A request is sent only when the reply to the one before has come:
//! Dovecot throws away lines that wait behind a command (docs/protocol/admin.md, waiting).

use std::fmt::Display;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::SyncSender;
use std::thread;
use std::time::Duration;

use socket2::Socket;

use super::place::Place;
use crate::invocation;
use crate::operator::display::output;
use crate::operator::failure::Failure;
use homing_api::Session;
use homing_api::command_line::{ReportInvocation, ReportLoginUid};
use homing_api::features::{CLIENT_GREETING, Features};
use homing_api::names::ListNames;
use homing_api::operator::conversation::{block_on, graceful_wait};
use homing_api::operator::progress::{Progress, Resumed};
use homing_api::operator::restore::RestoredStep;
use homing_api::operator::{Conversation, Operation};
use homing_api::request_line;
use homing_api::requests::{ApiError, ApiRequest, TypedRequest};
use homing_api::response::{ReadError, Response, Row};
use homing_core::Mono;
use homing_os::{clock, known_names};
use homing_wire::admin::{Command, Host, MAX_LINE, handshake, waiting_causes};
use homing_wire::audit::Invocation;
use homing_wire::name_text::may_have_id;
use homing_wire::words::exact_duration;

/// A proxy greets at once; a director that is just being started by Dovecot's master, soon.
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
    /// `None`: no reply has come yet. Only that shows whether a daemon announces its features.
    features: Option<Features>,
    reply_limit: Duration,
    caveat: Option<String>,
    /// This process's command line, until the proxy has been told.
    unreported: Option<&'static Invocation>,
    /// More connections to the same proxy, for batches that are sent from here.
    siblings: Vec<Client>,
    restored_to: Option<SyncSender<RestoredStep>>,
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
            features: None,
            reply_limit: REPLY_LIMIT,
            caveat: None,
            unreported: invocation::own(),
            siblings: Vec::new(),
            restored_to: None,
        };
        client.limit(Some(GREETING_LIMIT))?;
        client.send(&[CLIENT_GREETING, b"\n"].concat())?;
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
        Ok(client)
    }

    /// Gives up on each reply after `reply_limit`, for a caller that has a deadline of its own.
    pub(crate) fn with_reply_limit(mut self, reply_limit: Duration) -> Client {
        self.reply_limit = reply_limit;
        self
    }

    /// Passes on each step of a restore when it has ended. The restore stops if the receiver is gone.
    pub(crate) fn with_restored_to(mut self, sender: SyncSender<RestoredStep>) -> Client {
        self.restored_to = Some(sender);
        self
    }

    /// Where the client is connected to.
    pub(crate) fn place(&self) -> &Place {
        &self.place
    }

    /// Has the daemon run an operation. Where the daemon cannot, the steps are sent from here.
    pub(crate) fn run<O: Operation>(&mut self, operation: &O) -> Result<O::Reply, Failure> {
        let json = serde_json::json!(operation.clone().into()).to_string();
        let request = Command::Request((&json).into());
        self.report_invocation()?;
        let line = request.line();
        let features = self.features()?;
        if !features.is_homing || line.len() >= Session::line_limit_at(&line, &features) {
            return block_on(operation.run(self));
        }
        self.say(&request)?;
        let mut steps = Vec::new();
        let mut batched = Vec::new();
        let mut remarks = 0;
        let responses = loop {
            let line = self.reply_line(steps.last().unwrap_or(&request), MAX_JSON)?;
            match serde_json::from_slice(&line).map_err(|error| self.unexpected(&error))? {
                Progress::Step(step) => {
                    self.prepare_for(&step)?;
                    steps.push(step);
                }
                Progress::Restored(restored) => {
                    self.restored(&restored)?;
                    remarks += 1;
                    batched.extend(restored.step.command().zip(restored.response.map(Ok)));
                }
                Progress::Remark(text) => {
                    self.remark(&text);
                    remarks += 1;
                }
                Progress::Caveat(text) => self.caveat = text,
                Progress::Ok(reply) => {
                    self.learn_names();
                    return serde_json::from_value(reply).map_err(|error| self.unexpected(&error));
                }
                Progress::Failed(what) => return Err(self.unexpected(&what)),
                Progress::Err(_) => break Vec::new(),
                Progress::Returned(responses) => break responses,
            }
        };
        let last = steps.get(responses.len()).map(|step| self.reply(step));
        self.learn_names();
        let responses = responses.into_iter().map(Ok).chain(last);
        let taken = steps.into_iter().zip(responses).chain(batched).collect();
        block_on(operation.run(&mut Resumed::new(self, taken, remarks)))
    }

    /// Adds to the failure of an operation what that has left behind.
    pub(crate) fn with_caveat(&mut self, mut failure: Failure) -> Failure {
        if let Some(caveat) = self.caveat.take() {
            failure.text += &format!(". {}", output::safe(&caveat));
        }
        failure
    }

    /// Sends a typed request of one step. The inner error is the handler's.
    pub(crate) fn call<R: TypedRequest>(
        &mut self,
        request: R,
    ) -> Result<Result<R::Reply, ApiError>, Failure> {
        let request: ApiRequest = request.into();
        if request.is_change() {
            self.report_invocation()?;
        }
        request_line::typed(self.request(&request.command())?)
            .map_err(|error| self.unexpected(&error))
    }

    /// Lets events show the changes of this connection as the operator has typed them, and with the operator's name.
    pub(crate) fn report_invocation(&mut self) -> Result<(), Failure> {
        let Some(invocation) = self.unreported.take().cloned() else {
            return Ok(());
        };
        if !self.features()?.is_homing {
            return Ok(());
        }
        let reports = [
            invocation::login_uid().map(|uid| serde_json::json!(ReportLoginUid { uid })),
            Some(serde_json::json!(ReportInvocation { invocation })),
        ];
        for report in reports.into_iter().flatten() {
            self.request(&Command::Request((&report.to_string()).into()))?;
        }
        Ok(())
    }

    /// Sends a plain command, and waits for its response.
    pub(super) fn request(&mut self, command: &Command) -> Result<Response, Failure> {
        block_on(self.ask(command))
    }

    /// One command that has a list of rows.
    pub(crate) fn rows<T: Row>(&mut self, command: &Command) -> Result<Vec<T>, Failure> {
        block_on(Conversation::rows(self, command))
    }

    /// The backends.
    pub(crate) fn hosts(&mut self) -> Result<Vec<Host>, Failure> {
        self.rows(&Command::HostList)
    }

    /// What the daemon may be asked, as of the start of the connection.
    pub(crate) fn features(&mut self) -> Result<Features, Failure> {
        if self.features.is_none() {
            // Any reply will do. The list of backends would count all users.
            self.request(&Command::DirectorList { tls: false })?;
        }
        Ok(self.features.unwrap_or_default())
    }

    /// Fails at Dovecot's director. `does`: what only Homing does. `instead`: the remedy, which ends the sentence.
    pub(crate) fn must_be_homing(&mut self, does: &str, instead: &str) -> Result<(), Failure> {
        if self.features()?.is_homing {
            return Ok(());
        }
        Err(Failure::temporary(format!(
            "{}: only a Homing {does}, and this is Dovecot's director, or a Homing before 1.4{instead}",
            self.place
        )))
    }

    /// Sets the timeout for the reply to a command, and tells the operator if that waits for sessions.
    fn prepare_for(&mut self, command: &Command) -> Result<(), Failure> {
        if let Some(seconds) = graceful_wait(command) {
            self.must_be_homing(
                "sees whether sessions are quiet",
                ": end them at once, with --now or without a time",
            )?;
            let limit = exact_duration(seconds);
            eprintln!(
                "waiting until the sessions are idle, {limit} at most; the command goes on if this is interrupted"
            );
        }
        self.limit(match command {
            // A flush takes hours in a large installation, and a graceful command waits for people.
            Command::HostResetUsers { .. } | Command::Graceful { .. } => None,
            _ => Some(self.reply_limit),
        })
    }

    /// The next line of the reply to `command`, of at most `most` bytes.
    fn reply_line(&mut self, command: &Command, most: u64) -> Result<Vec<u8>, Failure> {
        let mut line = self.line(most)?;
        if self.features.is_none() {
            let announced = line.as_deref().and_then(Features::read);
            self.features = Some(announced.unwrap_or_default());
            if announced.is_some() {
                line = self.line(most)?;
            }
        }
        line.ok_or_else(|| self.hung_up(command))
    }

    fn hung_up(&self, command: &Command) -> Failure {
        let command = match command {
            Command::Graceful { command, .. } => command,
            other => other,
        };
        let (place, word) = (&self.place, command.word());
        let remedy = match command {
            Command::HostResetUsers { .. } => {
                ". A stop or restart ends a rebalance or flush, and the remaining users stay where they are: repeat the \
                 command"
            }
            _ => "",
        };
        Failure::temporary(format!(
            "{place} hung up on {word}: the proxy has stopped, or rejects the arguments; its log says why{remedy}"
        ))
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

    /// Sends a command. Its reply must be read before the next one is sent.
    fn say(&mut self, command: &Command) -> Result<(), Failure> {
        self.prepare_for(command)?;
        let mut line = command.line();
        line.push(b'\n');
        if line.len() > Session::line_limit(&line) {
            return Err(Failure::usage(format!(
                "{}: with its arguments {} bytes, and a proxy reads at most {MAX_LINE}",
                command.word(),
                line.len()
            )));
        }
        self.send(&line)
    }

    fn reply(&mut self, command: &Command) -> Result<Response, Failure> {
        let most = match command {
            Command::Request(_) => MAX_JSON,
            _ => MAX_ROW,
        };
        let next_line = || self.reply_line(command, most);
        let response = Response::read(command, next_line).map_err(|error| match error {
            ReadError::Connection(failure) => failure,
            other => self.unexpected(&other),
        })?;
        self.learn_names();
        Ok(response)
    }
}

impl Conversation for Client {
    type Fault = Failure;

    async fn ask(&mut self, command: &Command) -> Result<Response, Failure> {
        // Dovecot's director would log an error, and hang up.
        if matches!(command, Command::Request(_)) {
            self.must_be_homing("knows this command", "")?;
        }
        self.say(command)?;
        self.reply(command)
    }

    async fn ask_batch(&mut self, commands: &[Command]) -> Result<Vec<Response>, Failure> {
        while self.siblings.len() + 1 < commands.len()
            && let Ok(mut sibling) = Client::connect(self.place.clone())
            && sibling.report_invocation().is_ok()
        {
            self.siblings.push(sibling);
        }
        let mut responses = Vec::new();
        for part in commands.chunks(self.siblings.len() + 1) {
            self.say(&part[0])?;
            for (command, sibling) in part[1..].iter().zip(&mut self.siblings) {
                sibling.say(command)?;
            }
            responses.push(self.reply(&part[0])?);
            for (command, sibling) in part[1..].iter().zip(&mut self.siblings) {
                responses.push(sibling.reply(command)?);
            }
        }
        Ok(responses)
    }

    fn features(&mut self) -> Result<Features, Failure> {
        self.features()
    }

    fn now(&self) -> Mono {
        clock::mono()
    }

    async fn pause(&mut self, time: Duration) {
        thread::sleep(time);
    }

    fn unexpected(&self, what: &dyn Display) -> Failure {
        Failure::protocol(format!("{}: {what}", self.place))
    }

    fn caveat(&mut self, text: Option<String>) {
        self.caveat = text;
    }

    fn restored(&mut self, step: &RestoredStep) -> Result<(), Failure> {
        step.name.iter().for_each(known_names::learn);
        match &self.restored_to {
            Some(sender) => sender.send(step.clone()).map_err(Failure::temporary),
            None => Ok(()),
        }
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
