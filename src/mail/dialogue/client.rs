//! What the dialogues with mail clients of all protocols have in common.

use std::fmt::Debug;
use std::sync::Arc;

use super::Welcome;
use crate::client_id::ClientId;
use crate::denial::unbound;
use crate::features::Features;
use crate::forwarded::{Forwarded, Heard, hear_id, hear_xclient, ttl_of_id};
use crate::input::Input;
use crate::origin::Hello;
use crate::sasl::{self, Credentials, Exchange, Mechanism, Proof, Step};
use crate::{Protocol, Refusal, Secret};

/// Longest command with its literals, and longest message of a login. RFC 4954 asks for 12,288 bytes; tokens of some
/// providers come near 8,192.
pub const MAX_COMMAND: usize = 16 * 1024;
/// Most that is said in answer to what has come at once: a client that needs more does not read.
const MAX_SAID: usize = 64 * 1024;
/// At this many bad commands the connection ends, as in Dovecot.
const MAX_FAULTS: u8 = 3;
/// At this many bad commands a submission connection ends.
const MAX_FAULTS_IN_SMTP: u8 = 11;

/// What the clients of one listener are offered.
#[derive(Clone, Debug)]
pub struct Offer {
    /// Our name, as SMTP has it.
    pub host: String,
    /// Words of the greeting.
    pub greeting: String,
    /// Whether the name in an `ID` command is kept for the log.
    pub keeps_client_id: bool,
    /// Mechanisms in addition to `PLAIN` and `LOGIN`: those that all backends in service offer, or the auth service.
    /// [`Mechanism::APOP`] is for the thread that greets: it gets a timestamp from the auth service.
    pub mechanisms: Vec<Mechanism>,
    /// What becomes of a login by another mechanism.
    pub unlisted: UnlistedMechanism,
    /// Whether a password can be checked: not if the auth service knows tokens alone.
    pub passwords: bool,
    /// What else all backends in service offer.
    pub features: Features,
    /// Whether TLS can begin after the greeting.
    pub starttls: bool,
}

/// What becomes of a login by a mechanism that is not offered. "Not known yet" must not be answered as "no".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnlistedMechanism {
    /// The offer is complete.
    Unsupported,
    /// No backend has said what it offers. The user's backend decides.
    Tried,
    /// The auth service has not said it. The client gets a temporary failure.
    Deferred,
}

/// How a connection is protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protection {
    /// The connection is protected by TLS.
    pub tls: bool,
    /// Whether passwords may be told: by TLS, or because nobody can listen.
    pub private: bool,
    /// Whether the other side is a proxy that may name its client.
    pub is_trusted: bool,
}

/// What a client wants that the dialogue cannot do by itself.
#[derive(Debug, PartialEq, Eq)]
pub enum ClientRequest {
    /// Begin TLS once all output is sent. What has come behind the command belongs to TLS:
    /// [`Front::take_rest`](crate::front::Front::take_rest).
    StartTls,
    /// Log this user in. Nothing more is read until the login is refused or accepted.
    Login(Credentials),
    /// The auth service has asked, and the client does not go on. That was answered.
    Withdraw,
    /// Close once all output is sent.
    Close(End),
}

/// Why a connection ends before a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The client has said goodbye.
    LoggedOut,
    /// Too many bad commands.
    TooManyFaults,
    /// A command without end.
    TooLong,
}

/// Bytes of a name that are logged for a login without TLS: the longest mail address.
const MAX_EXPOSED_NAME: usize = 254;

/// The user name in the initial response of a SASL mechanism.
fn initial_user(mechanism: &[u8], initial: Option<&[u8]>) -> Option<Vec<u8>> {
    let (mechanism, message) = (Mechanism::of(mechanism)?, sasl::decode(initial?)?);
    match Exchange::begin(mechanism, Some(message.as_slice())).1 {
        Step::Done(credentials) => Some(credentials.user.to_vec()),
        Step::Challenge(_) if mechanism == Mechanism::Login => Some(message.to_vec()),
        _ => None,
    }
}

