//! What a connection holds in memory, here and in the kernel, and what that counts as in its thread's budget.

use std::mem::replace;

use homing_os::driver::Driver;
use homing_os::tcp;
use homing_tls::Stream;
use serde::{Deserialize, Serialize};

use crate::limits::budget::{Budget, Charge, DEEP_COST, NARROW_COST, WIDE_COST};

/// A session that has passed this many bytes is charged until its buffers are seen to be empty.
const BULK: u32 = 16 * 1024;
/// A session that passes this many bytes in a second is fast: no slow client does.
const FAST: u32 = 1024 * 1024;
/// What a login takes beyond an idle session, before any byte: its dialogue, and the state of a TLS handshake.
const LOGIN_COST: usize = 8 * 1024;
/// No usual login counts as this much, not even one with a long token.
const HEAVY_LOGIN: u32 = 32 * 1024;

/// Which end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Client,
    Backend,
}

/// The sockets that one connection has now.
#[derive(Clone, Copy)]
pub(crate) struct Sockets<'a> {
    pub client: &'a Stream,
    pub backend: Option<&'a Stream>,
}

impl<'a> Sockets<'a> {
    pub fn iter(self) -> impl Iterator<Item = &'a Stream> {
        [self.client].into_iter().chain(self.backend)
    }

    /// Bytes sent both ways, modulo 2^32.
    fn passed(self) -> u32 {
        self.iter().map(|end| end.sent).sum::<u64>() as u32
    }

    /// Bytes of memory that wait for the rest of a TLS record.
    fn partial_records(self) -> usize {
        self.iter().map(Stream::buffered).sum()
    }
}

/// The size of a connection's buffers in the kernel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Width {
    /// The buffers are as the kernel and the listener have made them.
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
pub(crate) struct Buffers {
    charge: Charge,
    /// The count of passed bytes when the buffers were last measured.
    mark: u32,
    width: Width,
    /// By [`Side`]: that side has closed while it was held back.
    has_closed: [bool; 2],
    /// The charge is for partial TLS records alone, and says nothing of the traffic.
    is_for_records: bool,
}

impl Buffers {
    /// The buffers for sockets of this width, which have passed this many bytes.
    pub fn new(width: Width, passed: u64) -> Buffers {
        Buffers {
            width,
            mark: passed as u32,
            ..Buffers::default()
        }
    }

    pub fn width(&self) -> Width {
        self.width
    }

    /// Whether a side is read only when the other has taken all, and no more than one piece at a time.
    pub fn is_short(&self, budget: &Budget) -> bool {
        self.width == Width::Narrow || budget.is_exceeded()
    }

    /// Whether a side has closed while it was held back. The rest that it has sent is read, so that its end is seen.
    pub fn has_closed(&self, side: Side) -> bool {
        self.has_closed[side as usize]
    }

    /// Whether the last charge was that of a login.
    pub fn is_charged_as_login(&self) -> bool {
        self.charge.is_login
    }

    /// Whether the buffers count against the budget, until [`Buffers::measure`] finds them empty.
    pub fn is_charged(&self) -> bool {
        self.charge.bytes > 0
    }

    /// Whether the client has sent or asked for far more than a login needs.
    pub fn is_heavy_login(&self) -> bool {
        self.charge.is_login && self.charge.bytes > HEAVY_LOGIN
    }

    /// Charges a login that has exchanged this many bytes with its client. All of them may still be in a buffer, and a
    /// buffer doubles when it grows.
    pub fn account_login(&mut self, exchanged: usize, budget: &mut Budget) {
        self.set_charge(LOGIN_COST + 2 * exchanged, true, budget);
    }

    /// Brings a session's charge up to date after an event. It makes no system call while the session stays as it is.
    pub fn account_session(&mut self, sockets: Sockets<'_>, io: &dyn Driver, budget: &mut Budget) {
        if self.charge.is_login {
            self.release(budget);
            if let Some(backend) = sockets.backend.filter(|_| self.width == Width::Narrow) {
                tcp::narrow(io.fd(backend.sock));
            }
        }
        let passed = sockets.passed().wrapping_sub(self.mark);
        let is_charged = self.is_charged() && !self.is_for_records;
        if !is_charged {
            self.set_charge(sockets.partial_records(), false, budget);
            self.is_for_records = true;
        }
        let width = match self.width {
            _ if passed < BULK => return,
            _ if !is_charged && budget.may_widen() => Width::Wide,
            _ if !is_charged => Width::Narrow,
            Width::Wide if passed >= FAST && budget.may_deepen() => Width::Deep,
            _ => return,
        };
        self.set_width(width, sockets, io);
        self.set_charge(width.cost(), false, budget);
    }

    /// Replaces the estimate for a session that has moved much by what it holds. Call it once a second.
    pub fn measure(&mut self, sockets: Sockets<'_>, io: &dyn Driver, budget: &mut Budget) {
        if self.charge.is_login || !self.is_charged() {
            return;
        }
        let passed = sockets.passed();
        let moved = passed.wrapping_sub(replace(&mut self.mark, passed));
        let is_moving = moved >= BULK;
        let held = |end: &Stream| io.buffered(end.sock) + tcp::queued_memory(io.fd(end.sock));
        let held: usize = sockets.iter().map(held).sum();
        let of_records = sockets.partial_records();
        self.set_charge(held + of_records, false, budget);
        self.is_for_records = held == 0;
        let width = match self.width {
            _ if !is_moving && budget.starts_narrow() => Width::Narrow,
            Width::Deep | Width::Wide if budget.must_narrow() => Width::Narrow,
            Width::Deep if moved < FAST => Width::Wide,
            Width::Narrow if is_moving && budget.may_widen() => Width::Wide,
            width => width,
        };
        self.set_width(width, sockets, io);
        if is_moving {
            self.set_charge((held + of_records).max(width.cost()), false, budget);
        } else if let Some(backend) = sockets.backend.filter(|_| held > 0) {
            self.has_closed = [sockets.client, backend].map(|end| tcp::has_closed(io.fd(end.sock)));
        }
    }

    /// Gives the whole charge back to the budget.
    pub fn release(&mut self, budget: &mut Budget) {
        self.set_charge(0, false, budget);
    }

    fn set_charge(&mut self, bytes: usize, is_login: bool, budget: &mut Budget) {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        budget.charge(&mut self.charge, Charge { bytes, is_login });
        self.is_for_records = false;
    }

    fn set_width(&mut self, width: Width, sockets: Sockets<'_>, io: &dyn Driver) {
        let change = match (replace(&mut self.width, width), width) {
            (Width::Initial | Width::Deep, Width::Wide) => tcp::bound_unsent,
            (Width::Wide, Width::Deep) => tcp::deepen,
            (Width::Narrow, Width::Wide) => tcp::widen,
            (Width::Initial | Width::Deep | Width::Wide, Width::Narrow) => tcp::narrow,
            _ => return,
        };
        for end in sockets.iter() {
            change(io.fd(end.sock));
        }
    }
}
