//! Looks up the host names of the settings again and again, and asks the ring for what has to change
//! ([`homing_core::host_names`] decides).
//!
//! The C library's resolver waits as long as it likes and cannot be stopped. So each lookup has a thread of its
//! own, which ends with it, and one more thread waits for them: no lookup of a login ever does. Four may run at a time,
//! so that up to three that hang hold up no others. Fewer would save nothing: without lookups there are none.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded, unbounded};

use super::messages::ring::Message;
use homing_core::Mono;
use homing_core::host_names::{HostNames, Seen, Step, View};
use homing_core::log_limit::LogLimit;
use homing_core::ring::{Level, Request, Ticket};
use homing_core::say;
use homing_os::clock;
use homing_os::mailbox::Mailbox;
use homing_os::threads::{self, Cpus};
use homing_settings::network::Network;
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;

/// Lookups at a time. One that hangs keeps its thread.
const RUNNING_MAX: usize = 4;
/// After this a lookup counts as failed; resolvers give up after 10 to 30 s. What comes later counts all the
/// same.
const LOOKUP_LIMIT: u64 = 10 * Mono::SECOND;
/// How often the list of backends is looked at while there is something to do.
const LOOK_PAUSE: u64 = Mono::SECOND;
/// How long the ring thread may take to say where we stand.
const RANK_LIMIT: Duration = Duration::from_secs(1);
/// Longest wait without anything to do.
const IDLE: Duration = Duration::from_secs(3600);
/// Tickets of our requests begin here, so that they are none of an admin client's. Answers are not waited for:
/// what came of a request shows in the list.
const FIRST_TICKET: u64 = Ticket::FIRST_OF_HOST_NAMES.0;

/// What the thread needs.
pub struct Setup {
    /// The names of the settings.
    pub names: HostNames,
    /// Who looks them up.
    pub network: Arc<dyn Network + Send + Sync>,
    /// The snapshot and the user table.
    pub user_table: Arc<UserTable>,
    /// Of the ring thread, which carries requests out.
    pub ring: Arc<Mailbox<Message>>,
}

/// The thread, as seen by control. It ends when this is dropped.
pub struct HostNamesThread {
    sender: Sender<()>,
}

impl HostNamesThread {
    /// Starts it if there are names. Without a thread names are only not looked up again, which is logged.
    pub fn start(setup: Setup) -> HostNamesThread {
        let (sender, reloads) = unbounded();
        let has_names = setup.names.iter().len() > 0;
        let work = move || Worker::new(setup).work(&reloads);
        if has_names && let Err(error) = threads::spawn("names", Cpus::All, work) {
            tracing::error!("host names are not looked up again: no thread: {error}");
        }
        HostNamesThread { sender }
    }

    /// Wakes the thread, which plans its next round by the new `resolve_interval`.
    pub fn reloaded(&self) {
        // A thread that is not there need not know.
        let _ = self.sender.send(());
    }
}

type Found = (usize, Result<Vec<std::net::IpAddr>, String>);

struct Worker {
    setup: Setup,
    hosts: Vec<String>,
    /// When the next round begins; `None`: never.
    next_round: Option<Mono>,
    waiting: VecDeque<usize>,
    /// Since when, and whether it counts as failed by now.
    running: BTreeMap<usize, (Mono, bool)>,
    found: (Sender<Found>, Receiver<Found>),
    ticket: u64,
    log: LogLimit,
}

impl Worker {
    fn new(setup: Setup) -> Worker {
        let mut worker = Worker {
            hosts: setup.names.iter().map(str::to_owned).collect(),
            next_round: None,
            waiting: VecDeque::new(),
            running: BTreeMap::new(),
            // As many as can be sent without anybody reading.
            found: bounded(RUNNING_MAX),
            ticket: FIRST_TICKET,
            log: LogLimit::default(),
            setup,
        };
        worker.plan(clock::mono());
        worker
    }

