//! Whether backends check passwords (docs/guides/password-test.md).
//!
//! The first login that a backend accepts is repeated with a wrong password. Records of the ring have the result, and
//! the accounts that were used. The threads of `probes::wrong_passwords` make the tests.
//!
//! | module | what it does |
//! |---|---|
//! | `records` | what all proxies know of the tests |
//! | `schedule` | when this proxy may begin one, and how long logins wait for it |

pub(crate) mod records;
mod schedule;

use std::sync::OnceLock;
use std::time::Duration;

use crossbeam::channel::Sender;
use homing_core::Mono;
use homing_core::records::{RecordChange, Records};
use homing_core::ring::RingView;
use homing_core::snapshot::Snapshot;
use homing_mail::name::Rules;
use homing_mail::wrong_password::RepeatedLogin;
use homing_settings::Config;
use homing_settings::mail::serves_mail;
use homing_settings::mail_auth::MailAuth;
use parking_lot::Mutex;

use records::{Account, Allotment, TestState, TestedServer};
use schedule::Schedule;

/// The ring, as the tests need it.
pub trait RecordRing: Send + Sync {
    /// Sets or lifts a record at all proxies. A later snapshot shows it.
    fn change(&self, change: RecordChange);

    /// Waits, for some seconds at most, until a line has gone round the ring behind this proxy's changes. Each record
    /// that another proxy has set before it knew of them has arrived then.
    fn wait_for_roll_call(&self);

    /// Waits for the ring's state. `None`: its thread does not answer.
    fn view(&self) -> Option<RingView>;
}

/// One login with a wrong password that is to be made.
#[derive(Debug)]
pub(crate) struct PasswordTest {
    pub server: TestedServer,
    pub account: Account,
    pub login: RepeatedLogin,
}

/// Connects the logins that begin tests with the threads that make them. No login calls it once its backend has passed.
#[derive(Default)]
pub struct PasswordTests {
    schedule: Mutex<Schedule>,
    tester: OnceLock<Sender<PasswordTest>>,
    ring: OnceLock<Box<dyn RecordRing>>,
}

impl PasswordTests {
    /// Only the first call counts.
    pub fn attach_ring(&self, ring: Box<dyn RecordRing>) {
        let _ = self.ring.set(ring);
    }

    /// Only the first call counts. The channel needs no limit, since the schedule has one.
    pub(crate) fn attach_tester(&self, tester: Sender<PasswordTest>) {
        let _ = self.tester.set(tester);
    }

    pub(crate) fn ring(&self) -> Option<&dyn RecordRing> {
        self.ring.get().map(Box::as_ref)
    }

    /// The servers at which this proxy refuses logins, because they have accepted a wrong password.
    pub fn open_backends(snapshot: &Snapshot, config: &Config) -> Vec<String> {
        let is_open = |state: &TestState| matches!(state, TestState::Accepts { .. });
        let open = in_use(snapshot, config).filter(|(_, state)| is_open(state));
        open.map(|(server, _)| server.to_string()).collect()
    }

    /// Offers a login that an untested server has accepted. Returns whether that login must wait for a result, which it
    /// does for `patience` from the beginning of the server's test.
    pub(crate) fn offer(
        &self,
        test: PasswordTest,
        patience: Duration,
        records: &Records,
        now: Mono,
    ) -> bool {
        let (server, is_used) = (test.server, test.account.is_used(records));
        let mut schedule = self.schedule.lock();
        schedule.follow(server, records, now);
        if !is_used && schedule.allows(test.account, now) {
            self.begin(test, &mut schedule, now);
        }
        schedule.holds_login(server, patience, now)
    }

    /// Notes the tests of other proxies, and repeats those that are due at servers which accept a wrong password.
    pub(crate) fn repeat_failed(
        &self,
        snapshot: &Snapshot,
        config: &Config,
        names: &Rules,
        now: Mono,
    ) {
        let mut schedule = self.schedule.lock();
        schedule.retain(|server| server.is_in_use(snapshot, config));
        for (server, state) in in_use(snapshot, config) {
            schedule.follow(server, &snapshot.records, now);
            if let TestState::Accepts { login, .. } = state {
                let account = Account::of(&names.mailbox(login.user.as_bytes()));
                let test = PasswordTest {
                    server,
                    account,
                    login,
                };
                self.begin(test, &mut schedule, now);
            }
        }
    }

    fn begin(&self, test: PasswordTest, schedule: &mut Schedule, now: Mono) {
        let server = test.server;
        if schedule.begin(server, test.account, now)
            && (self.tester.get()).is_none_or(|tester| tester.send(test).is_err())
        {
            schedule.end(server);
            schedule.release_logins(server);
        }
    }

    /// See [`Schedule::restrict`].
    pub(crate) fn restrict(&self, server: TestedServer, allotment: Allotment, now: Mono) {
        self.schedule.lock().restrict(server, allotment, now);
    }

    /// This proxy's test is over. `has_result`: logins may wait for a record with its result, or another proxy's.
    pub(crate) fn end(&self, server: TestedServer, has_result: bool, records: &Records, now: Mono) {
        let mut schedule = self.schedule.lock();
        schedule.follow(server, records, now);
        schedule.end(server);
        if !has_result {
            schedule.release_logins(server);
        }
    }
}

/// The servers in use that have a record and no pass. None if an auth service checks the passwords: its backends may
/// accept any.
fn in_use<'a>(
    snapshot: &'a Snapshot,
    config: &'a Config,
) -> impl Iterator<Item = (TestedServer, TestState)> {
    let applies = serves_mail(config) && config.mail_auth == MailAuth::Backend;
    TestState::all(&snapshot.records).filter(move |(server, state)| {
        applies && *state != TestState::Rejects && server.is_in_use(snapshot, config)
    })
}
