//! What a mock backend answers, as a pure function from lines to lines.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::listen::Service;

const CAPABILITIES: &str = "IMAP4rev1 SASL-IR ID LITERAL+ AUTH=PLAIN";
/// The answer to any UID command. With its tagged line it has the 200 bytes that the benches' clients expect.
const FLAGS: &str = "* 1 FETCH (UID 123456 FLAGS (\\Seen \\Answered \\Flagged $Forwarded $MDNSent $NotJunk NonJunk \
                     $label1 $label2 $label3 $label4 $label5 $HasAttachment $IsNotification $Important invoices_o))\r\n";
/// How the passwords begin that are rejected. Homing sends no client to a backend that accepts one.
const WRONG_PASSWORD: &str = "wrong-";
const MESSAGE_BYTES: usize = 10_000_000;

/// The untagged answer to any FETCH.
static MESSAGE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let body = "x".repeat(MESSAGE_BYTES);
    format!("* 1 FETCH (BODY[] {{{MESSAGE_BYTES}}}\r\n{body})\r\n").into_bytes()
});

/// What a line means for the connection, beyond its answer.
pub(super) enum DialogueEvent {
    StartTls,
    LoggedIn,
    LoggedOut,
}

/// What the next line is.
#[derive(Clone, Copy)]
enum Expected {
    Command,
    /// The rest of LOGIN, which begins with a literal.
    LoginArguments,
    SaslResponse,
    /// The end of IDLE or APPEND.
    CommandEnd,
}

pub(super) struct Dialogue {
    service: Service,
    backend: IpAddr,
    expected: Expected,
    tag: String,
    user: Option<String>,
    /// Bytes of an upload that are still to come.
    upload: usize,
    /// Texts and messages that wait to be sent.
    pub(super) output: VecDeque<Cow<'static, [u8]>>,
}

impl Dialogue {
    pub(super) fn new(service: Service, backend: IpAddr) -> Self {
        Self {
            service,
            backend,
            expected: Expected::Command,
            tag: String::new(),
            user: None,
            upload: 0,
            output: VecDeque::new(),
        }
    }

    /// The name of the connection's first login.
    pub(super) fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    pub(super) fn greet(&mut self) {
        if self.service != Service::NginxAuth {
            self.say(&format!(
                "* OK [CAPABILITY {}] ready\r\n",
                self.capabilities()
            ));
        }
    }

    /// How many of the next `available` bytes belong to an upload, and so to no line.
    pub(super) fn skip_upload(&mut self, available: usize) -> usize {
        let skipped = self.upload.min(available);
        self.upload -= skipped;
        skipped
    }

    /// Answers a line. `for_nginx`: the backends among which nginx's users are spread.
    pub(super) fn line(&mut self, line: &str, for_nginx: &[SocketAddr]) -> Option<DialogueEvent> {
        match std::mem::replace(&mut self.expected, Expected::Command) {
            _ if self.service == Service::NginxAuth => self.http(line, for_nginx),
            Expected::Command => return self.command(line),
            Expected::LoginArguments => return self.login(line),
            Expected::SaslResponse => return self.authenticate(line),
            Expected::CommandEnd => self.done(),
        }
        None
    }

    fn capabilities(&self) -> String {
        let starttls = if self.service == Service::ImapStartTls {
            " STARTTLS"
        } else {
            ""
        };
        format!("{CAPABILITIES}{starttls}")
    }

    fn say(&mut self, text: &str) {
        match self.output.back_mut() {
            Some(Cow::Owned(last)) => last.extend_from_slice(text.as_bytes()),
            _ => self.output.push_back(text.as_bytes().to_vec().into()),
        }
    }

    fn done(&mut self) {
        self.say(&format!("{} OK done\r\n", self.tag));
    }

