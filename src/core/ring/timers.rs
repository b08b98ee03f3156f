//! The table of timers. A timer that is set here wakes the ring, so that its owner cannot forget to report it.

use crate::Mono;

/// What is due when a timer expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// Look for a right again.
    Reconnect,
    /// Dial the next member, because the dialled one does not answer.
    NextDial,
    /// Dial the preferred right, whose place another member has.
    PreferredRight,
    /// Dial a better right that was dialled too recently.
    BetterRight,
    /// Dial the right directly while it is reached through a tunnel.
    DirectWay,
    /// Begin another search for a right: nobody was reached, and this proxy may not serve alone.
    Search,
    /// Send a DONE that was held back, or notice a handshake that has stalled.
    Joining,
    /// Forget removed members.
    Purge,
    /// Tell removed proxies of their removal again.
    Notices,
    /// Send our SYNC again.
    ResendSync,
    /// Announce the users again who are being moved.
    Renewal,
    /// Answer operators who wait for confirmations.
    Receipts,
    /// Send a ballot, or look at the command that waits for one.
    Ballots,
    /// Save the voters, whose waits are over.
    VotersSettled,
    /// Lift the records of given-up connections whose processes have expired.
    Evidence,
    /// Give the flushes a turn.
    Flushes,
    /// Flush the disabled backends again that still have users.
    Disabling,
    /// Expire evacuations, and repeat the requests for moves.
    Evacuations,
    /// Ask the ring again how fast planned moves may be.
    Pace,
    /// Give the drains a turn.
    Drains,
    /// Check whether the commands that an upgrade has interrupted can be resumed.
    InterruptedCommands,
    /// Compare the user maps.
    CompareMaps,
    /// Look for sessions of suspended users.
    SuspendedSessions,
    /// Repeat our placement rules, or look whether a drain has ended the last client.
    Rules,
    /// Forget expired bans.
    Bans,
    /// Check whether the change of a locator is over.
    Locators,
    /// Check whether the switch of a tag is over. It stays the last one: the table's size follows from it.
    Switches,
}

/// When each [`Timer`] expires.
#[derive(Debug, Default)]
pub(crate) struct TimerTable([Option<Mono>; Timer::Switches as usize + 1]);

impl TimerTable {
    pub fn get(&self, timer: Timer) -> Option<Mono> {
        self.0[timer as usize]
    }

    /// `None` stops the timer.
    pub fn set(&mut self, timer: Timer, at: impl Into<Option<Mono>>) {
        self.0[timer as usize] = at.into();
    }

    pub fn stop(&mut self, timer: Timer) {
        self.set(timer, None);
    }

    /// Sets a timer unless it runs. Returns when it expires.
    pub fn start(&mut self, timer: Timer, at: Mono) -> Mono {
        *self.0[timer as usize].get_or_insert(at)
    }

    /// Sets a timer unless it expires earlier.
    pub fn advance(&mut self, timer: Timer, at: Mono) {
        let running = self.start(timer, at);
        self.set(timer, running.min(at));
    }

    pub fn is_due(&self, timer: Timer, now: Mono) -> bool {
        self.get(timer).is_some_and(|at| at <= now)
    }

    /// Stops a timer if it has expired, and returns whether it has.
    pub fn take_due(&mut self, timer: Timer, now: Mono) -> bool {
        self.0[timer as usize].take_if(|at| *at <= now).is_some()
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        self.0.iter().flatten().copied().min()
    }
}
