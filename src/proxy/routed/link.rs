//! One connection of a routed client to a backend.

use std::time::Duration;

use homing_core::Mono;
use homing_dial::backend::Upstream;
use homing_mail::Secret;
use homing_os::clock::nanos;
use homing_os::driver::{Driver, Sock};
use homing_wire::identity::BackendService;
use homing_wire::traffic::TrafficCounts;

use super::link_cache::ReuseTerms;
use crate::limits::backend_slots::BackendSlot;

/// How long a backend may take to close after its goodbye.
const PARTING: Duration = Duration::from_secs(5);
/// Pieces are gathered for one write until they have this many bytes. The kernel passes as much through its stack at
/// once, and the copy costs less than another pass.
const FULL_WRITE: usize = 64 * 1024;

/// One connection to a backend.
pub(super) struct RoutedLink {
    pub upstream: Upstream,
    /// The link's index in `RoutedResources::links`.
    pub token: usize,
    /// The backend, and the port of the service.
    address: BackendService,
    /// What is sent when all actions are done, and the proxy may relay.
    out: Vec<Vec<u8>>,
    /// The link's share of `lmtp_backend_max_connections`.
    pub slot: Option<BackendSlot>,
    /// `None`: the connection serves no other delivery.
    pub terms: Option<Box<ReuseTerms>>,
    /// The bytes that were sent for earlier deliveries. `None`: the connection is new.
    sent_earlier: Option<u64>,
    /// The dialogue knows that it is connected.
    pub is_announced: bool,
    /// When the dialogue was told that the connection is established.
    pub announced_at: Option<Mono>,
    /// Nothing more comes from it.
    pub has_finished: bool,
    /// The link's sending side is closed once all is sent.
    is_finishing: bool,
    /// The dialogue has done with it. It is closed then at the latest.
    parts_by: Option<Mono>,
    /// The backend's goodbye is read only when the thread is awake anyway. That spares a delivery two of nine wake-ups.
    pub is_left_unread: bool,
    /// Plain text that has come from it.
    pub received: u64,
    /// The bytes that [`RoutedLink::take_uncounted`] has returned.
    counted: TrafficCounts,
}

impl RoutedLink {
    /// A connection that is being dialled.
    pub fn new(upstream: Upstream, token: usize, address: BackendService) -> RoutedLink {
        RoutedLink {
            upstream,
            token,
            address,
            out: Vec::new(),
            slot: None,
            terms: None,
            sent_earlier: None,
            is_announced: false,
            announced_at: None,
            has_finished: false,
            is_finishing: false,
            parts_by: None,
            is_left_unread: false,
            received: 0,
            counted: TrafficCounts::default(),
        }
    }

    /// Begins another delivery, whose bytes are counted from zero.
    pub fn reuse(&mut self, slot: BackendSlot) {
        self.slot = Some(slot);
        self.sent_earlier = Some(self.upstream.sent);
        self.received = 0;
        self.counted = TrafficCounts::default();
    }

    pub fn is_reused(&self) -> bool {
        self.sent_earlier.is_some()
    }

    /// Whether the connection is open, and nothing waits to be sent.
    pub fn is_at_rest(&self, io: &dyn Driver) -> bool {
        !self.has_finished && self.out.is_empty() && io.waiting(self.sock()) == 0
    }

    /// Whether the backend has had its time to close after the goodbye.
    pub fn is_overdue(&self, now: Mono) -> bool {
        self.parts_by.is_some_and(|deadline| deadline <= now)
    }

    pub fn sock(&self) -> Sock {
        self.upstream.sock
    }

    pub fn address(&self) -> BackendService {
        self.address
    }

    pub fn sent(&self) -> u64 {
        self.upstream.sent - self.sent_earlier.unwrap_or(0)
    }

    /// The bytes that have passed since the last call.
    pub fn take_uncounted(&mut self) -> TrafficCounts {
        let passed = TrafficCounts {
            bytes_to_backend: self.sent(),
            bytes_to_client: self.received,
            ..TrafficCounts::default()
        };
        passed.since(std::mem::replace(&mut self.counted, passed))
    }

    pub fn is_parting(&self) -> bool {
        self.parts_by.is_some()
    }

    pub fn next_due(&self, now: Mono) -> Option<Mono> {
        if self.is_left_unread {
            Some(now.after(1))
        } else {
            self.parts_by
        }
    }

    pub fn queue(&mut self, bytes: Vec<u8>) {
        self.out.push(bytes);
    }

    /// Whether fewer than `most` bytes wait in the driver. If not, an event follows.
    pub fn has_room(&mut self, most: usize, io: &mut dyn Driver) -> bool {
        if self.out.iter().map(Vec::len).sum::<usize>() >= FULL_WRITE {
            self.flush(io);
        }
        io.has_room(self.sock(), most)
    }

    pub fn flush(&mut self, io: &mut dyn Driver) {
        if let Some(slot) = self.slot.as_mut().filter(|_| !self.out.is_empty()) {
            slot.set_unanswered(true);
        }
        if self.out.len() > 1 {
            self.out = vec![self.out.concat()];
        }
        if let Some(bytes) = self.out.pop() {
            self.upstream.send(Secret::new(bytes), io);
        }
        self.is_finishing = self.is_finishing && !self.upstream.half_close(io);
    }

    pub fn finish(&mut self, io: &mut dyn Driver) {
        self.flush(io);
        self.upstream.finish(io);
        self.is_finishing = true;
    }

    /// The dialogue has said goodbye. The backend has [`PARTING`] to close.
    pub fn part(&mut self, now: Mono) {
        let patience = if self.has_finished { 0 } else { nanos(PARTING) };
        self.parts_by = Some(now.after(patience));
        self.is_left_unread = true;
        if let Some(slot) = self.slot.take() {
            slot.complete(now);
        }
    }

    /// `is_wanted`: the dialogue reads from it. `streams`: its answers may be long.
    pub fn listen(&self, is_wanted: bool, streams: bool, io: &mut dyn Driver) {
        let is_wanted = is_wanted || self.upstream.is_handshaking() || self.is_parting();
        if !is_wanted || self.is_left_unread || self.has_finished || !self.upstream.is_connected() {
            return;
        }
        match streams || self.is_reused() || self.is_parting() {
            true => io.read_ahead(self.sock()),
            false => io.read(self.sock()),
        }
    }
}
