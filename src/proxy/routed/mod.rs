//! The shell of LMTP, doveadm and quota-status: it gives a [dialogue](homing_mail::routed) its sockets, places and spool.
//!
//! | module | what it does |
//! |---|---|
//! | `client` | one client: its socket, and the actions of its dialogue |
//! | `stall` | finds a client that has stopped reading |
//! | `context` | what it needs of its thread |
//! | `hold`, `holds` | the place and session of one of its users; how it gets and loses them |
//! | `hold_rules` | how the holds of the protocols differ |
//! | `link`, `links` | one of its connections to backends; how it opens and closes them |
//! | `link_cache`, `reuse` | the thread's idle LMTP connections; how deliveries take and return them |
//! | `pending_dials` | deliveries that wait for a stalled backend |
//! | `spool` | its message |
//! | `passdb` | lookups at Dovecot's auth |
//! | `own_sessions` | doveadm's `proxy list` and `proxy kick` |
//! | `observation` | traffic, the last deliveries, and traces |
//! | `duplicates_file` | the possible duplicates of a process that has ended |

mod client;
mod context;
mod duplicates_file;
mod hold;
mod hold_rules;
mod holds;
mod link;
mod link_cache;
mod links;
mod observation;
mod own_sessions;
mod passdb;
mod pending_dials;
mod reuse;
mod spool;
mod stall;

use std::collections::VecDeque;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use homing_core::Mono;
use homing_mail::routed::{Event, RoutedProtocol};
use homing_os::driver;
use homing_wire::identity::BackendId;
use slab::Slab;

use crate::config::routed_service::RoutedService;
use crate::origin::Peer;
use crate::spool_files::{SpoolFiles, Spooled};
use crate::thread::balance::Balance;
use crate::thread::context::ThreadResources;
use crate::timers::Timer;
use crate::token::Token;
use client::Client;
use context::{LinkOwner, RoutedContext, RoutedResources};
pub(crate) use duplicates_file::{save_duplicates, take_saved_duplicates};
use link_cache::LinkCache;
use passdb::Passdb;

/// How long deliveries may keep the old process of an upgrade beyond `shutdown_timeout`. Their own timeouts end them
/// sooner, unless a backend goes on answering: this is the highest `lmtp_backend_timeout`.
pub(crate) const DELIVERY_GRACE: u64 = 3600 * Mono::SECOND;

/// The routed clients of one thread.
pub(crate) struct RoutedClients {
    clients: Slab<Client>,
    common: RoutedResources,
    /// Results of the spool's thread. They wait for the loop, since they may lead to a write to a backend.
    spooled: VecDeque<Spooled>,
    /// When requests that are still under way are ended.
    last_moment: Option<Mono>,
    /// After an upgrade: until then deliveries outlast `last_moment`.
    deliveries_until: Mono,
}

impl RoutedClients {
    pub fn new(balance: &Arc<Balance>) -> RoutedClients {
        RoutedClients {
            clients: Slab::new(),
            common: RoutedResources {
                links: Slab::new(),
                reserved_links: 0,
                cache: LinkCache::default(),
                passdb: Passdb::default(),
                files: SpoolFiles::default(),
                balance: Arc::clone(balance),
            },
            spooled: VecDeque::new(),
            last_moment: None,
            deliveries_until: Mono(0),
        }
    }

    /// The open connections, in clients with two descriptors each. An LMTP client's second one is for its file in the
    /// spool.
    pub fn connections(&self) -> usize {
        self.clients.len() + self.common.links.len().div_ceil(2)
    }

    /// What counts against the limit of clients: [`RoutedClients::connections`], and those that LMTP clients may open
    /// at any time.
    pub fn load(&self) -> usize {
        let links = self.common.links.len() + self.common.reserved_links;
        self.clients.len() + links.div_ceil(2)
    }

    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// Whether [`RoutedClients::next_chore`] has something to do.
    pub fn has_work(&self) -> bool {
        !self.spooled.is_empty() || self.common.passdb.has_answers()
    }

