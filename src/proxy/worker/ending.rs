//! How a thread ends its sessions: for a kick, for `homing leave`, and with the process.

use std::sync::Arc;

use crossbeam::channel::Sender;
use homing_core::Mono;
use homing_core::ring::GracePeriod;
use homing_net::clock;

use super::Worker;
use super::moving::Departures;
use crate::connection::{Conn, GracefulStep};
use crate::listen::accept_pause::AcceptPause;
use crate::routed::client_key;
use crate::worker::context::SessionContext;
use crate::worker::link::KickCommand;
use crate::worker::shutdown::{Retirement, Retiring};

/// Ends a session, and says why in the log.
type EndSession = fn(&mut Conn, &mut SessionContext<'_>);

impl Worker {
    /// False: no kick waits.
    pub(super) fn kick_next(&mut self, end: EndSession, now: Mono) -> bool {
        let kick = self.kicks.pop_front();
        kick.inspect(|&it| self.kick(it, end, None, now)).is_some()
    }

    /// A graceful kick waits for the end of the user's action. `grace`: its time for that, if it has waited before.
    fn kick(&mut self, kick: KickCommand, end: EndSession, grace: Option<GracePeriod>, now: Mono) {
        if let Some(key) = client_key(kick.key) {
            return self.routed.kick(key, kick.number, &mut self.thread, now);
        }
        let key = kick.key as usize;
        // Its connection may be another one's by now.
        let conn = self.conns.get_mut(key);
        let Some(conn) = conn.filter(|conn| conn.is_session(kick.number)) else {
            return;
        };
        let context = self.thread.context(now);
        let grace = match kick.is_graceful {
            true => grace.or_else(|| conn.kick_grace(&context)),
            false => None,
        };
        let Some(grace) = grace else {
            return self.with_conn(key, now, end);
        };
        conn.end_gracefully();
        if self.step_towards_end(key, &grace, end, now) != GracefulStep::End {
            self.ending.push((kick, grace));
        }
    }

    /// Takes the next step towards the graceful end of a session, and returns it.
    fn step_towards_end(
        &mut self,
        key: usize,
        grace: &GracePeriod,
        end: EndSession,
        now: Mono,
    ) -> GracefulStep {
        let Some(conn) = self.conns.get(key) else {
            return GracefulStep::GoOn;
        };
        let step = conn.graceful_step(grace, &self.thread.context(now));
        match step {
            GracefulStep::End => self.with_conn(key, now, end),
            GracefulStep::Hold => self.with_conn(key, now, Conn::hold_commands),
            GracefulStep::AwaitRing | GracefulStep::GoOn => {}
        }
        step
    }

    /// Once a tick: graceful kicks try again, and the end of service looks for quiet sessions again.
    pub(super) fn plan_endings(&mut self, now: Mono) {
        for (kick, grace) in std::mem::take(&mut self.ending) {
            self.kick(kick, Conn::kick, Some(grace), now);
        }
        let keys = if self.conns.is_empty() {
            0
        } else {
            self.keys_used
        };
        if let Some(emptying) = &mut self.emptying {
            emptying.count_arrivals(self.conns.len());
        }
        for ending in self.retiring.iter_mut().chain(&mut self.emptying) {
            ending.resume(keys);
        }
        let may_get_more = self.thread.link.registry.predecessor.may_send();
        let is_empty =
            self.connections() == 0 && self.arrivals.is_empty() && self.routed.is_empty();
        let is_moving = !self.portions.is_empty()
            || self
                .departures
                .as_ref()
                .is_some_and(Departures::is_under_way);
        let is_done = |it: &Retiring| it.is_over(now) || is_empty && !may_get_more;
        if !is_moving && self.retiring.as_ref().is_some_and(is_done) {
            match self.routed.has_spared_clients(now) {
                true => self.end_all_logins(now),
                false => self.left = true,
            }
        }
    }

    /// The time is over for all clients but deliveries.
    fn end_all_logins(&mut self, now: Mono) {
        self.arrivals.clear(&mut *self.thread.io);
        self.dismiss_newcomers();
        for key in Vec::from_iter(self.conns.iter().map(|(key, _)| key)) {
            self.with_conn(key, now, Conn::end_of_service);
        }
    }

    /// A ban also ends connections that were there before it, unless somebody has logged in.
    pub(super) fn turn_away_banned(&mut self, now: Mono) {
        let banned = &self.thread.link.registry.banned;
        if std::mem::replace(&mut self.last_ban, banned.version()) == self.last_ban {
            return;
        }
        let mut keys = self.logins();
        keys.retain(|&key| {
            self.conns[key]
                .login_client()
                .is_some_and(|it| banned.has(it))
        });
        for key in keys {
            self.with_conn(key, now, Conn::turn_away);
        }
    }

    /// The process is to end: no more clients come. Those who have not logged in go, unless another process takes their
    /// sessions.
    pub(super) fn retire(&mut self, how: Retirement) {
        self.unlisten_all();
        if self.thread.link.successor.get().is_some() {
            self.departures = Some(Departures::new(self.keys_used));
        } else {
            self.arrivals.clear(&mut *self.thread.io);
            self.dismiss_newcomers();
            for key in self.logins() {
                self.with_conn(key, clock::mono(), Conn::end_of_service);
            }
        }
        self.thread.knows_homes &= !how.can_reconnect;
        self.routed
            .retire(how.until, &mut self.thread, clock::mono());
        if how.can_reconnect {
            self.routed.spare_deliveries(how.until);
        }
        self.retiring = Some(Retiring::new(how, self.conns.len()));
        self.next_tick = clock::mono();
    }

    /// Takes the next session one step towards its end. False: no more in this tick.
    pub(super) fn retire_next(&mut self, now: Mono) -> bool {
        let Some(retiring) = &mut self.retiring else {
            return false;
        };
        let Some(key) = retiring.next_key(now) else {
            return false;
        };
        let grace = retiring.grace();
        let moves = self.departures.is_some() && self.conns.get(key).is_some_and(Conn::can_move);
        let step = match moves {
            true => GracefulStep::GoOn,
            false => self.step_towards_end(key, &grace, Conn::end_of_service, now),
        };
        if let Some(retiring) = &mut self.retiring {
            retiring.visited(key, step);
        }
        true
    }

    /// An operator has taken the proxy out of its tier.
    pub(super) fn close(&mut self, accept_pause: Arc<AcceptPause>, ending: Option<Retirement>) {
        self.unlisten_all();
        self.accept_pause = (!self.listeners.is_empty()).then_some(accept_pause);
        self.emptying = ending.map(|how| Retiring::new(how, self.conns.len()));
        self.is_closed = true;
        // Each request is a new session, so none begins even if sessions go on.
        let until = ending.map_or(Mono(u64::MAX), |how| how.until);
        self.routed.retire(until, &mut self.thread, clock::mono());
    }

    /// The proxy is back in its tier.
    pub(super) fn reopen(&mut self) {
        (self.emptying, self.is_closed) = (None, false);
        self.routed.reopen();
    }

    pub(super) fn pause(&mut self, pausing: Sender<()>) {
        self.unlisten_all();
        self.pausing = (!self.listeners.is_empty()).then_some(pausing);
    }

    pub(super) fn unlisten_all(&mut self) {
        for &number in self.listeners.keys() {
            self.thread.io.unlisten(number);
        }
    }

    pub(super) fn unlistened(&mut self, number: usize) {
        self.listeners.remove(&number);
        if self.listeners.is_empty() {
            self.accept_pause = None;
            self.pausing = None;
        }
    }

    /// As [`Worker::retire_next`], for `homing leave`. All sessions end when the time is over. A login that is under way
    /// can still succeed.
    pub(super) fn empty_next(&mut self, now: Mono) -> bool {
        let Some(emptying) = &mut self.emptying else {
            return false;
        };
        let Some(key) = emptying.next_key(now) else {
            return false;
        };
        let grace = emptying.grace();
        let step = self.step_towards_end(key, &grace, Conn::kick_for_leave, now);
        if let Some(emptying) = &mut self.emptying {
            emptying.visited(key, step);
        }
        true
    }
}