/// Why a login by SASL does not begin, or ends before its last message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A password would be told where others can listen.
    Exposed,
    /// No such mechanism works.
    Unsupported,
    /// The first message is no base64.
    InvalidInitial,
    /// A later message is none.
    InvalidResponse,
    /// The client does not go on.
    Aborted,
}

impl Fault {
    /// The text for the client, in Dovecot's words.
    pub fn words(self) -> &'static str {
        match self {
            Fault::Exposed => {
                "Cleartext authentication disallowed on non-secure (SSL/TLS) connections."
            }
            Fault::Unsupported => "Unsupported authentication mechanism.",
            Fault::InvalidInitial => "Invalid base64 data in initial response",
            Fault::InvalidResponse => "Invalid base64 data in response",
            Fault::Aborted => "Authentication aborted by client.",
        }
    }
}

/// What all protocols need to talk.
#[derive(Debug)]
pub(crate) struct ClientContext {
    pub protocol: Protocol,
    pub input: Input,
    pub out: Vec<u8>,
    pub offer: Arc<Offer>,
    pub protection: Protection,
    /// In the greeting of POP3, if clients may use APOP (RFC 1939): `<…@host>`.
    pub timestamp: Option<String>,
    /// What a proxy has said of its client.
    pub forwarded: Option<Box<Forwarded>>,
    /// How many proxies may come from here on, this one among them, as a client says that may say nothing else.
    pub ttl: Option<u8>,
    /// The first name from `ID`, with [`Offer::keeps_client_id`].
    pub client_id: Option<ClientId>,
    /// A login that waits for the client's next message.
    pub exchange: Option<Exchange>,
    /// Logins that wanted to tell a password where others can listen.
    pub exposures: u32,
    /// The first name among those logins. It is empty once it is logged.
    pub exposed_user: Option<Vec<u8>>,
    /// Logins that nobody had to check: without a name, or with a message that is none.
    pub refusals: u32,
    /// The first mechanism that the client has asked for, and that is not offered.
    pub unsupported: Option<Box<str>>,
    /// Bad commands that count. As in Dovecot, a known command resets the count in POP3 and SMTP alone.
    pub faults: u8,
}

impl ClientContext {
    /// Nothing has been said.
    pub fn new(
        protocol: Protocol,
        offer: Arc<Offer>,
        protection: Protection,
        timestamp: Option<String>,
    ) -> ClientContext {
        ClientContext {
            protocol,
            input: Input::default(),
            out: Vec::new(),
            offer,
            protection,
            timestamp,
            forwarded: None,
            ttl: None,
            client_id: None,
            exchange: None,
            exposures: 0,
            exposed_user: None,
            refusals: 0,
            unsupported: None,
            faults: 0,
        }
    }

    /// The next line. `None`: it is not whole. An error: it is longer than any may be.
    pub fn next_line(&mut self) -> Result<Option<Secret>, End> {
        match self.input.exceeds(0, MAX_COMMAND) {
            true => Err(End::TooLong),
            false => Ok(self.input.take_line()),
        }
    }

    /// Writes a line.
    pub fn say(&mut self, parts: &[&[u8]]) {
        self.out
            .reserve(parts.iter().map(|part| part.len()).sum::<usize>() + 2);
        for part in parts {
            self.out.extend_from_slice(part);
        }
        self.out.extend_from_slice(b"\r\n");
        if self.is_flooded() {
            // What is not there is not answered.
            self.input = Input::default();
        }
    }

    /// Nobody reads as much as there is to say.
    pub fn is_flooded(&self) -> bool {
        self.out.len() > MAX_SAID
    }

    /// Counts a bad command. `true`: it is one too many.
    pub fn is_last_fault(&mut self) -> bool {
        let most = match self.protocol {
            Protocol::Submission => MAX_FAULTS_IN_SMTP,
            _ => MAX_FAULTS,
        };
        self.faults = self.faults.saturating_add(1);
        self.faults >= most
    }

