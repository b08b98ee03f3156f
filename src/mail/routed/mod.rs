//! Services whose client names users without a login: LMTP, doveadm and quota-status.
//!
//! Each is a [`Dialogue`]: a state machine that gets [`Event`]s and leaves [`Action`]s in its [`Context`]. One shell in
//! the proxy serves them all. It carries the actions out in order, and their results come as later events.
//!
//! A request for one user takes these steps:
//!
//! 1. [`Action::Hold`], answered by [`Event::Placed`]. The user has a session from here on.
//! 2. [`Action::Dial`], answered by [`Event::Connected`] or [`Event::Failed`]. Holds with equal [`Target`]s may share
//!    one upstream.
//! 3. [`Action::Keep`], once the user is known to exist. Until then the user table has no entry for a new name.
//!    A request that cannot be cancelled does this before step 2, and waits for [`Event::Kept`].
//! 4. [`Action::Release`], when the backend has done all for this user.
//!
//! The dialogue chooses the numbers of holds and upstreams. It never uses one twice.

#[cfg(test)]
pub(crate) mod transcript;

use std::collections::VecDeque;
use std::time::Duration;

use homing_wire::home::HomeFailure;
use homing_wire::identity::BackendService;

use crate::check::Route;
use crate::dialogue::backend::StartTls;
use crate::lmtp::{ClientFields, IdleSession};
use crate::log::Level;
use crate::origin::Origin;

/// A service that routes each request by the user whom it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RoutedProtocol {
    /// Deliveries (RFC 2033).
    Lmtp,
    /// Commands of `doveadm -S`, and dsync.
    Doveadm,
    /// Postfix's policy requests.
    QuotaStatus,
}

impl RoutedProtocol {
    /// Every protocol; each stands at its own number.
    pub const ALL: [RoutedProtocol; 3] = [Self::Lmtp, Self::Doveadm, Self::QuotaStatus];

    /// The protocol's name, as in settings, logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lmtp => "lmtp",
            Self::Doveadm => "doveadm",
            Self::QuotaStatus => "quota-status",
        }
    }

    /// The protocol of this name.
    pub fn of(name: &str) -> Option<RoutedProtocol> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }
}

/// One hold on a user's place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HoldId(pub u64);

/// One connection to a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct UpstreamId(pub u64);

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// Who has connected to the listener.
    Client,
    /// A backend.
    Upstream(UpstreamId),
}

/// Whose place is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The user name as the client has sent it. The shell applies the rules for names, and asks Dovecot's auth if that
    /// is configured.
    pub user: Vec<u8>,
    /// The name of a doveadm command, for the list of sessions.
    pub command: Option<String>,
    /// How long the shell waits while the user moves. Zero: [`Unplaced::Moving`] comes at once.
    pub patience: Duration,
}

/// A backend, and how it is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The backend, with the port of this protocol.
    pub address: BackendService,
    /// Whether the dialogue asks for TLS after the greeting. The shell alone begins TLS from the first byte.
    pub starttls: StartTls,
    /// What Dovecot's auth has said. The default: nothing.
    pub route: Route,
    /// The backend's tag, if that has settings of its own.
    pub tag: Option<Box<str>>,
}

/// A user's place, which is held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Where the user lives.
    pub target: Target,
    /// The name for the backend, if Dovecot's auth has changed it. It has no detail.
    pub user: Option<Vec<u8>>,
    /// The passdb's `forward_` fields: names and values.
    pub forward: Vec<(Vec<u8>, Vec<u8>)>,
    /// The passdb's `proxy_timeout`.
    pub timeout: Option<Duration>,
    /// Only for doveadm: [`Action::Keep`] would enter a name that neither the user table nor a passdb knows.
    pub is_unproven: bool,
}

/// A doveadm command about the sessions of this proxy.
#[derive(Debug, PartialEq, Eq)]
pub enum OwnCommand {
    /// `proxy list`: five values for each session.
    List,
    /// `proxy kick` for these users: the number of sessions that end.
    Kick(Vec<Vec<u8>>),
}

/// Why a user has no place. Only the first two are permanent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unplaced {
    /// Dovecot's auth does not know the name.
    #[error("the passdb does not know the user")]
    Unknown,
    /// The passdb says `nologin`.
    #[error("the passdb says nologin")]
    Disabled,
    /// The patience is over.
    #[error("the user is being moved, or the ring is not synced")]
    Moving,
    /// No backend is in service, the proxy is fenced, or the lookup has failed: why, for the log.
    #[error("{0}")]
    Failed(String),
    /// The user does not reach its home. A name that the map lacks may still exist, so that is temporary too.
    #[error("{0}")]
    NotHome(HomeFailure),
}

