//! The threads that log in at backends with a wrong password. `mail-passwords` starts a `mail-password` for each test,
//! since Dovecot delays a rejection by seconds, and logins wait for the result at another backend meanwhile.
//!
//! A test first claims its server and its account by two records. Proxies that do so at the same time all see the same
//! claim win, and only its proxy sends the password.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use crossbeam::channel::{Receiver, select, unbounded};
use homing_core::records::{RecordChange, Records};
use homing_core::ring::RingView;
use homing_dial::backend::{ProxyHeader, UpstreamError, inquire_all};
use homing_mail::origin::{Hello, Origin};
use homing_mail::wrong_password::{RepeatedLogin, WrongPasswordDialogue, WrongPasswordResult};
use homing_os::sandbox::{self, Files};
use homing_os::threads::{self, Cpus};
use homing_os::{clock, random};
use homing_settings::Config;
use homing_settings::backend_tls::Endpoint;
use homing_user_table::UserTable;
use homing_wire::identity::BackendService;

use super::targets::Targets;
use crate::backend::password_tests::records::{Allotment, Claim, TestState, TestedServer};
use crate::backend::password_tests::{PasswordTest, RecordRing};
use crate::backend::tls_choice::with_starttls;
use crate::listen::listeners::Listeners;
use crate::listen::test_logins::random_documentation_address;
use crate::mail_proxy::MailProxy;
use crate::origin::{Peer, origin};

/// How often the records are searched for a test that is due again.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// Without a roll call: the time for a claim to reach any proxy, and for that proxy's own claim to come back.
const CLAIM_TIME: Duration = Duration::from_millis(250);
/// How often, and how many times, a test looks whether the ring thread has taken its change.
const RECORD_POLL: Duration = Duration::from_millis(5);
const RECORD_POLLS: usize = 1000;
/// How long a backend may take. Dovecot delays a wrong password by up to 17 s.
const TIMEOUT: Duration = Duration::from_secs(30);
/// In a ring of up to this many proxies each is the neighbour of all others.
const ALL_NEIGHBOURS: usize = 3;

/// What a wrong password has led to.
struct Response {
    result: WrongPasswordResult,
    /// The backend's words, or the failure.
    why: String,
    /// See [`WrongPasswordDialogue::may_have_counted`].
    may_have_counted: bool,
    /// Nothing listens at the port.
    is_port_closed: bool,
    /// The backend has not responded in time.
    is_timeout: bool,
}

/// Makes the tests that [`MailProxy::password_tests`] begins.
#[derive(Clone)]
pub(super) struct WrongPasswords {
    pub user_table: Arc<UserTable>,
    pub listeners: Arc<Listeners>,
    pub proxy: Arc<MailProxy>,
}

impl WrongPasswords {
    /// Starts the thread, which works until the sender of `stopped` is dropped.
    pub fn start(self, stopped: Receiver<()>) -> std::io::Result<()> {
        let (tester, tests) = unbounded();
        self.proxy.password_tests.attach_tester(tester);
        let work = move || self.work(&tests, &stopped);
        threads::spawn("mail-passwords", Cpus::All, work).map(drop)
    }

    fn work(&self, tests: &Receiver<PasswordTest>, stopped: &Receiver<()>) {
        sandbox::confine(Files::None, None);
        loop {
            select! {
                recv(stopped) -> _ => return,
                recv(tests) -> test => test.into_iter().for_each(|test| self.spawn(test)),
                default(SCAN_INTERVAL) => {}
            }
            let (snapshot, config) = (self.user_table.snapshot(), self.config());
            let names = &self.proxy.registry.sessions.naming().rules;
            (self.proxy.password_tests).repeat_failed(&snapshot, &config, names, clock::mono());
        }
    }

    fn spawn(&self, test: PasswordTest) {
        let (server, tester) = (test.server, self.clone());
        let work = move || tester.end(server, tester.run(&test));
        if let Err(error) = threads::spawn("mail-password", Cpus::All, work) {
            tracing::warn!("cannot test whether backend {server} checks passwords: {error}");
            self.end(server, false);
        }
    }

