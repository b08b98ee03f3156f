//! What backends say during a login, and what their clients answer.

use std::time::Duration;

use super::{
    Action, BackendFailureKind, BackendManner, Cause, Destination, Event, MAX_DETOURS, Session,
    Stage,
};
use crate::back::BackendLogin;
use crate::dialogue::backend::{Outcome, StartTls};
use crate::sasl::decode;
use crate::scanner::Scanner;
use crate::text::shown;
use crate::{Refusal, denial};

/// Questions of a backend in one login. SCRAM has two or three.
const MAX_CHALLENGES: u8 = 8;

impl Session {
    /// Says how the backend is spoken to that is connected next.
    pub fn set_manner(&mut self, manner: BackendManner) {
        self.manner = manner;
    }

    /// Whether the last backend that was connected has got a PROXY header with the client's address.
    pub fn speaks_as_client(&self) -> bool {
        self.manner.speaks_as_client
    }

    /// The connection to the backend is there, with TLS if it begins with the first byte.
    pub fn connected(&mut self) {
        let (Stage::Connecting, Some(login)) = (&self.stage, &self.login) else {
            return;
        };
        let starttls = login.place.map_or(StartTls::Never, |place| place.starttls);
        let credentials = match &login.grant {
            Some(grant) => &grant.credentials,
            None => &login.credentials,
        };
        let mut back = BackendLogin::new(
            self.policy.protocol,
            credentials.clone(),
            self.origin.clone(),
            starttls,
        );
        let (mut quirks, forward) = match &login.grant {
            Some(grant) => (grant.quirks, &grant.forward),
            // Nobody here knows more than the proxy in front.
            None => (Default::default(), &self.origin.forward),
        };
        let context = back.context();
        let skips_auth = self.policy.skips_smtp_auth && !self.manner.needs_smtp_auth;
        quirks.needs_no_login |= skips_auth && login.is_proven;
        context.is_auth_kept = skips_auth && !quirks.needs_no_login;
        if self.manner.speaks_as_client {
            context.backend.speak_as_client();
        }
        let names = &self.policy.names;
        let separator = names
            .master_separator
            .filter(|_| !names.is_separator_assumed);
        quirks.master_separator = separator.and_then(|it| u8::try_from(it).ok());
        self.back = Some(back.with(quirks, forward));
        self.stage = Stage::LoggingIn;
    }

    /// TLS with the backend has begun, with its first byte or after [`Action::BackendTls`].
    pub fn backend_secured(&mut self) {
        match &mut self.back {
            Some(back) => back.secured(),
            None => self.connected(),
        }
    }

    /// The backend has sent something.
    pub fn from_backend(&mut self, bytes: &[u8], now: Duration) {
        let Some(back) = &mut self.back else {
            return;
        };
        back.receive(bytes);
        if !matches!(self.stage, Stage::Answering(_)) {
            return self.heed_backend(now);
        }
        // It is read when the client has answered.
        if back.is_flooding() {
            self.hang_up();
            let why = "it sent data while the client's response was due".to_owned();
            self.stage = Stage::Answering(Some(Box::new((why, BackendFailureKind::Other))));
        }
    }

    /// What must see all bytes of the relay, beginning with those of [`Action::Relay`].
    pub fn scanner(&self) -> Scanner {
        let mut scanner = self.front.scanner();
        // The client has sent no command yet that a verdict could be about.
        let _ = scanner.scan_backend(&self.behind_welcome);
        scanner
    }

    fn heed_backend(&mut self, now: Duration) {
        let (Some(back), Some(login)) = (&mut self.back, &mut self.login) else {
            return;
        };
        let outcome = back.next_outcome();
        // A backend may close the connection right behind an alert.
        if outcome.is_some() || login.alerts.len() != back.alerts().len() {
            back.alerts().clone_into(&mut login.alerts);
        }
        let Some(outcome) = outcome else {
            return;
        };
        let is_turned_away = back.is_turned_away();
        match outcome {
            Outcome::Failed { trouble, why, .. } if is_turned_away => {
                self.hang_up();
                self.is_turned_away = true;
                self.wait_for_backend(why, trouble, now);
            }
            Outcome::StartTls => self.actions.push_back(Action::BackendTls),
            Outcome::Challenge(text) => self.ask_client(&text, now),
            Outcome::Accepted(welcome, rest) => self.claim(welcome, rest, now),
            Outcome::Refused(refusal, words) => {
                self.hang_up();
                match refusal {
                    Refusal::Temporary(text) => {
                        let refusal = Refusal::Temporary(text);
                        self.retry_or(shown(&words), BackendFailureKind::Other, refusal, now);
                    }
                    refusal => self.refused(refusal, &words, now),
                }
            }
            Outcome::NoMethod(trouble, why) => {
                self.hang_up();
                self.give_up(why, trouble, Refusal::Temporary(None), now);
            }
            Outcome::Failed {
                trouble,
                why,
                again: true,
            } => {
                self.hang_up();
                self.retry(why, trouble, now);
            }
            Outcome::Failed {
                trouble,
                why,
                again: false,
            } => {
                self.hang_up();
                self.give_up(why, trouble, Refusal::Broken, now);
            }
        }
    }