/// Why an upstream is gone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpstreamFailure {
    /// The backend has as many deliveries as it may. Nothing was sent.
    #[error("the backend has too many deliveries in progress; see lmtp_backend_max_connections")]
    Busy,
    /// The backend has stopped completing its deliveries. Nothing was sent.
    #[error(
        "the backend has stopped completing deliveries; check it, or set lmtp_backend_max_connections"
    )]
    Hung,
    /// No connection has come about: why. Nothing was sent.
    #[error("connection failed: {0}")]
    Connect(String),
    /// The connection or its TLS has failed: why.
    #[error("connection lost: {0}")]
    Lost(String),
    /// The shell has closed it, for a kick, a move or fencing: why. Every hold at that backend is void.
    #[error("{0}")]
    Aborted(&'static str),
}

/// Why the spool cannot hold a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpoolError {
    /// All messages together have reached their limit.
    #[error("the spool is full; raise lmtp_spool_limit, or check for slow backends")]
    Limit,
    /// The file cannot be made, written or read, as on a full disk: why.
    #[error("{0}")]
    File(String),
}

/// An input from the shell to a dialogue.
#[derive(Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// The first event: the client has connected.
    Begin,
    /// Plain text has come. Some may still come after [`Dialogue::reads`] has said no.
    Received(Peer, &'a [u8]),
    /// The peer sends no more. It may still read, and stays open until [`Action::Close`].
    Finished(Peer),
    /// The client is gone or has long stopped reading, and is closed. Upstreams go on until the dialogue closes them.
    ClientLost,
    /// The handshake of [`Action::StartTls`] is done.
    Secured(Peer),
    /// The upstream is usable, behind the PROXY header and implicit TLS.
    Connected(UpstreamId),
    /// [`Action::Reuse`] has found an idle connection, which may have died unnoticed.
    Reused(UpstreamId, IdleSession),
    /// The upstream is gone, and closed. A reused one still needs [`Action::Redial`] or [`Action::Close`].
    Failed(UpstreamId, UpstreamFailure),
    /// The answer to [`Action::Hold`]. Also a hold that has failed is released, for its line in the log.
    Placed(HoldId, Result<Place, Unplaced>),
    /// The place is lost, and its session is over: why. Upstreams to its backend get [`Event::Failed`] right behind
    /// this event. Nothing more may be sent for the user. The hold is still to be released.
    Revoked(HoldId, &'static str),
    /// The answer to [`Action::Keep`], unless [`Event::Revoked`] comes in its place.
    Kept(HoldId),
    /// The answer to [`Action::ListBackends`].
    Backends(Vec<Target>),
    /// The next values of [`Action::RunOwn`], and whether they are the last.
    Values(Vec<String>, bool),
    /// The answer to [`Action::Seal`].
    Sealed(Result<(), SpoolError>),
    /// The next piece of the message for this upstream, which has room for it.
    Piece(UpstreamId, Vec<u8>),
    /// The end of [`Action::Replay`].
    Replayed(UpstreamId, Result<(), SpoolError>),
    /// [`Dialogue::deadline`] may have passed.
    Tick,
    /// An upgrade, a stop, `homing leave` or a new password: finish the current request, begin no other, and close.
    Retire,
    /// The last event: the time to finish is over. The shell sends what follows from it, and closes everything.
    Stop,
}

/// How a request for one user has ended: `result` in metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The backend has done the request.
    Ok,
    /// The backend or the passdb has refused the request.
    Refused,
    /// The request has failed, and the backend has not done it.
    Failed,
    /// The backend had the whole request, and has not answered. It may have done it.
    InDoubt,
    /// The client has not gone on with it.
    Cancelled,
}

/// What has made a request fail, where that is neither the connection to its backend nor its user's place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureSource {
    /// The client has gone, or the request has something that the backend does not accept. Anybody who sends mail can
    /// cause that.
    Request,
    /// The spool could not hold the message.
    Spool,
    /// The backend has deferred the message for a limit of this one mailbox, such as its quota.
    Mailbox,
    /// The backend has deferred the message for a fault of its own, such as a full disk.
    Backend,
    /// The backend offers no TLS where it must, or the handshake has failed.
    Tls,
    /// This host lacks a source port, a source address or a descriptor for the connection.
    Socket,
}

