//! One connection of a mail client, from the greeting to the relay.
//!
//! The driver has the sockets, TLS and the clock. It tells what happens, then carries out every [`Action`] and sends what
//! waits in [`Session::client_out`] and [`Session::backend_out`]. With [`Action::Relay`] the session's work is done: raw
//! bytes go both ways, and the driver drops it.
//!
//! Times are since an arbitrary start, the same in all calls.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::back::BackendLogin;
use super::check::{Grant, Request, Verdict};
use super::denial::full;
use super::dialogue::Welcome;
use super::dialogue::backend::StartTls;
use super::dialogue::client::{ClientRequest, End, MAX_COMMAND, Offer, Protection};
use super::front::Front;
use super::log::BackendFailureKind::{self, Connection, Placement};
use super::log::{Cause, ClientDetails, Ended, Event, unproven};
use super::name::{MailboxName, Rules};
use super::origin::{Origin, Suite};
use super::sasl::Credentials;
use super::text::shown;
use super::{Protocol, Refusal, Secret};
use homing_wire::identity::{BackendId, BackendService};
pub use penalties::may_be_guess;

/// The pause between two tries at a backend, as in Dovecot.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How often the placement may change its mind during one login.
const MAX_DETOURS: u8 = 3;

mod abandoned;
mod backend;
mod certificate;
mod checking;
mod home;
mod penalties;
mod provokable;
mod proxied;
mod waiting;

/// What all sessions of a listener have in common.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The listener's protocol.
    pub protocol: Protocol,
    /// What clients are offered.
    pub offer: Arc<Offer>,
    /// Which names are one mailbox.
    pub names: Rules,
    /// Whether a service checks passwords before a backend has them.
    pub is_checked: bool,
    /// The timeout from the connect to the login.
    pub login_timeout: Duration,
    /// The timeout from the client's password to the backend's answer, all tries together.
    pub backend_timeout: Duration,
    /// How many more tries there are.
    pub reconnects: u8,
    /// How long a login waits for a backend that is absent. Zero: it gets the usual tries.
    pub backend_wait: Duration,
    /// A client that no backend can log in reads nothing: its connection is closed.
    pub closes_on_failure: bool,
    /// A submission backend gets the name of a checked user by XCLIENT, and no password. [`BackendManner`] may exempt it.
    pub skips_smtp_auth: bool,
}

/// A backend for one login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The backend and its port.
    pub address: BackendService,
    /// Whether TLS begins after its greeting.
    pub starttls: StartTls,
}

/// What depends on the settings of the backend's tag. One connection may try several backends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackendManner {
    /// A PROXY header makes the backend take this connection for the client's. So SMTP uses the client's name in EHLO.
    pub speaks_as_client: bool,
    /// [`Policy::skips_smtp_auth`] is for other backends.
    pub needs_smtp_auth: bool,
}

/// What placement says of a user who has logged in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The user lives there now.
    Granted,
    /// The user's sessions are elsewhere: the login has to be repeated there.
    Elsewhere(Destination),
    /// The user is being moved: the login has to be repeated when that is over.
    Moving,
    /// The user's backend cannot be determined.
    Refused,
    /// The user has this many sessions from the same address, and may have no more.
    Full(usize),
}

/// What the driver does next, in this order.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Begin TLS with the client once all output is sent. These bytes came behind the command. Then
    /// [`Session::client_secured`].
    ClientTls(Secret),
    /// Ask who checks passwords; then [`Session::authenticated`], but for [`Request::Withdraw`].
    Authenticate(Request),
    /// Ask where this mailbox is placed, without entering it; then [`Session::placed`].
    Place(Vec<u8>),
    /// Connect; then [`Session::connected`] or [`Session::backend_failed`].
    Dial(Destination),
    /// Begin TLS with the backend once all output is sent; then [`Session::backend_secured`].
    BackendTls,
    /// Close the connection to the backend.
    HangUp,
    /// The backend has accepted the user: enter this mailbox there; then [`Session::claimed`].
    Claim(Vec<u8>, BackendId),
    /// A password from this address was wrong: see how late that is answered; then [`Session::delayed`].
    Delay(IpAddr),
    /// From now on bytes are passed on. These go to the backend first.
    Relay(Secret),
    /// Close the connection to the client once all output is sent.
    Close,
}