    /// There is no connection to the backend, or not any more.
    pub fn backend_failed(&mut self, why: String, trouble: BackendFailureKind, now: Duration) {
        match &mut self.stage {
            Stage::Connecting | Stage::LoggingIn | Stage::Claiming(..) => {
                self.back = None;
                self.retry(why, trouble, now);
            }
            // The client has to answer the question first.
            Stage::Answering(lost @ None) => {
                self.back = None;
                *lost = Some(Box::new((why, trouble)));
            }
            _ => {}
        }
    }

    /// The backend is not the one that it should be, as its certificate shows. It would be the same with another try.
    pub fn backend_distrusted(&mut self, why: String, now: Duration) {
        if matches!(self.stage, Stage::Connecting | Stage::LoggingIn) {
            self.hang_up();
            self.give_up(
                why,
                BackendFailureKind::Certificate,
                Refusal::Temporary(None),
                now,
            );
        }
    }

    /// The user lives here by now. A login that still waits for another backend begins again, unless its client has had
    /// a part in it.
    pub fn relocate(&mut self, home: Destination) {
        let waits = matches!(self.stage, Stage::Connecting | Stage::LoggingIn);
        if !waits || self.is_abandoned || self.is_spent() || self.backend() == Some(home.address) {
            return;
        }
        let Some(login) = &mut self.login else {
            return;
        };
        if login.detours + 1 < MAX_DETOURS {
            login.detours += 1;
            self.events.push(Event::Again {
                backend: login.place.map(|place| place.address),
                trouble: BackendFailureKind::Placement,
                why: "no response yet, and the user has another backend by now".to_owned(),
                attempt: login.detours,
            });
            self.hang_up();
            self.dial(home);
        }
    }

    /// Leaves a connection that the backend has forgotten, for a new one. The login keeps its deadline. After its last
    /// try it goes on waiting.
    pub fn connect_again(&mut self) {
        if !self.awaits_greeting() || self.is_abandoned {
            return;
        }
        let tries = self.policy.reconnects;
        if let Some(login) = self.login.as_mut().filter(|login| login.reconnects < tries)
            && let Some(place) = login.place
        {
            login.reconnects += 1;
            self.events.push(Event::Again {
                backend: Some(place.address),
                trouble: BackendFailureKind::Connection,
                why: "no greeting, though later connections had one: the backend's listen queue has overflowed"
                    .to_owned(),
                attempt: login.failed_tries(),
            });
            self.hang_up();
            self.dial(place);
        }
    }

    /// Refuses a login whose authorization name a backend might ignore. No password was checked, so it is no guess.
    pub(super) fn refuse_master_login(&mut self, now: Duration) {
        self.events.push(Event::Refused {
            backend: None,
            cause: Cause::Other,
            words: "the authorization name differs from the user, and mail_master_logins is false"
                .to_owned(),
        });
        // Not at once: one login after the other may wait in what was read.
        self.stage = Stage::Refusing(now, denial::master_login(self.policy.protocol));
    }

    /// Whether the login cannot be repeated at a backend without its client.
    pub(super) fn is_spent(&self) -> bool {
        self.login
            .as_ref()
            .is_some_and(|login| login.challenges > 0)
    }

    fn ask_client(&mut self, text: &[u8], now: Duration) {
        // The client's next message would be the proof, and never comes.
        if self.leave(now) {
            return;
        }
        let Some(login) = &mut self.login else {
            return;
        };
        login.challenges += 1;
        if login.challenges > MAX_CHALLENGES {
            self.hang_up();
            let why = "it sent too many SASL challenges".to_owned();
            return self.give_up(
                why,
                BackendFailureKind::Other,
                Refusal::Temporary(None),
                now,
            );
        }
        // SCRAM's last word on a wrong proof. A client who has read it would go without having been refused.
        let error = decode(text).filter(|text| text.starts_with(b"e="));
        if let Some(error) = error {
            self.hang_up();
            return self.refused(Refusal::Credentials, &error, now);
        }
        self.front.challenge(login.credentials.mechanism, text);
        self.stage = Stage::Answering(None);
        self.read(now);
    }

