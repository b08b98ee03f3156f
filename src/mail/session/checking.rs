//! The part of a login in which a service other than the backend checks the password.

use std::sync::Arc;
use std::time::Duration;

use super::{Action, BackendFailureKind, Cause, Event, Login, Session, Stage};
use crate::check::{
    AUTH_IS_KEPT, Denial, Grant, Mailbox, NO_PASSWORD, RefusalPolicy, Request, Route, Verdict,
};
use crate::name::MailboxName;
use crate::origin::Origin;
use crate::sasl::{Credentials, Proof};
use crate::text::{shown, without_password};
use crate::{Refusal, Secret};

/// The delay after an empty password: as long as Dovecot makes those wait whose password is wrong.
const EMPTY_PAUSE: Duration = Duration::from_secs(2);

/// The name of the account that the client has asked the service for. Empty: it is not known.
fn typed_name<'a>(client: &'a Credentials, grant: &'a Grant) -> &'a [u8] {
    match grant.mailbox {
        // Only the service can read the name in the messages of CRAM-MD5 and the like.
        _ if client.user.is_empty() => &grant.original_user,
        // An nginx auth server never sees PLAIN's authorisation name, so the client could put any name there.
        Mailbox::Typed(_) => &client.user,
        Mailbox::Known(_) => client.mailbox(),
    }
}

impl Session {
    /// What came of [`Action::Authenticate`]. `stamp`: where and when, for a client that reads of a failure.
    pub fn authenticated(&mut self, verdict: Verdict, stamp: &str, now: Duration) {
        match &mut self.stage {
            Stage::Checking => {}
            // The service is gone, or has lost its patience. A client that is asked something has to answer first.
            Stage::Challenged(decided @ None) => {
                *decided = Some(Box::new((verdict, stamp.to_owned())));
                return;
            }
            _ => return,
        }
        if self.is_abandoned {
            if let Verdict::Refused(denial) = verdict {
                self.note_denial(&denial);
            }
            self.leave(now);
            return;
        }
        match verdict {
            Verdict::Challenge(text) => self.challenge(&text, None, now),
            Verdict::Accepted(grant)
                if grant.credentials.lacks_password() && !grant.quirks.needs_no_login =>
            {
                let user = shown(&grant.user);
                let mut why = format!("Dovecot's auth has let {user} in, but {NO_PASSWORD}");
                if self.policy.skips_smtp_auth {
                    why = format!("{why}. {AUTH_IS_KEPT}");
                }
                self.authenticated(Verdict::Failed(why), stamp, now);
            }
            Verdict::Accepted(mut grant) => match grant.last.take() {
                Some(text) => self.challenge(&text, Some(Verdict::Accepted(grant)), now),
                None => self.granted(*grant, now),
            },
            Verdict::Refused(mut denial) => match denial.last.take() {
                Some(text) => self.challenge(&text, Some(Verdict::Refused(denial)), now),
                None => self.denied(*denial, now),
            },
            Verdict::Later(wait) => self.stage = Stage::Pausing(now + wait),
            Verdict::Failed(why) => {
                let text = format!("Temporary authentication failure. [{stamp}]");
                let refusal = Refusal::Temporary(Some(text.into_bytes()));
                self.give_up(why, BackendFailureKind::Other, refusal, now);
            }
        }
    }

    /// Whether the service has left no check of the client's password to the backend. An nginx auth server never does.
    /// Dovecot's answer to a proxy hides `nopassword`, so only a master password shows it.
    ///
    /// Only while the login still has the client's own credentials.
    fn is_final(&self, grant: &Grant) -> bool {
        let given = &grant.credentials;
        // After a master login Dovecot repeats the master user and the password that the client has sent.
        let is_repeated = self
            .credentials()
            .is_none_or(|it| it.password() == given.password());
        let has_master_password =
            !given.mailbox.is_empty() && !given.lacks_password() && !is_repeated;
        grant.quirks.may_need_no_login || has_master_password
    }

    /// How the user's backend is reached, as far as the service has said.
    pub fn route(&self) -> Option<&Route> {
        Some(&self.grant()?.route)
    }

    /// The name by which the user is placed.
    pub fn mailbox(&self) -> &MailboxName {
        self.login
            .as_ref()
            .map_or(MailboxName::UNKNOWN, |login| &login.mailbox)
    }

    /// Whether new rules for names may give the mailbox another name. What a service has named follows no rules.
    pub fn follows_rules(&self) -> bool {
        self.login.as_ref().is_some_and(|login| login.follows_rules)
    }

    /// The login name as the client has typed it, if the auth service has replaced it with another name.
    pub fn typed_name(&self) -> Option<&[u8]> {
        self.login.as_ref()?.typed_name.as_deref()
    }

    /// When the client has connected.
    pub fn began(&self) -> Duration {
        self.begin
    }

    /// Where the connection comes from, as long as that stays so.
    pub fn shared_origin(&self) -> Arc<Origin> {
        Arc::clone(&self.origin)
    }

    pub(super) fn grant(&self) -> Option<&Grant> {
        self.login.as_ref()?.grant.as_deref()
    }

