//! One live session, as its own thread writes it and all others read it.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};

use homing_core::registry::{GracefulEnd, Manner, Registered};
use homing_core::{Mono, UserHash};
use homing_mail::name::Rules;
use homing_mail::routed::RoutedProtocol;
use homing_mail::scanner::Activity;
use homing_mail::{ACTION_PAUSE, Protocol};
use homing_os::clock::{self, nanos};
use homing_wire::admin::MailSessionRow;
use homing_wire::identity::{BackendId, BackendService};
use homing_wire::upgrade::MailSession;

use super::owner::SessionOwner;

/// Where a session is compressed nobody sees the end of a line. A backend that has said the last word and has been silent
/// for so long has nothing more to say.
const LONG_SILENCE: u64 = 30 * Mono::SECOND;
/// Bytes of a name that lists have room for. Nobody's is longer, but some backends take any.
const MAX_LISTED_NAME: usize = 1000;
/// Characters of a command's name that are kept. Dovecot's longest has 30.
const MAX_COMMAND: usize = 40;
/// A younger task counts as quiet: the move itself waits for it, and holds up new ones. It must not do that for as long
/// as an older one may take.
const LONG_TASK: u64 = 10 * Mono::SECOND;

/// An operator has kicked the session: nobody wants its client back soon.
pub(super) const UNWANTED: u8 = 1;
/// The session's kick comes before its user's move is announced, so no roll call need list it.
pub(super) const DEPARTING: u8 = 2;

/// What marks a pending login among the sessions that an upgrade lists.
pub(crate) const PENDING_LOGIN: &str = "login";

/// What is spoken in a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SessionProtocol {
    /// A client has logged in.
    Login(Protocol),
    /// One delivery, command or quota check: see `Registry::enter_task`.
    Task(RoutedProtocol),
    /// A client is logging in at a backend. No list of sessions has it.
    PendingLogin(Protocol),
}

impl SessionProtocol {
    pub(super) const COUNT: usize = Protocol::ALL.len() + RoutedProtocol::ALL.len();

    /// The protocols of sessions, in the order of their indexes.
    pub(super) fn all() -> impl Iterator<Item = SessionProtocol> {
        let logins = Protocol::ALL.map(SessionProtocol::Login);
        logins
            .into_iter()
            .chain(RoutedProtocol::ALL.map(SessionProtocol::Task))
    }

    /// The protocol's name, as in settings, logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            SessionProtocol::Login(protocol) | SessionProtocol::PendingLogin(protocol) => {
                protocol.name()
            }
            SessionProtocol::Task(protocol) => protocol.name(),
        }
    }

    /// The protocol of this name.
    pub fn of(name: &str) -> Option<SessionProtocol> {
        let task = || RoutedProtocol::of(name).map(SessionProtocol::Task);
        Protocol::of(name).map(SessionProtocol::Login).or_else(task)
    }

    /// Whether a planned move waits for such a session.
    pub fn is_task(self) -> bool {
        matches!(self, SessionProtocol::Task(_))
    }

    pub(super) fn index(self) -> usize {
        match self {
            SessionProtocol::Login(protocol) | SessionProtocol::PendingLogin(protocol) => {
                protocol as usize
            }
            SessionProtocol::Task(protocol) => Protocol::ALL.len() + protocol as usize,
        }
    }
}

impl From<Protocol> for SessionProtocol {
    fn from(protocol: Protocol) -> SessionProtocol {
        SessionProtocol::Login(protocol)
    }
}

impl From<RoutedProtocol> for SessionProtocol {
    fn from(protocol: RoutedProtocol) -> SessionProtocol {
        SessionProtocol::Task(protocol)
    }
}

/// What does not change while a session lives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionInfo {
    /// The session's protocol.
    pub protocol: SessionProtocol,
    /// The hash of its mailbox.
    pub hash: UserHash,
    /// The group of backends to which its user belongs. `None`: the user is not placed: the auth service has named
    /// the backend, or the listener has its own.
    pub tag: Option<Box<[u8]>>,
    /// The listener has backends of its own.
    pub is_relayed: bool,
    /// The name of the mailbox, as it was typed or as the auth service has given it.
    pub user: Box<[u8]>,
    /// The rules for names have made the mailbox's name of that: new ones may make another.
    pub follows_rules: bool,
    /// Where the client is.
    pub client: IpAddr,
    /// The id of the session's backend. With the port apart it takes half the room of a `SocketAddr`.
    pub backend: BackendId,
    /// The backend's port.
    pub port: u16,
    /// Whether the client speaks TLS.
    pub tls: bool,
}

