//! The state of one client connection, as a value: sockets and unfinished lines. Unsent bytes are the driver's.

use std::collections::VecDeque;

use homing_mail::Secret;

use super::requests::Requests;
use homing_core::Mono;
use homing_core::lookup::Socket;
use homing_core::parking::ParkedId;
use homing_os::driver::{Driver, Sock};
use homing_wire::line::{Splitter, push_number};

/// First minor version of auth's protocol in which a CANCEL is confirmed.
const MINOR_THAT_CONFIRMS: u32 = 4;
/// Confirmations expected per connection; auth that confirms is never this far behind.
const CANCELLED_MAX: usize = 1024;

/// What the relay does with a connection after an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Keep the connection open.
    Open,
    /// Close the connection.
    Close,
}

impl Next {
    /// Keeps the connection open if `open` is true.
    pub fn open_if(open: bool) -> Next {
        if open { Next::Open } else { Next::Close }
    }
}

/// What a client connection speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Relayed to auth: login processes, lmtp, doveadm.
    Relay(Socket),
    /// Auth replies come from the client itself.
    Authreply(Greeting),
    /// Keep-alive lines; nothing is ever answered.
    Notify,
}

/// How far an authreply client has said which protocol it speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Greeting {
    /// The client's first line has not come.
    Awaited,
    /// The client speaks our protocol.
    Accepted,
    /// The client speaks another protocol.
    Refused,
}

/// The way to auth.
#[derive(Debug)]
pub enum Upstream {
    /// Auth is not dialled yet: the client has said nothing.
    None,
    /// Auth's backlog was full; tried since then.
    Dialling {
        /// The time of the first try.
        since: Mono,
        /// Next try; until then nothing that the client does brings it forward.
        next: Mono,
        /// What the client has said. Nothing more is read meanwhile.
        said: Secret,
    },
    /// Connected.
    Open(Sock),
}

/// One client connection.
#[derive(Debug)]
pub struct LoginConnection {
    /// Tells a connection from an earlier one in the same place of the slab.
    pub serial: u32,
    /// What the connection speaks.
    pub role: Role,
    /// The client's socket.
    pub client: Sock,
    /// The connection to auth.
    pub upstream: Upstream,
    /// What the client asked.
    pub requests: Requests,
    /// Lines from auth, or from the client of an authreply connection.
    pub replies: Splitter,
    /// Minor version of auth's protocol; 0 until it has said.
    pub auth_minor: u32,
    /// Requests that auth must be told to forget, at the next line boundary.
    pub cancels: Vec<u32>,
    /// Requests that auth was told to forget; its confirmation is not for the client.
    pub cancelled: VecDeque<u32>,
    /// Lookups of this connection that wait, in order of arrival.
    pub parked: VecDeque<ParkedId>,
    /// Whether it is on the list of those whose client is not read.
    pub stuck: bool,
}

impl LoginConnection {
    /// A new connection.
    pub fn new(serial: u32, role: Role, client: Sock) -> LoginConnection {
        LoginConnection {
            serial,
            role,
            client,
            upstream: Upstream::None,
            requests: Requests::default(),
            replies: Splitter::default(),
            auth_minor: 0,
            cancels: Vec::new(),
            cancelled: VecDeque::new(),
            parked: VecDeque::new(),
            stuck: false,
        }
    }

    /// Notes that a lookup of this connection waits no longer. A connection may have very many, and
    /// the oldest is mostly the first to go.
    pub fn unpark(&mut self, place: ParkedId) {
        if let Ok(at) = self.parked.binary_search(&place) {
            self.parked.remove(at);
        }
    }

    /// The socket type that lookups of this connection count for.
    pub fn socket(&self) -> Socket {
        match self.role {
            Role::Relay(socket) => socket,
            Role::Authreply(_) | Role::Notify => Socket::Authreply,
        }
    }
}

/// Tells auth, between two lines of the client, to forget requests whose user logs in elsewhere.
pub fn send_cancels(conn: &mut LoginConnection, io: &mut dyn Driver) {
    let Upstream::Open(auth) = conn.upstream else {
        return;
    };
    if conn.cancels.is_empty() || !conn.requests.at_boundary() {
        return;
    }
    let mut lines = Vec::new();
    for id in conn.cancels.drain(..) {
        lines.extend_from_slice(b"CANCEL\t");
        push_number(u64::from(id), &mut lines);
        lines.push(b'\n');
        if conn.auth_minor < MINOR_THAT_CONFIRMS {
            continue;
        }
        if conn.cancelled.len() >= CANCELLED_MAX {
            conn.cancelled.pop_front();
        }
        conn.cancelled.push_back(id);
    }
    io.send(auth, Secret::new(lines));
}
