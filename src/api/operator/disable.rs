//! Backends leave the service, and their users move at once.

use std::collections::BTreeSet;
use std::ops::Bound::Excluded;

use serde::{Deserialize, Serialize};

use super::backends::{Done, take_down, warnings};
use super::flush::{Flush, FlushOptions, FlushUsers, flush_range};
use super::{Conversation, Operation};
use crate::Response;
use homing_wire::identity::BackendId;

/// Takes backends down, and then flushes them. All go down first, so that no user moves from one to another. A range
/// gets one flush, so that no user waits for the turn of its backend, and all move even if the operator hangs up.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DisableBackends {
    /// One backend, one for each address of a host, or those of a range.
    pub backends: Vec<BackendId>,
    /// Makes a remark for each backend that has gone down.
    pub verbose: bool,
    /// The daemon knows the flush of a range. Dovecot's director would flush only the first backend.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub flushes_ranges: bool,
}

impl Operation for DisableBackends {
    /// The flush of each backend. If any has not gone down, nobody moves, and the error has the reply for each.
    /// Only the first flush is sure to have [`Flush::before`], and only the last one [`Flush::after`].
    type Reply = Result<Vec<Flush>, Vec<Done>>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let replies = take_down(proxy, &self.backends).await?;
        if replies.iter().any(|done| done.ended.reply != Response::OK) {
            return Ok(Err(replies));
        }
        // The reply would be too late for these: a flush may take hours.
        warnings(&replies).for_each(|warning| proxy.remark(&warning));
        for done in replies.iter().filter(|_| self.verbose) {
            proxy.remark(&format!("{}: down", done.address));
        }
        let listed = proxy.hosts().await?;
        let ids = BTreeSet::from_iter(listed.iter().map(|row| row.id));
        let are_neighbours = |first: &BackendId, next: &BackendId| {
            let between = (Excluded(*first), Excluded(*next));
            self.flushes_ranges && first < next && ids.range(between).next().is_none()
        };
        let mut flushes = Vec::new();
        for range in Vec::from_iter(self.backends.chunk_by(are_neighbours)) {
            let &[backend] = range else {
                flushes.extend(flush_range(proxy, range, &listed).await?);
                continue;
            };
            let flush = FlushUsers {
                backend: Some(backend),
                options: FlushOptions::default(),
                counts: true,
                rate: None,
            };
            flushes.push(flush.run(proxy).await?);
        }
        Ok(Ok(flushes))
    }
}
