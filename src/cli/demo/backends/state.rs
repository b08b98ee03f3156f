//! What the threads of one backend share: its connections and its mailboxes.

use std::collections::BTreeMap;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;

/// Connections at a time, each with a thread. `--serve` has a hundred on all backends.
const MAX_CONNECTIONS: usize = 300;
/// Mailboxes that keep a mail. `--serve` delivers to a hundred.
const MAX_MAILBOXES: usize = 1000;

/// Names a connection of a backend.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ConnectionId(u64);

struct Connection {
    stream: Arc<TcpStream>,
    /// `None` before an IMAP login, and for LMTP.
    user: Option<String>,
}

/// The state of one backend. Backends share no storage, so a mail shows where a session is.
#[derive(Default)]
pub(super) struct State {
    is_running: bool,
    connections: BTreeMap<ConnectionId, Connection>,
    last_id: ConnectionId,
    logins: u64,
    /// Each user's last mail.
    mailboxes: BTreeMap<String, String>,
}

impl State {
    pub(super) fn start(&mut self) {
        self.is_running = true;
    }

    /// Ends all connections, and admits none until [`State::start`].
    pub(super) fn crash(&mut self) {
        self.is_running = false;
        for connection in std::mem::take(&mut self.connections).values() {
            // The other side may have closed it.
            let _ = connection.stream.shutdown(Shutdown::Both);
        }
    }

    /// Enters a connection. `None`: the backend is full, or has crashed.
    pub(super) fn admit(&mut self, stream: Arc<TcpStream>) -> Option<ConnectionId> {
        if !self.is_running || self.connections.len() >= MAX_CONNECTIONS {
            return None;
        }
        self.last_id.0 += 1;
        let connection = Connection { stream, user: None };
        self.connections.insert(self.last_id, connection);
        Some(self.last_id)
    }

    pub(super) fn log_in(&mut self, id: ConnectionId, user: &str) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.user = Some(user.to_owned());
            self.logins += 1;
        }
    }

    pub(super) fn close(&mut self, id: ConnectionId) {
        self.connections.remove(&id);
    }

    pub(super) fn logins(&self) -> u64 {
        self.logins
    }

    /// The user of each IMAP session, sorted.
    pub(super) fn session_users(&self) -> Vec<String> {
        let connections = self.connections.values();
        let mut users =
            Vec::from_iter(connections.filter_map(|connection| connection.user.clone()));
        users.sort_unstable();
        users
    }

    /// Replaces a user's mail. Beyond [`MAX_MAILBOXES`] another user's is dropped.
    pub(super) fn store(&mut self, user: &str, mail: &str) {
        if self.mailboxes.len() >= MAX_MAILBOXES {
            self.mailboxes.pop_last();
        }
        self.mailboxes.insert(user.to_owned(), mail.to_owned());
    }

    pub(super) fn mail_of(&self, user: &str) -> Option<&str> {
        self.mailboxes.get(user).map(String::as_str)
    }
}