impl SessionInfo {
    #[inline]
    pub(super) fn registered(&self, is_kicked: bool) -> Registered<'_> {
        Registered {
            user: self.hash,
            tag: self.tag.as_deref(),
            backend: self.backend,
            is_task: self.protocol.is_task(),
            is_relayed: self.is_relayed,
            is_kicked,
        }
    }

    pub(crate) fn address(&self) -> BackendService {
        BackendService::new(self.backend, self.port)
    }
}

/// Where a session stands in lists. Sessions that begin or end move no other one. The default is before all.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListPosition {
    /// When the session began, in seconds since 1970. It is computed once, or lists would differ by a second now and
    /// then.
    began: u64,
    /// The session's name in the logs.
    pub id: Box<str>,
    /// Unique in this process.
    pub(crate) number: u64,
}

impl ListPosition {
    /// Behind the session with this `since` and `session` in its row.
    pub fn behind(began: u64, id: &str) -> ListPosition {
        ListPosition {
            began,
            id: id.into(),
            number: u64::MAX,
        }
    }
}

/// What few sessions have.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extras<'a> {
    /// The name of a doveadm command.
    pub command: Option<&'a str>,
    /// The name by which the user is placed. It is kept only if it does not follow from [`SessionInfo::user`]. Empty: it
    /// is not known, so the session counts for every mailbox of its hash.
    pub mailbox: Option<&'a [u8]>,
    /// The login name as the client has typed it, if the auth service has replaced it with [`SessionInfo::user`].
    pub typed_name: Option<&'a [u8]>,
}

/// The owned form of `Extras`, behind one pointer.
#[derive(Debug)]
struct KeptExtras {
    command: Option<Box<str>>,
    mailbox: Option<Box<[u8]>>,
    typed: Option<Box<IndexedName>>,
}

/// See [`Extras::typed_name`].
#[derive(Debug)]
pub(super) struct IndexedName {
    pub name: Box<[u8]>,
    /// As [`LiveSession::name_hash`].
    pub hash: AtomicU32,
}

/// A client that is logged in.
#[derive(Debug)]
pub struct LiveSession {
    /// The session's user, client and backend.
    pub about: SessionInfo,
    /// The session's place in lists.
    pub position: ListPosition,
    /// When the session began.
    pub since: Mono,
    /// When bytes last went either way, or the client last took some of a download.
    active: AtomicU64,
    /// The number of its [`Activity`].
    under_way: AtomicU8,
    /// [`UNWANTED`] and [`DEPARTING`]. A byte for each would make every session 8 bytes larger.
    marks: AtomicU8,
    /// A kick is on its way to its thread, or has arrived.
    pub(super) is_kicked: AtomicBool,
    /// The session's kick is graceful, for the [`GracefulEnd`] of this number. 0: it is not.
    graceful_end: AtomicU8,
    /// The key under which its name is indexed. It changes only under the lock of its shard.
    pub(super) name_hash: AtomicU32,
    to_backend: AtomicU64,
    to_client: AtomicU64,
    extras: Option<Box<KeptExtras>>,
    /// A packed [`SessionOwner`].
    owner: AtomicU64,
}

impl LiveSession {
    pub(super) fn new(
        owner: SessionOwner,
        about: SessionInfo,
        id: &str,
        number: u64,
        since: Mono,
    ) -> LiveSession {
        let age = clock::mono().since(since) / Mono::SECOND;
        let began = clock::real().0.saturating_sub(age);
        LiveSession {
            name_hash: AtomicU32::new(about.hash.0),
            about,
            position: ListPosition {
                began,
                id: id.into(),
                number,
            },
            since,
            active: AtomicU64::new(since.0),
            under_way: AtomicU8::new(Activity::Busy as u8),
            marks: AtomicU8::new(0),
            is_kicked: AtomicBool::new(false),
            graceful_end: AtomicU8::new(0),
            to_backend: AtomicU64::new(0),
            to_client: AtomicU64::new(0),
            extras: None,
            owner: AtomicU64::new(owner.pack()),
        }
    }

    /// Who ends the session when it is kicked.
    pub(crate) fn owner(&self) -> SessionOwner {
        SessionOwner::unpack(self.owner.load(Ordering::SeqCst))
    }

