//! Homing as the client of a backend's doveadm port: one `who`, then any number of `kick`s; or other commands.
//!
//! A connection never has a second `who`. Dovecot 2.4 may send the value of a kick behind its status, where it would
//! shift the columns of the next answer.

use std::sync::Arc;

use homing_wire::line::escape_into;
use homing_wire::wiping::append;

use super::command::MINOR_OF_24;
use super::frames::{AnswerReader, Channel, FrameReader};
use super::handshake::{BackendLogin, BackendLoginError, DoveadmPasswords, LoginStep, STARTTLS};
use super::mask::UserMask;
use super::who::{UserList, WhoReader};
use crate::Secret;
use crate::backend_dialogue::{BackendDialogue, DialogueError, Inquiry, Progress};
use crate::dialogue::backend::StartTls;
use crate::text::shown;

/// Most bytes that a backend may send in one connection. `who` needs about 60 a user, so half a million users fit.
const MAX_RECEIVED: usize = 32 << 20;

/// Most bytes of the answer to another command: the states of two million messages, or the names of ten million users.
const MAX_ANSWER: usize = 256 << 20;
/// Bytes of log lines that are kept. The first ones name the cause.
const MAX_LOG: usize = 8192;

/// Why a backend's doveadm is of no use. The connection must end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DoveadmError {
    /// The login has failed.
    #[error(transparent)]
    Login(#[from] BackendLoginError),
    /// The backend rejects one of several passwords. Connect again, with [`DoveadmClient::at_attempt`].
    #[error("it rejects one of the passwords")]
    NextPassword(usize),
    /// The frames or the rows are not those of Dovecot.
    #[error("its response is not in doveadm's format")]
    Garbled,
    /// The answers exceed the limit.
    #[error("it sent more than {} MiB", .0 >> 20)]
    TooLong(usize),
    /// The command has ended with this status.
    #[error("the command has failed with {0}; see the backend's log")]
    Failed(String),
}

/// A command has succeeded. [`DoveadmClient::kick`] may follow.
#[derive(Debug, PartialEq, Eq)]
pub enum DoveadmReply {
    /// The answer to `who`.
    Users(UserList),
    /// The user's processes have been told to end, or there were none. Only a later `who` shows that they are gone.
    Kicked,
    /// The login of [`DoveadmClient::for_commands`] has succeeded.
    LoggedIn,
    /// The command of [`DoveadmClient::command`] has ended, in whatever way.
    Answer(CommandAnswer),
}

/// All that a backend has said to a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandAnswer {
    /// Escaped values, each followed by a TAB.
    pub values: Vec<u8>,
    /// `+`, or a failure such as `-NOUSER`.
    pub status: String,
    /// The beginning of its log lines.
    log: Vec<u8>,
}

impl CommandAnswer {
    /// Whether the command has succeeded.
    pub fn is_ok(&self) -> bool {
        self.status == "+"
    }

    /// Whether the backend lacks the command, as without its plugin.
    pub fn is_unknown_command(&self) -> bool {
        self.status == "-" && self.mentions("unknown command")
    }

    /// Whether the log lines have these words.
    pub fn mentions(&self, words: &str) -> bool {
        memchr::memmem::find(&self.log, words.as_bytes()).is_some()
    }

    /// The log lines that have these words, without the name of the process.
    pub fn lines_with(&self, words: &str) -> impl Iterator<Item = String> {
        let lines = self.log.split(|byte| *byte == b'\n');
        lines
            .filter(move |line| memchr::memmem::find(line, words.as_bytes()).is_some())
            .map(log_text)
    }

    /// The first error in the log lines, else the first warning, else the status.
    pub fn error(&self) -> String {
        let first_of = |levels: &[u8]| {
            let mut lines = self.log.split(|byte| *byte == b'\n');
            lines.find(|line| line.first().is_some_and(|level| levels.contains(level)))
        };
        let error = first_of(&[4, 5, 6])
            .or_else(|| first_of(&[3]))
            .map(log_text);
        error.unwrap_or_else(|| format!("status {}; see the backend's log", self.status))
    }
}

