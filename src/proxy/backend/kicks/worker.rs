//! The thread that talks to the doveadm ports of all backends. A silent backend delays no other.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use homing_core::Mono;
use homing_mail::doveadm::DoveadmError;
use homing_os::clock;
use homing_os::driver::{self, Driver, Event, take_turns};
use homing_os::mailbox::Mailbox;
use homing_os::sandbox::{self, Files};
use homing_os::threads::{self, Cpus};
use homing_os::wiping_allocator::wipe_freed_memory;
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;

use super::places::Places;
use super::queue::KickQueue;
use super::report::KickReport;
use super::returns::tag_of;
use super::round::{Round, RoundError};
use super::{BackendKicks, DoveadmAccess, KickRequest};
use crate::registry::Registry;

/// Longest wait while there is nothing to do.
const IDLE_WAIT: Duration = Duration::from_secs(3600);
/// Most rounds at a time, as for health checks. Each takes a descriptor, and memory for its list.
const MAX_ROUNDS: usize = 256;

/// Starts the thread, which lasts as long as the process. Returns its mailbox.
///
/// # Errors
/// Out of descriptors or threads.
pub(super) fn start(
    kicks: &Arc<BackendKicks>,
    registry: &Arc<Registry>,
    user_table: &Arc<UserTable>,
) -> io::Result<Arc<Mailbox<KickRequest>>> {
    let requests = Arc::new(Mailbox::new()?);
    let worker = KickWorker {
        kicks: Arc::clone(kicks),
        tier: Tier {
            registry: Arc::clone(registry),
            user_table: Arc::clone(user_table),
        },
        // Epoll needs no locked memory, which the serving threads may be short of.
        io: driver::by_epoll(requests.as_fd())?,
        requests: Arc::clone(&requests),
        backends: BTreeMap::new(),
        last_token: 0,
    };
    threads::spawn("doveadm", Cpus::All, move || worker.work())?;
    KickReport::publish_metrics();
    Ok(requests)
}

/// What says where users live.
struct Tier {
    registry: Arc<Registry>,
    user_table: Arc<UserTable>,
}

impl Tier {
    fn places<'p>(&'p self, backend: BackendId, tag: &'p [u8]) -> Places<'p> {
        Places {
            registry: &self.registry,
            user_table: &self.user_table,
            snapshot: self.user_table.snapshot(),
            backend,
            tag,
        }
    }
}

/// A backend at which there is work.
struct BackendWork {
    backend: BackendId,
    /// The backend's tag. It is kept, since the backend may have been removed.
    tag: Box<[u8]>,
    /// The token of the socket of each round.
    token: u32,
    queue: KickQueue,
    round: Option<Round>,
}

impl BackendWork {
    /// Begins a round, or begins it again with the next password. `attempt`: as in [`Round::start`].
    fn start_round(
        &mut self,
        access: &DoveadmAccess,
        attempt: usize,
        tier: &Tier,
        io: &mut dyn Driver,
    ) {
        if let Some(rejected) = self.round.take() {
            rejected.close(io);
        }
        let places = tier.places(self.backend, &self.tag);
        match Round::start(access, attempt, &places, self.token, io, clock::mono()) {
            Ok(round) => self.round = Some(round),
            Err(error) => self.end_round(Err(error), tier, io),
        }
    }

    fn end_round(&mut self, result: Result<(), RoundError>, tier: &Tier, io: &mut dyn Driver) {
        if let Some(round) = self.round.take() {
            round.close(io);
        }
        let places = tier.places(self.backend, &self.tag);
        match result {
            Ok(()) => self.queue.round_ended(clock::mono()),
            Err(error) => self.queue.round_failed(&error, &places, clock::mono()),
        }
    }
}

struct KickWorker {
    kicks: Arc<BackendKicks>,
    tier: Tier,
    io: driver::Any,
    requests: Arc<Mailbox<KickRequest>>,
    backends: BTreeMap<BackendId, BackendWork>,
    last_token: u32,
}

impl KickWorker {
    fn work(mut self) {
        wipe_freed_memory();
        sandbox::confine(Files::None, self.io.ring());
        take_turns("kick users at backends", || self.turn().map(|()| true));
    }

    fn turn(&mut self) -> io::Result<()> {
        self.io.wait(self.longest_wait())?;
        while let Some(event) = self.io.next() {
            match event {
                Event::Woken => self.take_requests(),
                Event::Connected(token)
                | Event::Received(token)
                | Event::WriteClosed(token)
                | Event::Ended(token, _) => self.handle_event(token, event),
                _ => {}
            }
        }
        self.expire(clock::mono());
        self.start_rounds(clock::mono());
        Ok(())
    }