    fn end(&self, server: TestedServer, has_result: bool) {
        (self.proxy.password_tests).end(server, has_result, &self.records(), clock::mono());
    }

    fn records(&self) -> Arc<Records> {
        Arc::clone(&self.user_table.snapshot().records)
    }

    fn config(&self) -> Arc<Config> {
        self.user_table.config().current()
    }

    /// Returns whether a record has the result, or will have that of another proxy's test.
    fn run(&self, test: &PasswordTest) -> bool {
        let Some((ring, view)) =
            (self.proxy.password_tests.ring()).and_then(|ring| Some((ring, ring.view()?)))
        else {
            return false;
        };
        let allotment = Allotment::of(view.me, &view.proxies);
        match test.server.state(&self.records()) {
            Some(TestState::Rejects) => {}
            Some(TestState::Accepts { login, .. }) if login == test.login => {
                self.test_again(test, ring, &view);
            }
            Some(TestState::Accepts { .. }) => {}
            // Proxies behind that neighbour would not learn of the account, and might use it too.
            _ if view.has_older_neighbour
                && view.proxies.len() > ALL_NEIGHBOURS
                && !allotment.has(test.account) =>
            {
                (self.proxy.password_tests).restrict(test.server, allotment, clock::mono());
                return false;
            }
            Some(TestState::Begun { tries, .. }) => {
                return self.test_first(test, tries.saturating_add(1), ring, &view);
            }
            None => return self.test_first(test, 1, ring, &view),
        }
        true
    }

    /// Tests a server that has no result yet. Returns as [`WrongPasswords::run`].
    fn test_first(
        &self,
        test: &PasswordTest,
        tries: u32,
        ring: &dyn RecordRing,
        view: &RingView,
    ) -> bool {
        let (server, account) = (test.server, test.account);
        if account.is_used(&self.records()) {
            return true;
        }
        let claim = Claim(random::seed());
        let begun = TestState::Begun { claim, tries };
        let claims = [account.change(Some(claim)), server.change(Some(&begun))];
        self.write(claims, ring);
        wait_for_other_claims(ring, view);
        let records = self.records();
        if !account.has_claim(claim, &records) {
            return true;
        }
        if server.state(&records) != Some(begun) {
            self.write([account.change(None)], ring);
            return true;
        }
        let response = self.send(test);
        let (why, user) = (&response.why, &test.login.user);
        let state = match response.result {
            WrongPasswordResult::Rejected => {
                tracing::info!(
                    "backend {server} checks passwords: it has rejected a wrong one for <{user}>"
                );
                TestState::Rejects
            }
            WrongPasswordResult::Accepted => {
                tracing::error!(
                    "backend {server} gets no client: it has accepted a wrong password for <{user}>. Remove \
                     nopassword from its passdb, or set mail_auth. See docs/guides/password-test.md"
                );
                let login = test.login.clone();
                TestState::Accepts { claim, login }
            }
            WrongPasswordResult::Unclear => {
                tracing::warn!(
                    "backend {server} has not shown whether it checks passwords, and is tested again later. A wrong \
                     one for <{user}> got: {why}"
                );
                if !response.may_have_counted {
                    self.write([account.change(None)], ring);
                }
                return false;
            }
        };
        self.write([server.change(Some(&state))], ring);
        true
    }

    /// Repeats the login that a server has accepted. Its account has been reserved for that since.
    ///
    /// A rejection is no pass: the account may be gone, or be a name that a stranger has made up. The server becomes
    /// untested, so its next login decides. So it does after any failure that must not be repeated each minute, or that
    /// may last because the operator has switched the protocol off. A timeout changes nothing: a backend that slow
    /// would not give its next test a result either, and logins would go on.
    fn test_again(&self, test: &PasswordTest, ring: &dyn RecordRing, view: &RingView) {
        let (server, login) = (test.server, test.login.clone());
        let claim = Claim(random::seed());
        let claimed = TestState::Accepts { claim, login };
        self.write([server.change(Some(&claimed))], ring);
        wait_for_other_claims(ring, view);
        if server.state(&self.records()) != Some(claimed) {
            return;
        }
        let response = self.send(test);
        let why = &response.why;
        if response.result == WrongPasswordResult::Accepted {
            return;
        }
        if response.may_have_counted && !response.is_timeout {
            self.write([server.change(None)], ring);
        } else if response.is_port_closed {
            self.write([test.account.change(None), server.change(None)], ring);
        } else {
            return tracing::warn!("backend {server} still gets no client: its test fails: {why}");
        }
        tracing::info!(
            "backend {server} does not accept the wrong password any more, and its next login is tested: {why}"
        );
    }