/// A log line for the operator.
fn log_text(line: &[u8]) -> String {
    /// The cause stands last, behind paths.
    const MAX_CHARACTERS: usize = 600;
    if memchr::memmem::find(line, b"Raw backtrace").is_some() {
        return "Dovecot has crashed; see the logs of the backends".to_owned();
    }
    // Behind the name of the process.
    let start = memchr::memmem::find(line, b": ").map_or(1, |at| at + 2);
    let text = String::from_utf8_lossy(line.get(start..).unwrap_or_default());
    String::from_iter(text.chars().take(MAX_CHARACTERS)).replace(char::is_control, "?")
}

#[derive(Debug)]
enum ClientStage {
    Connecting,
    LoggingIn,
    Listing(WhoReader),
    Kicking,
    Answering(CommandAnswer),
    /// No command is under way.
    Idle,
}

/// One connection to a backend's doveadm port. It logs in and sends `who` by itself.
pub struct DoveadmClient {
    stage: ClientStage,
    login: BackendLogin,
    passwords: Arc<DoveadmPasswords>,
    frames: FrameReader,
    answer: AnswerReader,
    /// `who` follows the login.
    lists_users: bool,
    received: usize,
    output: Secret,
}

impl DoveadmClient {
    /// `tag`: that of the backend, if it has settings of its own. STARTTLS is used only if it is required.
    pub fn new(
        passwords: Arc<DoveadmPasswords>,
        tag: Option<&str>,
        starttls: StartTls,
    ) -> DoveadmClient {
        DoveadmClient {
            stage: ClientStage::Connecting,
            login: BackendLogin::new(starttls, tag.map(Box::from)),
            passwords,
            frames: FrameReader::default(),
            answer: AnswerReader::default(),
            lists_users: true,
            received: 0,
            output: Secret::default(),
        }
    }

    /// Sends no `who`, and waits for [`DoveadmClient::command`] after the login.
    #[must_use]
    pub fn for_commands(mut self) -> DoveadmClient {
        self.lists_users = false;
        self
    }

    /// Logs in with a later password. `attempt`: 0, or that of [`DoveadmError::NextPassword`].
    #[must_use]
    pub fn at_attempt(mut self, attempt: usize) -> DoveadmClient {
        self.login.attempt = attempt;
        self
    }

    /// Whether the backend is a Dovecot 2.3. Call it only after a [`DoveadmReply`].
    pub fn is_dovecot_23(&self) -> bool {
        self.login.minor < MINOR_OF_24
    }

    /// Sends a command. Call it only after a [`DoveadmReply`]. `user` is empty for a command of the whole server.
    pub fn command(&mut self, user: &str, words: &[impl AsRef<[u8]>]) {
        let mut line = Secret::default();
        for field in [user.as_bytes()]
            .into_iter()
            .chain(words.iter().map(AsRef::as_ref))
        {
            line.push(b'\t');
            escape_into(field, &mut line);
        }
        line.push(b'\n');
        self.send(&line);
        self.received = 0;
        self.answer = AnswerReader::default();
        self.stage = ClientStage::Answering(CommandAnswer::default());
    }

    /// Sends the data behind a command such as `sieve put`.
    pub fn input(&mut self, data: &[u8]) {
        for line in data.split_inclusive(|byte| *byte == b'\n') {
            if line.starts_with(b".") {
                self.send(b".");
            }
            self.send(line);
        }
        self.send(b"\r\n.\r\n");
    }

    /// Kicks a user. Call it only after a [`DoveadmReply`].
    pub fn kick(&mut self, user: &UserMask) {
        // Behind `--` a leading dash is no option.
        let mut line = b"\t\tkick\t--\t".to_vec();
        escape_into(user.name(), &mut line);
        line.push(b'\n');
        self.send(&line);
        self.answer = AnswerReader::default();
        self.stage = ClientStage::Kicking;
    }

    /// Whether the answer to a kick is awaited.
    pub fn is_kicking(&self) -> bool {
        matches!(self.stage, ClientStage::Kicking)
    }