    /// The client has answered the backend. `lost`: how that was lost meanwhile.
    pub(super) fn answer_backend(
        &mut self,
        message: &[u8],
        lost: Option<Box<(String, BackendFailureKind)>>,
        now: Duration,
    ) {
        self.stage = Stage::LoggingIn;
        if let Some(login) = &mut self.login {
            // A slow client takes nothing of the backend's time.
            login.since = now;
        }
        match (lost, &mut self.back) {
            (Some(lost), _) => self.retry(lost.0, lost.1, now),
            (None, Some(back)) => {
                back.answer(message);
                self.heed_backend(now);
            }
            (None, None) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::tests::{at, logging_in, place, said, session_by};
    use super::*;
    use crate::Protocol;
    use crate::check::{About, Request};
    use crate::dovecot::Client;

    /// With `mail_backend_smtp_auth = false` Dovecot's auth returns `fields` for the password `x`. What a backend
    /// with this line in its list is sent then.
    fn sender(fields: &str, offer: &str, needs_smtp_auth: bool) -> (String, Session) {
        let protocol = Protocol::Submission;
        let mut session = session_by(protocol);
        let policy = Arc::make_mut(&mut session.policy);
        (policy.is_checked, policy.skips_smtp_auth) = (true, true);
        session.from_client(b"EHLO pc\r\nAUTH PLAIN AGFubgB4\r\n", at(1));
        let Some(Action::Authenticate(Request::Begin(credentials, _))) = session.next_action()
        else {
            panic!("auth is not asked");
        };
        let (mut auth, origin) = (Client::new(1), session.shared_origin());
        auth.receive(b"MECH\tPLAIN\nDONE\n").unwrap();
        auth.begin(&About { protocol, origin }, &credentials);
        let answer = format!("OK 1 user=ann {fields}\n").replace(' ', "\t");
        auth.receive(answer.as_bytes()).unwrap();
        session.authenticated(auth.next_verdict().unwrap().1, "", at(1));
        session.placed(Some(place(1)), at(1));
        session.manner.needs_smtp_auth = needs_smtp_auth;
        session.connected();
        let list = format!("220 me\r\n250-{offer}\r\n250 XCLIENT ADDR LOGIN\r\n");
        session.from_backend(list.repeat(2).as_bytes(), at(1));
        let sent = session
            .backend_out()
            .map(|it| it.escape_ascii().to_string());
        (sent.unwrap_or_default(), session)
    }

    #[test]
    fn a_password_that_the_passdb_may_not_have_checked_goes_to_the_backend() {
        for (fields, is_named) in [
            ("proxy pass=x", false),
            ("proxy pass=other", false),
            ("director_proxy_maybe pass=x", false),
            ("proxy master=admin pass=x", false),
            ("proxy master=admin pass=other", true),
            ("proxy proxy_noauth", true),
        ] {
            let sent = sender(fields, "AUTH PLAIN", false).0;
            let seen = (sent.contains("LOGIN=ann"), sent.contains("AUTH PLAIN"));
            assert_eq!(seen, (is_named, !is_named), "{fields}: {sent}");
        }
        for fields in ["proxy pass=x", "proxy"] {
            let mut session = sender(fields, "DSN", false).1;
            assert!(said(&mut session).contains("\r\n454 "));
            let events = format!("{:?}", session.take_events());
            assert!(events.contains("return proxy_noauth"), "{events}");
        }
    }

    #[test]
    fn a_tag_that_needs_auth_gets_it_though_others_do_not() {
        let sent = sender("proxy master=admin pass=other", "AUTH PLAIN", true).0;
        assert!(
            sent.contains("AUTH PLAIN") && !sent.contains("LOGIN="),
            "{sent}"
        );
    }

    #[test]
    fn alerts_come_with_the_refusal_and_no_sooner() {
        let mut session = logging_in();
        let answer = b"* NO no such user\r\n* BYE [ALERT] Call us.\r\nL NO refused\r\n";
        session.from_backend(answer, at(1));
        session.delayed(at(4), at(1));
        assert_eq!(said(&mut session), "");
        session.tick(at(5));
        assert_eq!(
            said(&mut session),
            "* NO [ALERT] Call us.\r\na NO [AUTHENTICATIONFAILED] Authentication failed.\r\nb OK NOOP completed.\r\n"
        );
    }
}
