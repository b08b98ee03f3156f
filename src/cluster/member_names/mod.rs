//! Finds the addresses of named proxies, and keeps their names for the next process (docs/rules/ring.md).
//!
//! | module | what it does |
//! |---|---|
//! | `handle` | what other threads ask for |
//! | `record` | one proxy: when its name is looked up, and which address is dialled |
//! | `saved` | the file beside the state |
//!
//! The C library's resolver waits as long as it likes, and so may a disk. So each lookup and each write has a thread of
//! its own, and the thread `members` only plans them.

mod handle;
mod record;
mod saved;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, bounded, unbounded};

pub use handle::MemberNames;
pub use saved::read_saved;

use crate::messages::ring::Message;
use handle::Request;
use homing_core::Mono;
use homing_core::ring::{Input, RingView};
use homing_os::mailbox::Mailbox;
use homing_os::resolver::{self, LookupError};
use homing_os::store::{BackgroundWriter, FileKind};
use homing_os::threads::{self, Cpus};
use homing_os::{clock, known_names};
use homing_settings::network::{Network, SystemNetwork};
use homing_settings::{ListenerKind, SharedConfig};
use homing_wire::named_member::SavedMember;
use homing_wire::ring::MemberId;
use record::Record;

/// Lookups at a time. One that hangs keeps its thread until the resolver gives up.
const MAX_RUNNING: usize = 8;
/// How often the ring's list is read, and how long the ring thread may take for it.
const TURN: Duration = Duration::from_secs(1);
/// How long after a start DNS may still be catching up. Kubernetes caches answers, also empty ones, for up to 30 s.
const CATCH_UP: Duration = Duration::from_secs(40);

/// Starts the thread, if the proxies are named. It ends when `handle` is dropped.
pub fn start(handle: &Arc<MemberNames>, config: &SharedConfig, ring: Arc<Mailbox<Message>>) {
    let settings = config.current();
    if !settings.has_named_proxies() {
        return;
    }
    let (answers, answered) = unbounded();
    let file = settings
        .state_store()
        .map(|store| store.file(FileKind::MEMBERS));
    let worker = Worker {
        handle: Arc::downgrade(handle),
        config: config.clone(),
        ring,
        records: BTreeMap::new(),
        answers,
        file: file.map(BackgroundWriter::new),
        catches_up_until: clock::mono() + CATCH_UP,
    };
    let requests = handle.requests();
    if let Err(error) = threads::spawn("members", Cpus::All, move || {
        worker.work(&requests, &answered)
    }) {
        tracing::error!("the names of proxies are not looked up: no thread: {error}");
    }
}

/// The result of one lookup.
struct Answer {
    member: MemberId,
    addresses: Result<Vec<IpAddr>, LookupError>,
}

struct Worker {
    handle: Weak<MemberNames>,
    config: SharedConfig,
    ring: Arc<Mailbox<Message>>,
    records: BTreeMap<MemberId, Record>,
    answers: Sender<Answer>,
    /// `None`: there is no `state_path`.
    file: Option<BackgroundWriter>,
    catches_up_until: Mono,
}

impl Worker {
    fn work(mut self, requests: &Receiver<Request>, answered: &Receiver<Answer>) {
        loop {
            if let Some(view) = self.ring_view() {
                self.follow(&view);
                self.prolong_start(&view);
                self.save();
            }
            self.begin_lookups();
            crossbeam::select! {
                recv(answered) -> answer => answer.into_iter().for_each(|answer| self.take(answer)),
                recv(requests) -> request => match request {
                    Ok(request) => self.note(request),
                    Err(_) => return,
                },
                default(TURN) => {}
            }
            requests.try_iter().for_each(|request| self.note(request));
        }
    }

    /// `None`: the ring thread does not answer.
    fn ring_view(&self) -> Option<RingView> {
        let (sender, receiver) = bounded(1);
        self.ring.send(Message::RingView(sender));
        receiver.recv_timeout(TURN).ok()
    }

