//! What a routed client needs of its thread.

use std::sync::Arc;

use homing_mail::routed::UpstreamId;
use slab::Slab;

use super::passdb::Passdb;
use crate::spool_files::SpoolFiles;
use crate::thread::balance::Balance;
use crate::thread::context::SessionContext;

/// What the routed clients of one thread have in common.
pub(super) struct RoutedResources {
    /// The client and the upstream of each `Token::RoutedBackend`.
    pub links: Slab<(usize, UpstreamId)>,
    pub passdb: Passdb,
    pub files: SpoolFiles,
    pub balance: Arc<Balance>,
}

/// The thread's resources, lent to one routed client for one event.
pub(super) type RoutedContext<'a> = SessionContext<'a, &'a mut RoutedResources>;