#[derive(Debug)]
enum Stage {
    /// Waiting for the client.
    Reading,
    /// Waiting for the service that checks passwords.
    Checking,
    /// The client's, whom the service has asked something. What it has decided meanwhile, and its stamp.
    Challenged(Option<Box<(Verdict, String)>>),
    /// Waiting for the choice of a backend.
    Placing,
    Connecting,
    /// Waiting for the login at the backend.
    LoggingIn,
    /// The client's, whom the backend has asked something. How the backend was lost meanwhile.
    Answering(Option<Box<(String, BackendFailureKind)>>),
    Claiming(Welcome, Secret),
    /// The login waits for its turn at the password check; `true`: because of a penalty.
    Held(bool),
    /// The next try comes then.
    Pausing(Duration),
    /// How late the client is refused is not known yet.
    Judging(Refusal),
    /// The client is refused then.
    Refusing(Duration, Refusal),
    Over,
}

/// A login that is under way.
#[derive(Debug)]
struct Login {
    credentials: Arc<Credentials>,
    /// What the service has said that checks passwords.
    grant: Option<Box<Grant>>,
    /// The auth service has left no check of the password to the backend.
    is_proven: bool,
    /// The tag of the user's home, if it is not the one that the service has named.
    home: Option<Box<[u8]>>,
    mailbox: MailboxName,
    /// The rules for names have made it of what [`Credentials::mailbox`] says.
    follows_rules: bool,
    /// See [`Session::typed_name`].
    typed_name: Option<Box<[u8]>>,
    place: Option<Destination>,
    since: Duration,
    reconnects: u8,
    /// The wait for an absent backend. `None`: no backend was absent.
    wait: Option<Box<waiting::Wait>>,
    detours: u8,
    /// How often a backend has asked the client something. No other one can use the answers.
    challenges: u8,
    /// What the last backend has said for the user to read. It waits for the refusal, which it would give away.
    alerts: Vec<u8>,
}

/// One client's connection before its relay: inputs carry the time, and [`Action`]s come out.
#[derive(Debug)]
pub struct Session {
    policy: Arc<Policy>,
    origin: Arc<Origin>,
    begin: Duration,
    front: Front,
    back: Option<BackendLogin>,
    stage: Stage,
    login: Option<Login>,
    /// Logins that were tried, and those of them that were refused.
    attempts: u32,
    failures: u32,
    /// The next refusal ends the connection.
    is_last: bool,
    /// The client has gone, and its login is still being checked.
    is_abandoned: bool,
    /// The client sends nothing more, and may still read.
    is_half_closed: bool,
    /// See [`Session::take_turned_away`].
    is_turned_away: bool,
    /// See [`Session::set_backend_stopped`].
    is_backend_stopped: bool,
    manner: BackendManner,
    /// What the backend has sent behind its OK. The client gets it with the answer.
    behind_welcome: Secret,
    actions: VecDeque<Action>,
    events: Vec<Event>,
}

impl Session {
    /// Greets the client. `timestamp`: what POP3's APOP needs, from
    /// [`Client::timestamp`](super::dovecot::Client::timestamp).
    pub fn new(
        policy: Arc<Policy>,
        origin: Origin,
        protection: Protection,
        timestamp: Option<String>,
        now: Duration,
    ) -> Session {
        Session {
            front: Front::new(policy.protocol, policy.offer.clone(), protection, timestamp),
            policy,
            origin: Arc::new(origin),
            begin: now,
            back: None,
            stage: Stage::Reading,
            login: None,
            attempts: 0,
            failures: 0,
            is_last: false,
            is_abandoned: false,
            is_half_closed: false,
            is_turned_away: false,
            is_backend_stopped: false,
            manner: BackendManner::default(),
            behind_welcome: Secret::default(),
            actions: VecDeque::new(),
            events: Vec::new(),
        }
    }