    fn send(&mut self, bytes: &[u8]) {
        append(&mut self.output, bytes);
    }

    fn advance(&mut self, bytes: &[u8]) -> Result<Progress<DoveadmReply>, DoveadmError> {
        self.received += bytes.len();
        let most = if self.lists_users {
            MAX_RECEIVED
        } else {
            MAX_ANSWER
        };
        if self.received > most {
            return Err(DoveadmError::TooLong(most));
        }
        match self.stage {
            ClientStage::Connecting => {
                self.send(BackendLogin::VERSION);
                self.stage = ClientStage::LoggingIn;
                self.log_in(bytes)
            }
            ClientStage::LoggingIn => self.log_in(bytes),
            _ => self.read_answer(bytes),
        }
    }

    fn log_in(&mut self, bytes: &[u8]) -> Result<Progress<DoveadmReply>, DoveadmError> {
        let step = self.login.receive(bytes, &self.passwords);
        if let Err(BackendLoginError::Password) = step
            && let Some(attempt) = self.login.next_attempt(&self.passwords)
        {
            return Err(DoveadmError::NextPassword(attempt));
        }
        match step? {
            LoginStep::Pending => Ok(Progress::Pending),
            LoginStep::Send(line) => {
                self.send(&Secret::new(line));
                self.log_in(&[])
            }
            LoginStep::StartTls(behind) if behind.is_empty() => {
                self.send(STARTTLS);
                Ok(Progress::StartTls)
            }
            LoginStep::StartTls(_) => Err(DoveadmError::Garbled),
            LoginStep::Done(behind) if self.lists_users => {
                self.send(b"\t\twho\n");
                self.stage = ClientStage::Listing(WhoReader::default());
                self.read_answer(&behind)
            }
            LoginStep::Done(behind) => {
                self.stage = ClientStage::Idle;
                self.read_answer(&behind)?;
                Ok(Progress::Done(DoveadmReply::LoggedIn))
            }
        }
    }

    /// Reads all of `bytes`, also behind a status, so that the next answer begins at the right place in its frame.
    fn read_answer(&mut self, mut bytes: &[u8]) -> Result<Progress<DoveadmReply>, DoveadmError> {
        let mut progress = Progress::Pending;
        loop {
            let frame = self.frames.next(&mut bytes);
            let Some((channel, data)) = frame.map_err(|_| DoveadmError::Garbled)? else {
                return Ok(progress);
            };
            if let (Channel::Log, ClientStage::Answering(answer)) = (channel, &mut self.stage) {
                let room = MAX_LOG - answer.log.len();
                answer.log.extend_from_slice(&data[..data.len().min(room)]);
            }
            if channel == Channel::Log || matches!(self.stage, ClientStage::Idle) {
                continue;
            }
            let piece = self.answer.read(data).map_err(|_| DoveadmError::Garbled)?;
            match &mut self.stage {
                ClientStage::Listing(reader) => reader.read(piece.values)?,
                ClientStage::Answering(answer) => answer.values.extend_from_slice(piece.values),
                _ => {}
            }
            if let Some((status, _)) = piece.end {
                progress = Progress::Done(self.end_command(&status)?);
            }
        }
    }

    fn end_command(&mut self, status: &[u8]) -> Result<DoveadmReply, DoveadmError> {
        let stage = std::mem::replace(&mut self.stage, ClientStage::Idle);
        match (stage, status) {
            (ClientStage::Listing(reader), b"+") => {
                reader.finish(self.is_dovecot_23()).map(DoveadmReply::Users)
            }
            (ClientStage::Kicking, b"+" | b"-NOTFOUND") => Ok(DoveadmReply::Kicked),
            (ClientStage::Answering(answer), _) => Ok(DoveadmReply::Answer(CommandAnswer {
                status: shown(status),
                ..answer
            })),
            _ => Err(DoveadmError::Failed(shown(status))),
        }
    }
}

impl Inquiry for DoveadmClient {
    type Answer = Result<DoveadmReply, DoveadmError>;

