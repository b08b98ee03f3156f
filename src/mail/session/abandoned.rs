//! Clients that go before their login has ended.

use std::time::Duration;

use super::{Event, Login, Session, Stage};
use crate::log::Ended;

/// A client that goes sooner has changed its mind. One that goes later was not served.
const LONG_WAIT: Duration = Duration::from_secs(3);

impl Session {
    /// The client has closed its sending side, or both: TCP does not say which. A script closes right behind its
    /// commands, and still gets their answers. A client that has waited long, or waits for a penalty, counts as gone.
    pub fn client_finished(&mut self, now: Duration) {
        if std::mem::replace(&mut self.is_half_closed, true) {
            return;
        }
        let since = self.login.as_ref().map(Login::waits_since);
        let waited = since.and_then(|since| now.checked_sub(since));
        let is_held = matches!(self.stage, Stage::Held(true));
        match waited.is_some_and(|waited| waited < LONG_WAIT) && !is_held {
            true => self.read(now),
            false => self.client_lost(now),
        }
    }

    /// The client has gone. A password that is being checked is checked to the end: somebody who guesses would not wait
    /// for the answer, and nobody would learn of it.
    pub fn client_lost(&mut self, now: Duration) {
        if matches!(self.stage, Stage::Over) || self.is_abandoned {
            return;
        }
        let waits = !matches!(
            self.stage,
            Stage::Reading
                | Stage::Checking
                | Stage::Challenged(_)
                | Stage::Answering(_)
                | Stage::Held(_)
                | Stage::Judging(_)
                | Stage::Refusing(..)
        );
        let since = self
            .login
            .as_ref()
            .filter(|_| waits)
            .map(Login::waits_since);
        let after = since.map_or(Duration::ZERO, |since| now.saturating_sub(since));
        if after >= LONG_WAIT {
            self.events.push(Event::GivenUp {
                backend: self.backend(),
                after,
                is_provokable: self.is_wait_provokable(),
            });
        }
        self.note_decided();
        self.is_abandoned = true;
        if !matches!(
            self.stage,
            Stage::Checking | Stage::LoggingIn | Stage::Judging(_)
        ) {
            self.leave(now);
        }
    }

    /// Ends a session whose client has gone. Returns whether it has.
    pub(super) fn leave(&mut self, now: Duration) -> bool {
        if self.is_abandoned {
            self.hang_up();
            self.end(Ended::Gone, now);
        }
        self.is_abandoned
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{WELCOME, at, logging_in, said, session};
    use super::super::{Action, Claim};
    use super::*;
    use crate::Secret;

    fn last_action(session: &mut Session) -> Option<Action> {
        std::iter::from_fn(|| session.next_action()).last()
    }

    #[test]
    fn a_script_that_closes_its_sending_side_is_logged_in() {
        let mut session = logging_in();
        session.client_finished(at(1));
        // The end of TCP behind that of TLS.
        session.client_finished(at(8));
        session.from_backend(WELCOME, at(9));
        session.claimed(Claim::Granted, at(9));
        assert!(said(&mut session).starts_with("a OK "));
        let behind = Secret::new(b"b NOOP\r\n".to_vec());
        assert_eq!(last_action(&mut session), Some(Action::Relay(behind)));
    }

    #[test]
    fn such_a_script_waits_for_a_refusal_as_long_as_others() {
        let mut session = logging_in();
        session.client_finished(at(1));
        session.from_backend(b"L NO [AUTHENTICATIONFAILED] No\r\n", at(1));
        session.delayed(at(4), at(1));
        session.tick(at(4));
        assert_eq!(said(&mut session), "");
        session.tick(at(5));
        assert_eq!(
            said(&mut session),
            "a NO [AUTHENTICATIONFAILED] Authentication failed.\r\nb OK NOOP completed.\r\n"
        );
        assert_eq!(last_action(&mut session), Some(Action::Close));
    }

    #[test]
    fn other_readers_that_close_have_gone() {
        let mut silent = session();
        silent.client_finished(at(1));
        let mut held = session();
        held.from_client(b"a LOGIN ann guess\r\n", at(1));
        held.hold(true, at(1));
        held.client_finished(at(1));
        let mut impatient = logging_in();
        impatient.client_finished(at(9));
        impatient.from_backend(WELCOME, at(10));
        for mut session in [silent, held, impatient] {
            assert_eq!(last_action(&mut session), Some(Action::Close));
            assert_eq!(said(&mut session), "");
        }
    }
}
