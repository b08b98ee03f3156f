//! What the driver by io_uring knows of one socket.

use std::os::fd::OwnedFd;

use homing_wire::wiping::Secret;

use super::buffers::Piece;
use super::outbox::Outbox;

/// What a completion is about; it stands above the number of the socket or listener.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Operation {
    Wake,
    Accept,
    Connect,
    Receive,
    Send,
    Parked,
    Cancel,
}

impl Operation {
    /// What the completion is to carry.
    pub fn on(self, number: u32) -> u64 {
        u64::from(self as u8) << 32 | u64::from(number)
    }

    /// The other way round.
    pub fn of(data: u64) -> Operation {
        let all = [
            Operation::Wake,
            Operation::Accept,
            Operation::Connect,
            Operation::Receive,
            Operation::Send,
            Operation::Parked,
        ];
        all.into_iter()
            .find(|operation| *operation as u64 == data >> 32)
            .unwrap_or(Operation::Cancel)
    }
}

/// What the kernel is sending.
#[derive(Default)]
pub enum Sending {
    #[default]
    Nothing,
    /// From a shared buffer, if it can be sent at once.
    Piece(Piece),
    /// The first bytes of the [`Outbox`].
    Own,
}

/// The events of a socket that wake an idle thread from epoll. A greater one includes the lesser ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Interest {
    Nothing,
    Input,
    InputAndOutput,
}

pub struct Slot {
    pub fd: OwnedFd,
    pub owner: u32,
    /// The kernel is connecting the socket.
    pub dialling: bool,
    /// The socket's owner reads it; the kernel only says when.
    pub watched: bool,
    /// The kernel waits for bytes.
    pub reading: bool,
    /// When the kernel's wait for bytes has begun, among those of all sockets.
    pub receive_stamp: u16,
    /// The kernel waits only until bytes can be spliced.
    pub is_polled: bool,
    /// The socket's owner waits for bytes.
    pub asked: bool,
    /// The kernel may go on before the owner asks.
    pub reads_ahead: bool,
    /// There were more bytes than it could give.
    pub nonempty: bool,
    /// The peer takes nothing more. What it has said can still be read.
    pub write_closed: bool,
    /// Writing has ended because the peer left too much unread.
    pub flooded: bool,
    /// The socket's end has been reported.
    pub ended: bool,
    /// The socket goes as soon as the kernel is through with it.
    pub closing: bool,
    /// The kernel is given nothing new for it, and nothing is reported.
    pub detaching: bool,
    pub sending: Sending,
    /// The kernel reports this only if something is left of it.
    pub tried: bool,
    pub in_epoll: Interest,
    pub out: Option<Box<Outbox>>,
}

impl Slot {
    /// One that nobody reads or writes yet.
    pub fn new(fd: OwnedFd, owner: u32) -> Slot {
        Slot {
            fd,
            owner,
            dialling: false,
            watched: false,
            reading: false,
            receive_stamp: 0,
            is_polled: false,
            asked: false,
            reads_ahead: false,
            nonempty: false,
            write_closed: false,
            flooded: false,
            ended: false,
            closing: false,
            detaching: false,
            sending: Sending::Nothing,
            tried: false,
            in_epoll: Interest::Nothing,
            out: None,
        }
    }

    /// The kernel does nothing with it.
    pub fn is_idle(&self) -> bool {
        !self.dialling && !self.reading && matches!(self.sending, Sending::Nothing)
    }

    /// Whether the socket's owner still gets its events.
    pub fn is_reported(&self) -> bool {
        !self.closing && !self.detaching
    }

    /// Whether a new send may begin.
    pub fn may_send(&self) -> bool {
        matches!(self.sending, Sending::Nothing) && !self.detaching
    }

    /// What waits to be sent, while nothing is.
    pub fn unsent(&self) -> Secret {
        let out = self.out.as_deref();
        out.map_or_else(Secret::default, Outbox::waiting)
    }

    /// Bytes that wait to be sent.
    pub fn waiting(&self) -> usize {
        let piece = match &self.sending {
            Sending::Piece(piece) => piece.length as usize,
            _ => 0,
        };
        piece + self.out.as_deref().map_or(0, Outbox::len)
    }

    /// Bytes that the kernel was given to send.
    pub fn being_sent(&self) -> usize {
        match &self.sending {
            Sending::Nothing => 0,
            Sending::Piece(piece) => piece.length as usize,
            Sending::Own => self.out.as_deref().map_or(0, |out| out.first().len()),
        }
    }
}

pub struct Listener {
    pub fd: OwnedFd,
    /// The kernel accepts from it.
    pub watched: bool,
    /// Connections since the watch began.
    pub accepted: u32,
    pub leaving: bool,
    /// A connection can end the thread's sleep in epoll.
    pub is_in_epoll: bool,
}

#[test]
fn an_idle_session_has_two_small_slots() {
    assert!(size_of::<Slot>() <= 40, "{}", size_of::<Slot>());
}
