//! What a routed client needs of its thread.

use std::sync::Arc;

use homing_core::Mono;
use homing_mail::routed::UpstreamId;
use homing_os::driver::Driver;
use slab::Slab;

use super::passdb::Passdb;
use crate::limits::budget::Budget;
use crate::placement::Placement;
use crate::spool_files::SpoolFiles;
use crate::thread::balance::Balance;
use crate::thread::closing::{ClosingBackends, ClosingContext, EndedConnection};
use crate::thread_link::ThreadLink;
use crate::timers::TimerQueue;

/// What the routed clients of one thread have in common.
pub(super) struct RoutedResources {
    /// The client and the upstream of each `Token::RoutedBackend`.
    pub links: Slab<(usize, UpstreamId)>,
    pub passdb: Passdb,
    pub files: SpoolFiles,
    pub balance: Arc<Balance>,
}

/// The thread's resources, lent to one routed client for one event.
pub(super) struct RoutedContext<'a> {
    pub io: &'a mut dyn Driver,
    pub placement: &'a mut Placement,
    pub budget: &'a mut Budget,
    pub closing: &'a mut ClosingBackends,
    pub timers: &'a mut TimerQueue,
    pub link: &'a ThreadLink,
    pub common: &'a mut RoutedResources,
    pub now: Mono,
}

impl RoutedContext<'_> {
    /// Closes a backend's connection in order, by [`ClosingBackends::close`].
    pub fn close_backend(&mut self, ended: EndedConnection) {
        let mut context = ClosingContext {
            io: self.io,
            placement: self.placement,
            timers: self.timers,
            unreachable: &self.link.proxy.unreachable,
            backend_kicks: &self.link.proxy.backend_kicks,
            now: self.now,
        };
        self.closing.close(ended, &mut context);
    }
}
