//! What a routed client needs of its thread.

use std::sync::Arc;

use homing_mail::routed::UpstreamId;
use slab::Slab;

use super::link_cache::LinkCache;
use super::passdb::Passdb;
use crate::spool_files::SpoolFiles;
use crate::thread::balance::Balance;
use crate::thread::context::SessionContext;

/// Who gets the events of a connection to a backend.
#[derive(Clone, Copy)]
pub(super) enum LinkOwner {
    /// The client with this key, whose dialogue knows the connection by this number.
    Client(usize, UpstreamId),
    Cache,
}

/// What the routed clients of one thread have in common.
pub(super) struct RoutedResources {
    /// The owner of each `Token::RoutedBackend`.
    pub links: Slab<LinkOwner>,
    /// LMTP clients that have no connection to a backend. Each may open one at any time.
    pub reserved_links: usize,
    pub cache: LinkCache,
    pub passdb: Passdb,
    pub files: SpoolFiles,
    pub balance: Arc<Balance>,
}

/// The thread's resources, lent to one routed client for one event.
pub(super) type RoutedContext<'a> = SessionContext<'a, &'a mut RoutedResources>;