    /// Keeps one record for each member of the ring's list.
    fn follow(&mut self, view: &RingView) {
        self.records
            .retain(|member, _| view.member_names.contains_key(member));
        for (&member, name) in &view.member_names {
            self.records.entry(member).or_insert_with(|| {
                known_names::learn(name);
                Record::new(name.clone(), member == view.me, view.host_of(member))
            });
        }
        let others = self.records.keys().filter(|member| **member != view.me);
        others.for_each(|&member| self.tell_ring(member, view));
        // Last, since the ring begins to dial then.
        if !self.records.values().any(Record::is_unknown) {
            self.tell_ring(view.me, view);
        }
    }

    /// Gives the ring a member's address, unless it has that.
    fn tell_ring(&self, member: MemberId, view: &RingView) {
        if let Some(address) = self.records.get(&member).and_then(Record::address)
            && view.host_of(member) != Some(address)
        {
            let locator = SocketAddr::new(address, member.released_form().port());
            self.ring
                .send(Message::Input(Input::Located(member, locator)));
        }
    }

    /// Keeps a start from serving alone while DNS seems to be behind: it lacks a proxy, or has this one elsewhere.
    /// The wait is limited, since a proxy may be gone for good, and one behind NAT never has its own address.
    fn prolong_start(&self, view: &RingView) {
        if view.handshaked || clock::mono() >= self.catches_up_until {
            return;
        }
        let own = self.records.get(&view.me).and_then(Record::address);
        let is_here = own.is_some_and(|address| SystemNetwork.is_local(address));
        if !is_here || !self.records.values().all(Record::is_in_dns) {
            self.ring.send(Message::Input(Input::NamesIncomplete));
        }
    }

    fn save(&mut self) {
        let settings = self.config.current();
        let saved = self.records.iter().map(|(member, record)| SavedMember {
            name: record.name().clone(),
            port: member.released_form().port(),
            address: record.address(),
            is_added: !settings.proxy_names.contains_key(member),
        });
        let text = SavedMember::write_all(&Vec::from_iter(saved));
        if let Some(file) = &mut self.file {
            file.update(&text);
        }
        if let Some(handle) = self.handle.upgrade() {
            handle.set_saved(text);
        }
    }

    fn note(&mut self, request: Request) {
        match request {
            Request::Failed(member, address) => {
                let entry = self.records.entry(member);
                entry.and_modify(|record| record.connection_failed(address));
            }
            Request::LookUp(member) => {
                self.records.entry(member).and_modify(Record::want_lookup);
            }
            // Each turn reads the list.
            Request::ListChanged => {}
        }
    }

    fn begin_lookups(&mut self) {
        let now = clock::mono();
        let interval = self.config.current().resolve_interval;
        let running = self.records.values().filter(|record| record.is_running());
        let room = MAX_RUNNING.saturating_sub(running.count());
        let records = self.records.iter_mut();
        let mut due = Vec::from_iter(records.filter(|entry| entry.1.is_due(now, interval)));
        due.sort_by_key(|entry| entry.1.asked_at());
        for (&member, record) in due.into_iter().take(room) {
            record.begin_lookup(now);
            let name = record.name().clone();
            let answers = self.answers.clone();
            let spawned = threads::spawn("lookup", Cpus::All, move || {
                let addresses = resolver::addresses(&name);
                // Nobody listens any more at the end of the process.
                let _ = answers.send(Answer { member, addresses });
            });
            if let Err(error) = spawned {
                record.answered(Err(error.into()));
            }
        }
    }

    fn take(&mut self, mut answer: Answer) {
        if let Ok(addresses) = &mut answer.addresses {
            // The others probably listen as this proxy does.
            let settings = self.config.current();
            let mut listeners = settings.listeners.iter();
            let ring = listeners.find(|listener| listener.kind == ListenerKind::Ring);
            let bound = ring.and_then(|listener| listener.place.tcp());
            let prefers_ipv6 = bound.is_some_and(|address| address.is_ipv6());
            addresses.sort_by_key(|address| (address.is_ipv6() != prefers_ipv6, *address));
            addresses.dedup();
        }
        if let Some(record) = self.records.get_mut(&answer.member) {
            record.answered(answer.addresses);
        }
    }
}
