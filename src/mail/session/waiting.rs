//! A login waits for a backend that is absent, as during its restart (`mail_backend_wait`).
//!
//! A backend counts as absent only before its greeting. It has seen nothing of the login then, so no password is tried
//! twice by waiting, and no client can cause a wait by what it sends. Later failures get [`Policy::reconnects`] tries.
//!
//! [`Policy::reconnects`]: super::Policy::reconnects

use std::time::Duration;

use super::{BackendFailureKind, Event, Login, RETRY_AFTER, Session, Stage};
use crate::Refusal;

/// The reason for a login that has only seen others fail.
const NOT_TRIED: &str = "connection failed: the backend accepts no connections";

/// The wait of one login.
#[derive(Debug)]
pub(super) struct Wait {
    /// When the login was ready for its backend.
    since: Duration,
    /// Connections that have found the backend absent.
    tries: u8,
    /// What the last of them has met.
    why: String,
    /// The login makes no connection of its own until the driver lets it.
    is_parked: bool,
}

impl Login {
    /// How many tries have failed, for whatever reason.
    pub(super) fn failed_tries(&self) -> u8 {
        let waited = self.wait.as_ref().map_or(0, |wait| wait.tries);
        self.reconnects.saturating_add(waited)
    }

    /// When the client began to wait for its answer. `since` restarts with each try of a wait.
    pub(super) fn waits_since(&self) -> Duration {
        self.wait.as_ref().map_or(self.since, |wait| wait.since)
    }

    /// Unparks the login. Returns whether it was parked.
    pub(super) fn unpark(&mut self) -> bool {
        let wait = self.wait.as_mut();
        wait.is_some_and(|wait| std::mem::take(&mut wait.is_parked))
    }

    fn begin_wait(&mut self) -> &mut Wait {
        self.wait.get_or_insert_with(|| {
            Box::new(Wait {
                since: self.since,
                tries: 0,
                why: NOT_TRIED.to_owned(),
                is_parked: false,
            })
        })
    }
}

impl Session {
    /// Whether the backend is being connected, or has not greeted yet.
    pub fn awaits_greeting(&self) -> bool {
        let is_silent = self
            .back
            .as_ref()
            .is_some_and(|back| back.awaits_greeting());
        self.is_connecting() || matches!(self.stage, Stage::LoggingIn) && is_silent
    }

    /// The backend has refused, reset or ignored the connection while [`Session::awaits_greeting`].
    pub fn backend_absent(&mut self, why: String, now: Duration) {
        if self.awaits_greeting() {
            self.back = None;
            self.wait_for_backend(why, BackendFailureKind::Connection, now);
        }
    }

    /// Whether a greeting has said since the last call that the backend takes no clients now.
    pub fn take_turned_away(&mut self) -> bool {
        std::mem::take(&mut self.is_turned_away)
    }

    /// Says whether the next backend has been absent for longer than a restart may take. A login that finds it absent
    /// then fails at once, which frees a webmail's worker. One that already waits keeps its time.
    pub fn set_backend_stopped(&mut self, is_stopped: bool) {
        self.is_backend_stopped = is_stopped;
    }

    /// Other logins have found the backend absent, so this one does not connect. It fails when its wait is over, unless
    /// [`Session::unpark`] comes first.
    pub fn park(&mut self, now: Duration) {
        if self.is_connecting() && self.is_wait_pointless() {
            self.hang_up();
            self.fail_without_wait(NOT_TRIED, BackendFailureKind::Connection, now);
        } else if let (Stage::Connecting, Some(login)) = (&self.stage, &mut self.login) {
            login.begin_wait().is_parked = true;
        }
    }

    /// A parked login goes on, with the whole time for its next try.
    pub fn unpark(&mut self, now: Duration) {
        if let Some(login) = &mut self.login
            && login.unpark()
        {
            login.since = now;
        }
    }