    /// Gives the session another owner. Either a kick sees that, or this returns the kick: whether it is graceful.
    pub(crate) fn move_to(&self, owner: SessionOwner) -> Option<bool> {
        self.owner.store(owner.pack(), Ordering::SeqCst);
        let is_kicked = self.is_kicked.load(Ordering::SeqCst);
        is_kicked.then(|| self.ends_gracefully())
    }

    /// Whether a kick is on its way, or has arrived.
    pub(crate) fn is_kicked(&self) -> bool {
        self.is_kicked.load(Ordering::Relaxed)
    }

    /// What the rules of the registry know of the session.
    #[inline]
    pub fn registered(&self) -> Registered<'_> {
        self.about.registered(self.is_kicked.load(Ordering::SeqCst))
    }

    /// Records whether the kick that is sent next is graceful, and why.
    pub(super) fn set_manner(&self, manner: Manner) {
        if let Manner::Gracefully(cause) = manner {
            self.graceful_end.fetch_max(cause as u8, Ordering::Relaxed);
        }
    }

    pub(super) fn touch(&self, now: Mono, to_backend: u64, to_client: u64) {
        self.active.store(now.0, Ordering::Relaxed);
        self.to_backend.store(to_backend, Ordering::Relaxed);
        self.to_client.store(to_client, Ordering::Relaxed);
    }

    pub(super) fn set_activity(&self, activity: Activity) {
        self.under_way.store(activity as u8, Ordering::Relaxed);
    }

    pub(super) fn ends_gracefully(&self) -> bool {
        self.graceful_end.load(Ordering::Relaxed) != 0
    }

    /// For the log: why the session ends, if it was meant by the name of its mailbox.
    pub(crate) fn cause_by_name(&self) -> Option<&'static str> {
        match self.graceful_end.load(Ordering::Relaxed) {
            it if it == GracefulEnd::Suspension as u8 => Some("the user is suspended"),
            it if it == GracefulEnd::NewHome as u8 => Some("the user's home has changed"),
            _ => None,
        }
    }

    /// A client has chosen the name of the command, and it goes into logs and lines of other protocols.
    pub(super) fn with_extras(mut self, extras: Extras<'_>) -> LiveSession {
        let shown = |c: char| if matches!(c, ' '..='~') { c } else { '?' };
        let kept = |name: &str| name.chars().take(MAX_COMMAND).map(shown).collect();
        let differs = |name: &&[u8]| !self.about.follows_rules && **name != *self.about.user;
        let command = extras.command.map(kept);
        let mailbox = extras.mailbox.filter(differs).map(Box::from);
        let typed = extras.typed_name.map(|name| {
            Box::new(IndexedName {
                name: name.into(),
                hash: AtomicU32::new(self.about.hash.0),
            })
        });
        if command.is_some() || mailbox.is_some() || typed.is_some() {
            self.extras = Some(Box::new(KeptExtras {
                command,
                mailbox,
                typed,
            }));
        }
        self
    }

    /// The name of a doveadm command.
    pub fn command(&self) -> Option<&str> {
        self.extras.as_ref()?.command.as_deref()
    }

    /// See [`Extras::mailbox`].
    pub(crate) fn kept_mailbox(&self) -> Option<&[u8]> {
        self.extras.as_ref()?.mailbox.as_deref()
    }

    pub(super) fn typed(&self) -> Option<&IndexedName> {
        self.extras.as_ref()?.typed.as_deref()
    }

    /// See [`Extras::typed_name`].
    pub(crate) fn typed_name(&self) -> Option<&[u8]> {
        Some(&self.typed()?.name)
    }

    /// The names by which an operator finds the session: its user's, and then the typed one if that differs.
    pub(crate) fn login_names(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&*self.about.user).chain(self.typed_name())
    }

    /// The name by which its user is placed. Empty: it is not known.
    pub(crate) fn mailbox(&self, rules: &Rules) -> Cow<'_, [u8]> {
        match self.about.follows_rules {
            true => rules.mailbox(&self.about.user).into_bytes().into(),
            false => self.kept_mailbox().unwrap_or(&self.about.user).into(),
        }
    }

    /// The protocol, and behind a space the command if there is one. That of a pending login is `login`.
    pub fn activity(&self) -> String {
        let protocol = self.about.protocol.name();
        let is_pending = matches!(self.about.protocol, SessionProtocol::PendingLogin(_));
        let command = self.command().or(is_pending.then_some(PENDING_LOGIN));
        command.map_or_else(|| protocol.to_owned(), |name| format!("{protocol} {name}"))
    }

    /// When bytes last went either way.
    pub fn active(&self) -> Mono {
        Mono(self.active.load(Ordering::Relaxed))
    }

    /// Whether no command is in progress, as far as one can see that from outside of its thread. `is_graceful`: no action
    /// of its user is either, since it is in IDLE or has been silent for [`ACTION_PAUSE`].
    pub fn is_quiet(&self, now: Mono, is_graceful: bool) -> bool {
        let SessionProtocol::Login(protocol) = self.about.protocol else {
            return now.since(self.since) < LONG_TASK;
        };
        let silence = now.since(self.active());
        let under_way = self.under_way.load(Ordering::Relaxed);
        let is_answered = under_way == Activity::Quiet as u8
            || under_way == Activity::Answered as u8 && silence >= nanos(protocol.pause())
            || under_way == Activity::Unknown as u8 && silence >= LONG_SILENCE;
        self.is_idling() || is_answered && (!is_graceful || silence >= nanos(ACTION_PAUSE))
    }

    /// Whether the session's client waits for news in IDLE, and for nothing else.
    pub(crate) fn is_idling(&self) -> bool {
        self.under_way.load(Ordering::Relaxed) == Activity::Idle as u8
    }

    /// Whether no command is open, not even IDLE.
    pub(crate) fn is_between_commands(&self) -> bool {
        self.under_way.load(Ordering::Relaxed) == Activity::Quiet as u8
    }

    /// For a session that ends: how much longer its user's action may go on in another session. `None`: no longer.
    pub(super) fn rest_of_action(&self, now: Mono) -> Option<u64> {
        let rest = nanos(ACTION_PAUSE).checked_sub(now.since(self.active()))?;
        let was_acting = !self.about.protocol.is_task() && !self.is_idling();
        was_acting.then_some(rest)
    }

    /// Whether a client's command is under way.
    pub(super) fn is_busy(&self) -> bool {
        !self.about.protocol.is_task()
            && self.under_way.load(Ordering::Relaxed) == Activity::Busy as u8
    }

    /// Whether an operator has kicked it. Its client then gets no wake-up line.
    pub fn is_unwanted(&self) -> bool {
        self.has_mark(UNWANTED)
    }

    pub(super) fn has_mark(&self, mark: u8) -> bool {
        self.marks.load(Ordering::Relaxed) & mark != 0
    }

    pub(super) fn set_mark(&self, mark: u8, is_set: bool) {
        match is_set {
            true => self.marks.fetch_or(mark, Ordering::Relaxed),
            false => self.marks.fetch_and(!mark, Ordering::Relaxed),
        };
    }

    /// Bytes sent to the backend, and to the client.
    pub fn bytes(&self) -> (u64, u64) {
        let bytes = [&self.to_backend, &self.to_client].map(|count| count.load(Ordering::Relaxed));
        (bytes[0], bytes[1])
    }

    /// The session's row in lists.
    pub fn row(&self) -> MailSessionRow {
        let about = &self.about;
        let (to_backend, to_client) = self.bytes();
        let name = &about.user[..about.user.len().min(MAX_LISTED_NAME)];
        let cut = if name.len() < about.user.len() {
            "…"
        } else {
            ""
        };
        MailSessionRow {
            user: format!("{}{cut}", String::from_utf8_lossy(name)),
            protocol: about.protocol.name().to_owned(),
            client: about.client,
            backend: about.backend,
            since: self.position.began,
            idle: clock::mono().since(self.active()) / Mono::SECOND,
            to_backend,
            to_client,
            tls: about.tls,
            session: self.position.id.to_string(),
            is_fixed: self.is_fixed(),
            command: self.command().map(str::to_owned),
        }
    }

    /// Whether the auth service has named the backend, so that no move ends the session.
    pub fn is_fixed(&self) -> bool {
        self.about.tag.is_none() && !self.about.is_relayed
    }

    /// The session's record for the process that has taken over.
    pub(crate) fn to_upgrade_record(&self) -> MailSession {
        let about = &self.about;
        MailSession {
            number: self.position.number,
            protocol: self.activity(),
            hash: about.hash.0,
            user: about.user.to_vec(),
            follows_rules: about.follows_rules,
            client: about.client,
            backend: about.address(),
            tls: about.tls,
            id: self.position.id.to_string(),
            since: self.since.0,
            active: self.active().0,
            bytes: self.bytes(),
        }
    }
}