    fn receive(&mut self, bytes: &[u8]) -> Result<Progress<Self::Answer>, DialogueError> {
        Ok(Progress::or_failure(self.advance(bytes)))
    }

    fn dialogue(&mut self) -> Option<&mut BackendDialogue> {
        None
    }

    fn secured(&mut self) {
        // With TLS from the first byte the login has not begun yet.
        if matches!(self.stage, ClientStage::LoggingIn) {
            let line = Secret::new(self.login.password_line(&self.passwords));
            self.send(&line);
        }
    }

    fn take_output(&mut self) -> Secret {
        std::mem::take(&mut self.output)
    }
}

#[cfg(test)]
mod tests {
    use super::super::frames::write_frames;
    use super::*;

    const GREETING: &[u8] = b"VERSION\tdoveadm-client\t1\t3\n-\n";
    const PASSWORD_LINE: &[u8] = b"PLAIN\tAGRvdmVhZG0Ac2VjcmV0\n";

    fn connected(starttls: StartTls) -> DoveadmClient {
        let passwords = DoveadmPasswords {
            backend: vec![Secret::new(b"secret".to_vec())],
            ..DoveadmPasswords::default()
        };
        let mut client = DoveadmClient::new(Arc::new(passwords), None, starttls);
        assert_eq!(client.advance(&[]), Ok(Progress::Pending));
        assert_eq!(&client.take_output()[..], BackendLogin::VERSION);
        client
    }

    fn logged_in() -> DoveadmClient {
        let mut client = connected(StartTls::IfOffered);
        assert_eq!(client.advance(GREETING), Ok(Progress::Pending));
        assert_eq!(&client.take_output()[..], PASSWORD_LINE);
        assert_eq!(client.advance(b"+\n"), Ok(Progress::Pending));
        assert_eq!(&client.take_output()[..], b"\t\twho\n");
        client
    }

    fn framed(channel: Channel, data: &[u8]) -> Vec<u8> {
        let mut frames = Vec::new();
        write_frames(channel, data, &mut frames);
        frames
    }

    #[test]
    fn kicks_follow_the_list_whatever_stands_behind_a_status() {
        let mut client = logged_in();
        let log = framed(Channel::Log, b"\x02a log line\n");
        let rows = framed(Channel::Answers, b"-a\x01tb\t1\timap\t(7)\t()\t\n+\n");
        let Ok(Progress::Done(DoveadmReply::Users(list))) = client.advance(&[log, rows].concat())
        else {
            panic!("no list");
        };
        let mask = list.bystanders(|_| false).mask(b"-a\tb").unwrap();
        for answer in [&b"\n+\n0\t"[..], b"\n-NOTFOUND\n", b"0\t1\t\n+\n"] {
            client.kick(&mask);
            assert_eq!(&client.take_output()[..], b"\t\tkick\t--\t-a\x01tb\n");
            let progress = client.advance(&framed(Channel::Answers, answer));
            assert_eq!(progress, Ok(Progress::Done(DoveadmReply::Kicked)));
        }
    }

    #[test]
    fn the_password_waits_for_required_tls() {
        let mut client = connected(StartTls::Required);
        assert_eq!(client.advance(GREETING), Ok(Progress::StartTls));
        assert_eq!(&client.take_output()[..], STARTTLS);
        client.secured();
        assert_eq!(&client.take_output()[..], PASSWORD_LINE);
    }

    #[test]
    fn a_failed_or_endless_who_is_no_empty_list() {
        let failure = logged_in().advance(&framed(Channel::Answers, b"\n-TEMPFAIL\n"));
        assert_eq!(failure, Err(DoveadmError::Failed("-TEMPFAIL".to_owned())));
        assert_eq!(logged_in().advance(b"* OK"), Err(DoveadmError::Garbled));
        let flood = logged_in().advance(&vec![0; MAX_RECEIVED]);
        assert_eq!(flood, Err(DoveadmError::TooLong(MAX_RECEIVED)));
    }
}