/// What the shell is to do. An action for a peer that is closed does nothing.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Send these bytes to the peer. An upstream must be connected, and no handshake may be under way.
    Send(Peer, Vec<u8>),
    /// Begin TLS behind what was sent. The bytes came behind the command, and belong to the handshake.
    StartTls(Peer, Vec<u8>),
    /// Close the sending side behind what was sent.
    Finish(Peer),
    /// Close the connection to the peer. The client still gets what was sent. The holds at an upstream's backend stay
    /// sessions until it has closed too. The dialogue is over when the client and all upstreams are closed. Holds that
    /// are left count as cancelled.
    Close(Peer),
    /// The upstream has had its goodbye, and counts as closed. The shell lets the backend close first, for a few
    /// seconds: the side that does so cannot use the pair of ports for a minute.
    Part(UpstreamId),
    /// Find a user's place, and enter a session there. It writes nothing to the user table.
    Hold(HoldId, Wanted),
    /// Enter the user into the user table, as a login does. Without an entry a change of the backends revokes the
    /// hold, and does not wait. An entry cannot be taken back: other proxies may rely on it at once.
    Keep(HoldId),
    /// Note why the request of a hold has failed, for `homing why` and the status. [`Action::Release`] follows.
    Attribute(HoldId, FailureSource),
    /// End the session, count the outcome, and log these words with the user and the backend.
    Release(HoldId, Outcome, String),
    /// Connect to the target of a hold.
    Dial(UpstreamId, HoldId),
    /// As [`Action::Dial`], but an idle LMTP connection will do. [`Event::Reused`] is the answer then.
    Reuse(UpstreamId, HoldId, ClientFields),
    /// Close a reused connection, and dial a new one under its number. Until [`Event::Connected`] all bytes, and the
    /// loss of a connection, belong to the old one.
    Redial(UpstreamId, HoldId),
    /// The upstream's transaction is over, and it counts as closed. The shell keeps it for another, or says QUIT.
    Cache(UpstreamId, IdleSession),
    /// Name the backends that are up, of all tags.
    ListBackends,
    /// Connect to one of them, for a command that opens no mailbox.
    DialBackend(UpstreamId, Target),
    /// Answer a command from the proxy's own sessions, as fast as the client takes the values.
    RunOwn(OwnCommand),
    /// Append to the client's message in the spool. The shell reads no more from the client while the disk is behind.
    Store(Vec<u8>),
    /// The message is whole.
    Seal,
    /// Bring the sealed message, as [`Event::Piece`]s.
    Replay(UpstreamId),
    /// Forget the message, and end its replays.
    Discard,
    /// Count a message that a backend may have saved without the client knowing.
    CountDuplicate,
    /// Log these words, with the client's address.
    Log(Level, String),
}

/// Whether the shell reads from a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reading {
    /// The shell does not read, so it does not see the peer's end either.
    No,
    /// The shell reads from the peer.
    Yes,
    /// Only while this peer takes what it is sent.
    For(Peer),
}

/// How much memory is left for the recipients of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecipientRoom {
    /// A message may have `lmtp_max_recipients`.
    Ample,
    /// A message may have only the recipients that every server must accept.
    Short,
    /// As [`RecipientRoom::Short`], and no further transaction may begin.
    Exhausted,
}

/// What a dialogue knows of its connection, and where it leaves its actions.
#[derive(Debug)]
pub struct Context {
    /// A monotonic time.
    pub now: Duration,
    /// Seconds since 1970.
    pub wall: u64,
    /// The client. The dialogue changes it for XCLIENT, and the shell for TLS. A Unix socket counts as 127.0.0.1:0.
    pub origin: Origin,
    /// The state of the budget for buffers before the current event.
    pub recipient_room: RecipientRoom,
    /// The actions for the shell, oldest first.
    pub actions: VecDeque<Action>,
}

impl Context {
    /// Leaves an action.
    pub fn act(&mut self, action: Action) {
        self.actions.push_back(action);
    }

    /// Sends bytes, in one write with those of the last action if that is for the same peer.
    pub fn send(&mut self, to: Peer, bytes: &[u8]) {
        match self.actions.back_mut() {
            Some(Action::Send(peer, out)) if *peer == to => out.extend_from_slice(bytes),
            _ => self.act(Action::Send(to, bytes.to_vec())),
        }
    }
}

/// One client of a routed service, with all its upstreams.
pub trait Dialogue: Send {
    /// Takes an event. One about a hold that is released, or an upstream that is closed, may come late: it is ignored.
    fn handle(&mut self, event: Event<'_>, context: &mut Context);

    /// Asked after each event, for the client and each upstream. A dialogue bounds its buffers by it.
    fn reads(&self, from: Peer) -> Reading;

    /// The bytes of memory that it holds for what its client has sent. They count against the budget for buffers.
    fn memory(&self) -> usize;

    /// Whether a backend may be saving a message. [`Event::Stop`] could double that, so an upgrade waits instead.
    fn is_delivering(&self) -> bool {
        false
    }

    /// Whether the `unsent` bytes for the client may wait up to a tick, to share a packet with an answer that is due.
    fn may_delay(&self, _unsent: &[u8]) -> bool {
        false
    }

    /// When [`Event::Tick`] is due, by [`Context::now`]. `None`: never.
    fn deadline(&self) -> Option<Duration>;
}
