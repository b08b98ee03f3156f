//! What a connection does when its timer expires, and whether its session is still where its user lives.

use homing_core::Mono;
use homing_net::metrics::Counter;

use super::delivery::LASTING;
use super::ending::MOVED_IN_STALL;
use super::{Conn, SessionContext, Stage, since};
use crate::placement::PlaceCheck;
use crate::test_builds::keeps_moved_sessions;
use crate::worker::timers::Timer;

/// How often a login, or a session with something under way, is looked after.
const BUSY_CHECK_INTERVAL: u64 = Mono::SECOND;

/// More than zero shows a fault: a move should reach its sessions as a kick.
pub(crate) static FOUND_BY_SWEEP: Counter = Counter::new(
    "homing_mail_sweep_found",
    "Sessions at a wrong backend that only the slow sweep has found.",
);

/// What is known of a session's place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlaceState {
    /// Its user lives at its backend.
    Settled,
    /// The last check could not decide, or a graceful end is on its way. Each round checks again.
    Open,
    /// The sweep has found its user elsewhere. The kick has one round to arrive.
    Overdue,
}

impl Conn {
    /// When [`Conn::tick`] has something to do. `None`: the session is idle.
    pub fn next_due(&self, now: Mono) -> Option<Mono> {
        let round = now.after(BUSY_CHECK_INTERVAL);
        match &self.stage {
            Stage::Login(login) if login.waits_for_placement() || login.waits_for_turn() => {
                Some(now.after(1))
            }
            Stage::Login(login) => {
                let deadline = login.session.deadline().map(homing_net::clock::nanos);
                Some(deadline.map_or(round, |at| Mono(at).clamp(now.after(1), round)))
            }
            Stage::Relay(relay) => {
                let is_busy = self.has_finished
                    || relay.place != PlaceState::Settled
                    || self.is_charged()
                    || self.awaits_delivery()
                    || self.held_until().is_some();
                match is_busy {
                    true => Some(round),
                    false => {
                        (!relay.is_kept_alive).then(|| relay.entered.live().since.after(LASTING))
                    }
                }
            }
            Stage::Closing(closing) => Some(closing.due.min(round)),
            Stage::Over => None,
        }
    }

    /// Its timer has expired.
    pub fn tick(&mut self, context: &mut SessionContext<'_>) {
        let (now, knows_homes) = (context.now, context.knows_homes);
        self.measure(context.io, context.budget);
        self.watch_records(context);
        self.watch_delivery(context);
        self.pass_half_close(context);
        match &mut self.stage {
            Stage::Login(login) => {
                login.expire_in_backend_queue(context);
                login.expire_at_gate(context);
                login.session.tick(since(now));
                login.end_if_in_the_way(since(now));
                if knows_homes {
                    self.follow_user(context);
                    self.leave_old_backend(context);
                }
            }
            Stage::Relay(relay) if knows_homes && relay.place != PlaceState::Settled => {
                self.check_place(context);
            }
            // Its login may have begun before a reload.
            Stage::Relay(_) if knows_homes => _ = self.end_if_renamed(context),
            Stage::Closing(closing) => {
                if closing.tick(&self.client, context.io, now) {
                    self.stage = Stage::Over;
                }
            }
            Stage::Relay(_) | Stage::Over => {}
        }
        self.drive(context);
    }

    /// Ends a session whose user lives elsewhere, unless it may finish its command.
    fn check_place(&mut self, context: &mut SessionContext<'_>) {
        if self.end_if_renamed(context) {
            return;
        }
        let Stage::Relay(relay) = &mut self.stage else {
            return;
        };
        let found = relay.find_place(context);
        let was = std::mem::replace(&mut relay.place, PlaceState::Open);
        match found {
            PlaceCheck::Here => relay.place = PlaceState::Settled,
            PlaceCheck::Undecided => {}
            // The command for a graceful end may be on its way.
            PlaceCheck::Elsewhere if relay.ends_gracefully || relay.entered.may_finish() => {}
            PlaceCheck::Elsewhere => {
                let is_moving = relay
                    .key
                    .is_some_and(|key| context.placement.is_moving(key));
                if was == PlaceState::Overdue && !is_moving && !relay.entered.is_kicked() {
                    FOUND_BY_SWEEP.add(1);
                    let event = format_args!(
                        "Found by the sweep: the user has moved without a kick; report this as a bug"
                    );
                    let name = self.service.policy.protocol.process_name();
                    tracing::warn!("{name}: {}", relay.line(event));
                }
                self.kick(context);
            }
        }
    }

    /// An event may have displaced its user. What is found now is no find of the sweep.
    pub fn check_for_event(&mut self, context: &mut SessionContext<'_>) {
        if let Stage::Relay(relay) = &mut self.stage {
            relay.place = PlaceState::Open;
        }
        self.check_place(context);
    }

    /// The visit of the slow sweep. True: the connection has changed.
    pub fn sweep(&mut self, context: &mut SessionContext<'_>) -> bool {
        if self.end_if_renamed(context) {
            return true;
        }
        let Stage::Relay(relay) = &mut self.stage else {
            return false;
        };
        if relay.place != PlaceState::Settled || keeps_moved_sessions() {
            return false;
        }
        relay.place = match relay.find_place(context) {
            PlaceCheck::Here => return false,
            PlaceCheck::Undecided => PlaceState::Open,
            PlaceCheck::Elsewhere => PlaceState::Overdue,
        };
        // An earlier timer would leave the kick less than a round.
        self.timer = Timer::OFF;
        true
    }

    /// After a pause of the proxy: ends a session whose user has moved meanwhile, even in the middle of a command.
    pub fn end_if_misplaced(&mut self, context: &mut SessionContext<'_>) {
        if let Stage::Relay(relay) = &mut self.stage {
            match relay.find_place(context) {
                PlaceCheck::Here => {}
                PlaceCheck::Undecided => relay.place = PlaceState::Open,
                PlaceCheck::Elsewhere => self.end_superseded(MOVED_IN_STALL, context),
            }
        }
    }

    /// Whether it has ended a session.
    fn end_if_renamed(&mut self, context: &mut SessionContext<'_>) -> bool {
        let Stage::Relay(relay) = &mut self.stage else {
            return false;
        };
        let about = &relay.entered.live().about;
        let is_renamed = context.placement.is_renamed(about, &mut relay.names_seen);
        if is_renamed {
            let why = "Disconnected by proxy: Its mailbox has another name since a reload";
            self.end_superseded(why, context);
        }
        is_renamed
    }
}
