//! What a connection holds in memory, here and in the kernel, and how much more it may read.

use std::time::Duration;

use homing_net::driver::{Driver, Sock};
use homing_net::{Stream, clock, tcp};
use serde::{Deserialize, Serialize};

use super::{Conn, SessionContext, Side, Stage};
use crate::backend::link::SEND_LIMIT;
use crate::limits::budget::{Budget, Charge, DEEP_COST, NARROW_COST, WIDE_COST};

/// While this many bytes wait for one side of a session, nothing more is read from the other.
const MAX_WAITING: usize = 64 * 1024;
/// The same before the login, where answers are short.
const MAX_WAITING_FOR_LOGIN: usize = 4 * 1024;
/// A session that has passed this many bytes is charged until its buffers are seen to be empty.
const BULK: u32 = 16 * 1024;
/// A session that passes this many bytes in a second is fast: no slow client does.
const FAST: u32 = 1024 * 1024;
/// What a login takes beyond an idle session, before any byte: its dialogue, and the state of a TLS handshake.
const LOGIN_COST: usize = 8 * 1024;
/// No usual login counts as this much, not even one with a long token.
const HEAVY_LOGIN: u32 = 32 * 1024;
/// How long the rest of a TLS record may take. A phone in a tunnel has the same time to acknowledge what it is sent.
const PARTIAL_RECORD_LIMIT: Duration = SEND_LIMIT;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Width {
    /// As the kernel and the listener have made them.
    #[default]
    Initial,
    Deep,
    Wide,
    Narrow,
}

impl Width {
    /// What a session counts as at least while it moves data.
    fn cost(self) -> usize {
        match self {
            Width::Deep => DEEP_COST,
            Width::Wide => WIDE_COST,
            Width::Initial | Width::Narrow => NARROW_COST,
        }
    }
}

/// The account of one connection.
#[derive(Debug, Default)]
pub(super) struct Buffers {
    charge: Charge,
    /// [`Conn::passed`] when the buffers were last measured.
    mark: u32,
    width: Width,
    /// A side has closed while it was held back. The rest that it has sent is read, so that its end is seen.
    has_closed: [bool; 2],
    /// The charge is for partial TLS records alone, and says nothing of the traffic.
    is_for_records: bool,
}

impl Buffers {
    /// For a session from another process, and the count of bytes that it has passed.
    pub fn resumed(width: Width, passed: u64) -> Buffers {
        Buffers {
            width,
            mark: passed as u32,
            ..Buffers::default()
        }
    }

    pub fn width(&self) -> Width {
        self.width
    }
}

impl Conn {
    /// Bytes that the driver holds for it.
    pub fn buffered(&self, io: &dyn Driver) -> usize {
        self.ends().map(|end| io.buffered(end.sock)).sum()
    }

    /// Asks for what is to come next. A side that does not take what it is sent holds back the other.
    pub(super) fn read_on(&self, io: &mut dyn Driver, budget: &Budget) {
        let is_short = self.buffers.width == Width::Narrow || budget.is_exceeded();
        let most = if is_short { 1 } else { MAX_WAITING };
        let [client_closed, backend_closed] = self.buffers.has_closed;
        let (client, backend) = match &self.stage {
            Stage::Login(login) => {
                let [client, backend] = login.reads();
                (
                    client && io.has_room(self.client.sock, MAX_WAITING_FOR_LOGIN),
                    backend,
                )
            }
            Stage::Relay(_) => (
                client_closed
                    || self.may_hold_more()
                        && self
                            .backend
                            .as_ref()
                            .is_some_and(|it| io.has_room(it.sock, most)),
                backend_closed || io.has_room(self.client.sock, most),
            ),
            Stage::Closing(closing) => return closing.listen(&self.client, io),
            Stage::Over => return,
        };
        let other = self.backend.as_ref().map(|it| it.sock);
        let ways = [
            (Side::Client, client, Some(self.client.sock), other),
            (Side::Backend, backend, other, Some(self.client.sock)),
        ];
        for (side, is_wanted, from, to) in ways {
            match (from.filter(|_| is_wanted), to) {
                (None, _) => {}
                (Some(from), _) if is_short || self.buffers.has_closed[side as usize] => {
                    io.read(from)
                }
                (Some(from), Some(to)) if self.spliceable(side) > 0 => {
                    if io.has_room(to, 1) {
                        io.await_splice(from, to);
                    }
                }
                (Some(from), _) => io.read_ahead(from),
            }
        }
    }

    /// Whether it was a login at the last [`Conn::account`].
    pub fn was_login(&self) -> bool {
        self.buffers.charge.is_login
    }

    /// Whether its buffers count against the budget, until [`Conn::measure`] finds them empty.
    pub(super) fn is_charged(&self) -> bool {
        self.buffers.charge.bytes > 0
    }

    /// Whether it has sent or asked for far more than a login needs.
    pub fn is_heavy_login(&self) -> bool {
        self.was_login() && self.buffers.charge.bytes > HEAVY_LOGIN
    }

