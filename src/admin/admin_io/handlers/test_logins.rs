//! The connections of `homing check --login`.

use super::Handlers;
use homing_api::outcome::Outcome;
use homing_api::requests::{ApiError, Handle, Handled};
use homing_api::test_login::{ExpectTestLogin, FindTestSession, TestLogin, TestSession};
use homing_os::clock;
use homing_proxy::TestLoginError;

impl Handle<ExpectTestLogin> for Handlers<'_> {
    fn handle(&self, request: ExpectTestLogin) -> Handled<TestLogin> {
        let mail = &self.daemon.mail;
        match (mail.test_logins).expect(request.source, &mail.banned, clock::mono()) {
            Ok(client) => Ok(Outcome::Reply(TestLogin { client })),
            Err(error @ TestLoginError::TooMany) => Err(ApiError::TryAgain(error.to_string())),
            Err(error @ TestLoginError::Banned(_)) => Err(ApiError::Refused(error.to_string())),
        }
    }
}

impl Handle<FindTestSession> for Handlers<'_> {
    fn handle(&self, request: FindTestSession) -> Handled<TestSession> {
        let newest = self.daemon.mail.registry.sessions.newest_of(request.client);
        let session = newest.map(|live| live.row());
        Ok(Outcome::Reply(TestSession { session }))
    }
}
