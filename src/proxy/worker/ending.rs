//! How a thread ends its sessions: for a kick, for `homing leave`, and with the process.

use std::sync::Arc;

use crossbeam::channel::Sender;
use homing_core::Mono;
use homing_net::clock;
use homing_net::driver::Driver;
use slab::Slab;

use super::Worker;
use crate::accept_pause::AcceptPause;
use crate::connection::Conn;
use crate::listeners::Order;
use crate::shutdown::{Retirement, Retiring};

impl Worker {
    /// An operator or the ring ends a session. A graceful end waits for a quiet moment, at most `until`.
    pub(super) fn end(&mut self, order: Order, until: Mono, now: Mono) {
        let key = order.token as usize;
        // Its connection may be another one's by now.
        let conn = self.conns.get_mut(key);
        let Some(conn) = conn.filter(|conn| conn.is_session(order.number)) else {
            return;
        };
        if order.is_gentle && now < until && !conn.is_quiet(&*self.thread.io, now, true) {
            conn.end_gently();
            return self.ending.push((order, until));
        }
        self.with_conn(key, now, Conn::kick);
    }

    /// A ban also ends connections that were there before it, unless somebody has logged in.
    pub(super) fn turn_away_banned(&mut self, now: Mono) {
        let banned = self.thread.placement.sessions.banned();
        if std::mem::replace(&mut self.last_ban, banned.last()) == self.last_ban {
            return;
        }
        let keys = self.keys(|conn| conn.login_client().is_some_and(|it| banned.has(it, now)));
        for key in keys {
            self.with_conn(key, now, Conn::turn_away);
        }
    }

    /// The process is to end: no more clients come, and those go who have not logged in.
    pub(super) fn retire(&mut self, how: Retirement) {
        self.unlisten_all();
        self.arrivals.clear(&mut *self.thread.io);
        self.dismiss_newcomers();
        self.for_each(clock::mono(), Conn::is_login, Conn::end_of_service);
        self.retiring = Some(Retiring::new(how, self.conns.len()));
        self.next_tick = clock::mono();
    }

    /// Ends sessions in which nothing is under way.
    pub(super) fn retire_some(&mut self, now: Mono) {
        let Some(retiring) = &mut self.retiring else {
            return;
        };
        let is_gentle = retiring.is_gentle();
        let keys = quiet(&self.conns, retiring, &*self.thread.io, now, is_gentle);
        let is_over = retiring.is_over(now);
        for key in keys {
            self.with_conn(key, now, Conn::end_of_service);
        }
        self.left |= is_over || self.conns.is_empty();
    }

    /// An operator has taken the proxy out of its tier.
    pub(super) fn close(&mut self, accept_pause: Arc<AcceptPause>, ending: Option<Retirement>) {
        self.unlisten_all();
        self.accept_pause = (!self.listeners.is_empty()).then_some(accept_pause);
        self.emptying = ending.map(|how| Retiring::new(how, self.conns.len()));
    }

    pub(super) fn pause(&mut self, pausing: Sender<()>) {
        self.unlisten_all();
        self.pausing = (!self.listeners.is_empty()).then_some(pausing);
    }

    fn unlisten_all(&mut self) {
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

    /// Ends sessions in which nothing is under way, and all when the time is over. A login that is under way can still
    /// succeed.
    pub(super) fn empty_some(&mut self, now: Mono) {
        let Some(emptying) = &mut self.emptying else {
            return;
        };
        let keys = match emptying.is_over(now) {
            true => self.keys(Conn::is_relay),
            false => quiet(&self.conns, emptying, &*self.thread.io, now, true),
        };
        for key in keys {
            self.with_conn(key, now, Conn::kick);
        }
    }
}

/// Sessions in which nothing is under way: as many as may be ended now, and are.
fn quiet(
    conns: &Slab<Conn>,
    retiring: &mut Retiring,
    io: &dyn Driver,
    now: Mono,
    is_gentle: bool,
) -> Vec<usize> {
    let is_quiet = |(_, conn): &(usize, &Conn)| conn.is_quiet(io, now, is_gentle);
    let quiet = conns.iter().filter(is_quiet);
    let keys = quiet.map(|(key, _)| key).take(retiring.may_end(now));
    let keys: Vec<usize> = keys.collect();
    retiring.have_ended(keys.len());
    keys
}
