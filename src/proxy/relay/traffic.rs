//! Passes a session's bytes on. Large literals between two plain sockets go from one to the other in the kernel.

use std::io;
use std::ops::ControlFlow::{self, Continue};

use homing_core::Mono;
use homing_mail::Secret;
use homing_os::driver::Driver;

use super::observation::trace_bytes;
use super::session::{ClientFlow, Relay, RelayEnd};
use crate::limits::budget::Budget;
use crate::sockets::buffers::{Side, Width};
use crate::thread::context::SessionContext;

/// While this many bytes wait for one side, nothing more is read from the other.
const MAX_WAITING: usize = 64 * 1024;
/// While this many bytes of commands are held, no more are read. Up to here a client's close is still seen.
const MAX_HELD: usize = 4 * 1024;
/// A shorter rest of a literal is cheaper to copy.
const MIN_SPLICE: u64 = 32 * 1024;
/// Bytes of one splice, with wide and with deep buffers. A socket that can be written to has room for as many, so
/// nothing is left to be copied.
const WIDE_SPLICE: u64 = 64 * 1024;
const DEEP_SPLICE: u64 = 512 * 1024;

impl Relay {
    /// Begins the relay with what the client has `pipelined` behind its login.
    pub fn begin(
        &mut self,
        pipelined: Secret,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        self.note_activity(context.now);
        self.observe_login(context);
        self.pass_plain(pipelined, context)?;
        self.pass_half_close(context)
    }

    /// Gives what came from one side to the other.
    pub fn received(
        &mut self,
        side: Side,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        let extras = self.extras.as_ref();
        if extras.is_some_and(|extras| extras.needs_copy(side))
            || side == Side::Client && self.scanner.held_until().is_some()
        {
            return self.received_in_copy(side, context);
        }
        let client = &mut self.client.stream;
        let sent_before = self.backend.sent + client.sent;
        let mut verdict = Ok(());
        let passed = match side {
            Side::Client => client.pass_to(&mut self.backend, context.io, |said| {
                self.client_flow = ClientFlow::Open;
                trace_bytes(&mut self.trace, &self.scanner, side, said, context.now);
                verdict = self.scanner.scan_client(said).map(drop);
                verdict.is_ok()
            }),
            Side::Backend => self.backend.pass_to(client, context.io, |said| {
                trace_bytes(&mut self.trace, &self.scanner, side, said, context.now);
                verdict = self.scanner.scan_backend(said);
                verdict.is_ok()
            }),
        };
        // Records without plain text, such as close_notify, end no silence.
        if self.backend.sent + self.client.stream.sent != sent_before {
            self.note_activity(context.now);
        }
        match (passed, verdict) {
            (Err(fault), _) => self.ended(side, Some(&io::Error::other(fault)), context),
            (Ok(()), Err(violation)) => self.end_for_violation(violation, context),
            (Ok(()), Ok(())) => self.pass_half_close(context),
        }
    }

    /// Gives what came from one side to the other, where a hold or a probe may keep a part of it, or `ID` is awaited.
    #[cold]
    fn received_in_copy(
        &mut self,
        side: Side,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        let stream = match side {
            Side::Client => &mut self.client.stream,
            Side::Backend => &mut self.backend,
        };
        match (stream.open(context.io), side) {
            (Ok(plain), Side::Client) => self.pass_plain(plain, context)?,
            (Ok(plain), Side::Backend) => self.pass_probed(&plain, context)?,
            (Err(fault), _) => return self.ended(side, Some(&io::Error::other(fault)), context),
        }
        self.pass_half_close(context)
    }

    /// Gives the backend plain text of the client, as far as it is not held.
    pub(super) fn pass_plain(
        &mut self,
        mut plain: Secret,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        if plain.is_empty() {
            return Continue(());
        }
        self.client_flow = ClientFlow::Open;
        if let Some(trace) = &mut self.trace {
            trace.synchronise(&self.scanner);
        }
        match self.scanner.scan_client(&mut plain) {
            Ok(count) => {
                plain.truncate(count);
                self.watch_for_id(&plain);
                self.trace
                    .take_if(|trace| !trace.record(Side::Client, &plain, context.now));
                let skipped = self.probe_mut().map_or(0, |it| it.skip_client(&plain));
                plain.drain(..skipped);
                self.backend.send(plain, context.io);
                self.note_activity(context.now);
                Continue(())
            }
            Err(violation) => self.end_for_violation(violation, context),
        }
    }

    /// Bytes have passed. Tells the other threads how many, and whether something is under way.
    pub(super) fn note_activity(&self, now: Mono) {
        self.entered
            .touch(now, self.backend.sent, self.client.stream.sent);
        self.entered.set_activity(self.scanner.activity());
    }

    /// Passes a half-close on when all is sent, and asks for what is to come next. A side that does not take what it is
    /// sent holds back the other.
    pub fn listen(&mut self, io: &mut dyn Driver, budget: &Budget) {
        if self.client_flow == ClientFlow::Finishing && self.backend.half_close(io) {
            self.client_flow = ClientFlow::Closed;
        }
        let buffers = &self.client.buffers;
        let is_short = buffers.is_short(budget);
        let most = if is_short { 1 } else { MAX_WAITING };
        let client = self.client.stream.sock;
        let backend = self.backend.sock;
        let reads_client = buffers.has_closed(Side::Client)
            || self.scanner.held_bytes() < MAX_HELD && io.has_room(backend, most);
        let reads_backend = buffers.has_closed(Side::Backend) || io.has_room(client, most);
        let mut read = |side, from, to| {
            if is_short || buffers.has_closed(side) {
                io.read(from);
            } else if self.spliceable(side) == 0 {
                io.read_ahead(from);
            } else if io.has_room(to, 1) {
                io.await_splice(from, to);
            }
        };
        if reads_client {
            read(Side::Client, client, backend);
        }
        if reads_backend {
            read(Side::Backend, backend, client);
        }
    }

    /// How many of the next bytes of `side` may be spliced at once. Zero: they are read.
    fn spliceable(&self, side: Side) -> usize {
        let most = match self.client.buffers.width() {
            Width::Deep => DEEP_SPLICE,
            Width::Wide => WIDE_SPLICE,
            Width::Initial | Width::Narrow => return 0,
        };
        let opaque = match side {
            _ if self.client.stream.has_tls() || self.backend.has_tls() || self.trace.is_some() => {
                0
            }
            _ if self.probe().is_some() => 0,
            Side::Client => self.scanner.opaque_from_client(),
            Side::Backend => self.scanner.opaque_from_backend(),
        };
        match opaque < MIN_SPLICE {
            true => 0,
            false => opaque.min(most) as usize,
        }
    }

    /// The wait for a splice from `side` is over.
    pub fn splice(&mut self, side: Side, context: &mut SessionContext<'_>) {
        let most = self.spliceable(side);
        let (from, to) = match side {
            Side::Client => (&self.client.stream, &mut self.backend),
            Side::Backend => (&self.backend, &mut self.client.stream),
        };
        let count = context.io.splice(from.sock, to.sock, most) as u64;
        if count == 0 {
            return context.io.read(from.sock);
        }
        to.sent += count;
        match side {
            Side::Client => self.scanner.skip_client(count),
            Side::Backend => self.scanner.skip_backend(count),
        }
        self.note_activity(context.now);
    }
}
