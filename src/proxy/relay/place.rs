//! Whether a session is still where its user lives. A move kicks it; these checks find what no kick announces.

use std::mem::replace;
use std::ops::ControlFlow::{self, Continue};

use homing_core::Mono;
use homing_os::clock;
use homing_os::metrics::Counter;

use super::session::{PlaceState, Relay, RelayEnd};
use crate::placement::PlaceCheck;
use crate::test_builds::keeps_moved_sessions;
use crate::thread::context::SessionContext;
use crate::timers::Timer;

const MOVED_IN_STALL: &str = "Disconnected by proxy: User was moved while this proxy was stalled; \
                              check this host for pauses, swapping and overload";

/// More than zero shows a fault: a move should reach its sessions as a kick.
pub(crate) static FOUND_BY_SWEEP: Counter = Counter::new(
    "homing_mail_sweep_found",
    "Sessions at a wrong backend that only the slow sweep has found.",
);

impl Relay {
    /// An event may have displaced its user. What is found now is no find of the sweep.
    pub fn check_for_event(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        self.place = PlaceState::Open;
        self.check_place(context)
    }

    /// The visit of the slow sweep. A session that goes on returns whether it needs its timer again.
    pub fn sweep(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd, bool> {
        self.end_if_renamed(context)?;
        if self.place != PlaceState::Settled || keeps_moved_sessions() {
            return Continue(false);
        }
        self.place = match self.find_place(context) {
            PlaceCheck::Here => return Continue(false),
            PlaceCheck::Undecided => PlaceState::Open,
            PlaceCheck::Elsewhere => PlaceState::Overdue,
        };
        // An earlier timer would leave the kick less than a round.
        self.client.timer = Timer::OFF;
        Continue(true)
    }

    /// After a stall of the proxy: ends the session if its user has moved meanwhile, even in the middle of a command.
    pub fn end_if_misplaced(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        match self.find_place(context) {
            PlaceCheck::Here => {}
            PlaceCheck::Undecided => self.place = PlaceState::Open,
            PlaceCheck::Elsewhere => return self.end_superseded(MOVED_IN_STALL, context),
        }
        Continue(())
    }

    /// Handles a kick after a stall, when the ring kicks for each move that this proxy has missed. The log says whether it
    /// was such a move.
    pub fn kick_after_stall(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        match self.user.is_some_and(|user| {
            context
                .placement
                .was_seen_leaving(user, self.entered.backend())
        }) {
            true => self.end_superseded(MOVED_IN_STALL, context),
            false => self.kick(context),
        }
    }

    /// Ends the session if its user lives elsewhere, unless it may finish its command.
    pub(super) fn check_place(
        &mut self,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        self.end_if_renamed(context)?;
        let found = self.find_place(context);
        let was = replace(&mut self.place, PlaceState::Open);
        match found {
            PlaceCheck::Here => self.place = PlaceState::Settled,
            PlaceCheck::Undecided => {}
            // The command for a graceful end may be on its way.
            PlaceCheck::Elsewhere if self.ends_gracefully || self.entered.may_finish() => {}
            PlaceCheck::Elsewhere => {
                let is_moving = self
                    .user
                    .is_some_and(|user| context.placement.is_moving(user));
                if was == PlaceState::Overdue && !is_moving && !self.entered.is_kicked() {
                    FOUND_BY_SWEEP.add(1);
                    let event = format_args!(
                        "Found by the sweep: the user has moved without a kick; report this as a bug"
                    );
                    let name = self.client.service.policy.protocol.process_name();
                    tracing::warn!("{name}: {}", self.log_line(event));
                }
                return self.kick(context);
            }
        }
        Continue(())
    }

    /// Ends the session if new rules for names give its mailbox another hash.
    pub(super) fn end_if_renamed(
        &mut self,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        if context
            .placement
            .is_renamed(&self.entered.live().about, &mut self.names_seen)
        {
            let why = "Disconnected by proxy: Its mailbox has another name since a reload";
            return self.end_superseded(why, context);
        }
        Continue(())
    }

    /// Asks the user table where its user lives, and refreshes the user when that is due.
    fn find_place(&mut self, context: &mut SessionContext<'_>) -> PlaceCheck {
        let Some(user) = self.user else {
            return PlaceCheck::Here;
        };
        let wall = clock::wall().0 as u32;
        let age = u64::from(wall.abs_diff(self.refreshed)) * Mono::SECOND;
        let refresh = age >= context.placement.refresh_every();
        if refresh {
            self.refreshed = wall;
        }
        context
            .placement
            .look_after(user, self.entered.backend(), refresh, context.now)
    }
}
