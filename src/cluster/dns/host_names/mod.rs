//! Looks up the host names of the settings again and again, and asks the ring for what has to change
//! ([`homing_core::host_names`] decides).

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Select;

use super::ring_question::RingQuestion;
use super::scheduler::{IDLE, Lookup, Watcher};
use crate::messages::ring::Message;
use homing_core::host_names::{HostNames, Seen, Step, View};
use homing_core::log_limit::LogLimit;
use homing_core::ring::{Level, Request, Ticket};
use homing_core::{Mono, say};
use homing_os::clock;
use homing_os::mailbox::Mailbox;
use homing_settings::network::Network;
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;

/// After this a lookup counts as failed; resolvers give up after 10 to 30 s. What comes later counts all the
/// same.
const LOOKUP_LIMIT: u64 = 10 * Mono::SECOND;
/// How often the list of backends is looked at while there is something to do.
const LOOK_PAUSE: u64 = Mono::SECOND;
/// Tickets of our requests begin here, so that they are none of an admin client's. Answers are not waited for:
/// what came of a request shows in the list.
const FIRST_TICKET: u64 = Ticket::FIRST_OF_HOST_NAMES.0;

/// A reload may have changed `resolve_interval`.
pub(super) struct Reloaded;

/// Looks up all host names in rounds. A name is known by its position in `names`.
pub(super) struct HostNameWatcher {
    names: HostNames,
    network: Arc<dyn Network + Send + Sync>,
    user_table: Arc<UserTable>,
    ring: Arc<Mailbox<Message>>,
    rank: RingQuestion<usize>,
    hosts: Vec<String>,
    /// When the next round begins; `None`: never.
    next_round: Option<Mono>,
    waiting: VecDeque<usize>,
    /// Since when, and whether it counts as failed by now.
    running: BTreeMap<usize, (Mono, bool)>,
    ticket: u64,
    log: LogLimit,
}

impl Watcher for HostNameWatcher {
    type Key = usize;
    type Answer = io::Result<Vec<IpAddr>>;
    type Event = Reloaded;

    const MAX_RUNNING: usize = 4;

    fn answered(&mut self, at: usize, answer: io::Result<Self::Answer>, now: Mono) {
        self.running.remove(&at);
        let backends = match answer {
            Ok(Ok(addresses)) => Ok(addresses.into_iter().map(BackendId::new).collect()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(error) => Err(format!("no thread: {error}")),
        };
        self.names.resolved(at, backends, now);
    }

    fn handle(&mut self, _: Reloaded, now: Mono) {
        self.plan(now);
    }

    fn update(&mut self, now: Mono) {
        self.begin_round(now);
        self.give_up(now);
        if self.names.is_busy() {
            self.look(now);
        } else {
            self.rank.cancel();
        }
    }

    fn next_lookup(&mut self, now: Mono) -> Option<(usize, Lookup<Self::Answer>)> {
        let at = self.waiting.pop_front()?;
        self.running.insert(at, (now, false));
        let network = Arc::clone(&self.network);
        let host = self.hosts[at].clone();
        Some((at, Box::new(move || network.addresses(&host))))
    }

    fn pause(&self, now: Mono) -> Duration {
        let looks = !self.running.is_empty() || self.names.is_busy();
        let look = looks.then(|| now.after(LOOK_PAUSE));
        let next = [look, self.next_round].into_iter().flatten().min();
        next.map_or(IDLE, |next| Duration::from_nanos(next.since(now)))
    }

    fn register<'a>(&'a self, select: &mut Select<'a>) {
        self.rank.register(select);
    }
}

impl HostNameWatcher {
    /// `None`: the settings have no host names.
    pub fn new(
        names: HostNames,
        network: Arc<dyn Network + Send + Sync>,
        user_table: &Arc<UserTable>,
        ring: &Arc<Mailbox<Message>>,
    ) -> Option<HostNameWatcher> {
        let mut watcher = HostNameWatcher {
            hosts: names.iter().map(str::to_owned).collect(),
            names,
            network,
            user_table: Arc::clone(user_table),
            ring: Arc::clone(ring),
            rank: RingQuestion::new(Message::Rank),
            next_round: None,
            waiting: VecDeque::new(),
            running: BTreeMap::new(),
            ticket: FIRST_TICKET,
            log: LogLimit::default(),
        };
        watcher.plan(clock::mono());
        (!watcher.hosts.is_empty()).then_some(watcher)
    }

    fn plan(&mut self, now: Mono) {
        let interval = clock::nanos(self.user_table.config().load().resolve_interval);
        self.next_round = (interval > 0).then(|| now.after(interval));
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

    fn give_up(&mut self, now: Mono) {
        for (&at, (since, failed)) in &mut self.running {
            if !*failed && now.since(*since) >= LOOKUP_LIMIT {
                *failed = true;
                let why = format!("no response within {} s", LOOKUP_LIMIT / Mono::SECOND);
                self.names.resolved(at, Err(why), now);
            }
        }
    }

    /// Looks at the list of backends, and gives the commands that follow.
    fn look(&mut self, now: Mono) {
        let Some(view) = self.view() else {
            return;
        };
        for step in self.names.decide(&view, now) {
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
        self.ring.send(Message::Request(ticket, request));
    }

    fn say(&mut self, level: Level, text: &str, now: Mono) {
        let Some(more) = self.log.allow(now) else {
            return;
        };
        say!(level, text, more);
    }

    /// `None`: the ring thread has not answered yet.
    fn view(&mut self) -> Option<View> {
        let rank = self.rank.poll(&self.ring)?;
        let user_table = &self.user_table;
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
