//! Backends leave the service, and their users move at once.

use serde::{Deserialize, Serialize};

use super::backends::{BackendChange, ChangeBackend, Done, warnings};
use super::flush::{Flush, FlushOptions, FlushUsers};
use super::{Conversation, Operation};
use crate::Response;
use homing_wire::identity::BackendId;

/// Takes backends down, and then flushes them. All go down first, so that no user moves from one to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DisableBackends {
    /// One backend, or one for each address of a host.
    pub backends: Vec<BackendId>,
    /// Makes a remark for each backend that has gone down.
    pub verbose: bool,
}

impl Operation for DisableBackends {
    /// The flush of each backend. If any has not gone down, nobody moves, and the error has the reply for each.
    type Reply = Result<Vec<Flush>, Vec<Done>>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let mut replies = Vec::new();
        for &backend in &self.backends {
            let change = BackendChange::Down;
            replies.push(ChangeBackend { backend, change }.run(proxy).await?);
        }
        if replies.iter().any(|done| done.ended.reply != Response::OK) {
            return Ok(Err(replies));
        }
        // The reply would be too late for these: a flush may take hours.
        warnings(&replies).for_each(|warning| proxy.remark(&warning));
        for done in replies.iter().filter(|_| self.verbose) {
            proxy.remark(&format!("{}: down", done.address));
        }
        let mut flushes = Vec::new();
        for &backend in &self.backends {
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
