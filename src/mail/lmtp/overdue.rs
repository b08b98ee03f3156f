//! Backends that have a whole message, and have not answered in time. The client has had its 451.
//!
//! They may still write to the mailboxes. So their recipients' places stay held, and their connections stay open and
//! count for `lmtp_backend_max_connections`. They outlive their transaction and their client.

use std::collections::BTreeMap;
use std::time::Duration;

use super::backend::Backend;
use super::verdict::{Failure, Verdict, Verdicts};
use crate::routed::{Action, Context, Event, HoldId, Outcome, Peer};

/// One client's backend connections whose answers are overdue.
#[derive(Debug, Default)]
pub(super) struct Overdue {
    pub backends: Vec<Backend>,
    /// The name of each recipient in the logs.
    pub ids: BTreeMap<HoldId, String>,
}

impl Overdue {
    pub fn deadline(&self) -> Option<Duration> {
        self.backends.iter().filter_map(|it| it.deadline).min()
    }

    /// Takes any event, and releases the recipients for whom a backend is done.
    pub fn handle(&mut self, event: &Event<'_>, context: &mut Context) {
        let mut verdicts = Verdicts::new();
        for backend in &mut self.backends {
            match event {
                Event::Received(Peer::Upstream(id), bytes) if *id == backend.id => {
                    backend.receive(bytes, &mut verdicts, context);
                }
                Event::Finished(Peer::Upstream(id)) if *id == backend.id => {
                    backend.fail(Failure::Closed, &mut verdicts, context);
                }
                Event::Failed(id, failure) if *id == backend.id => {
                    backend.fail(failure.clone().into(), &mut verdicts, context);
                }
                Event::Stop => backend.fail(Failure::Stopped, &mut verdicts, context),
                Event::Tick => backend.tick(&mut verdicts, context),
                _ => {}
            }
        }
        self.backends.retain(Backend::has_message);
        for (hold, verdict) in verdicts {
            let end = match verdict {
                Verdict::Answered(answer) => answer.shown(),
                Verdict::Failed(failure, _) => failure.to_string(),
                Verdict::Accepted | Verdict::Overdue(_) => continue,
            };
            let id = self.ids.remove(&hold).unwrap_or_default();
            let words = format!(
                "Message may be saved, and may come twice: timed out, then {end} (id={id})"
            );
            context.act(Action::Release(hold, Outcome::InDoubt, words));
        }
    }
}
