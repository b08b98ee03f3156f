//! The end of a connection: the client still gets what was sent to it.

use std::cell::Cell;
use std::time::Duration;

use homing_core::Mono;
use homing_os::clock::nanos;
use homing_os::driver::Driver;
use homing_os::io::unconfirmed;
use homing_os::tcp;
use homing_tls::Stream;

/// How long a client that has no session may take for the last words.
const LAST_WORDS: Duration = Duration::from_secs(30);
/// After this long without taking anything the client of a session is gone. It may be reading a long message until then.
pub(crate) const LINGER_TIMEOUT: Duration = Duration::from_secs(120);
/// How often a session's client is checked for progress.
const PAUSE: Duration = Duration::from_secs(5);
/// Fewer bytes are with the client in a moment, as the answer to its LOGOUT. The kernel delivers them after the close.
const FEW: usize = 16 * 1024;
/// A client that was sent more may still be reading it, also if it has kept up with a busy proxy so far.
const MUCH: u64 = 1024 * 1024;

/// A client whose last bytes are on their way.
#[derive(Debug)]
pub(crate) struct Lingering {
    /// The client was logged in.
    was_session: bool,
    /// When the client is next checked.
    due: Mono,
    /// What the client had not taken by then.
    left: usize,
    /// When the client last took some bytes.
    since: Mono,
    /// The client has been seen with more than [`FEW`] bytes to take, so it will not take the last ones in a moment
    /// either.
    is_slow: Cell<bool>,
}

/// Bytes that were sent to one end, and that it has not confirmed.
pub(crate) fn untaken(end: &Stream, io: &dyn Driver) -> usize {
    io.waiting(end.sock) + unconfirmed(io.fd(end.sock))
}

/// Closes a backend's connection without waiting. What the backend has not acknowledged is dropped: the kernel would
/// retransmit that for minutes, and the user may have another backend by then.
pub(crate) fn close_at_once(backend: &Stream, io: &mut dyn Driver) {
    if untaken(backend, io) > 0 {
        tcp::abort(io.fd(backend.sock));
    }
    io.close(backend.sock);
}

impl Lingering {
    /// `was_session`: the client was logged in.
    pub fn new(was_session: bool, now: Mono) -> Lingering {
        Lingering {
            was_session,
            due: now.after(nanos(if was_session { PAUSE } else { LAST_WORDS })),
            left: usize::MAX,
            since: now,
            is_slow: Cell::new(false),
        }
    }

    /// When [`Lingering::tick`] has something to do.
    pub fn due(&self) -> Mono {
        self.due
    }

    /// Whether the connection can be closed. What a client has sent meanwhile, and nobody has read, would have the kernel
    /// throw away what is under way to it.
    ///
    /// `has_finished`: the client has closed its sending side.
    pub fn is_over(&self, client: &Stream, has_finished: bool, io: &dyn Driver) -> bool {
        if io.waiting(client.sock) > 0 {
            return false;
        }
        if !self.was_session {
            return true;
        }
        let left = untaken(client, io);
        self.is_slow.set(self.is_slow.get() || left > FEW);
        if has_finished || !(self.is_slow.get() || client.sent > MUCH) {
            return left <= FEW;
        }
        // Its end of file comes before the reset with which a closed socket answers further commands.
        client.half_close(io);
        untaken(client, io) == 0
    }

    /// Goes on while the client of a session takes its time: what it says now is of no use to anybody.
    pub fn listen(&self, client: &Stream, io: &mut dyn Driver) {
        if !self.was_session {
            return;
        }
        client.half_close(io);
        io.read(client.sock);
    }

    /// Looks for progress. True: there is no more to wait for.
    pub fn tick(&mut self, client: &Stream, io: &dyn Driver, now: Mono) -> bool {
        if now < self.due || !self.was_session {
            return now >= self.due;
        }
        let left = untaken(client, io);
        if left < self.left {
            self.left = left;
            self.since = now;
        }
        self.due = now.after(nanos(PAUSE));
        left == 0 || now.since(self.since) >= nanos(LINGER_TIMEOUT)
    }
}
