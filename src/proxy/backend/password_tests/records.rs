//! The records by which all proxies know of the tests (docs/protocol/ring-extensions.md, tests with a wrong password).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use homing_core::records::{RecordChange, RecordKind, Records};
use homing_core::snapshot::Snapshot;
use homing_mail::wrong_password::RepeatedLogin;
use homing_settings::{Config, OwnBackend};
use homing_wire::identity::{BackendId, BackendService, MemberId};
use homing_wire::outcomes::sample_hash;

/// A server that is tested once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TestedServer {
    /// A backend of the ring, with all its protocols.
    Backend(BackendId),
    /// A backend of one listener. It is often another program than the ring's backend on the same host.
    Own(BackendService),
}

impl TestedServer {
    fn key(self) -> Vec<u8> {
        match self {
            TestedServer::Backend(backend) => backend.wire_text(),
            TestedServer::Own(own) => format!("{} {}", own.id().wire_text(), own.port()),
        }
        .into_bytes()
    }

    fn of_key(key: &[u8]) -> Option<TestedServer> {
        let key = str::from_utf8(key).ok()?;
        Some(match key.split_once(' ') {
            None => TestedServer::Backend(key.parse().ok()?),
            Some((id, port)) => {
                TestedServer::Own(BackendService::new(id.parse().ok()?, port.parse().ok()?))
            }
        })
    }

    /// Whether logins may be sent there. The record of a backend that is down or removed has no effect.
    pub fn is_in_use(self, snapshot: &Snapshot, config: &Config) -> bool {
        match self {
            TestedServer::Backend(id) => (snapshot.backends.iter().flatten())
                .any(|backend| backend.id == id && !backend.shown.down),
            TestedServer::Own(address) => (config.listeners.iter())
                .flat_map(|listener| OwnBackend::present(&listener.backends, &config.relays))
                .any(|own| own.address == address),
        }
    }

    /// The stamp of the last change of the server's record. 0: it never had one.
    pub fn stamp(self, records: &Records) -> u64 {
        records.stamp(RecordKind::PasswordTest, &self.key())
    }

    /// The state of the server's test. `None`: there was none.
    pub fn state(self, records: &Records) -> Option<TestState> {
        TestState::parse(&records.get(RecordKind::PasswordTest, &self.key())?.text)
    }

    /// The change that gives the server this state. `None` makes it untested.
    pub fn change(self, state: Option<&TestState>) -> RecordChange {
        RecordChange {
            kind: RecordKind::PasswordTest,
            key: self.key(),
            text: state.map(TestState::to_string),
        }
    }
}

impl fmt::Display for TestedServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TestedServer::Backend(backend) => backend.fmt(f),
            TestedServer::Own(address) => address.fmt(f),
        }
    }
}

/// A random number, by which a proxy sees whether its record has won against those of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claim(pub u64);

impl Claim {
    fn parse(text: &str) -> Option<Claim> {
        u64::from_str_radix(text, 16).ok().map(Claim)
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The text of a server's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TestState {
    /// A test is under way, or has shown nothing. `tries` counts it too.
    Begun { claim: Claim, tries: u32 },
    /// The server has rejected a wrong password.
    Rejects,
    /// The server has accepted one in this login, which any proxy can repeat.
    Accepts { claim: Claim, login: RepeatedLogin },
}

impl TestState {
    /// `None`: a later release has written it.
    fn parse(text: &str) -> Option<TestState> {
        let mut words = text.splitn(3, ' ');
        Some(match words.next()? {
            "rejects" => TestState::Rejects,
            "begun" => TestState::Begun {
                claim: Claim::parse(words.next()?)?,
                tries: words.next()?.parse().ok()?,
            },
            "accepts" => TestState::Accepts {
                claim: Claim::parse(words.next()?)?,
                login: RepeatedLogin::parse(words.next()?)?,
            },
            _ => return None,
        })
    }