    fn work(mut self, reloads: &Receiver<()>) {
        loop {
            let now = clock::mono();
            self.begin_round(now);
            self.begin_lookups(now);
            self.give_up(now);
            if self.setup.names.is_busy() {
                self.look(now);
            }
            let wait = self.wait(now);
            let found = self.found.1.clone();
            crossbeam::select! {
                recv(found) -> result => {
                    // We have a sender ourselves, so there is one.
                    if let Ok((at, result)) = result {
                        self.running.remove(&at);
                        let ids = result.map(|found| found.into_iter().map(BackendId::new).collect());
                        self.setup.names.resolved(at, ids, clock::mono());
                    }
                }
                recv(reloads) -> reload => match reload {
                    Ok(()) => self.plan(clock::mono()),
                    Err(_) => return,
                },
                default(wait) => {}
            }
        }
    }

    fn plan(&mut self, now: Mono) {
        let interval = clock::nanos(self.setup.user_table.config().load().resolve_interval);
        self.next_round = (interval > 0).then(|| now.after(interval));
    }

    fn wait(&self, now: Mono) -> Duration {
        let looks = !self.running.is_empty() || self.setup.names.is_busy();
        let look = looks.then(|| now.after(LOOK_PAUSE));
        let next = [look, self.next_round].into_iter().flatten().min();
        next.map_or(IDLE, |next| Duration::from_nanos(next.since(now)))
    }

    /// All names are looked up again, but for those that wait or are still being looked up.
    fn begin_round(&mut self, now: Mono) {
        if self.next_round.is_some_and(|next| next <= now) {
            self.plan(now);
            for at in 0..self.hosts.len() {
                if !self.running.contains_key(&at) && !self.waiting.contains(&at) {
                    self.waiting.push_back(at);
                }
            }
        }
    }

    fn begin_lookups(&mut self, now: Mono) {
        while self.running.len() < RUNNING_MAX
            && let Some(at) = self.waiting.pop_front()
        {
            let (network, host) = (Arc::clone(&self.setup.network), self.hosts[at].clone());
            let found = self.found.0.clone();
            let spawned = threads::spawn("lookup", Cpus::All, move || {
                let result = network.addresses(&host).map_err(|error| error.to_string());
                // Nobody listens any more at the end of the process.
                let _ = found.send((at, result));
            });
            match spawned {
                Ok(_) => drop(self.running.insert(at, (now, false))),
                Err(error) => {
                    let why = Err(format!("no thread: {error}"));
                    self.setup.names.resolved(at, why, now);
                }
            }
        }
    }

    fn give_up(&mut self, now: Mono) {
        for (&at, (since, failed)) in &mut self.running {
            if !*failed && now.since(*since) >= LOOKUP_LIMIT {
                *failed = true;
                let why = format!("no response within {} s", LOOKUP_LIMIT / Mono::SECOND);
                self.setup.names.resolved(at, Err(why), now);
            }
        }
    }

    /// Looks at the list of backends, and gives the orders that follow.
    fn look(&mut self, now: Mono) {
        let Some(view) = self.view() else {
            return;
        };
        for step in self.setup.names.decide(&view, now) {
            match step {
                Step::Ask(command) => self.ask(Request::Command(command)),
                Step::Flush(backend) => self.ask(Request::ResetUsers {
                    backend: Some(backend),
                    max: None,
                }),
                Step::Say(level, text) => self.say(level, &text, now),
            }
        }
    }

    fn ask(&mut self, request: Request) {
        let ticket = Ticket(self.ticket);
        self.ticket += 1;
        self.setup.ring.send(Message::Request(ticket, request));
    }

    fn say(&mut self, level: Level, text: &str, now: Mono) {
        let Some(more) = self.log.allow(now) else {
            return;
        };
        say!(level, text, more);
    }

    /// `None`: the ring thread does not answer.
    fn view(&self) -> Option<View> {
        let (sender, receiver) = bounded(1);
        self.setup.ring.send(Message::Rank(sender));
        let rank = match receiver.recv_timeout(RANK_LIMIT) {
            Ok(rank) => rank,
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => return None,
        };
        let user_table = &self.setup.user_table;
        let snapshot = user_table.snapshot();
        let users = user_table.counted_per_backend(snapshot.backends.len());
        let backends = snapshot.backends.iter().zip(users);
        let backends = backends.filter_map(|(backend, users)| {
            let backend = backend.as_ref()?;
            let weight = backend.shown.weight;
            Some((backend.id, Seen { weight, users }))
        });
        Some(View {
            synced: snapshot.synced,
            rank,
            backends: backends.collect(),
        })
    }
}

#[cfg(test)]
mod tests;
