//! Looks up named backends and SRV sets again and again, as [`homing_core::backend_lookups`] decides.
//!
//! The resolver blocks, so each lookup has a thread of its own, and one more thread waits for them.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, TryRecvError, bounded};

use crate::messages::ring::Message;
use homing_core::backend_lookups::{BackendList, BackendLookups, Found, Query, Step};
use homing_core::log_limit::LogLimit;
use homing_core::ring::Ticket;
use homing_core::say;
use homing_core::snapshot::{BackendView, Snapshot};
use homing_os::mailbox::Mailbox;
use homing_os::resolver::{self, LookupError};
use homing_os::threads::{self, Cpus};
use homing_os::{clock, known_names};
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;

/// Lookups at a time. One whose name server does not answer keeps its thread for 10 s or more.
const MAX_RUNNING: usize = 16;
/// How soon a new backend, a failed connection or the end of the process is noticed.
const PAUSE: Duration = Duration::from_millis(100);
/// Our tickets lie above those of the plain host names. No answer is waited for: the result shows in the snapshot.
const FIRST_TICKET: u64 = Ticket::FIRST_OF_HOST_NAMES.0 + (1 << 61);

/// The thread, as control sees it. It ends when this is dropped.
pub struct NamedBackendsThread {
    user_table: Arc<UserTable>,
    ring: Arc<Mailbox<Message>>,
    /// Nothing is sent: the thread sees the channel close.
    alive: Cell<Option<Sender<()>>>,
}

impl NamedBackendsThread {
    /// Starts the thread if there is anything to look up. `ring` gets its requests.
    pub fn new(user_table: Arc<UserTable>, ring: Arc<Mailbox<Message>>) -> NamedBackendsThread {
        let thread = NamedBackendsThread {
            user_table,
            ring,
            alive: Cell::new(None),
        };
        thread.start_if_needed();
        thread
    }

    /// Must be called several times a second: a command at any proxy may add the first named backend.
    pub fn start_if_needed(&self) {
        self.alive.set(self.alive.take().or_else(|| self.start()));
    }

    fn start(&self) -> Option<Sender<()>> {
        let config = self.user_table.config().load();
        let snapshot = self.user_table.snapshot();
        let mut backends = snapshot.backends.iter().flatten();
        let services = &config.backend_services;
        if services.is_empty() && !backends.any(|backend| backend.id.is_named()) {
            return None;
        }
        let mut lookups = BackendLookups::default();
        for service in services {
            lookups.add_service(service.name.clone(), service.tag.clone().into_bytes());
        }
        let (results, ended) = bounded(MAX_RUNNING);
        let worker = Worker {
            user_table: Arc::clone(&self.user_table),
            ring: Arc::clone(&self.ring),
            lookups,
            followed: None,
            running: 0,
            results,
            ticket: FIRST_TICKET,
            log: LogLimit::default(),
        };
        let (alive, control) = bounded(0);
        let started = threads::spawn("names", Cpus::All, move || worker.run(&ended, &control));
        // The next call tries again.
        started
            .inspect_err(|error| tracing::error!("cannot start a thread for DNS lookups: {error}"))
            .map(|_| alive)
            .ok()
    }
}

struct EndedLookup {
    query: Query,
    result: Result<Found, LookupError>,
}

struct Worker {
    user_table: Arc<UserTable>,
    ring: Arc<Mailbox<Message>>,
    lookups: BackendLookups,
    /// The generation of the snapshot whose list `lookups` has.
    followed: Option<u64>,
    running: usize,
    /// Has room for the results of all running lookups.
    results: Sender<EndedLookup>,
    ticket: u64,
    log: LogLimit,
}

impl Worker {
    fn run(mut self, ended: &Receiver<EndedLookup>, control: &Receiver<()>) {
        let mut next = None;
        while control.try_recv() != Err(TryRecvError::Disconnected) {
            self.follow_snapshot();
            let all = Vec::from_iter(next.into_iter().chain(ended.try_iter()));
            self.take_results(all);
            let failed = self.user_table.backend_dns.take_failed();
            self.lookups.connections_failed(&failed);
            self.begin_lookups();
            self.carry_out_steps();
            next = ended.recv_timeout(PAUSE).ok();
        }
    }

    fn follow_snapshot(&mut self) {
        let snapshot = self.user_table.snapshot();
        if self.followed.replace(snapshot.generation) != Some(snapshot.generation) {
            self.lookups.follow(backend_list(&snapshot));
        }
    }

    fn take_results(&mut self, all: Vec<EndedLookup>) {
        if all.is_empty() {
            return;
        }
        self.running -= all.len();
        for EndedLookup { query, result } in all {
            if let Ok(Found::Targets(targets)) = &result {
                // The state has only the ids of removed ones.
                targets.iter().for_each(known_names::learn);
            }
            self.lookups.ended(&query, result, clock::mono());
        }
        let missing = self.lookups.missing();
        self.user_table.backend_dns.set_missing(missing);
    }

    fn begin_lookups(&mut self) {
        let now = clock::mono();
        while self.running < MAX_RUNNING
            && let Some(query) = self.lookups.begin(now)
        {
            let results = self.results.clone();
            let asked = query.clone();
            let snapshot = self.user_table.snapshot();
            let spawned = threads::spawn("lookup", Cpus::All, move || {
                // Nobody listens at the end of the process.
                let _ = results.send(look_up(asked, &snapshot));
            });
            match spawned {
                Ok(_) => self.running += 1,
                Err(error) => self.lookups.ended(&query, Err(error), now),
            }
        }
    }

    fn carry_out_steps(&mut self) {
        for step in self.lookups.take_steps() {
            match step {
                Step::Ask(request) => {
                    self.ticket += 1;
                    let ticket = Ticket(self.ticket);
                    self.ring.send(Message::Request(ticket, request));
                }
                Step::Say(level, text) => say!(level, text, 0),
                Step::SayOfBackend(level, text) => {
                    if let Some(more) = self.log.allow(clock::mono()) {
                        say!(level, text, more);
                    }
                }
            }
        }
    }
}

fn look_up(query: Query, snapshot: &Snapshot) -> EndedLookup {
    let result = match &query {
        Query::Targets(name) => resolver::service_targets(name).map(Found::Targets),
        Query::Addresses(name) => {
            let locator = snapshot.locators.of(BackendId::of_name(name));
            resolver::backend_addresses(name, locator).map(Found::Addresses)
        }
    };
    EndedLookup { query, result }
}

fn backend_list(snapshot: &Snapshot) -> BackendList {
    let backends = snapshot.backends.iter().flatten();
    BackendList {
        is_synced: snapshot.handshaked && snapshot.synced,
        named: backends.filter_map(BackendView::dns_name).collect(),
        removed: snapshot.gone.iter().map(|(backend, _)| *backend).collect(),
    }
}