    /// The servers that have a record, each with its state.
    pub fn all(records: &Records) -> impl Iterator<Item = (TestedServer, TestState)> {
        let all = records.all(RecordKind::PasswordTest);
        all.filter_map(|(key, record)| {
            Some((TestedServer::of_key(key)?, TestState::parse(&record.text)?))
        })
    }
}

impl fmt::Display for TestState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TestState::Begun { claim, tries } => write!(f, "begun {claim} {tries}"),
            TestState::Rejects => f.write_str("rejects"),
            TestState::Accepts { claim, login } => write!(f, "accepts {claim} {login}"),
        }
    }
}

/// An account, by a hash of its mailbox. Of two accounts with one hash only one is used for a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Account(u32);

impl Account {
    pub fn of(mailbox: &[u8]) -> Account {
        Account(sample_hash(mailbox))
    }

    fn key(self) -> Vec<u8> {
        format!("{:08x}", self.0).into_bytes()
    }

    /// Whether a test has used the account, or is about to.
    pub fn is_used(self, records: &Records) -> bool {
        (records.get(RecordKind::TestedAccount, &self.key())).is_some()
    }

    /// Whether the account's record is that of this claim.
    pub fn has_claim(self, claim: Claim, records: &Records) -> bool {
        let record = records.get(RecordKind::TestedAccount, &self.key());
        record.is_some_and(|record| Claim::parse(&record.text) == Some(claim))
    }

    /// The change that gives the account to a claim. `None` frees it for another test.
    pub fn change(self, claim: Option<Claim>) -> RecordChange {
        RecordChange {
            kind: RecordKind::TestedAccount,
            key: self.key(),
            text: claim.as_ref().map(Claim::to_string),
        }
    }
}

/// The accounts that only one proxy uses, where the records of used ones do not reach all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Allotment {
    position: usize,
    proxies: usize,
}

impl Allotment {
    pub fn of(proxy: MemberId, proxies: &BTreeSet<MemberId>) -> Allotment {
        Allotment {
            position: proxies.range(..proxy).count(),
            proxies: proxies.len(),
        }
    }

    pub fn has(self, account: Account) -> bool {
        (account.0 as usize).checked_rem(self.proxies) == Some(self.position)
    }
}

/// One thread's copy of the results, so that a login reads no text and takes no lock.
#[derive(Debug, Default)]
pub(crate) struct TestResults {
    /// The [`Records::version_of`] the tests that `checks_passwords` shows.
    version: u64,
    checks_passwords: BTreeMap<TestedServer, bool>,
}

impl TestResults {
    /// Whether the server checks passwords. `None`: no test has shown that yet.
    #[inline]
    pub fn checks_passwords(&mut self, server: TestedServer, records: &Records) -> Option<bool> {
        if self.version != records.version_of(RecordKind::PasswordTest) {
            self.read(records);
        }
        self.checks_passwords.get(&server).copied()
    }

    #[cold]
    fn read(&mut self, records: &Records) {
        self.version = records.version_of(RecordKind::PasswordTest);
        let results = TestState::all(records).filter_map(|(server, state)| match state {
            TestState::Begun { .. } => None,
            TestState::Rejects => Some((server, true)),
            TestState::Accepts { .. } => Some((server, false)),
        });
        self.checks_passwords = results.collect();
    }
}

#[test]
fn the_records_of_release_2_0_are_read_and_written_alike() {
    let file = include_bytes!("../../../../tests/golden/state/records-1-password-tests");
    let records = Records::from_file(file).unwrap();
    assert_eq!(TestState::all(&records).count(), 4);
    for (server, state) in TestState::all(&records) {
        let RecordChange { kind, key, text } = server.change(Some(&state));
        assert_eq!(
            Some(&*records.get(kind, &key).unwrap().text),
            text.as_deref()
        );
    }
    let mut results = TestResults::default();
    let servers = [1, 2, 3, 4].map(|host| TestedServer::Backend([10, 1, 0, host].into()));
    let found = servers.map(|server| results.checks_passwords(server, &records));
    assert_eq!(found, [Some(true), Some(false), None, None]);
    let relay = TestedServer::Own(([10, 1, 0, 1], 587).into());
    assert_eq!(results.checks_passwords(relay, &records), Some(false));
    assert!(Account::of(b"ann@example.org").has_claim(Claim(0xa1), &records));
    assert!(!Account::of(b"bob@example.org").is_used(&records));
}
