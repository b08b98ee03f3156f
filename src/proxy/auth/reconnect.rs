//! When a connection to Dovecot's auth is tried again, and how long requests wait for it.

use std::io;
use std::time::Duration;

use homing_core::Mono;
use homing_os::clock::nanos;
use homing_os::driver::{Driver, Sock};
use homing_os::io::UnixAddress;

/// The pause between two attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Auth is back within this time when it is restarted. Logins and lookups wait for it.
const RESTART_WAIT: Duration = Duration::from_secs(5);

/// What has come of [`Reconnect::attempt`].
pub(crate) enum ConnectAttempt {
    /// The driver reads from this socket.
    Connected(Sock),
    /// There is no connection yet, and requests go on waiting.
    Pending,
    /// The requests that wait must fail, for this reason.
    Failed(String),
}

/// The attempts of one client of Dovecot's auth.
#[derive(Debug, Default)]
pub(crate) struct Reconnect {
    last_attempt: Option<Mono>,
    /// When the oldest request began to wait for a connection.
    waiting_since: Option<Mono>,
}

impl Reconnect {
    /// A request waits for a connection. Its owner calls [`Reconnect::attempt`] now, and in every tick.
    pub fn begin_wait(&mut self, now: Mono) {
        self.waiting_since.get_or_insert(now);
    }

    /// All requests have failed. The next one gets the whole time to wait.
    pub fn end_wait(&mut self) {
        self.waiting_since = None;
    }

    /// How long ago the last attempt was, which has made the present connection if there is one.
    pub fn since_attempt(&self, now: Mono) -> Duration {
        Duration::from_nanos(now.since(self.last_attempt.unwrap_or(now)))
    }

    /// Connects, unless the last attempt was a moment ago. The socket's events belong to `token`.
    pub fn attempt(
        &mut self,
        address: &UnixAddress,
        token: u32,
        io: &mut dyn Driver,
        now: Mono,
    ) -> ConnectAttempt {
        if self.last_attempt.is_some() && self.since_attempt(now) < RETRY_INTERVAL {
            return ConnectAttempt::Pending;
        }
        self.last_attempt = Some(now);
        let is_overdue = |since| now.since(since) >= nanos(RESTART_WAIT);
        match address.connect().and_then(|socket| io.adopt(socket, token)) {
            Ok(sock) => {
                self.end_wait();
                io.read(sock);
                ConnectAttempt::Connected(sock)
            }
            Err(error) if self.waiting_since.is_some_and(is_overdue) => {
                self.end_wait();
                ConnectAttempt::Failed(format!("cannot connect: {}", refused(&error)))
            }
            Err(_) => ConnectAttempt::Pending,
        }
    }
}

/// Why a Unix socket has refused a connection, in words. A full backlog shows as "would block".
pub(crate) fn refused(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::WouldBlock => "too many connections wait there".to_owned(),
        _ => error.to_string(),
    }
}
