//! Clients that come back after they have lost their session.

use super::{Client, Sessions, State};
use crate::error::Error;
use crate::fleet::Shared;
use crate::outages::Outages;
use crate::tally::{Failure, Tally};
use crate::workload::nanos;

impl Client {
    /// Since when the session has waited for a byte. `None`: there is no session, or it is owed nothing.
    pub(super) fn waits_since(&self) -> Option<u64> {
        match self.state {
            State::Entered if self.dialogue.is_settled() => self.asked.map(|asked| asked.heard),
            State::Entered => Some(self.phase_began),
            _ => None,
        }
    }

    /// Since when the session has waited, if that is long enough to be an outage.
    fn stalled_since(&self, outages: &Outages, now: u64) -> Option<u64> {
        self.waits_since()
            .filter(|since| outages.is_slow(*since, now))
    }
}

impl Sessions {
    /// A watched session is lost. Its client connects again at once, but not within `--backoff` of its last login.
    pub(super) fn reconnect(&mut self, shared: &mut Shared<'_>, index: usize, now: u64) {
        let client = &self.clients[index];
        let is_wanted = shared
            .tally
            .outages
            .as_ref()
            .is_some_and(|outages| !outages.has_ended());
        if let Some(login) = client.login
            && is_wanted
            && self.watch.is_some()
        {
            // Not from the last byte, which may be the BYE that follows a stall.
            let unanswered = client.asked.map(|asked| asked.sent);
            let since = unanswered.or(client.waits_since()).unwrap_or(now);
            let due = now.max(client.phase_began + nanos(shared.plan.retry.first));
            shared.workload.reconnect(login.user, since, due);
        }
    }

    /// The watch is over: clients without service give up, so that the run can end.
    pub(super) fn give_up_recovery(
        &mut self,
        shared: &mut Shared<'_>,
        now: u64,
    ) -> Result<(), Error> {
        for index in 0..self.clients.len() {
            let Some(outages) = &shared.tally.outages else {
                return Ok(());
            };
            let client = &self.clients[index];
            if client.is_logging_in() || client.stalled_since(outages, now).is_some() {
                self.failed(shared, index, Failure::TimedOut, None)?;
            }
        }
        while let Some(login) = shared.workload.left_over(false, now) {
            shared.tally.lost(&login, None, now);
        }
        Ok(())
    }

    /// Ends the measurement. In a run that is cut short, sessions may still be stalled.
    pub(super) fn end_outages(&self, tally: &mut Tally, now: u64) {
        let Some(outages) = &mut tally.outages else {
            return;
        };
        for client in &self.clients {
            if let (Some(login), Some(since)) = (client.login, client.stalled_since(outages, now)) {
                outages.never_back(login.user, since);
            }
        }
        outages.end(now);
    }
}
