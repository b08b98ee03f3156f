//! The home of a login's user: its tag, or why the user does not get there.

use std::time::Duration;

use homing_wire::home::{HomeFailure, HomeFault};

use super::{Action, Event, Session, Stage};
use crate::Refusal;
use crate::penalty::Penalties;

impl Session {
    /// The tag that the auth service has named; empty: none.
    pub fn given_tag(&self) -> &[u8] {
        self.grant().map_or(b"", |grant| &grant.tag)
    }

    /// The group of backends to which the user belongs; empty: that without a name.
    pub fn tag(&self) -> &[u8] {
        let home = self.login.as_ref().and_then(|it| it.home.as_deref());
        home.unwrap_or_else(|| self.given_tag())
    }

    /// The user's home is this tag. Returns whether [`Session::tag`] was another one.
    pub fn set_home(&mut self, tag: &[u8]) -> bool {
        let is_new = self.tag() != tag;
        if let Some(login) = self.login.as_mut().filter(|_| is_new) {
            login.home = Some(tag.into());
        }
        is_new
    }

    /// The user does not get to its home, and no other try follows.
    ///
    /// A name without a home gets the answer of a wrong password, so that nobody learns who exists. It counts as a guess
    /// unless the password is known to be right. All else is a temporary failure.
    pub fn refuse_home(&mut self, failure: HomeFailure, now: Duration) {
        let Some(login) = self.login.as_ref().filter(|_| self.waits_for_backend()) else {
            return;
        };
        let is_proven = login.is_proven || matches!(self.stage, Stage::Claiming(..));
        let (has_no_home, since) = (failure.fault == HomeFault::NoHome, login.since);
        let is_guess = has_no_home && !is_proven;
        self.hang_up();
        self.events.push(Event::NotHome { failure, is_guess });
        if is_guess {
            self.failures += 1;
            self.stage = Stage::Judging(Refusal::Credentials);
            let client = self.origin.client.ip();
            self.actions.push_back(Action::Delay(client));
        } else if has_no_home {
            self.stage = Stage::Refusing(since + Penalties::least(), Refusal::Credentials);
            self.leave(now);
        } else {
            self.refuse(&Refusal::Temporary(None), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{WELCOME, at, logging_in, said, session};
    use super::*;

    const WRONG: &str = "a NO [AUTHENTICATIONFAILED] Authentication failed.\r\n";

    fn failure(fault: HomeFault) -> HomeFailure {
        let why = fault.text().to_owned();
        HomeFailure { fault, why }
    }

    /// Whether the session asks for a penalty, and whether fail2ban would match its line.
    fn counts_as_guess(session: &mut Session) -> (bool, bool) {
        let mut actions = std::iter::from_fn(|| session.next_action());
        let is_delayed = actions.any(|it| matches!(it, Action::Delay(_)));
        let event = session.take_events().pop().unwrap();
        let line = event.line(session.credentials(), session.origin());
        (is_delayed, line.contains("): Login failed: [AUTH] "))
    }

    fn placing() -> Session {
        let mut session = session();
        session.from_client(b"a LOGIN ann guess\r\n", at(1));
        said(&mut session);
        session
    }

    #[test]
    fn a_name_without_a_home_is_a_guess_unless_its_password_is_known_to_be_right() {
        let mut guessing = placing();
        guessing.refuse_home(failure(HomeFault::NoHome), at(1));
        assert_eq!(counts_as_guess(&mut guessing), (true, true));
        guessing.delayed(at(2), at(1));
        let mut checked = placing();
        checked.login.as_mut().unwrap().is_proven = true;
        let mut accepted = logging_in();
        accepted.from_backend(WELCOME, at(1));
        for session in [&mut checked, &mut accepted] {
            session.refuse_home(failure(HomeFault::NoHome), at(1));
            assert_eq!(counts_as_guess(session), (false, false));
        }
        for mut session in [guessing, checked, accepted] {
            session.tick(at(2));
            assert_eq!(said(&mut session), "");
            session.tick(at(3));
            assert!(said(&mut session).starts_with(WRONG));
        }
    }

    #[test]
    fn all_other_faults_fail_temporarily_at_once() {
        for &fault in &HomeFault::ALL[1..] {
            let mut session = placing();
            session.refuse_home(failure(fault), at(1));
            assert_eq!(counts_as_guess(&mut session), (false, false));
            assert!(said(&mut session).starts_with("a NO [UNAVAILABLE] "));
        }
    }
}