    /// The client has sent something.
    pub fn from_client(&mut self, bytes: &[u8], now: Duration) {
        self.front.receive(bytes);
        self.read(now);
    }

    /// TLS with the client has begun. `name`: the server that it asked for.
    pub fn client_secured(&mut self, name: Option<String>, suite: Option<Suite>, now: Duration) {
        self.front.secured();
        let origin = Arc::make_mut(&mut self.origin);
        origin.tls = true;
        origin.suite = suite;
        origin.name = name.and_then(|it| crate::outbound::Word::host(it.as_bytes()));
        self.read(now);
    }

    /// The process is to end. A client that waits for the answer to a login gets a temporary failure.
    pub fn dismiss(&mut self, now: Duration) {
        match self.stage {
            Stage::Over => return,
            Stage::Reading => {}
            _ => self.front.refuse(&Refusal::Temporary(None)),
        }
        self.hang_up();
        self.end(Ended::Dismissed, now);
    }

    /// Whether the login has asked where its mailbox is placed, and still waits for that.
    pub fn awaits_place(&self) -> bool {
        matches!(self.stage, Stage::Placing)
    }

    /// Whether the session's login waits for a backend, or is about to. Not while the client has to answer one.
    pub fn waits_for_backend(&self) -> bool {
        matches!(
            self.stage,
            Stage::Placing | Stage::Connecting | Stage::LoggingIn | Stage::Claiming(..)
        )
    }

    /// Where the mailbox is placed. `None`: nobody can say.
    pub fn placed(&mut self, place: Option<Destination>, now: Duration) {
        if !self.awaits_place() {
            return;
        }
        match place {
            // It would come back again and again.
            Some(place) if place.address == BackendService::named(self.origin.local) => {
                let why = format!(
                    "this proxy itself ({}) is the user's backend",
                    place.address
                );
                self.give_up(why, Placement, Refusal::Temporary(None), now);
            }
            Some(place) => self.dial(place),
            None => self.retry("no backend for this user".into(), Placement, now),
        }
    }

    /// What came of [`Action::Claim`].
    pub fn claimed(&mut self, claim: Claim, now: Duration) {
        let stage = std::mem::replace(&mut self.stage, Stage::Over);
        let Stage::Claiming(welcome, rest) = stage else {
            self.stage = stage;
            return;
        };
        match claim {
            Claim::Granted => {
                let behind = self.front.accept(&welcome);
                self.front.out().extend_from_slice(&rest);
                self.behind_welcome = rest;
                if let Some(login) = &self.login {
                    self.events.push(Event::Started {
                        backend: login.place.map(|place| place.address),
                        after: now.saturating_sub(login.since),
                        reconnects: login.failed_tries(),
                    });
                }
                self.back = None;
                self.actions.push_back(Action::Relay(behind));
            }
            Claim::Elsewhere(place) => {
                self.hang_up();
                let detours = self.login.as_mut().map_or(MAX_DETOURS, |login| {
                    login.detours += 1;
                    login.detours
                });
                if detours < MAX_DETOURS && !self.is_spent() {
                    self.dial(place);
                } else {
                    self.retry("the user is being moved".into(), Placement, now);
                }
            }
            Claim::Moving => {
                self.hang_up();
                match self.is_spent() {
                    true => self.retry("the user is being moved".into(), Placement, now),
                    false => self.place(now),
                }
            }
            Claim::Full(most) => {
                self.hang_up();
                let (refusal, words) = full(self.policy.protocol, most);
                self.refused_for(Cause::Limit, refusal, words, now);
            }
            Claim::Refused => {
                self.hang_up();
                self.retry("the user cannot be placed".into(), Placement, now);
            }
        }
    }