    /// Brings the charge up to date after an event. It makes no system call while a session stays as it is.
    pub fn account(&mut self, io: &dyn Driver, budget: &mut Budget) {
        match &self.stage {
            // All that came or went may still be in a buffer, and a buffer doubles when it grows.
            Stage::Login(login) => {
                let bytes = LOGIN_COST + 2 * (login.received + self.client.sent as usize);
                self.charge(bytes, true, budget);
            }
            Stage::Relay(_) => {
                if self.was_login() {
                    self.charge(0, false, budget);
                    if self.buffers.width == Width::Narrow {
                        self.backend
                            .iter()
                            .for_each(|it| tcp::narrow(io.fd(it.sock)));
                    }
                }
                let passed = self.passed().wrapping_sub(self.buffers.mark);
                let is_charged = self.is_charged() && !self.buffers.is_for_records;
                if !is_charged {
                    self.charge_for_records(budget);
                }
                let width = match self.buffers.width {
                    _ if passed < BULK => return,
                    _ if !is_charged && budget.may_widen() => Width::Wide,
                    _ if !is_charged => Width::Narrow,
                    Width::Wide if passed >= FAST && budget.may_deepen() => Width::Deep,
                    _ => return,
                };
                self.set_width(width, io);
                self.charge(width.cost(), false, budget);
            }
            Stage::Closing(_) | Stage::Over => {}
        }
    }

    /// Once a second: replaces the estimate for a session that has moved much by what it holds.
    pub(super) fn measure(&mut self, io: &dyn Driver, budget: &mut Budget) {
        if self.was_login() || self.buffers.charge.bytes == 0 {
            return;
        }
        let passed = self.passed();
        let moved = passed.wrapping_sub(std::mem::replace(&mut self.buffers.mark, passed));
        let is_moving = moved >= BULK;
        let held = |end: &Stream| io.buffered(end.sock) + tcp::queued_memory(io.fd(end.sock));
        let held: usize = self.ends().map(held).sum();
        let of_records = self.partial_records();
        self.charge(held + of_records, false, budget);
        self.buffers.is_for_records = held == 0;
        let width = match self.buffers.width {
            _ if !is_moving && budget.starts_narrow() => Width::Narrow,
            Width::Deep | Width::Wide if budget.must_narrow() => Width::Narrow,
            Width::Deep if moved < FAST => Width::Wide,
            Width::Narrow if is_moving && budget.may_widen() => Width::Wide,
            width => width,
        };
        self.set_width(width, io);
        if is_moving {
            self.charge((held + of_records).max(width.cost()), false, budget);
        } else if let Some(backend) = self.backend.as_ref().filter(|_| held > 0) {
            self.buffers.has_closed =
                [&self.client, backend].map(|it| tcp::has_closed(io.fd(it.sock)));
        }
    }

    /// The client's socket has narrow buffers already.
    pub fn note_narrow(&mut self) {
        self.buffers.width = Width::Narrow;
    }

    pub(super) fn starts_narrow(&self) -> bool {
        self.buffers.width == Width::Narrow
    }

    pub(super) fn charge(&mut self, bytes: usize, is_login: bool, budget: &mut Budget) {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        budget.charge(&mut self.buffers.charge, Charge { bytes, is_login });
        self.buffers.is_for_records = false;
    }

    /// Bytes of memory that wait for the rest of a TLS record.
    fn partial_records(&self) -> usize {
        self.ends().map(Stream::buffered).sum()
    }

    fn charge_for_records(&mut self, budget: &mut Budget) {
        self.charge(self.partial_records(), false, budget);
        self.buffers.is_for_records = true;
    }

    /// Once a second, while it is charged. Ends a session in which the rest of a TLS record does not come.
    pub(super) fn watch_records(&mut self, context: &mut SessionContext<'_>) {
        let (Stage::Relay(_), Some(backend)) = (&self.stage, &mut self.backend) else {
            return;
        };
        // A side may be held back while anything waits for the other.
        let (io, now) = (&*context.io, context.now);
        let age = |end: &mut Stream, other: Sock| match end.buffered() {
            0 => 0,
            _ => end.partial_age(now, io.waiting(other) == 0),
        };
        let age = age(&mut self.client, backend.sock).max(age(backend, self.client.sock));
        if age >= clock::nanos(PARTIAL_RECORD_LIMIT) {
            self.end_and_wake(
                "Disconnected by proxy: Timeout within a TLS record",
                context,
            );
        }
    }

    fn set_width(&mut self, width: Width, io: &dyn Driver) {
        let change = match (std::mem::replace(&mut self.buffers.width, width), width) {
            (Width::Initial | Width::Deep, Width::Wide) => tcp::bound_unsent,
            (Width::Wide, Width::Deep) => tcp::deepen,
            (Width::Narrow, Width::Wide) => tcp::widen,
            (Width::Initial | Width::Deep | Width::Wide, Width::Narrow) => tcp::narrow,
            _ => return,
        };
        self.ends().for_each(|end| change(io.fd(end.sock)));
    }

    pub(super) fn ends(&self) -> impl Iterator<Item = &Stream> {
        [&self.client].into_iter().chain(self.backend.as_deref())
    }

    /// Bytes sent both ways, modulo 2^32.
    fn passed(&self) -> u32 {
        self.ends().map(|end| end.sent).sum::<u64>() as u32
    }
}
