//! Logins that come by way of another proxy.

use std::sync::Arc;
use std::time::Duration;

use super::{Action, BackendFailureKind, Event, Session, Stage};
use crate::Refusal;
use crate::dialogue::client::ClientRequest;

impl Session {
    /// What the client wants next. A proxy may have named its client before that.
    pub(super) fn next_wish(&mut self) -> Option<ClientRequest> {
        let wish = self.front.next_wish();
        if let Some(forwarded) = self.front.forwarded() {
            forwarded.apply(Arc::make_mut(&mut self.origin));
        }
        if let Some(user) = self.front.take_exposed_user() {
            self.events.push(Event::TlsRequired { user });
        }
        if let Some(ttl) = self.front.ttl() {
            let origin = Arc::make_mut(&mut self.origin);
            origin.ttl = origin.ttl.min(ttl.saturating_sub(1));
        }
        wish
    }

    /// Asks for the user's place, unless no further proxy may follow.
    pub(super) fn place(&mut self, now: Duration) {
        if self.leave(now) {
            return;
        }
        let Some(login) = &self.login else {
            return;
        };
        if self.origin.ttl > 0 {
            self.stage = Stage::Placing;
            self.actions
                .push_back(Action::Place(login.mailbox.to_vec()));
            return;
        }
        self.events.push(Event::Failed {
            backend: None,
            trouble: BackendFailureKind::Other,
            why: "TTL reached zero - proxies appear to be looping?".to_owned(),
            // Any client may lower its TTL.
            is_provokable: true,
        });
        // Not at once: one login after the other may wait in what was read.
        self.stage = Stage::Refusing(now, Refusal::Broken);
    }
}
