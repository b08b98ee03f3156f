//! What a connection needs of its thread.

use std::collections::VecDeque;
use std::time::Duration;

use super::auth_checks::Checks;
use super::closing::{ClosingBackends, ClosingContext, EndedConnection};
use crate::limits::budget::Budget;
use crate::placement::Placement;
use crate::registry::LiveSession;
use crate::thread_link::ThreadLink;
use crate::timers::{TimerQueue, since};
use homing_core::Mono;
use homing_core::evidence::Doubt;
use homing_os::driver::{self, Driver};

/// The parts of a mail thread that its connections share.
pub(crate) struct ThreadResources {
    pub io: driver::Any,
    pub placement: Placement,
    pub checks: Checks,
    pub budget: Budget,
    pub handshakes: HandshakeQueue,
    pub closing: ClosingBackends,
    pub timers: TimerQueue,
    pub link: ThreadLink,
}

impl ThreadResources {
    pub fn context(&mut self, now: Mono) -> SessionContext<'_> {
        self.context_with((), now)
    }

    /// A context that also lends what the connections of one kind have in common.
    pub fn context_with<Common>(
        &mut self,
        common: Common,
        now: Mono,
    ) -> SessionContext<'_, Common> {
        SessionContext {
            io: &mut *self.io,
            placement: &mut self.placement,
            checks: &mut self.checks,
            budget: &mut self.budget,
            handshakes: &mut self.handshakes,
            closing: &mut self.closing,
            timers: &mut self.timers,
            link: &self.link,
            common,
            now,
        }
    }

    /// The closing connections, and what they need of the thread.
    pub fn closing_context(&mut self, now: Mono) -> (&mut ClosingBackends, ClosingContext<'_>) {
        let context = ClosingContext {
            io: &mut *self.io,
            placement: &mut self.placement,
            timers: &mut self.timers,
            unreachable: &self.link.proxy.unreachable,
            backend_kicks: &self.link.proxy.backend_kicks,
            fenced_backends: &self.link.proxy.fenced_backends,
            unclosed: &self.link.proxy.unclosed,
            now,
        };
        (&mut self.closing, context)
    }
}

/// [`ThreadResources`], lent to one connection for one event.
pub(crate) struct SessionContext<'w, Common = ()> {
    pub io: &'w mut dyn Driver,
    pub placement: &'w mut Placement,
    pub checks: &'w mut Checks,
    pub budget: &'w mut Budget,
    pub handshakes: &'w mut HandshakeQueue,
    pub closing: &'w mut ClosingBackends,
    pub timers: &'w mut TimerQueue,
    pub link: &'w ThreadLink,
    /// What only the connections of one kind share.
    pub common: Common,
    pub now: Mono,
}

impl<Common> SessionContext<'_, Common> {
    /// The time of the event, as the pure dialogues count it.
    pub fn time(&self) -> Duration {
        since(self.now)
    }

    /// See [`ClosingBackends::close`].
    pub fn close_backend(&mut self, ended: EndedConnection) {
        let (closing, mut context) = self.closing_context();
        closing.close(ended, &mut context);
    }

    /// See [`ClosingContext::give_up`].
    pub fn give_up(&mut self, session: &LiveSession, doubt: Doubt) {
        self.closing_context().1.give_up(session, doubt);
    }

    fn closing_context(&mut self) -> (&mut ClosingBackends, ClosingContext<'_>) {
        let context = ClosingContext {
            io: self.io,
            placement: self.placement,
            timers: self.timers,
            unreachable: &self.link.proxy.unreachable,
            backend_kicks: &self.link.proxy.backend_kicks,
            fenced_backends: &self.link.proxy.fenced_backends,
            unclosed: &self.link.proxy.unclosed,
            now: self.now,
        };
        (self.closing, context)
    }
}

/// Connections whose TLS handshake waits for the CPU. Those that have begun come first: their work would be lost.
#[derive(Debug, Default)]
pub(crate) struct HandshakeQueue {
    begun: VecDeque<usize>,
    new: VecDeque<usize>,
}

impl HandshakeQueue {
    pub fn push(&mut self, connection: usize, is_new: bool) {
        match is_new {
            true => self.new.push_back(connection),
            false => self.begun.push_back(connection),
        }
    }

    pub fn pop(&mut self) -> Option<usize> {
        self.begun.pop_front().or_else(|| self.new.pop_front())
    }

    pub fn is_empty(&self) -> bool {
        self.begun.is_empty() && self.new.is_empty()
    }
}