    fn longest_wait(&self) -> Duration {
        let has_room = self.rounds() < MAX_ROUNDS;
        let deadlines = self.backends.values().flat_map(|work| {
            let of_round = match &work.round {
                Some(round) => Some(round.deadline()),
                None => work.queue.next_round().filter(|_| has_room),
            };
            [of_round, work.queue.next_expiry()]
        });
        let time_until = |deadline: Mono| Duration::from_nanos(deadline.since(clock::mono()));
        deadlines.flatten().min().map_or(IDLE_WAIT, time_until)
    }

    fn rounds(&self) -> usize {
        let backends = self.backends.values();
        backends.filter(|work| work.round.is_some()).count()
    }

    fn take_requests(&mut self) {
        for request in self.requests.take() {
            match request {
                KickRequest::Leaving(session) => {
                    let backend = session.about.backend;
                    let tag = session.about.tag.clone().unwrap_or_default();
                    self.add_backend(backend, &tag);
                    let places = self.tier.places(backend, &tag);
                    if let Some(work) = self.backends.get_mut(&backend) {
                        work.queue.add_leaving(session, &places, clock::mono());
                    }
                }
                KickRequest::Departing(backend) => {
                    if let Some(tag) = tag_of(backend, &self.tier.user_table.snapshot()) {
                        let work = self.add_backend(backend, tag);
                        work.queue.add_departing(clock::mono());
                    }
                }
                KickRequest::List(backend) => {
                    if let Some(tag) = tag_of(backend, &self.tier.user_table.snapshot()) {
                        self.add_backend(backend, tag).queue.add_listing();
                    }
                }
                KickRequest::Return(backend, guard) => {
                    if let Some(tag) = tag_of(backend, &self.tier.user_table.snapshot()) {
                        let work = self.add_backend(backend, tag);
                        work.queue.add_return(guard, clock::mono());
                        // It may have dialled while the backend was gone, and its failure would count for the return.
                        if let Some(round) = work.round.take() {
                            round.close(&mut *self.io);
                        }
                    }
                }
            }
        }
    }

    fn add_backend(&mut self, backend: BackendId, tag: &[u8]) -> &mut BackendWork {
        let work = self.backends.entry(backend).or_insert_with(|| {
            // The last backend with this number had its work done long ago.
            self.last_token = self.last_token.wrapping_add(1);
            BackendWork {
                backend,
                tag: Box::default(),
                token: self.last_token,
                queue: KickQueue::new(backend, &self.kicks),
                round: None,
            }
        });
        work.tag = tag.into();
        work
    }

    fn handle_event(&mut self, token: u32, event: Event) {
        let mut backends = self.backends.values_mut();
        let Some(work) = backends.find(|work| work.token == token) else {
            return;
        };
        let Some(round) = &mut work.round else {
            return;
        };
        let places = self.tier.places(work.backend, &work.tag);
        let io = &mut *self.io;
        match round.handle(event, &mut work.queue, &places, io) {
            Some(Err(RoundError::Doveadm(DoveadmError::NextPassword(attempt))))
                if let Some(access) = self.kicks.access() =>
            {
                work.start_round(&access, attempt, &self.tier, io);
            }
            Some(result) => work.end_round(result, &self.tier, io),
            None => {}
        }
    }

    fn expire(&mut self, now: Mono) {
        for work in self.backends.values_mut() {
            if let Some(round) = work.round.as_ref().filter(|round| now >= round.deadline()) {
                let result = round.overdue_result();
                work.end_round(result, &self.tier, &mut *self.io);
            }
            work.queue.expire(now);
        }
    }

    fn start_rounds(&mut self, now: Mono) {
        let access = self.kicks.access();
        self.backends.retain(|_, work| {
            let is_reached = access
                .as_ref()
                .is_some_and(|access| access.reaches(&work.tag));
            work.round.is_some() || (is_reached && work.queue.next_round().is_some())
        });
        let Some(access) = access else {
            return;
        };
        let room = MAX_ROUNDS.saturating_sub(self.rounds());
        let is_due = |work: &&mut BackendWork| {
            work.round.is_none() && work.queue.next_round().is_some_and(|at| at <= now)
        };
        for work in self.backends.values_mut().filter(is_due).take(room) {
            work.start_round(&access, 0, &self.tier, &mut *self.io);
        }
    }
}
