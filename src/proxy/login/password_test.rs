//! A login's part in the test of whether its backend checks passwords. See [`crate::backend::password_tests`].

use std::time::Duration;

use homing_mail::log::BackendFailureKind;
use homing_mail::wrong_password::RepeatedLogin;

use super::state::{Login, Undecided};
use crate::backend::password_tests::PasswordTest;
use crate::backend::password_tests::records::{Account, TestedServer};
use crate::thread::context::SessionContext;

/// A backend without a check accepts a wrong password as fast as it has accepted the login, and a sound one delays its
/// rejection. So a login waits for twice its own time, and for this long: the claims go round the ring first.
const LEAST_PATIENCE: Duration = Duration::from_millis(750);
/// The longest wait. It is too short to count as a slow login.
const MOST_PATIENCE: Duration = Duration::from_secs(3);

const ACCEPTS_WRONG_PASSWORD: &str = "the backend gets no client, since it has accepted a wrong password. See \
    docs/guides/password-test.md";

impl Login {
    /// The login's backend, if that alone checks the password. `homing check --login` makes a test of its own, which
    /// must see what the backend does.
    fn tested_server(&self) -> Option<TestedServer> {
        let service = &self.client.service;
        if service.policy.is_checked || self.is_test {
            return None;
        }
        let address = self.session.backend()?;
        Some(match service.pool {
            Some(_) => TestedServer::Own(address),
            None => TestedServer::Backend(address.id()),
        })
    }

    /// Fails the login if its backend has accepted a wrong password, and returns whether it has.
    #[inline]
    pub(super) fn avoids_open_backend(&mut self, context: &mut SessionContext<'_>) -> bool {
        let server = self.tested_server();
        let is_open =
            server.is_some_and(|server| context.placement.checks_passwords(server) == Some(false));
        if is_open {
            self.leave_open_backend(context);
        }
        is_open
    }

    /// Whether a login that its backend has accepted may go on. If not, it has failed, or waits as an undecided claim.
    #[inline]
    pub(super) fn passes_password_test(&mut self, context: &mut SessionContext<'_>) -> bool {
        let Some(server) = self.tested_server() else {
            return true;
        };
        match context.placement.checks_passwords(server) {
            Some(true) => return true,
            Some(false) => self.leave_open_backend(context),
            None if self.awaits_test(server, context) => self.undecided = Some(Undecided::Claim),
            None => return true,
        }
        false
    }

    #[cold]
    fn awaits_test(&self, server: TestedServer, context: &mut SessionContext<'_>) -> bool {
        let session = &self.session;
        let protocol = self.client.service.policy.protocol;
        let Some(login) = session.credentials().and_then(|credentials| {
            RepeatedLogin::of(protocol, credentials, session.origin(), session.names())
        }) else {
            return false;
        };
        let test = PasswordTest {
            server,
            account: Account::of(session.mailbox()),
            login,
        };
        let took = self.time_at_backend(MOST_PATIENCE, context.now);
        let patience = MOST_PATIENCE.min(LEAST_PATIENCE + 2 * took);
        let (tests, snapshot) = (
            &context.link.proxy.password_tests,
            context.placement.snapshot(),
        );
        tests.offer(test, patience, &snapshot.records, context.now)
    }

    #[cold]
    fn leave_open_backend(&mut self, context: &mut SessionContext<'_>) {
        let why = ACCEPTS_WRONG_PASSWORD;
        // A listener's own backends stand in for each other.
        if self.client.service.pool.is_some() {
            self.backend_lost(why.to_owned(), BackendFailureKind::Connection, context);
        } else {
            (self.session).fail(why, BackendFailureKind::Other, context.time());
        }
    }
}
