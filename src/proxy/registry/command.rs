//! What the registry asks of the thread that owns a session.

use homing_wire::identity::BackendId;

use crate::token::Token;

/// Ends a session, or takes a login off its backend. That may be over already, and its token may be another one's by now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KickCommand {
    /// The session's client in its thread.
    pub client: Token,
    /// The number of its entry in the registry.
    pub number: u64,
    /// The session may first complete its user's action.
    pub is_graceful: bool,
}

/// A command about the sessions of one thread.
pub(crate) enum SessionCommand {
    /// End a session.
    Kick(KickCommand),
    /// Check whether this client's sessions are where their users live. `None`: all sessions.
    CheckPlace(Option<Token>),
    /// Look whether the new snapshot concerns any session.
    FollowSnapshot,
    /// Trace the session with this key, if its user is traced.
    Trace(usize),
    /// Probe the session with this key, if it is at this backend.
    Probe(usize, BackendId),
    /// Close the connections of routed clients to this backend, whose address has changed.
    LeaveAddress(BackendId),
    /// For the last thread: an operator has kicked this user, whose sessions the old process may not have listed yet.
    KickUnlisted(Vec<u8>),
    /// For the last thread: have the old process end the session or login that has this number there.
    KickAtPredecessor { number: u64, is_graceful: bool },
}

/// Puts a command into the queue of one thread, without waiting.
pub(crate) type CommandSender = Box<dyn Fn(SessionCommand) + Send + Sync>;
