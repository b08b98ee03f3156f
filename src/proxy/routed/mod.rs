//! The shell of LMTP, doveadm and quota-status: it gives a [dialogue](homing_mail::routed) its sockets, places and spool.
//!
//! | module | what it does |
//! |---|---|
//! | `service` | what a listener serves, and which dialogue a client gets |
//! | `client` | one client: its socket, and the actions of its dialogue |
//! | `stall` | finds a client that has stopped reading |
//! | `holds` | the places of its users, and their sessions |
//! | `links` | its connections to backends |
//! | `backend_slots`, `pending_dials` | how many deliveries a backend gets; those that wait for a stalled one |
//! | `spool`, `spool_files` | its message; the thread that writes and reads large ones |
//! | `passdb` | lookups at Dovecot's auth |
//! | `own_sessions` | doveadm's `proxy list` and `proxy kick` |
//! | `counts` | what all threads share: limits and metrics |
//! | `duplicates_file` | the possible duplicates of a process that has ended |
//! | `offers` | whether the backends have SMTPUTF8 |

mod backend_slots;
mod client;
mod counts;
mod duplicates_file;
mod holds;
mod links;
mod offers;
mod own_sessions;
mod passdb;
mod pending_dials;
mod service;
mod spool;
mod spool_files;
mod stall;

use std::collections::VecDeque;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use homing_core::Mono;
use homing_mail::routed::{Event, RoutedProtocol, UpstreamId};
use homing_net::driver::{self, Driver};
use slab::Slab;

use crate::backend::closing::{ClosingBackends, ClosingContext, EndedConnection};
use crate::limits::budget::Budget;
use crate::listen::origin::Peer;
use crate::placement::Placement;
use crate::worker::balance::Balance;
use crate::worker::context::ThreadResources;
use crate::worker::link::ThreadLink;
use crate::worker::timers::{Timer, TimerQueue};
use crate::worker::token::Token;
use client::Client;
pub(crate) use counts::RoutedCounts;
pub(crate) use duplicates_file::{save_duplicates, take_saved_duplicates};
pub(crate) use offers::Utf8Offers;
use passdb::Passdb;
pub(crate) use service::{RoutedService, RoutedSpec};
use spool_files::SpoolFiles;
pub(crate) use spool_files::{Spooled, check_spool_dir};

/// Marks the key of a routed client in the registry, which also has the keys of logins.
const KEY_MARK: u64 = 1 << 31;

/// How long deliveries may keep the old process of an upgrade beyond `shutdown_timeout`. Their own timeouts end them
/// sooner, unless a backend goes on answering: this is the highest `lmtp_backend_timeout`.
pub(crate) const DELIVERY_GRACE: u64 = 3600 * Mono::SECOND;

/// The routed client that a key of the registry names. `None`: it names a login's connection.
pub(crate) fn client_key(key: u64) -> Option<usize> {
    (key & KEY_MARK != 0).then_some((key & !KEY_MARK) as usize)
}

/// What the routed clients of one thread have in common.
struct Common {
    /// The client and the upstream of each [`Token::RoutedBackend`].
    links: Slab<(usize, UpstreamId)>,
    passdb: Passdb,
    files: SpoolFiles,
    balance: Arc<Balance>,
}

/// All that a client needs of its thread, for one event.
struct Env<'a> {
    io: &'a mut dyn Driver,
    placement: &'a mut Placement,
    budget: &'a mut Budget,
    closing: &'a mut ClosingBackends,
    link: &'a ThreadLink,
    knows_homes: bool,
    common: &'a mut Common,
    now: Mono,
}

impl Env<'_> {
    /// See [`ClosingBackends::close`].
    fn close_backend(&mut self, ended: EndedConnection) {
        let mut context = ClosingContext {
            io: self.io,
            placement: self.placement,
            registry: &self.link.registry,
            knows_homes: self.knows_homes,
            now: self.now,
        };
        self.closing.close(ended, &mut context);
    }
}

/// The routed clients of one thread.
pub(crate) struct RoutedClients {
    clients: Slab<Client>,
    common: Common,
    timers: TimerQueue,
    /// Results of the spool's thread. They wait for the loop, since they may lead to a write to a backend.
    spooled: VecDeque<Spooled>,
    /// When requests that are still under way are ended.
    last_moment: Option<Mono>,
    /// After an upgrade: until then deliveries outlast `last_moment`.
    deliveries_until: Mono,
}

impl RoutedClients {
    pub fn new(balance: &Arc<Balance>, now: Mono) -> RoutedClients {
        RoutedClients {
            clients: Slab::new(),
            common: Common {
                links: Slab::new(),
                passdb: Passdb::default(),
                files: SpoolFiles::default(),
                balance: Arc::clone(balance),
            },
            timers: TimerQueue::new(now),
            spooled: VecDeque::new(),
            last_moment: None,
            deliveries_until: Mono(0),
        }
    }

    /// What they count as against the limit of clients, each of which has two descriptors. A client's second one is for
    /// its file in the spool.
    pub fn connections(&self) -> usize {
        self.clients.len() + self.common.links.len().div_ceil(2)
    }

    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// Whether [`RoutedClients::next_chore`] has something to do.
    pub fn has_work(&self, now: Mono) -> bool {
        !self.spooled.is_empty() || self.common.passdb.has_answers() || self.timers.is_due(now)
    }

    /// A client that is allowed has connected.
    pub fn begin(
        &mut self,
        (fd, service, peer): (OwnedFd, Arc<RoutedService>, Peer),
        thread: &mut ThreadResources,
        now: Mono,
    ) {
        let place = self.clients.vacant_entry();
        let key = place.key();
        if let Some(client) = Client::new(fd, key, service, peer, &mut *thread.io) {
            place.insert(client);
            self.with_client(key, thread, now, Client::begin);
        }
    }