    /// Whether the session is between [`Session::park`] and [`Session::unpark`].
    pub fn is_parked(&self) -> bool {
        self.is_connecting() && self.wait().is_some_and(|wait| wait.is_parked)
    }

    /// Since when the login has waited for an absent backend. `None`: it does not, or a try is under way.
    pub fn absence_since(&self) -> Option<Duration> {
        let is_idle = self.is_parked() || matches!(self.stage, Stage::Pausing(_));
        self.wait().filter(|_| is_idle).map(|wait| wait.since)
    }

    /// The backend is absent: another try follows after a pause, unless the wait is over by then.
    pub(super) fn wait_for_backend(
        &mut self,
        why: String,
        kind: BackendFailureKind,
        now: Duration,
    ) {
        if self.policy.backend_wait.is_zero() {
            return self.retry(why, kind, now);
        }
        if self.leave(now) {
            return;
        }
        if self.is_wait_pointless() {
            return self.fail_without_wait(&why, kind, now);
        }
        let limit = self.wait_limit();
        let Some(login) = &mut self.login else {
            return;
        };
        let wait = login.begin_wait();
        wait.why.clone_from(&why);
        if now + RETRY_AFTER >= wait.since + limit {
            return self.end_wait(kind, now);
        }
        wait.tries = wait.tries.saturating_add(1);
        login.since = now;
        self.events.push(Event::Again {
            backend: login.place.map(|place| place.address),
            trouble: kind,
            why,
            attempt: login.failed_tries(),
        });
        self.stage = Stage::Pausing(now + RETRY_AFTER);
    }

    /// When a parked login fails.
    pub(super) fn parked_until(&self) -> Option<Duration> {
        let wait = self.wait().filter(|_| self.is_parked())?;
        Some(wait.since + self.wait_limit())
    }

    /// The backend has not returned in time.
    pub(super) fn end_wait(&mut self, kind: BackendFailureKind, now: Duration) {
        let Some(wait) = self.wait() else {
            return;
        };
        let seconds = now.saturating_sub(wait.since).as_secs();
        let why = format!("{} - waited {seconds} s (mail_backend_wait)", wait.why);
        self.give_up(why, kind, Refusal::Temporary(None), now);
    }

    fn is_wait_pointless(&self) -> bool {
        self.is_backend_stopped && self.wait().is_none()
    }

    fn fail_without_wait(&mut self, why: &str, kind: BackendFailureKind, now: Duration) {
        let seconds = self.policy.backend_wait.as_secs();
        let why = format!(
            "{why} - not waiting: it has been down for over {seconds} s (mail_backend_wait)"
        );
        self.give_up(why, kind, Refusal::Temporary(None), now);
    }

    fn wait(&self) -> Option<&Wait> {
        self.login.as_ref()?.wait.as_deref()
    }

