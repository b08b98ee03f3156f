//! Lifts the short send limit of a dialled socket while the kernel has nothing to send on it.
//!
//! The kernel applies `TCP_USER_TIMEOUT` to keepalives too, and counts it from the last packet received. Under a limit
//! of seconds, one lost probe would end an idle session. The short limit is back before the next byte is sent.

use std::collections::BTreeSet;
use std::time::Duration;

use ahash::AHashMap;
use homing_wire::time::Mono;

use super::{Driver, Sock};
use crate::{clock, io, tcp};

/// Sockets that are examined in one turn, since each costs system calls.
const MAX_CHECKS: usize = 256;

/// What applies to a socket on which nothing is being sent.
#[derive(Clone, Copy, Debug)]
pub struct IdleLimit {
    /// How often a socket with its own limit is examined. It must be well below the time of the first keepalive.
    pub interval: Duration,
    /// The limit that replaces its own.
    pub limit: Duration,
}

#[derive(Clone, Copy)]
enum State {
    /// The socket has its own limit, and is examined at this time.
    Sending(Mono),
    /// The socket has the idle limit. Its own is this many milliseconds.
    Idle(u32),
}

/// The limits of one driver's dialled sockets.
pub(super) struct SendLimits {
    idle: IdleLimit,
    states: AHashMap<Sock, State>,
    /// The sockets in [`State::Sending`], by its time.
    checks: BTreeSet<(Mono, u32)>,
}

impl SendLimits {
    pub fn new(idle: IdleLimit) -> SendLimits {
        SendLimits {
            idle,
            states: AHashMap::new(),
            checks: BTreeSet::new(),
        }
    }

    /// Begins to watch a socket that has its own limit, or none.
    pub fn watch(&mut self, sock: Sock) {
        self.plan_check(sock, clock::mono().after(clock::nanos(self.idle.interval)));
    }

    /// Begins to watch a socket of another driver. It may have been idle for long, so its next probe may come at any
    /// time.
    pub fn adopt(&mut self, sock: Sock) {
        self.plan_check(sock, Mono::default());
    }

    fn plan_check(&mut self, sock: Sock, due: Mono) {
        self.states.insert(sock, State::Sending(due));
        self.checks.insert((due, sock.0));
    }

    /// Must be called before `io` is given bytes for the socket.
    pub fn before_send(&mut self, sock: Sock, io: &dyn Driver) {
        if let Some(State::Idle(_)) = self.states.get(&sock) {
            self.forget(sock, io);
            self.watch(sock);
        }
    }

    /// The socket leaves `io`, with its own limit.
    pub fn forget(&mut self, sock: Sock, io: &dyn Driver) {
        match self.states.remove(&sock) {
            Some(State::Sending(due)) => {
                self.checks.remove(&(due, sock.0));
            }
            Some(State::Idle(millis)) => {
                tcp::set_send_limit(io.fd(sock), Duration::from_millis(millis.into()));
            }
            None => {}
        }
    }

    /// Examines the sockets that are due. `is_held`: bytes for a socket wait outside `io`. Returns the time until the next
    /// one is due.
    pub fn check(&mut self, io: &dyn Driver, is_held: impl Fn(Sock) -> bool) -> Option<Duration> {
        self.checks.first()?;
        let now = clock::mono();
        for _ in 0..MAX_CHECKS {
            let &(due, sock) = self.checks.first()?;
            if due > now {
                return Some(Duration::from_nanos(due.since(now)));
            }
            let sock = Sock(sock);
            self.forget(sock, io);
            let fd = io.fd(sock);
            if is_held(sock) || io.waiting(sock) > 0 || io::unconfirmed(fd) > 0 {
                self.watch(sock);
            } else if let Some(own) = tcp::send_limit(fd) {
                tcp::set_send_limit(fd, self.idle.limit);
                self.states
                    .insert(sock, State::Idle(own.as_millis() as u32));
            }
        }
        Some(Duration::ZERO)
    }
}
