//! How a thread ends its sessions: for a kick, for `homing leave`, and with the process.

use std::mem::{replace, take};
use std::ops::ControlFlow::{self, Break};
use std::sync::Arc;

use homing_core::Mono;
use homing_core::ring::GracePeriod;
use homing_os::clock;

use super::Worker;
use super::connection::Connection;
use super::departures::Departures;
use super::service_state::{DrainCause, ServiceState};
use super::shutdown::{GracefulKick, Retiring};
use crate::login::{Login, LoginEnd};
use crate::messages::Retirement;
use crate::registry::KickCommand;
use crate::relay::{GracefulStep, Relay, RelayEnd};
use crate::sockets::accept_pause::AcceptPause;
use crate::thread::context::SessionContext;
use crate::token::Token;

/// Ends a session, and says why in the log.
type EndSession = fn(&mut Relay, &mut SessionContext<'_>) -> ControlFlow<RelayEnd>;

impl Worker {
    /// Carries out the next kick. `end` is for a session. False: no kick waits.
    pub(super) fn kick_next(&mut self, end: EndSession, now: Mono) -> bool {
        let Some(kick) = self.kicks.pop_front() else {
            return false;
        };
        match kick.client {
            Token::Client(key) => self.kick_connection(key, kick, end, now),
            Token::RoutedClient(key) => self.routed.kick(key, kick.number, &mut self.thread, now),
            other => unreachable!("{other:?} owns no session"),
        }
        true
    }

    /// The key may be another connection's by now, so the number decides.
    fn kick_connection(&mut self, key: usize, kick: KickCommand, end: EndSession, now: Mono) {
        match self.conns.get_mut(key) {
            Some(Connection::Login(login)) if login.has_number(kick.number) => {
                self.with_login(key, now, Login::follow_user);
            }
            Some(Connection::Relay(relay)) if relay.has_number(kick.number) => {
                if !kick.is_graceful {
                    return self.with_relay(key, now, end);
                }
                let grace = relay.begin_graceful_end(&self.thread.context(now));
                let number = kick.number;
                self.continue_graceful_kick(GracefulKick { key, number, grace }, end, now);
            }
            _ => {}
        }
    }

    fn continue_graceful_kick(&mut self, kick: GracefulKick, end: EndSession, now: Mono) {
        let is_there = self
            .relay(kick.key)
            .is_some_and(|relay| relay.has_number(kick.number));
        if is_there && self.step_towards_end(kick.key, &kick.grace, end, now) != GracefulStep::End {
            self.graceful_kicks.push(kick);
        }
    }

    fn relay(&self, key: usize) -> Option<&Relay> {
        self.conns.get(key)?.as_relay()
    }

    /// Takes the next step towards the graceful end of a session, and returns it.
    fn step_towards_end(
        &mut self,
        key: usize,
        grace: &GracePeriod,
        end: EndSession,
        now: Mono,
    ) -> GracefulStep {
        let Some(relay) = self.conns.get(key).and_then(Connection::as_relay) else {
            return GracefulStep::GoOn;
        };
        let step = relay.graceful_step(grace, &self.thread.context(now));
        match step {
            GracefulStep::End => self.with_relay(key, now, end),
            GracefulStep::Hold => self.with_relay(key, now, Relay::hold_commands),
            GracefulStep::AwaitRing | GracefulStep::GoOn => {}
        }
        step
    }

    /// Once a tick: graceful kicks try again, and the end of service looks for quiet sessions again.
    pub(super) fn plan_endings(&mut self, now: Mono) {
        for kick in take(&mut self.graceful_kicks) {
            self.continue_graceful_kick(kick, Relay::kick, now);
        }
        let keys = if self.conns.is_empty() {
            0
        } else {
            self.keys_used
        };
        if let Some(leave) = self.state.drain_mut(DrainCause::Leave) {
            leave.count_arrivals(self.conns.len());
            leave.resume(keys);
            // They would log in by the configuration of their accept, even after a reload and a join.
            if leave.is_over(now) {
                self.dismiss_logins();
            }
        }
        let Some(exit) = self.state.drain_mut(DrainCause::Exit) else {
            return;
        };
        exit.resume(keys);
        let is_over = exit.is_over(now);
        let may_get_more = self.thread.link.registry.predecessor.may_send();
        let is_empty =
            self.connections() == 0 && self.arrivals.is_empty() && self.routed.is_empty();
        let is_moving = !self.portions.is_empty()
            || self
                .state
                .departures_mut()
                .is_some_and(|departures| departures.is_under_way());
        if !is_moving && (is_over || is_empty && !may_get_more) {
            match self.routed.has_spared_clients(now) {
                true => self.end_all_but_deliveries(now),
                false => self.state = ServiceState::Stopped,
            }
        }
    }

    fn end_all_but_deliveries(&mut self, now: Mono) {
        self.arrivals.clear(&mut *self.thread.io);
        self.dismiss_newcomers();
        for key in Vec::from_iter(self.conns.iter().map(|entry| entry.0)) {
            self.with_conn(key, now, Connection::end_of_service);
        }
    }

    /// A ban also ends connections that were there before it, unless somebody has logged in.
    pub(super) fn turn_away_banned(&mut self, now: Mono) {
        let link = &self.thread.link;
        if replace(&mut self.last_ban, link.proxy.banned.version()) == self.last_ban {
            return;
        }
        let mut keys = self.logins();
        keys.retain(|&key| {
            self.conns[key]
                .as_login()
                .is_some_and(|login| link.rejects_banned(login.client_ip()))
        });
        for key in keys {
            self.with_login(key, now, |_, _| Break(LoginEnd::Drop));
        }
    }

    /// The process is to end: no more clients come. Those who have not logged in go, unless another process takes their
    /// sessions.
    pub(super) fn retire(&mut self, how: Retirement) {
        self.listeners.stop_all(&mut *self.thread.io);
        let has_successor = self.thread.link.succession.successor().is_some();
        if !has_successor {
            self.dismiss_logins();
        }
        self.thread.placement.follow(&self.thread.link.succession);
        self.routed
            .retire(how.until, &mut self.thread, clock::mono());
        if how.can_reconnect {
            self.routed.spare_deliveries(how.until);
        }
        let departures = has_successor.then(|| Departures::new(self.keys_used));
        self.state
            .begin_exit(Retiring::new(how, self.conns.len()), departures);
        self.next_tick = clock::mono();
    }

    /// Closes the clients that have not logged in. One that waits for an answer gets a temporary failure.
    fn dismiss_logins(&mut self) {
        self.arrivals.clear(&mut *self.thread.io);
        self.dismiss_newcomers();
        for key in self.logins() {
            self.with_login(key, clock::mono(), Login::dismiss);
        }
    }

    /// An operator has taken the proxy out of its tier. `ending`: how sessions end; `None`: they go on.
    pub(super) fn leave_tier(
        &mut self,
        accept_pause: Arc<AcceptPause>,
        ending: Option<Retirement>,
    ) {
        self.listeners
            .stop_all_and_drop(accept_pause, &mut *self.thread.io);
        self.state
            .leave_tier(ending.map(|how| Retiring::new(how, self.conns.len())));
        // Each request is a new session, so none begins even if sessions go on.
        let until = ending.map_or(Mono(u64::MAX), |how| how.until);
        self.routed.retire(until, &mut self.thread, clock::mono());
    }

    /// Takes the next session one step towards its end for `cause`. False: no more in this tick.
    pub(super) fn drain_next(&mut self, cause: DrainCause, now: Mono) -> bool {
        let Some(drain) = self.state.drain_mut(cause) else {
            return false;
        };
        let Some(key) = drain.next_key(now) else {
            return false;
        };
        let grace = drain.grace();
        let moves =
            self.state.departures_mut().is_some() && self.relay(key).is_some_and(Relay::will_move);
        let step = match cause {
            DrainCause::Leave => self.step_towards_end(key, &grace, Relay::kick_for_leave, now),
            DrainCause::Exit if moves => GracefulStep::GoOn,
            DrainCause::Exit => self.step_towards_end(key, &grace, Relay::end_of_service, now),
        };
        if let Some(drain) = self.state.drain_mut(cause) {
            drain.visited(key, step);
        }
        true
    }
}