    /// Makes changes, and waits until the snapshot has them. The ring may refuse one if it has too many records.
    fn write<const N: usize>(&self, changes: [RecordChange; N], ring: &dyn RecordRing) {
        let stamps = || {
            let records = self.records();
            (changes.each_ref()).map(|change| records.stamp(change.kind, &change.key))
        };
        let before = stamps();
        for change in &changes {
            ring.change(change.clone());
        }
        for _ in 0..RECORD_POLLS {
            if stamps().iter().zip(&before).all(|(now, old)| now > old) {
                return;
            }
            sleep(RECORD_POLL);
        }
    }

    /// Logs in as a client's login would be made by the present settings, and waits for the response.
    fn send(&self, test: &PasswordTest) -> Response {
        let protocol = test.login.protocol;
        let mut targets = Targets::new(&self.user_table, &self.listeners);
        let general = self.listeners.link();
        let address = match test.server {
            TestedServer::Own(address) => address,
            TestedServer::Backend(backend) => {
                let link = general.to(backend, targets.snapshot());
                BackendService::new(backend, link.config().backend_port(protocol))
            }
        };
        let link = targets.link_to(address);
        let endpoint = Endpoint::of(address, &targets.snapshot().locators);
        let place = with_starttls(None, link.config(), endpoint);
        let origin = origin_of(&test.login, &self.config());
        let mut plan = targets.plan((protocol, address));
        if plan.header != ProxyHeader::None {
            plan.header = ProxyHeader::Client(origin.client, origin.local);
        }
        let mut dialogue =
            WrongPasswordDialogue::new(&test.login, origin, place.starttls, random::seed());
        let inquiry = dialogue.as_mut().map(|dialogue| (dialogue, plan));
        let dialer = general.inquiry_dialer(&targets.snapshot().locators);
        let answer = match inquire_all(inquiry, dialer, TIMEOUT) {
            Ok(mut answers) => answers.pop().unwrap_or(Err(UpstreamError::Closed)),
            Err(error) => Err(UpstreamError::Connect(error)),
        };
        let is_port_closed = matches!(
            &answer,
            Err(UpstreamError::Connect(error)) if error.kind() == ErrorKind::ConnectionRefused
        );
        let is_timeout = matches!(answer, Err(UpstreamError::TimedOut));
        let (result, why) = match answer {
            Ok((answer, _)) => answer,
            Err(error) => (WrongPasswordResult::Unclear, error.to_string()),
        };
        Response {
            result,
            why,
            may_have_counted: dialogue.is_some_and(|mut dialogue| dialogue.may_have_counted()),
            is_port_closed,
            is_timeout,
        }
    }
}

/// Waits until this proxy has each claim that was made in ignorance of its own.
fn wait_for_other_claims(ring: &dyn RecordRing, view: &RingView) {
    if view.has_older_neighbour {
        sleep(CLAIM_TIME);
    } else if !view.neighbours.is_empty() {
        ring.wait_for_roll_call();
    }
}

/// The client has a documentation address, so that neither Dovecot's penalty nor fail2ban hits the user's own.
fn origin_of(login: &RepeatedLogin, config: &Config) -> Origin {
    let client = random_documentation_address(login.local);
    let source = SocketAddr::new(client, login.local.port());
    let peer = Peer {
        tls: true,
        name: login.server_name.clone(),
        ..Peer::of_test((source, login.local), client)
    };
    Origin {
        hello: Hello {
            own: "homing.invalid".to_owned(),
            is_extended: true,
            ..Hello::default()
        },
        ..origin(peer, config)
    }
}
