//! What a client's certificate, or its lack, means for a login.

use std::sync::Arc;
use std::time::Duration;

use homing_wire::tls::{ClientCertificate, ClientIdentity};

use super::{Cause, Event, Session, Stage};
use crate::denial;

impl Session {
    /// The client has shown a valid certificate. Call it before [`Session::client_secured`].
    pub fn client_certified(&mut self, identity: ClientIdentity) {
        Arc::make_mut(&mut self.origin).certificate = ClientCertificate::Verified(identity.into());
    }

    pub(super) fn owes_certificate(&self) -> bool {
        self.origin.certificate == ClientCertificate::Owed
    }

    pub(super) fn refuse_without_certificate(&mut self, now: Duration) {
        self.events.push(Event::Refused {
            backend: None,
            cause: Cause::Other,
            words: "the listener requires a client certificate, and this connection has no TLS with Homing".to_owned(),
        });
        // Not at once: one login after the other may wait in what was read.
        self.stage = Stage::Refusing(now, denial::without_certificate(self.policy.protocol));
    }
}