    fn command(&mut self, line: &str) -> Option<DialogueEvent> {
        let (tag, rest) = line.split_once(' ').unwrap_or((line, ""));
        let (name, arguments) = rest.split_once(' ').unwrap_or((rest, ""));
        tag.clone_into(&mut self.tag);
        let mut event = None;
        match name.to_ascii_uppercase().as_str() {
            "LOGIN" => return self.login(arguments),
            "AUTHENTICATE" => {
                if let Some((_, response)) = arguments.split_once(' ') {
                    return self.authenticate(response);
                }
                self.expected = Expected::SaslResponse;
                self.say("+ \r\n");
            }
            "APPEND" => {
                self.upload = self.begin_literal(arguments).unwrap_or(0);
                self.expected = Expected::CommandEnd;
            }
            "IDLE" => {
                self.expected = Expected::CommandEnd;
                self.say("+ idling\r\n");
            }
            "STARTTLS" if self.service == Service::ImapStartTls => {
                self.service = Service::Imaps;
                event = Some(DialogueEvent::StartTls);
            }
            "LOGOUT" => {
                self.say("* BYE Logging out\r\n");
                event = Some(DialogueEvent::LoggedOut);
            }
            "UID" => self.say(FLAGS),
            "FETCH" => self.output.push_back(MESSAGE.as_slice().into()),
            "CAPABILITY" => self.say(&format!("* CAPABILITY {}\r\n", self.capabilities())),
            "ID" if self.user.is_some() => self.say(&format!(
                "* ID (\"remark\" \"backend={}\")\r\n",
                self.backend
            )),
            "ID" => self.say("* ID NIL\r\n"),
            _ => {}
        }
        if matches!(self.expected, Expected::Command) {
            self.done();
        }
        event
    }

    /// The size of the literal that follows `line`, if one does. Asks for it where the client waits for that.
    fn begin_literal(&mut self, line: &str) -> Option<usize> {
        let (_, digits) = line.strip_suffix('}')?.rsplit_once('{')?;
        let size = digits.trim_end_matches('+').parse().ok()?;
        if !digits.ends_with('+') {
            self.say("+ OK\r\n");
        }
        Some(size)
    }

    fn login(&mut self, arguments: &str) -> Option<DialogueEvent> {
        let password = arguments.rsplit(' ').next().unwrap_or_default();
        if password.trim_start_matches('"').starts_with(WRONG_PASSWORD) {
            return self.reject_login();
        }
        if self.user.is_none() && !arguments.starts_with('{') {
            self.user = arguments
                .split(' ')
                .next()
                .map(|name| name.trim_matches('"').to_owned());
        }
        if self.begin_literal(arguments).is_some() {
            self.expected = Expected::LoginArguments;
            return None;
        }
        Some(self.accept_login())
    }

    /// SASL PLAIN names the user first: before the master user, or behind an empty field.
    fn authenticate(&mut self, response: &str) -> Option<DialogueEvent> {
        let message = STANDARD.decode(response).unwrap_or_default();
        let fields = message.split(|byte| *byte == 0);
        let password = fields.clone().nth(2).unwrap_or_default();
        if password.starts_with(WRONG_PASSWORD.as_bytes()) {
            return self.reject_login();
        }
        if self.user.is_none() {
            let name = fields.take(2).find(|field| !field.is_empty());
            self.user = name.map(|name| String::from_utf8_lossy(name).into_owned());
        }
        Some(self.accept_login())
    }

    fn reject_login(&mut self) -> Option<DialogueEvent> {
        self.say(&format!("{} NO [AUTHENTICATIONFAILED] wrong\r\n", self.tag));
        None
    }

    fn accept_login(&mut self) -> DialogueEvent {
        let Self { tag, backend, .. } = &self;
        let answer = match self.service {
            Service::ImapTerse => format!("{tag} OK backend={backend}\r\n"),
            _ => format!("{tag} OK [CAPABILITY {CAPABILITIES}] backend={backend}\r\n"),
        };
        self.say(&answer);
        DialogueEvent::LoggedIn
    }

    /// nginx sends one request on each connection. A hash of the user's name chooses the backend.
    fn http(&mut self, line: &str, backends: &[SocketAddr]) {
        if let Some(user) = line.strip_prefix("Auth-User: ") {
            self.user = Some(user.to_owned());
        }
        if !line.is_empty() {
            return;
        }
        let hash = ahash::RandomState::with_seeds(1, 2, 3, 4).hash_one(self.user.take());
        let status = match backends.get(hash as usize % backends.len().max(1)) {
            Some(backend) => format!(
                "OK\r\nAuth-Server: {}\r\nAuth-Port: {}",
                backend.ip(),
                backend.port()
            ),
            None => "there is no mock backend of kind imap".to_owned(),
        };
        self.say(&format!("HTTP/1.0 200 OK\r\nAuth-Status: {status}\r\n\r\n"));
    }
}