    /// What may be said of mechanisms now.
    pub fn mechanisms(&self) -> impl Iterator<Item = Mechanism> + '_ {
        let known = [Mechanism::Plain, Mechanism::Login].into_iter();
        known
            .filter(|_| self.offer.passwords)
            .chain(self.passed())
            .filter(|it| self.protection.private || !it.is_plain())
    }

    /// The offered mechanisms that SASL can name, in addition to `PLAIN` and `LOGIN`.
    fn passed(&self) -> impl Iterator<Item = Mechanism> + '_ {
        let all = self.offer.mechanisms.iter().copied();
        all.filter(|it| *it != Mechanism::APOP)
    }

    /// The mechanism of this name, if it works.
    pub fn find(&self, name: &[u8]) -> Option<Mechanism> {
        self.passed()
            .find(|it| it.name().as_bytes().eq_ignore_ascii_case(name))
            .or_else(|| Mechanism::of(name).filter(|it| self.has(*it)))
    }

    /// Keeps the name of a mechanism for the log, if it is known not to work.
    #[cold]
    fn note_if_unsupported(&mut self, name: &[u8]) {
        let is_offer_known = self.offer.unlisted != UnlistedMechanism::Deferred;
        if self.unsupported.is_none() && is_offer_known && self.find(name).is_none() {
            self.unsupported = sasl::loggable_name(name);
        }
    }

    /// Whether a password or token would be told where others can listen, by the mechanism of this name.
    pub fn is_exposed(&self, name: &[u8]) -> bool {
        !self.protection.private && self.find(name).is_none_or(Mechanism::is_plain)
    }

    /// Whether a mechanism works, be it offered or not.
    pub fn has(&self, mechanism: Mechanism) -> bool {
        mechanism.is_translated() && self.offer.passwords
            || self.offer.mechanisms.contains(&mechanism)
            || self.offer.unlisted == UnlistedMechanism::Tried
    }

    /// Whether TLS can begin.
    pub fn can_start_tls(&self) -> bool {
        self.offer.starttls && !self.protection.tls
    }

    /// Takes the list of ID: names and values in turn.
    pub fn hear_id(&mut self, list: &[Secret]) -> Heard {
        if self.offer.keeps_client_id && self.client_id.is_none() {
            self.client_id = ClientId::of(list);
        }
        if self.protection.is_trusted {
            return hear_id(&mut self.forwarded, list);
        }
        // It can only be lowered. So a loop ends though the proxies in it do not trust each other.
        self.ttl = self.ttl.or_else(|| ttl_of_id(list));
        Heard::Untrusted
    }

    /// Takes the words behind XCLIENT.
    pub fn hear_xclient(&mut self, words: impl Iterator<Item: AsRef<[u8]>>) -> Heard {
        match self.protection.is_trusted {
            true => hear_xclient(&mut self.forwarded, words),
            false => Heard::Untrusted,
        }
    }
}