    /// A client has said who it is, or has answered the service.
    pub(super) fn log_in(&mut self, credentials: Credentials, now: Duration) {
        let message = |proof| match proof {
            Proof::Message(message) => message.unwrap_or_default(),
            _ => Secret::default(),
        };
        match std::mem::replace(&mut self.stage, Stage::Reading) {
            Stage::Challenged(decided) => {
                self.stage = Stage::Checking;
                match decided.map(|decided| *decided) {
                    // Whatever the answer is, it changes nothing.
                    Some((verdict, stamp)) => self.authenticated(verdict, &stamp, now),
                    None => {
                        // The delay of a wrong proof counts from here, however long the client has waited.
                        self.login.iter_mut().for_each(|it| it.since = now);
                        let answer = Request::Answer(message(credentials.proof));
                        self.actions.push_back(Action::Authenticate(answer));
                    }
                }
                return;
            }
            Stage::Answering(lost) => {
                return self.answer_backend(&message(credentials.proof), lost, now);
            }
            _ => {}
        }
        self.attempts += 1;
        let lacks_password = credentials.lacks_password();
        let is_admitted = self.policy.names.admits(&credentials);
        self.login = Some(Login {
            mailbox: self.policy.names.mailbox(credentials.mailbox()),
            follows_rules: true,
            typed_name: None,
            credentials: Arc::new(credentials),
            grant: None,
            is_proven: false,
            home: None,
            place: None,
            since: now,
            reconnects: 0,
            wait: None,
            detours: 0,
            challenges: 0,
            alerts: Vec::new(),
        });
        if self.owes_certificate() {
            return self.refuse_without_certificate(now);
        }
        if lacks_password {
            return self.refuse_empty(now);
        }
        if !is_admitted {
            return self.refuse_master_login(now);
        }
        self.check_or_place(now);
    }

    /// A mail program has no password stored. That is no guess: this connection waits, and nobody else at its address.
    fn refuse_empty(&mut self, now: Duration) {
        self.events.push(Event::Refused {
            backend: None,
            cause: Cause::Credentials,
            words: "the password is empty".to_owned(),
        });
        self.failures += 1;
        self.stage = Stage::Refusing(now + EMPTY_PAUSE, Refusal::Credentials);
    }

    /// The client has not answered the service, or the backend.
    pub(super) fn withdraw(&mut self, now: Duration) {
        match std::mem::replace(&mut self.stage, Stage::Reading) {
            Stage::Challenged(None) => {
                let withdrawn = Action::Authenticate(Request::Withdraw);
                self.actions.push_back(withdrawn);
            }
            Stage::Answering(_) => self.hang_up(),
            decided => {
                self.stage = decided;
                self.note_decided();
                self.stage = Stage::Reading;
            }
        }
        self.read(now);
    }

    /// The next thing that a login needs.
    pub(super) fn check_or_place(&mut self, now: Duration) {
        match &self.login {
            Some(login) if self.policy.is_checked && login.grant.is_none() => {
                let credentials = Arc::clone(&login.credentials);
                let request = Request::Begin(credentials, self.attempts);
                self.actions.push_back(Action::Authenticate(request));
                self.stage = Stage::Checking;
            }
            _ => self.place(now),
        }
    }

    fn challenge(&mut self, text: &[u8], then: Option<Verdict>, now: Duration) {
        if let Some(login) = &self.login {
            self.front.challenge(login.credentials.mechanism, text);
            self.stage = Stage::Challenged(then.map(|it| Box::new((it, String::new()))));
            self.read(now);
        }
    }

    fn granted(&mut self, grant: Grant, now: Duration) {
        let is_final = self.is_final(&grant);
        let Some(login) = &mut self.login else {
            return;
        };
        login.is_proven = is_final;
        login.mailbox = match &grant.mailbox {
            Mailbox::Typed(name) => self.policy.names.mailbox(name),
            Mailbox::Known(name) => self.policy.names.without_master(name),
        };
        let typed = typed_name(&login.credentials, &grant);
        // The rules for names may come to the same result as the service, as with a default domain.
        let is_replaced = !typed.is_empty()
            && !typed.eq_ignore_ascii_case(&grant.user)
            && self.policy.names.mailbox(typed) != self.policy.names.mailbox(&grant.user);
        login.typed_name = is_replaced.then(|| typed.into());
        // For lists and the log. The backend is told what the service has said.
        login.credentials = Arc::new(Credentials {
            user: grant.user.clone(),
            mailbox: Vec::new(),
            proof: Proof::Message(None),
            mechanism: login.credentials.mechanism,
        });
        login.follows_rules =
            matches!(&grant.mailbox, Mailbox::Typed(name) if name == login.credentials.mailbox());
        login.grant = Some(Box::new(grant));
        // A slow service takes nothing of the backend's time.
        login.since = now;
        self.place(now);
    }

    /// The client goes without the answer that would have told it of a refusal: the log still has it.
    pub(super) fn note_decided(&mut self) {
        if let Stage::Challenged(decided) = &mut self.stage
            && let Some((Verdict::Refused(denial), _)) = decided.take().map(|decided| *decided)
        {
            self.note_denial(&denial);
        }
    }

    fn note_denial(&mut self, denial: &Denial) {
        if let Some(login) = &mut self.login
            && login.credentials.user.is_empty()
        {
            login.credentials = Arc::new(Credentials {
                user: denial.user.clone(),
                ..Credentials::clone(&login.credentials)
            });
        }
        let login = self.login.as_ref();
        let words = denial.words.as_bytes();
        let words = match login.is_some_and(|it| it.credentials.are_in(words)) {
            true => without_password(words),
            false => denial.words.clone(),
        };
        self.events.push(Event::Refused {
            backend: None,
            cause: denial.cause,
            words,
        });
        self.failures += 1;
    }

    fn denied(&mut self, denial: Denial, now: Duration) {
        self.note_denial(&denial);
        match denial.manner {
            RefusalPolicy::After(wait) if wait.is_zero() => self.refuse(&denial.refusal, now),
            RefusalPolicy::After(wait) => self.stage = Stage::Refusing(now + wait, denial.refusal),
            RefusalPolicy::Final => {
                self.is_last = true;
                self.stage = Stage::Judging(denial.refusal);
                let client = self.origin.client.ip();
                self.actions.push_back(Action::Delay(client));
            }
        }
    }
}
