//! The client's end of a connection, which each stage hands to the next.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use homing_os::driver::Driver;
use homing_tls::Stream;

use super::context::SessionContext;
use crate::backend::unreachable::is_silence;
use crate::config::Service;
use crate::sockets::buffers::Buffers;
use crate::timers::Timer;
use crate::token::Token;

/// How often a connection with something under way is looked after.
pub(crate) const BUSY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a connection has from its accept to its close.
pub(crate) struct ClientEnd {
    /// What the client's listener served when it came.
    pub service: Arc<Service>,
    pub stream: Stream,
    pub buffers: Buffers,
    pub timer: Timer,
    key: u32,
    has_finished: bool,
    is_gone: bool,
    has_timed_out: bool,
}

impl ClientEnd {
    /// The client's end for the connection with this `key` in its thread's table.
    pub fn new(service: Arc<Service>, key: usize, stream: Stream, buffers: Buffers) -> ClientEnd {
        ClientEnd {
            service,
            stream,
            buffers,
            timer: Timer::OFF,
            key: key as u32,
            has_finished: false,
            is_gone: false,
            has_timed_out: false,
        }
    }

    /// The connection's index in the thread's table of connections.
    pub fn key(&self) -> usize {
        self.key as usize
    }

    /// What the driver, the timers and the registry call it.
    pub fn token(&self) -> Token {
        Token::Client(self.key())
    }

    /// Whether nothing more comes from the client.
    pub fn has_finished(&self) -> bool {
        self.has_finished
    }

    /// Whether nothing more reaches the client.
    pub fn is_gone(&self, io: &dyn Driver) -> bool {
        self.is_gone || io.is_write_closed(self.stream.sock)
    }

    /// Whether the kernel has ended the connection, since the client did not answer.
    pub fn has_timed_out(&self) -> bool {
        self.has_timed_out
    }

    /// The client has closed its sending side, or its connection has failed with `error`. Returns whether it may still
    /// read.
    pub fn note_end(&mut self, error: Option<&io::Error>, io: &dyn Driver) -> bool {
        let may_read = error.is_none() && !io.is_write_closed(self.stream.sock);
        self.has_finished = true;
        self.is_gone |= !may_read;
        self.has_timed_out |= error.is_some_and(is_silence);
        may_read
    }

    /// Closes the socket, and gives the connection's memory back to the budget.
    pub fn close(mut self, context: &mut SessionContext<'_>) {
        self.buffers.release(context.budget);
        context.io.close(self.stream.sock);
    }
}