/// What each protocol says in its own words. Logins by SASL take the same steps in all.
pub(crate) trait Dialogue: Debug + Send {
    /// Answers what can be answered, up to the next wish. `None`: more must come.
    fn next_wish(&mut self, talk: &mut ClientContext) -> Option<ClientRequest>;
    /// The login has failed. The client may try again.
    fn refuse(&mut self, talk: &mut ClientContext, why: &Refusal);
    /// The login has succeeded.
    fn accept(&mut self, talk: &mut ClientContext, welcome: &Welcome);
    /// Asks for the next message of a login. The text is in base64.
    fn challenge(&mut self, talk: &mut ClientContext, text: &[u8]);
    /// Says why there is no login by SASL.
    fn reject(&mut self, talk: &mut ClientContext, fault: Fault);
    /// Says why there is no login by SASL, and counts the refusal.
    fn turn_down(&mut self, talk: &mut ClientContext, fault: Fault) {
        talk.refusals += 1;
        self.reject(talk, fault);
    }
    /// A password was told, or would be, where others can listen. `user` is empty if no name has come.
    fn forbid(&mut self, talk: &mut ClientContext, user: &[u8]) {
        if talk.exposed_user.is_none() && !user.is_empty() {
            talk.exposed_user = Some(user[..user.len().min(MAX_EXPOSED_NAME)].to_vec());
        }
        talk.exposures += 1;
        self.reject(talk, Fault::Exposed);
    }
    /// TLS has begun, from the first byte or after [`ClientRequest::StartTls`].
    fn secured(&mut self, _: &mut ClientContext) {}
    /// How the client has introduced itself.
    fn hello(&self, _: &ClientContext) -> Hello {
        Hello::default()
    }
    /// Says why the connection ends.
    fn part(&mut self, talk: &mut ClientContext, words: &str);

    /// Begins a login by the mechanism of this name. `initial`: the first message in base64, where the command had one.
    fn authenticate(
        &mut self,
        talk: &mut ClientContext,
        name: &[u8],
        initial: Option<&[u8]>,
    ) -> Option<ClientRequest> {
        if talk.is_exposed(name) {
            talk.note_if_unsupported(name);
            self.forbid(talk, &initial_user(name, initial).unwrap_or_default());
            return None;
        }
        let Some(mechanism) = talk.find(name) else {
            talk.note_if_unsupported(name);
            match talk.offer.unlisted {
                UnlistedMechanism::Deferred => self.refuse(talk, &Refusal::Temporary(None)),
                _ => self.turn_down(talk, Fault::Unsupported),
            }
            return None;
        };
        let initial = initial.map(|text| sasl::decode(if text == b"=" { b"" } else { text }));
        if initial == Some(None) {
            self.turn_down(talk, Fault::InvalidInitial);
            return None;
        }
        let initial = initial.flatten();
        let (exchange, step) = Exchange::begin(mechanism, initial.as_deref().map(Vec::as_slice));
        self.go_on(talk, exchange, step)
    }

    /// Takes the next message of a login, in base64. `None`: what has come is no text.
    fn respond(
        &mut self,
        talk: &mut ClientContext,
        mut exchange: Exchange,
        text: Option<&[u8]>,
    ) -> Option<ClientRequest> {
        if let Some(message) = text.and_then(sasl::decode) {
            let step = exchange.respond(&message);
            return self.go_on(talk, exchange, step);
        }
        let fault = match text {
            Some(b"*") => Fault::Aborted,
            _ => Fault::InvalidResponse,
        };
        self.turn_down(talk, fault);
        exchange.is_passed().then_some(ClientRequest::Withdraw)
    }

    /// Does what follows a message.
    fn go_on(
        &mut self,
        talk: &mut ClientContext,
        exchange: Exchange,
        step: Step,
    ) -> Option<ClientRequest> {
        match step {
            Step::Challenge(text) => {
                talk.exchange = Some(exchange);
                self.challenge(talk, &sasl::encode(text));
            }
            Step::Done(credentials) => return self.log_in(talk, Some(credentials)),
            Step::Invalid => return self.log_in(talk, None),
            Step::Unbound => self.refuse(talk, &unbound(talk.protocol)),
        }
        None
    }

    /// Without credentials the client is told what a wrong password is told.
    fn log_in(
        &mut self,
        talk: &mut ClientContext,
        credentials: Option<Credentials>,
    ) -> Option<ClientRequest> {
        match &credentials {
            None => {
                talk.refusals += 1;
                self.refuse(talk, &Refusal::Credentials);
            }
            Some(it) if !talk.offer.passwords && matches!(it.proof, Proof::Password(_)) => {
                self.turn_down(talk, Fault::Unsupported);
                return None;
            }
            Some(_) => {}
        }
        credentials.map(ClientRequest::Login)
    }
}
