//! TLS session tickets, in one pool for all clients and targets. So a client may bring a ticket of one proxy to
//! another, as it does behind a load balancer.

use std::collections::VecDeque;

use parking_lot::Mutex;
use rustls::NamedGroup;
use rustls::client::{ClientSessionStore, Tls12ClientSessionValue, Tls13ClientSessionValue};
use rustls::pki_types::ServerName;

/// Each ticket of TLS 1.3 is used once, the oldest first.
#[derive(Debug)]
pub(crate) struct Tickets {
    /// Older tickets are dropped.
    most: usize,
    pool: Mutex<Pool>,
}

#[derive(Debug, Default)]
struct Pool {
    is_saving: bool,
    tls13: VecDeque<Tls13ClientSessionValue>,
    tls12: Option<Tls12ClientSessionValue>,
}

impl Tickets {
    pub(super) fn new(most: usize) -> Self {
        let pool = Mutex::default();
        Self { most, pool }
    }

    /// While it saves, tickets are collected and none is used.
    pub(super) fn save(&self, is_saving: bool) {
        self.pool.lock().is_saving = is_saving;
    }
}

impl ClientSessionStore for Tickets {
    fn set_kx_hint(&self, _: ServerName<'static>, _: NamedGroup) {}

    fn kx_hint(&self, _: &ServerName<'_>) -> Option<NamedGroup> {
        None
    }

    fn set_tls12_session(&self, _: ServerName<'static>, session: Tls12ClientSessionValue) {
        self.pool.lock().tls12 = Some(session);
    }

    fn tls12_session(&self, _: &ServerName<'_>) -> Option<Tls12ClientSessionValue> {
        let pool = self.pool.lock();
        pool.tls12.clone().filter(|_| !pool.is_saving)
    }

    fn remove_tls12_session(&self, _: &ServerName<'static>) {
        self.pool.lock().tls12 = None;
    }

    fn insert_tls13_ticket(&self, _: ServerName<'static>, ticket: Tls13ClientSessionValue) {
        let mut pool = self.pool.lock();
        if pool.tls13.len() >= self.most {
            pool.tls13.pop_front();
        }
        pool.tls13.push_back(ticket);
    }

    fn take_tls13_ticket(&self, _: &ServerName<'static>) -> Option<Tls13ClientSessionValue> {
        let mut pool = self.pool.lock();
        (!pool.is_saving).then(|| pool.tls13.pop_front()).flatten()
    }
}
