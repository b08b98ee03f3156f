//! Finds the addresses of named proxies, and keeps their names for the next process (docs/guides/named-proxies.md).
//!
//! | module | what it does |
//! |---|---|
//! | `handle` | what other threads ask for |
//! | `record` | one proxy: when its name is looked up, and which address is dialled |
//! | `saved` | the file beside the state |

mod handle;
mod record;
mod saved;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Select;

pub use handle::MemberNames;
pub use saved::read_saved;

use super::ring_question::RingQuestion;
use super::scheduler::{Lookup, Watcher};
use crate::messages::ring::Message;
use handle::Request;
use homing_core::Mono;
use homing_core::ring::{Input, RingView};
use homing_os::mailbox::Mailbox;
use homing_os::resolver::{self, LookupError};
use homing_os::store::{BackgroundWriter, FileKind};
use homing_os::{clock, known_names};
use homing_settings::network::{Network, SystemNetwork};
use homing_settings::{ListenerKind, SharedConfig};
use homing_wire::named_member::SavedMember;
use homing_wire::ring::MemberId;
use record::Record;

/// How often the ring's list is read.
const TURN: Duration = Duration::from_secs(1);
/// How long after a start DNS may still be catching up. Kubernetes caches answers, also empty ones, for up to 30 s.
const CATCH_UP: Duration = Duration::from_secs(40);

/// Looks up the name of each proxy in the ring's list.
pub(super) struct MemberWatcher {
    handle: Arc<MemberNames>,
    config: SharedConfig,
    ring: Arc<Mailbox<Message>>,
    view: RingQuestion<RingView>,
    records: BTreeMap<MemberId, Record>,
    /// `None`: there is no `state_path`.
    file: Option<BackgroundWriter>,
    catches_up_until: Mono,
}

impl Watcher for MemberWatcher {
    type Key = MemberId;
    type Answer = Result<Vec<IpAddr>, LookupError>;
    type Event = Request;

    const MAX_RUNNING: usize = 8;

    fn answered(&mut self, member: MemberId, answer: io::Result<Self::Answer>, _: Mono) {
        let mut answer = answer.map_err(LookupError::from).flatten();
        if let Ok(addresses) = &mut answer {
            // The others probably listen as this proxy does.
            let settings = self.config.current();
            let mut listeners = settings.listeners.iter();
            let ring = listeners.find(|listener| listener.kind == ListenerKind::Ring);
            let bound = ring.and_then(|listener| listener.place.tcp());
            let prefers_ipv6 = bound.is_some_and(|address| address.is_ipv6());
            addresses.sort_by_key(|address| (address.is_ipv6() != prefers_ipv6, *address));
            addresses.dedup();
        }
        if let Some(record) = self.records.get_mut(&member) {
            record.answered(answer);
        }
    }

    fn handle(&mut self, request: Request, _: Mono) {
        match request {
            Request::Failed(member, address) => {
                let entry = self.records.entry(member);
                entry.and_modify(|record| record.connection_failed(address));
            }
            Request::LookUp(member) => {
                self.records.entry(member).and_modify(Record::want_lookup);
            }
            // An answer that is on its way may have the old list.
            Request::ListChanged => self.view.cancel(),
        }
    }

    fn update(&mut self, _: Mono) {
        if let Some(view) = self.view.poll(&self.ring) {
            self.follow(&view);
            self.prolong_start(&view);
            self.save();
        }
    }

    fn next_lookup(&mut self, now: Mono) -> Option<(MemberId, Lookup<Self::Answer>)> {
        let interval = self.config.load().resolve_interval;
        let records = self.records.iter_mut();
        let due = records.filter(|(_, record)| record.is_due(now, interval));
        let (&member, record) = due.min_by_key(|(_, record)| record.asked_at())?;
        record.begin_lookup(now);
        let name = record.name().clone();
        Some((member, Box::new(move || resolver::addresses(&name))))
    }

    fn pause(&self, _: Mono) -> Duration {
        TURN
    }

    fn register<'a>(&'a self, select: &mut Select<'a>) {
        self.view.register(select);
    }
}

impl MemberWatcher {
    /// `None`: the proxies are given by their addresses.
    pub fn new(
        handle: &Arc<MemberNames>,
        config: &SharedConfig,
        ring: &Arc<Mailbox<Message>>,
    ) -> Option<MemberWatcher> {
        let settings = config.current();
        let store = settings.state_store();
        settings.has_named_proxies().then(|| MemberWatcher {
            handle: Arc::clone(handle),
            config: config.clone(),
            ring: Arc::clone(ring),
            view: RingQuestion::new(Message::RingView),
            records: BTreeMap::new(),
            file: store.map(|store| BackgroundWriter::new(store.file(FileKind::MEMBERS))),
            catches_up_until: clock::mono() + CATCH_UP,
        })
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
            let locator = SocketAddr::new(address, member.wire_form().port());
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
            port: member.wire_form().port(),
            address: record.address(),
            is_added: !settings.proxy_names.contains_key(member),
        });
        let text = SavedMember::write_all(&Vec::from_iter(saved));
        if let Some(file) = &mut self.file {
            file.update(&text);
        }
        self.handle.set_saved(text);
    }
}