    /// Acts on the session's deadline, if that has passed.
    pub fn tick(&mut self, now: Duration) {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        if self.is_parked() {
            self.hang_up();
            return self.end_wait(Connection, now);
        }
        match std::mem::replace(&mut self.stage, Stage::Over) {
            Stage::Over => {}
            Stage::Pausing(until) if now >= until => self.check_or_place(now),
            Stage::Refusing(until, refusal) if now >= until => self.refuse(&refusal, now),
            Stage::Connecting | Stage::LoggingIn if now < self.last_moment() => {
                self.hang_up();
                let why = "login timed out".to_owned();
                self.give_up(why, Connection, Refusal::Temporary(None), now);
            }
            Stage::Placing | Stage::Claiming(..) if now < self.last_moment() => {
                self.hang_up();
                let why = "placement timed out".to_owned();
                self.give_up(why, Placement, Refusal::Temporary(None), now);
            }
            _ => {
                self.hang_up();
                self.front.expire();
                self.end(Ended::Silent, now);
            }
        }
    }

    /// When [`Session::tick`] is due.
    pub fn deadline(&self) -> Option<Duration> {
        let own = match &self.stage {
            Stage::Over => return None,
            Stage::Reading
            | Stage::Checking
            | Stage::Challenged(_)
            | Stage::Answering(_)
            | Stage::Held(_) => None,
            Stage::Pausing(until) | Stage::Refusing(until, _) => Some(*until),
            Stage::Connecting if self.is_parked() => self.parked_until(),
            _ => self
                .login
                .as_ref()
                .map(|login| login.since + self.backend_timeout()),
        };
        Some(own.unwrap_or(Duration::MAX).min(self.last_moment()))
    }

    /// What the driver does next.
    pub fn next_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// What happened since the last call, for the log.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// Whether [`Session::take_events`] has any.
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Bytes for the client.
    pub fn client_out(&mut self) -> &mut Vec<u8> {
        self.front.out()
    }

    /// Bytes for the backend.
    pub fn backend_out(&mut self) -> Option<&mut Secret> {
        self.back.as_mut().map(BackendLogin::out)
    }

    /// Whether the driver goes on reading from the client.
    pub fn wants_client(&self) -> bool {
        !self.is_abandoned && self.front.waiting() <= MAX_COMMAND
    }

