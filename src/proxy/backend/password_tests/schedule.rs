//! When this proxy may begin a test, and how long logins wait for one.
//!
//! Times count from when this process has first seen a record, so the clocks of the proxies need not agree.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_core::Mono;
use homing_core::records::Records;

use super::records::{Account, Allotment, TestState, TestedServer};

/// The time from one test of a server to the next. It doubles after each test that shows nothing, since each of those
/// may cost another account a rejection.
const PAUSE: Duration = Duration::from_mins(1);
/// The pause stops growing at two years.
const MAX_DOUBLINGS: u32 = 20;
/// Tests at a time. Each has a thread and a connection. Further servers are tested at a later login.
const MAX_RUNNING: usize = 64;

/// What is known of one server's last test.
#[derive(Debug, Default)]
struct LastTest {
    /// The stamp of the server's record.
    stamp: u64,
    /// When the test has begun. `None`: no result will come.
    began: Option<Mono>,
    /// The earliest time of the next test.
    next: Mono,
}

#[derive(Debug, Default)]
pub(super) struct Schedule {
    last_tests: BTreeMap<TestedServer, LastTest>,
    /// This proxy's tests.
    running: BTreeMap<TestedServer, Account>,
    /// This proxy's accounts, and until when that counts.
    allotment: Option<(Allotment, Mono)>,
}

impl Schedule {
    /// Notes a change of the server's record, whichever proxy has made it.
    pub fn follow(&mut self, server: TestedServer, records: &Records, now: Mono) {
        let (last, stamp) = (
            self.last_tests.entry(server).or_default(),
            server.stamp(records),
        );
        if stamp <= last.stamp {
            return;
        }
        last.stamp = stamp;
        (last.began, last.next) = match server.state(records) {
            None => (None, now),
            Some(TestState::Begun { tries, .. }) => {
                let doublings = tries.saturating_sub(1).min(MAX_DOUBLINGS);
                (Some(now), now + PAUSE * (1 << doublings))
            }
            // A login with an older snapshot goes on waiting, until it sees the result.
            Some(TestState::Rejects | TestState::Accepts { .. }) => (last.began, now + PAUSE),
        };
    }

    /// Begins a test, if one is due and may run now. [`Schedule::end`] must follow if it returns true.
    pub fn begin(&mut self, server: TestedServer, account: Account, now: Mono) -> bool {
        let last = self.last_tests.entry(server).or_default();
        let mut running = self.running.iter();
        let is_busy = running.any(|other| *other.0 == server || *other.1 == account);
        if now < last.next || is_busy || self.running.len() >= MAX_RUNNING {
            return false;
        }
        last.began = Some(now);
        last.next = now + PAUSE;
        self.running.insert(server, account);
        true
    }

    /// This proxy's test is over.
    pub fn end(&mut self, server: TestedServer) {
        self.running.remove(&server);
    }

    /// A test has sent nothing, since its account is another proxy's. The next one is due at once, with an own account.
    pub fn restrict(&mut self, server: TestedServer, allotment: Allotment, now: Mono) {
        self.allotment = Some((allotment, now + PAUSE));
        self.last_tests.entry(server).or_default().next = now;
    }

    /// Whether a first test may use this account, as far as [`Schedule::restrict`] has lately said.
    pub fn allows(&self, account: Account, now: Mono) -> bool {
        (self.allotment).is_none_or(|(allotment, until)| until <= now || allotment.has(account))
    }

    /// The server's last test will have no result, so logins need not wait.
    pub fn release_logins(&mut self, server: TestedServer) {
        if let Some(last) = self.last_tests.get_mut(&server) {
            last.began = None;
        }
    }

    /// Whether a login with this `patience` still waits for the result.
    pub fn holds_login(&self, server: TestedServer, patience: Duration, now: Mono) -> bool {
        let began = self.last_tests.get(&server).and_then(|last| last.began);
        began.is_some_and(|began| now < began + patience)
    }

    /// Forgets the servers that are not in use any more.
    pub fn retain(&mut self, is_in_use: impl Fn(TestedServer) -> bool) {
        self.last_tests.retain(|server, _| is_in_use(*server));
    }
}

#[cfg(test)]
mod tests {
    use homing_core::Wall;

    use super::super::records::Claim;
    use super::*;

    fn server(host: u8) -> TestedServer {
        TestedServer::Backend([10, 1, 0, host].into())
    }

    fn at(seconds: u64) -> Mono {
        Mono(seconds * Mono::SECOND)
    }

    #[test]
    fn the_pause_doubles_with_each_test_that_shows_nothing() {
        let ann = Account::of(b"ann");
        for (tries, pause) in [(1, 60), (2, 120), (5, 960), (u32::MAX, 60 << 20)] {
            let (mut schedule, mut records) = (Schedule::default(), Records::default());
            let claim = Claim(1);
            let change = server(1).change(Some(&TestState::Begun { claim, tries }));
            records.take(&records.line_of(&change, Wall(9)).unwrap());
            schedule.follow(server(1), &records, at(10));
            schedule.follow(server(1), &records, at(11));
            let holds = |now| schedule.holds_login(server(1), Duration::from_secs(2), at(now));
            assert!(holds(11) && !holds(12));
            assert!(!schedule.begin(server(1), ann, at(9 + pause)));
            assert!(schedule.begin(server(1), ann, at(10 + pause)));
        }
    }

    #[test]
    fn a_server_and_an_account_are_in_one_test_at_a_time() {
        let mut schedule = Schedule::default();
        let [ann, bob] = [b"ann", b"bob"].map(|name| Account::of(name));
        assert!(schedule.begin(server(1), ann, at(1)));
        assert!(!schedule.begin(server(1), bob, at(100)));
        assert!(!schedule.begin(server(2), ann, at(100)));
        schedule.end(server(1));
        assert!(schedule.begin(server(1), bob, at(100)));
    }
}