    /// A client that is allowed has connected.
    pub fn begin(
        &mut self,
        fd: OwnedFd,
        service: Arc<RoutedService>,
        peer: Peer,
        thread: &mut ThreadResources,
        now: Mono,
    ) {
        let place = self.clients.vacant_entry();
        let key = place.key();
        if let Some(client) = Client::new(fd, key, service, peer, &mut *thread.io) {
            self.common.balance.add_routed(client.service.spec.protocol);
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
            Token::RoutedBackend(link) => match self.common.links.get(link) {
                Some(&LinkOwner::Client(key, id)) => {
                    self.with_client(key, thread, now, |client, env| {
                        client.link_happened(id, event, env)
                    });
                }
                Some(LinkOwner::Cache) => {
                    let RoutedResources { cache, links, .. } = &mut self.common;
                    cache.happened(link, &event, links, &mut *thread.io);
                }
                None => {}
            },
            _ => self.common.passdb.handle_event(&event, &mut *thread.io),
        }
    }

    pub fn spooled(&mut self, result: Spooled) {
        self.spooled.push_back(result);
    }

    /// Takes the next result of the spool or the passdb. False: there is none.
    pub fn next_chore(&mut self, thread: &mut ThreadResources, now: Mono) -> bool {
        if let Some(result) = self.spooled.pop_front() {
            self.with_client(result.client, thread, now, |client, env| {
                client.spooled(result, env)
            });
        } else if let Some(answer) = self.common.passdb.next_answer() {
            self.with_client(answer.client, thread, now, |client, env| {
                client.looked_up(answer, env)
            });
        } else {
            return false;
        }
        true
    }

    /// Handles an expired entry of the thread's timers, unless the client has another timer by now.
    pub fn expire(&mut self, key: usize, timer: Timer, thread: &mut ThreadResources, now: Mono) {
        if let Some(client) = self
            .clients
            .get_mut(key)
            .filter(|client| client.timer == timer)
        {
            client.timer = Timer::OFF;
            self.with_client(key, thread, now, Client::tick);
        }
    }

    /// Ends the idle connections that have expired, have yielded to a delivery, or whose backend has changed.
    pub fn sweep_cache(&mut self, thread: &mut ThreadResources, now: Mono) {
        let RoutedResources { cache, links, .. } = &mut self.common;
        if !cache.is_empty() && thread.placement.permit().lapse().is_none() {
            let slots = &thread.link.proxy.routed.backend_slots;
            cache.sweep(
                &thread.placement.snapshot(),
                slots,
                links,
                &mut *thread.io,
                now,
            );
        }
    }

    /// Call it ten times a second, for the passdb, idle connections and the end of service.
    pub fn tick(&mut self, thread: &mut ThreadResources, now: Mono) {
        self.common.passdb.tick(&mut *thread.io, now);
        self.sweep_cache(thread, now);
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
        self.with_client(key, thread, now, Client::wake);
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

    /// A backend's address has changed: nothing more may reach the former one.
    pub fn leave_address(&mut self, backend: BackendId, thread: &mut ThreadResources, now: Mono) {
        let RoutedResources { cache, links, .. } = &mut self.common;
        cache.close_where(
            |link| link.address().id() == backend,
            links,
            &mut *thread.io,
        );
        self.with_each(thread, now, |client, env| {
            client.leave_address(backend, env)
        });
    }

    /// The lease has lapsed: nothing more may reach a backend.
    pub fn fence(&mut self, thread: &mut ThreadResources, now: Mono) {
        let RoutedResources { cache, links, .. } = &mut self.common;
        cache.close_where(|_| true, links, &mut *thread.io);
        self.with_each(thread, now, Client::fence);
    }

    /// Clients finish their request by `until`, and begin no other.
    pub fn retire(&mut self, until: Mono, thread: &mut ThreadResources, now: Mono) {
        self.last_moment = Some(until);
        self.common.cache.retire(&mut *thread.io, now);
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
        self.common.cache.reloaded(newer, &mut *thread.io, now);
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
        self.common.cache.reopen();
    }

    /// Ends all requests now.
    pub fn stop(&mut self, thread: &mut ThreadResources, now: Mono) {
        self.with_each(thread, now, Client::stop);
    }

    fn with_each(
        &mut self,
        thread: &mut ThreadResources,
        now: Mono,
        act: impl Fn(&mut Client, &mut RoutedContext<'_>),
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
        act: impl FnOnce(&mut Client, &mut RoutedContext<'_>),
    ) {
        let Some(client) = self.clients.get_mut(key) else {
            return;
        };
        let env = &mut thread.context_with(&mut self.common, now);
        act(client, env);
        if client.settle(env) {
            let protocol = self.clients.remove(key).service.spec.protocol;
            self.common.balance.remove_routed(protocol);
        } else if let Some(due) = client.next_due(now) {
            thread
                .timers
                .arm(&mut client.timer, Token::RoutedClient(key), due);
        }
    }
}