    /// Never less than the usual tries take, nor more than the auth service allows. A client that has closed its sending
    /// side may be gone, and gets no more than those tries.
    fn wait_limit(&self) -> Duration {
        let usual = RETRY_AFTER * (u32::from(self.policy.reconnects) + 1);
        let limit = match self.is_half_closed {
            true => usual,
            false => self.policy.backend_wait.max(usual),
        };
        let given = self.grant().and_then(|grant| grant.timeout);
        given.map_or(limit, |timeout| timeout.min(limit))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::tests::{WELCOME, at, place, said, session_by};
    use super::super::{Action, Claim};
    use super::*;
    use crate::Protocol;

    /// A login at second 1 that may wait for a minute.
    fn connecting(protocol: Protocol) -> Session {
        let mut session = session_by(protocol);
        Arc::make_mut(&mut session.policy).backend_wait = at(60);
        let login = match protocol {
            Protocol::Imap => "a LOGIN ann secret\r\n",
            Protocol::Pop3 => "AUTH PLAIN AGFubgB4\r\n",
            Protocol::Submission => "EHLO pc\r\nAUTH PLAIN AGFubgB4\r\n",
            _ => "AUTHENTICATE \"PLAIN\" \"AGFubgB4\"\r\n",
        };
        session.from_client(login.as_bytes(), at(1));
        session.placed(Some(place(1)), at(1));
        said(&mut session);
        session
    }

    /// The second in which the client is answered, if each try ends so.
    fn answered_at(mut session: Session, fail: impl Fn(&mut Session, Duration)) -> u64 {
        let is_answered = |second: &u64| {
            session.tick(at(*second));
            session.placed(Some(place(1)), at(*second));
            fail(&mut session, at(*second));
            !said(&mut session).is_empty()
        };
        (1..100).find(is_answered).expect("an answer")
    }

    fn refuse(session: &mut Session, now: Duration) {
        session.backend_absent("refused".to_owned(), now);
    }

    #[test]
    fn only_a_backend_that_has_not_greeted_is_waited_for() {
        assert_eq!(answered_at(connecting(Protocol::Imap), refuse), 60);
        for (protocol, words, second) in [
            (Protocol::Imap, "* BYE Server shutting down.\r\n", 60),
            (Protocol::Pop3, "-ERR [SYS/TEMP] Shutting down\r\n", 60),
            (Protocol::Submission, "421 4.3.2 Shutting down\r\n", 60),
            (Protocol::ManageSieve, "BYE \"Shutting down\"\r\n", 60),
            (Protocol::Submission, "554 No service here\r\n", 4),
            (Protocol::Imap, "+OK POP3 ready\r\n", 4),
            (
                Protocol::Imap,
                "* OK [CAPABILITY IMAP4rev1] x\r\nL NO [UNAVAILABLE] x\r\n",
                4,
            ),
        ] {
            let greet = |session: &mut Session, now| {
                session.connected();
                session.from_backend(words.as_bytes(), now);
            };
            assert_eq!(answered_at(connecting(protocol), greet), second, "{words}");
        }
    }

    #[test]
    fn without_the_setting_or_a_client_there_are_the_usual_tries() {
        let mut unset = connecting(Protocol::Imap);
        Arc::make_mut(&mut unset.policy).backend_wait = Duration::ZERO;
        assert_eq!(answered_at(unset, refuse), 4);
        let mut script = connecting(Protocol::Imap);
        script.client_finished(at(1));
        assert_eq!(answered_at(script, refuse), 4);
    }

    #[test]
    fn a_parked_login_fails_in_time_or_gets_a_whole_try() {
        let mut session = connecting(Protocol::Imap);
        session.park(at(1));
        assert_eq!(answered_at(session, |_, _| {}), 61);

        let mut session = connecting(Protocol::Imap);
        session.park(at(1));
        session.unpark(at(60));
        session.connected();
        session.tick(at(89));
        session.from_backend(b"* OK [CAPABILITY IMAP4rev1] ready\r\n", at(89));
        session.from_backend(WELCOME, at(89));
        session.claimed(Claim::Granted, at(89));
        assert!(said(&mut session).starts_with("a OK"));
    }

    #[test]
    fn at_a_stopped_backend_new_logins_fail_at_once_and_waiting_ones_keep_their_time() {
        let park: fn(&mut Session, Duration) = Session::park;
        for meet_absence in [refuse, park] {
            let mut new = connecting(Protocol::Imap);
            new.set_backend_stopped(true);
            assert_eq!(answered_at(new, meet_absence), 1);

            let mut waiting = connecting(Protocol::Imap);
            meet_absence(&mut waiting, at(1));
            waiting.set_backend_stopped(true);
            assert!(answered_at(waiting, meet_absence) >= 60);
        }
    }

    #[test]
    fn a_client_that_closes_during_the_wait_has_gone() {
        let mut session = connecting(Protocol::Imap);
        refuse(&mut session, at(9));
        session.client_finished(at(9));
        let last = std::iter::from_fn(|| session.next_action()).last();
        assert_eq!(last, Some(Action::Close));
    }
}
