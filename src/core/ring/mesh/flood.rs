//! A peer that says far more than a proxy can have to say is cut off (docs/protocol/ring-extensions.md, floods).
//!
//! Each line costs its sender points: most if all proxies must be told, least if they know it already. Points come
//! back with time.

use crate::Mono;
use crate::members::Seen;
use homing_wire::ring::{Broadcast, Command};

/// Points that come back in a second. They pay for 200,000 lines without news, which cost the ring thread
/// some hundredths of a core; one of Dovecot's directors, busy with nothing else, reads and writes fewer.
const PER_SECOND: u64 = 1_000_000;
/// Points that there are at most: ten seconds in which a peer says all of that may have been saved up in
/// the buffers of a connection that stood still.
const MOST: u64 = 10 * PER_SECOND;

/// A line that says nothing new, and goes no further.
pub(crate) const IDLE_LINE: u64 = 5;
/// A user in USERS of whom nothing new is said.
pub(crate) const IDLE_USER: u64 = 1;
/// ASK, which a joining proxy says for each login that it has; and HOME, of which it may be sent millions.
const QUESTION: u64 = 1;
/// A command about a backend that its own proxy sends. 10,000 a second go on all the time, and 100,000 at once:
/// more than all backends that a ring can have, taken down together.
const BACKEND_COMMAND: u64 = 100;
/// A command about a user that its own proxy sends. A move is two of them, so that 25,000 users a second may leave a backend; and
/// all users may be near their end when they come, if they come every quarter of an hour.
const USER_COMMAND: u64 = 20;
/// USER-KICK-HASH. There may be one for every user when two parts of a ring meet.
const KICK_HASH: u64 = 1;
/// A line that is only passed on costs this many times less. So the proxy at which a flood begins is cut off, and
/// not those behind it.
const RELAYED: u64 = 4;
/// Most users that one handshake may tell of: there is no table that holds more, and the handshake of one
/// that begins again and again would never end.
pub(crate) const MOST_HANDED: u64 = 1 << 27;

/// What one connection has spent.
#[derive(Debug)]
pub(crate) struct Meter {
    spent: u64,
    at: Mono,
}

impl Meter {
    pub(crate) fn new(now: Mono) -> Meter {
        Meter { spent: 0, at: now }
    }

    #[cfg(test)]
    pub(crate) fn spent(&self) -> u64 {
        self.spent
    }

    /// Charges points, and returns whether the peer is still within its budget.
    pub(super) fn spend(&mut self, points: u64, now: Mono) -> bool {
        let back = u128::from(now.since(self.at)) * u128::from(PER_SECOND);
        let back = u64::try_from(back / u128::from(Mono::SECOND)).unwrap_or(u64::MAX);
        // Shorter times than that of one point add up.
        if back > 0 {
            self.spent = self.spent.saturating_sub(back);
            self.at = now;
        }
        self.spent += points;
        self.spent <= MOST
    }
}

/// The price of a line that has no origin and does not announce users.
pub(super) fn price_of_line(command: &Command<'_>) -> u64 {
    match command {
        Command::HandUser(_) => 0,
        Command::Ask { .. } | Command::Home(_) => QUESTION,
        Command::Ordered { .. }
        | Command::Drain(_)
        | Command::Quiet { .. }
        | Command::Query(_)
        | Command::MayMove(_)
        | Command::MayLeave(_)
        | Command::Pace(_)
        | Command::Record(_)
        | Command::Homes(_)
        | Command::Locate(_)
        | Command::Rules(_)
        | Command::Ballot(_)
        | Command::Roll(_) => USER_COMMAND,
        _ => IDLE_LINE,
    }
}

/// The price of a command that is flooded through the ring, if its issuer sends it and it is news.
pub(crate) fn price_of_broadcast(broadcast: &Broadcast<'_>) -> u64 {
    match broadcast {
        Broadcast::Host(_) | Broadcast::HostRemove(_) | Broadcast::HostFlush(_) => BACKEND_COMMAND,
        Broadcast::UserWeak { .. }
        | Broadcast::UserMove { .. }
        | Broadcast::UserKick(_)
        | Broadcast::UserKickAlt { .. }
        | Broadcast::UserKilledEverywhere(_)
        | Broadcast::RingOpen(_) => USER_COMMAND,
        Broadcast::UserKickHash { .. } => KICK_HASH,
    }
}

/// What the sender of a command pays of its price. One without a known origin becomes ours, so its sender pays in full.
pub(crate) fn senders_share(price: u64, seen: Seen, is_issuer: bool) -> u64 {
    match seen {
        Seen::Duplicate => IDLE_LINE,
        Seen::New if !is_issuer => price.div_ceil(RELAYED),
        Seen::New | Seen::NoOrigin => price,
    }
}