    /// Something has happened to one of their sockets.
    pub fn happened(
        &mut self,
        token: Token,
        event: driver::Event,
        thread: &mut ThreadResources,
        now: Mono,
    ) {
        match token {
            Token::RoutedClient(key) => {
                self.with_client(key, thread, now, |client, env| client.happened(event, env));
            }
            Token::RoutedBackend(link) => {
                if let Some(&(key, id)) = self.common.links.get(link) {
                    self.with_client(key, thread, now, |client, env| {
                        client.link_happened(id, event, env)
                    });
                }
            }
            _ => self.common.passdb.happened(&event, &mut *thread.io),
        }
    }

    pub fn spooled(&mut self, result: Spooled) {
        self.spooled.push_back(result);
    }

    /// Takes the next result of the spool or the passdb, or the next timer. False: there is none.
    pub fn next_chore(&mut self, thread: &mut ThreadResources, now: Mono) -> bool {
        if let Some(result) = self.spooled.pop_front() {
            self.with_client(result.client, thread, now, |client, env| {
                client.spooled(result, env)
            });
        } else if let Some(answer) = self.common.passdb.next_answer() {
            self.with_client(answer.client, thread, now, |client, env| {
                client.looked_up(answer, env)
            });
        } else if let Some((key, timer)) = self.timers.pop(now) {
            if let Some(client) = self.clients.get_mut(key).filter(|it| it.timer == timer) {
                client.timer = Timer::OFF;
                self.with_client(key, thread, now, Client::tick);
            }
        } else {
            return false;
        }
        true
    }

    /// Ten times a second.
    pub fn tick(&mut self, thread: &mut ThreadResources, now: Mono) {
        self.common.passdb.tick(&mut *thread.io, now);
        if self.last_moment.take_if(|at| now >= *at).is_some() {
            let spares_deliveries = now < self.deliveries_until;
            self.with_each(thread, now, |client, env| {
                if !(spares_deliveries && client.is_delivering()) {
                    client.stop(env);
                }
            });
        }
    }

    /// The home of one of this client's users may be known by now.
    pub fn wake(&mut self, key: usize, thread: &mut ThreadResources, now: Mono) {
        self.with_client(key, thread, now, Client::tick_holds);
    }

    /// A move ends the session with this number, if the client still has it.
    pub fn kick(&mut self, key: usize, number: u64, thread: &mut ThreadResources, now: Mono) {
        self.with_client(key, thread, now, |client, env| client.kick(number, env));
    }

    /// Ends the requests of one client, or of all, whose users live elsewhere by now.
    pub fn check_places(&mut self, key: Option<usize>, thread: &mut ThreadResources, now: Mono) {
        match key {
            Some(key) => self.with_client(key, thread, now, Client::check_places),
            None => self.with_each(thread, now, Client::check_places),
        }
    }

    /// The lease has lapsed: nothing more may reach a backend.
    pub fn fence(&mut self, thread: &mut ThreadResources, now: Mono) {
        self.with_each(thread, now, Client::fence);
    }

    /// Clients finish their request by `until`, and begin no other.
    pub fn retire(&mut self, until: Mono, thread: &mut ThreadResources, now: Mono) {
        self.last_moment = Some(until);
        self.with_each(thread, now, |client, env| client.tell(Event::Retire, env));
    }

    /// Another process has taken over. Deliveries whose message is whole may outlast the time of
    /// [`RoutedClients::retire`], which ends at `until`.
    pub fn spare_deliveries(&mut self, until: Mono) {
        self.deliveries_until = until.after(DELIVERY_GRACE);
    }

    /// Whether the thread has to go on for the clients of [`RoutedClients::spare_deliveries`].
    pub fn has_spared_clients(&self, now: Mono) -> bool {
        now < self.deliveries_until && !self.is_empty()
    }

    /// A listener serves this from now on. Clients with an old password finish their command, and begin no other.
    pub fn reloaded(&mut self, newer: &RoutedService, thread: &mut ThreadResources, now: Mono) {
        if newer.spec.protocol == RoutedProtocol::Doveadm {
            self.with_each(thread, now, |client, env| {
                if client.service.is_outdated_by(newer) {
                    client.tell(Event::Retire, env);
                }
            });
        }
    }

    /// The proxy is back in its tier: requests have their time again.
    pub fn reopen(&mut self) {
        self.last_moment = None;
    }

    /// Ends all requests now.
    pub fn stop(&mut self, thread: &mut ThreadResources, now: Mono) {
        self.with_each(thread, now, Client::stop);
    }

    fn with_each(
        &mut self,
        thread: &mut ThreadResources,
        now: Mono,
        act: impl Fn(&mut Client, &mut Env<'_>),
    ) {
        for key in Vec::from_iter(self.clients.iter().map(|(key, _)| key)) {
            self.with_client(key, thread, now, &act);
        }
    }

    /// Has a client do something, if it is still there, and then all that follows from it.
    fn with_client(
        &mut self,
        key: usize,
        thread: &mut ThreadResources,
        now: Mono,
        act: impl FnOnce(&mut Client, &mut Env<'_>),
    ) {
        let Some(client) = self.clients.get_mut(key) else {
            return;
        };
        let env = &mut Env {
            io: &mut *thread.io,
            placement: &mut thread.placement,
            budget: &mut thread.budget,
            closing: &mut thread.closing,
            link: &thread.link,
            knows_homes: thread.knows_homes,
            common: &mut self.common,
            now,
        };
        act(client, env);
        if client.settle(env) {
            self.clients.remove(key);
        } else if let Some(due) = client.next_due(now) {
            self.timers.arm(&mut client.timer, key, due);
        }
    }
}