    /// Who logs in, once that is known.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.login.as_ref().map(|login| &*login.credentials)
    }

    /// Where the connection comes from.
    pub fn origin(&self) -> &Origin {
        &self.origin
    }

    /// What is known of the client's program so far.
    pub fn client_details(&self) -> ClientDetails {
        ClientDetails::new(&self.origin, self.front.client_id().cloned())
    }

    /// The backend that the user is logged in to, or was last tried at.
    pub fn backend(&self) -> Option<BackendService> {
        self.login.as_ref()?.place.map(|place| place.address)
    }

    /// The timeout from the password to the backend's answer.
    fn backend_timeout(&self) -> Duration {
        let grant = self.login.as_ref().and_then(|login| login.grant.as_ref());
        let own = grant.and_then(|grant| grant.timeout);
        own.unwrap_or(self.policy.backend_timeout)
    }

    fn last_moment(&self) -> Duration {
        self.begin + self.policy.login_timeout
    }

    fn read(&mut self, now: Duration) {
        if !matches!(
            self.stage,
            Stage::Reading | Stage::Challenged(_) | Stage::Answering(_)
        ) {
            return;
        }
        match self.next_wish() {
            None | Some(ClientRequest::StartTls) if self.is_half_closed => self.client_lost(now),
            None => {}
            Some(ClientRequest::StartTls) => {
                let behind = self.front.take_rest();
                self.actions.push_back(Action::ClientTls(behind));
            }
            Some(ClientRequest::Login(credentials)) => {
                Arc::make_mut(&mut self.origin).hello = self.front.hello();
                self.log_in(credentials, now);
            }
            Some(ClientRequest::Withdraw) => self.withdraw(now),
            Some(ClientRequest::Close(end)) => {
                let ended = match end {
                    End::LoggedOut => Ended::LoggedOut,
                    End::TooManyFaults => Ended::TooManyFaults,
                    End::TooLong => Ended::TooLong,
                };
                self.end(ended, now);
            }
        }
    }

    fn dial(&mut self, place: Destination) {
        if let Some(login) = &mut self.login {
            login.place = Some(place);
            login.unpark();
            self.stage = Stage::Connecting;
            self.actions.push_back(Action::Dial(place));
        }
    }

    fn claim(&mut self, welcome: Welcome, rest: Secret, now: Duration) {
        if self.leave(now) {
            return;
        }
        if let Some(login) = &self.login
            && let Some(place) = login.place
        {
            let address = place.address.id();
            self.actions
                .push_back(Action::Claim(login.mailbox.to_vec(), address));
            self.stage = Stage::Claiming(welcome, rest);
        }
    }

    fn hang_up(&mut self) {
        if self.back.take().is_some() || matches!(self.stage, Stage::Connecting) {
            self.actions.push_back(Action::HangUp);
        }
    }

    fn retry(&mut self, why: String, kind: BackendFailureKind, now: Duration) {
        self.retry_or(why, kind, Refusal::Temporary(None), now);
    }

    fn retry_or(&mut self, why: String, kind: BackendFailureKind, refusal: Refusal, now: Duration) {
        if self.leave(now) {
            return;
        }
        let end = self.login.as_ref().map_or(now, |login| login.since) + self.backend_timeout();
        let Some(login) = &mut self.login else {
            return;
        };
        let is_last = login.reconnects >= self.policy.reconnects || now + RETRY_AFTER >= end;
        if is_last || login.challenges > 0 {
            self.give_up(why, kind, refusal, now);
            return;
        }
        login.reconnects += 1;
        self.events.push(Event::Again {
            backend: login.place.map(|place| place.address),
            trouble: kind,
            why,
            attempt: login.failed_tries(),
        });
        self.stage = Stage::Pausing(now + RETRY_AFTER);
    }

    /// The backend is at fault, not the user.
    fn give_up(&mut self, why: String, kind: BackendFailureKind, refusal: Refusal, now: Duration) {
        let backend = self.backend();
        self.events.push(Event::Failed {
            backend,
            trouble: kind,
            why,
            is_provokable: self.is_failure_provokable(kind),
        });
        self.refuse(&refusal, now);
    }

    /// The backend has refused the user.
    fn refused(&mut self, refusal: Refusal, words: &[u8], now: Duration) {
        let words = shown(words);
        let (cause, words) = match refusal {
            Refusal::Credentials => unproven(&refusal, words),
            _ => (Cause::of(&refusal, &words), words),
        };
        self.refused_for(cause, refusal, words, now);
    }

    fn refused_for(&mut self, cause: Cause, refusal: Refusal, words: String, now: Duration) {
        self.events.push(Event::Refused {
            backend: self.backend(),
            cause,
            words,
        });
        if may_be_guess(&refusal) {
            self.failures += 1;
            self.stage = Stage::Judging(refusal);
            let client = self.origin.client.ip();
            self.actions.push_back(Action::Delay(client));
        } else {
            self.refuse(&refusal, now);
        }
    }

    fn refuse(&mut self, refusal: &Refusal, now: Duration) {
        if self.leave(now) {
            return;
        }
        let is_failure = matches!(refusal, Refusal::Temporary(_) | Refusal::Broken);
        if is_failure && self.policy.closes_on_failure {
            return self.end(Ended::Refused, now);
        }
        if let Some(login) = &mut self.login {
            self.front.out().append(&mut login.alerts);
        }
        self.front.refuse(refusal);
        if self.is_last {
            return self.end(Ended::Refused, now);
        }
        self.stage = Stage::Reading;
        self.read(now);
    }

    fn end(&mut self, how: Ended, now: Duration) {
        self.events.push(Event::Aborted {
            how,
            failures: self.failures + self.front.refusals(),
            exposures: self.front.exposures(),
            unsupported: self.front.take_unsupported(),
            after: now.saturating_sub(self.begin),
        });
        self.stage = Stage::Over;
        self.actions.push_back(Action::Close);
    }
}

#[cfg(test)]
mod golden;
#[cfg(test)]
mod proofs;
#[cfg(test)]
mod tests;
