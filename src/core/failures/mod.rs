//! Logins that have failed: how many in the last minutes for which reason, and the last ones themselves.
//!
//! Anybody can fail as often as they like, so both are bounded. The same failure of one user is one entry with a count.
//! When the list is full, the client with the most entries loses its oldest one: who guesses names pushes out its own.
//! Refused passwords have a list to themselves, so that no number of guessers hides a fault of the tier.

mod list;

use std::collections::BTreeMap;
use std::fmt;
use std::hash::Hash;
use std::net::IpAddr;

use homing_wire::home::HomeFault;
use homing_wire::identity::BackendId;
use homing_wire::metrics::{Exposition, Kind};

use crate::{DelayReason, Mono, Refusal, Via, Wall};
use list::FailureList;

/// Entries in each of the two lists; some hundred bytes each.
pub const KEPT_MAX: usize = 256;
/// Characters of a name or of words that are kept; nobody types more, and a client can send thousands.
pub const TEXT_MAX: usize = 200;
/// Over how long failures are counted, in seconds.
pub const SPAN: u64 = STEP * SLICES as u64;
/// Seconds of a slice, in which all failures of a reason are one number.
const STEP: u64 = 10;
const SLICES: usize = 30;

/// What is wrong with a backend at which a login has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Trouble {
    /// The backend's certificate is not right.
    Certificate,
    /// The backend offers no TLS where it must.
    NoTls,
    /// The backend cannot be reached, or hangs.
    Connection,
    /// No backend can be found for the user.
    Placement,
    /// Anything else.
    Other,
}

/// Why a login has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    /// The login's lookup waited for this until its deadline.
    TimedOut(DelayReason),
    /// A new user is not let in.
    Refused(Refusal),
    /// The passdb's answer makes no sense.
    Misconfigured,
    /// Too many other lookups wait.
    Crowded,
    /// The auth service has failed, and not for the name or the password.
    Auth,
    /// Homing's own proxy could not log the user in at the backend.
    Backend(Trouble),
    /// Auth or the backend has refused the user: mostly the name or the password is wrong.
    Credentials,
    /// The user has too many sessions, here or at the backend.
    UserLimit {
        /// The backend has called it a temporary failure.
        is_temporary: bool,
    },
    /// The user is refused with a code or a text that does not blame the password, as for `nologin`.
    Denied,
    /// The client has tried to log in without the TLS that it needs.
    ClientNoTls,
    /// The user does not reach its home.
    Home(HomeFault),
    /// The proxy had no lease of `director_fencing`.
    Fenced,
    /// The proxy had as many sessions as it may have.
    ConnectionLimit,
    /// The proxy lacked a source port, a source address or a descriptor for its connection to the backend.
    NoSocket,
    /// The spool could not hold a message.
    Spool,
    /// The client has disconnected while it may have waited for the answer to a wrong password.
    ClientLeft,
    /// The client can cause this failure at will, as by an oversized password.
    ClientRequest,
}

impl Reason {
    /// The reason in one word, for JSON and metrics.
    pub fn word(self) -> &'static str {
        match self {
            Reason::TimedOut(DelayReason::NotHandshaked) => "ring_not_handshaked",
            Reason::TimedOut(DelayReason::NotSynced) => "ring_not_synced",
            Reason::TimedOut(DelayReason::Weak) => "user_weak",
            Reason::TimedOut(DelayReason::Killing) => "user_moving",
            Reason::TimedOut(DelayReason::NoBackend) => "no_backend",
            Reason::TimedOut(DelayReason::Home) => HomeFault::TimedOut.word(),
            Reason::Refused(Refusal::TableFull) => "table_full",
            Reason::Refused(Refusal::TooManyNewUsers) => "too_many_new_users",
            Reason::Refused(Refusal::NoSuchTag) => "no_such_tag",
            Reason::Refused(Refusal::OtherRules) => "rules_differ",
            Reason::Misconfigured => "misconfigured",
            Reason::Crowded => "crowded",
            Reason::Auth => "auth",
            Reason::Backend(Trouble::Certificate) => "backend_certificate",
            Reason::Backend(Trouble::NoTls) => "backend_no_tls",
            Reason::Backend(Trouble::Connection) => "backend_connection",
            Reason::Backend(Trouble::Placement) => "not_placed",
            // Scripts know a limit by these two words.
            Reason::Backend(Trouble::Other) | Reason::UserLimit { is_temporary: true } => {
                "backend_other"
            }
            Reason::Credentials | Reason::Denied | Reason::UserLimit { .. } => "credentials",
            Reason::ClientNoTls => "client_no_tls",
            Reason::Home(fault) => fault.word(),
            Reason::Fenced => "fenced",
            Reason::ConnectionLimit | Reason::NoSocket => "connection_limit",
            Reason::Spool => "spool",
            Reason::ClientLeft => "client_left",
            Reason::ClientRequest => "client_request",
        }
    }

    /// Whether the tier is at fault, and not who logs in.
    pub fn is_ours(self) -> bool {
        match self {
            Reason::Credentials
            | Reason::UserLimit { .. }
            | Reason::Denied
            | Reason::ClientNoTls
            | Reason::ClientLeft
            | Reason::ClientRequest => false,
            Reason::Home(fault) => !fault.is_intended(),
            _ => true,
        }
    }

    /// The reason as a clause of a sentence.
    pub fn text(self) -> &'static str {
        match self {
            Reason::TimedOut(DelayReason::NotHandshaked) => "this proxy was not in its ring yet",
            Reason::TimedOut(DelayReason::NotSynced) => "the proxies did not agree on backends",
            Reason::TimedOut(DelayReason::Weak) => "the proxies did not confirm the user's place",
            Reason::TimedOut(DelayReason::Killing) => "the user was being moved",
            Reason::TimedOut(DelayReason::NoBackend) => "no backend took the user",
            Reason::TimedOut(DelayReason::Home) => HomeFault::TimedOut.text(),
            Reason::Refused(Refusal::TableFull) => "the user table is full (user_table_limit)",
            Reason::Refused(Refusal::TooManyNewUsers) => "too many new users (new_user_rate)",
            Reason::Refused(Refusal::NoSuchTag) => "no backend has the user's tag",
            Reason::Refused(Refusal::OtherRules) => "this proxy's placement rules differed",
            Reason::Misconfigured => "the passdb's answer cannot work",
            Reason::Crowded => "too many lookups were waiting",
            Reason::Auth => "the auth service failed",
            Reason::Backend(Trouble::Certificate) => "the backend's certificate is invalid",
            Reason::Backend(Trouble::NoTls) => "the backend offers no TLS",
            Reason::Backend(Trouble::Connection) => "the backend did not answer",
            Reason::Backend(Trouble::Placement) => "the user could not be placed",
            Reason::Backend(Trouble::Other) => "the backend failed",
            Reason::Credentials => "refused, mostly a wrong name or password",
            Reason::UserLimit { .. } => {
                "the user has too many sessions (mail_max_userip_connections)"
            }
            Reason::Denied => "the login is denied for another reason than a wrong password",
            Reason::ClientNoTls => "the client did not use TLS",
            Reason::Home(fault) => fault.text(),
            Reason::Fenced => "this proxy was fenced",
            Reason::ConnectionLimit => "this proxy was at its connection limit",
            Reason::NoSocket => "this proxy had no source port, source address or descriptor",
            Reason::Spool => "the spool could not hold the message",
            Reason::ClientLeft => "the client disconnected before the answer",
            Reason::ClientRequest => "the client's own request may be the cause",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

/// A login that has failed, once or several times for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The login name, as far as it is known; it may hold any characters.
    pub user: String,
    /// The name that the client has typed, if the auth service has replaced it with `user`.
    pub typed_name: Option<String>,
    /// The user's tag, empty for none.
    pub tag: String,
    /// Why the login has failed.
    pub reason: Reason,
    /// The words of the log.
    pub why: String,
    /// `imap` and so on; empty where it is not known.
    pub protocol: String,
    /// Where the user connected from; `None`: not said.
    pub client: Option<IpAddr>,
    /// The address that it has connected to, which tells one proxy from another; `None`: not said.
    pub server: Option<IpAddr>,
    /// The backend that was tried last.
    pub backend: Option<BackendId>,
    /// The part of the tier that turned the user away.
    pub via: Via,
}

impl Failure {
    /// What the repetitions of a failure have in common.
    fn identity(&self) -> impl Eq + Hash + '_ {
        let names = (&self.user, &self.typed_name, &self.tag);
        (self.reason, self.client, names, &self.protocol)
    }
}

/// A remembered login failure, with its repetitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The latest of the repeated failures.
    pub failure: Failure,
    /// How often the failure has occurred.
    pub count: u64,
    /// When the failure first occurred.
    pub first: Wall,
    /// When the failure last occurred.
    pub last: Wall,
}

/// How many logins have failed for one reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recent {
    /// Why the logins have failed.
    pub reason: Reason,
    /// How many in the last [`SPAN`].
    pub count: u64,
    /// Seconds since the last one.
    pub ago: u64,
}

#[derive(Clone, Debug)]
struct Counter {
    /// By the number of the slice, over and over.
    slices: [u64; SLICES],
    last: Mono,
}

/// The recent failed logins, and their counts.
#[derive(Clone, Debug, Default)]
pub struct Failures {
    ours: FailureList,
    theirs: FailureList,
    counters: BTreeMap<Reason, Counter>,
    /// Failures since the start, by [`HomeFault`].
    not_home: [u64; HomeFault::ALL.len()],
    complete_since: Wall,
}

impl Failures {
    /// Empty lists of a process that has started at this time.
    pub fn new(start: Wall) -> Failures {
        Failures {
            complete_since: start,
            ..Failures::default()
        }
    }

    /// The lists have every failure after this time. Earlier ones were pushed out, or happened before the start.
    pub fn complete_since(&self) -> Wall {
        self.complete_since
    }

    /// A login has failed.
    pub fn add(&mut self, mut failure: Failure, wall: Wall, mono: Mono) {
        if let Reason::Home(fault) = failure.reason {
            self.count_home(fault);
        }
        self.count(failure.reason, mono);
        for text in [&mut failure.user, &mut failure.tag, &mut failure.why] {
            cut(text);
        }
        failure.typed_name.iter_mut().for_each(cut);
        let list = match failure.reason.is_ours() {
            true => &mut self.ours,
            false => &mut self.theirs,
        };
        if let Some(dropped) = list.add(failure, wall) {
            self.complete_since = self.complete_since.max(dropped.last);
        }
    }

    /// Counts a failure for [`Failures::recent`], without an entry in the lists. It is for clients that have named no user.
    pub fn count(&mut self, reason: Reason, now: Mono) {
        let new = || Counter {
            slices: [0; SLICES],
            last: now,
        };
        let counter = self.counters.entry(reason).or_insert_with(new);
        counter.advance(now);
        counter.slices[slice(now) as usize % SLICES] += 1;
    }

    /// Counts a user who has not reached its home, without an entry in the lists.
    pub fn count_home(&mut self, fault: HomeFault) {
        self.not_home[fault as usize] += 1;
    }

    /// Writes how often users have not reached their homes.
    pub fn write_metrics(&self, out: &mut Exposition) {
        let help = "Logins, lookups, deliveries, commands and quota checks that user_map or a suspension has stopped.";
        out.family("homing_home_failures", Kind::Counter, help);
        let reasons = HomeFault::ALL.map(HomeFault::word);
        out.samples("reason", reasons.iter().zip(self.not_home));
    }

    /// The last failures: faults of the tier first, then refused users; of both the newest first.
    pub fn last(&self) -> impl Iterator<Item = &Kept> {
        self.ours.newest_first().chain(self.theirs.newest_first())
    }

    /// How many there were lately, the most frequent reason first.
    pub fn recent(&self, now: Mono) -> Vec<Recent> {
        let of = |(&reason, counter): (&Reason, &Counter)| {
            let mut counter = counter.clone();
            let ago = now.since(counter.last) / Mono::SECOND;
            counter.advance(now);
            Recent {
                reason,
                count: counter.slices.iter().sum(),
                ago,
            }
        };
        let mut all: Vec<Recent> = self.counters.iter().map(of).collect();
        all.retain(|recent| recent.count > 0);
        all.sort_by_key(|recent| std::cmp::Reverse(recent.count));
        all
    }
}

fn slice(at: Mono) -> u64 {
    at.0 / (STEP * Mono::SECOND)
}

impl Counter {
    /// Forgets slices that are too old by now.
    fn advance(&mut self, now: Mono) {
        let (from, to) = (slice(self.last), slice(now));
        for old in (from + 1..=to).take(SLICES) {
            self.slices[old as usize % SLICES] = 0;
        }
        self.last = self.last.max(now);
    }
}

fn cut(text: &mut String) {
    if let Some((end, _)) = text.char_indices().nth(TEXT_MAX) {
        text.truncate(end);
        text.push('…');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(user: &str, client: u8, reason: Reason) -> Failure {
        Failure {
            user: user.to_owned(),
            typed_name: None,
            tag: String::new(),
            reason,
            why: "words".to_owned(),
            protocol: "imap".to_owned(),
            client: Some([192, 0, 2, client].into()),
            server: None,
            backend: None,
            via: Via::Proxy,
        }
    }

    const DEAD: Reason = Reason::Backend(Trouble::Connection);

    fn at(seconds: u64) -> (Wall, Mono) {
        (Wall(1000 + seconds), Mono(seconds * Mono::SECOND))
    }

    #[test]
    fn a_repetition_is_a_count() {
        let mut failures = Failures::default();
        for second in 0..1000 {
            let (wall, mono) = at(second);
            failures.add(failure("ann", 1, DEAD), wall, mono);
        }
        let last: Vec<&Kept> = failures.last().collect();
        assert_eq!(last.len(), 1);
        assert_eq!(
            (last[0].count, last[0].first, last[0].last),
            (1000, Wall(1000), Wall(1999))
        );
    }

    #[test]
    fn a_guesser_pushes_out_nobody_but_itself() {
        let mut failures = Failures::default();
        let (wall, mono) = at(0);
        for number in 0..20 {
            failures.add(failure(&format!("real{number}"), number, DEAD), wall, mono);
        }
        for number in 0..5000 {
            let name = format!("invented{number}");
            failures.add(failure(&name, 99, DEAD), wall, mono);
            failures.add(failure(&name, 99, Reason::Credentials), wall, mono);
        }
        let last: Vec<&Kept> = failures.last().collect();
        assert_eq!(last.len(), 2 * KEPT_MAX);
        let real = last.iter().filter(|it| it.failure.user.starts_with("real"));
        assert_eq!(real.count(), 20);
        assert!(last.iter().any(|it| it.failure.user == "invented4999"));
    }

    #[test]
    fn passwords_from_everywhere_hide_no_fault_of_the_tier() {
        let mut failures = Failures::default();
        let (wall, mono) = at(0);
        failures.add(failure("ann", 1, DEAD), wall, mono);
        for number in 0..10_000 {
            let mut guess = failure(&format!("x{number}"), 0, Reason::Credentials);
            guess.client = Some(IpAddr::from(u32::to_be_bytes(number)));
            failures.add(guess, wall, mono);
        }
        assert!(failures.last().any(|it| it.failure.user == "ann"));
    }

    #[test]
    fn old_failures_count_no_more() {
        let mut failures = Failures::default();
        let mut add = |second, reason| {
            let (wall, mono) = at(second);
            failures.add(failure("ann", 1, reason), wall, mono);
            failures.recent(mono)
        };
        add(0, Reason::Crowded);
        add(5, DEAD);
        add(100, DEAD);
        let recent = add(100, DEAD);
        let of = |reason, count, ago| Recent { reason, count, ago };
        assert_eq!(recent, [of(DEAD, 3, 0), of(Reason::Crowded, 1, 100)]);
        assert_eq!(failures.recent(at(299).1).len(), 2);
        assert_eq!(failures.recent(at(301).1), [of(DEAD, 2, 201)]);
        assert_eq!(failures.recent(at(100_000).1), []);
        // The list keeps them.
        assert_eq!(failures.last().count(), 2);
    }

    #[test]
    fn the_lists_are_complete_since_the_last_failure_that_was_pushed_out() {
        let mut failures = Failures::new(at(0).0);
        for second in 1..=KEPT_MAX as u64 + 10 {
            let expected = second.saturating_sub(KEPT_MAX as u64);
            let (wall, mono) = at(second);
            failures.add(failure(&format!("x{second}"), 1, DEAD), wall, mono);
            assert_eq!(failures.complete_since(), at(expected).0);
        }
    }

    #[test]
    fn the_client_with_most_entries_loses_its_oldest_and_of_equals_the_oldest_goes() {
        let mut failures = Failures::default();
        let mut model: Vec<Failure> = Vec::new();
        let (wall, mono) = at(0);
        for step in 0..3000_u32 {
            let mixed = step.wrapping_mul(2_654_435_761) >> 8;
            let new = failure(&format!("x{}", mixed % 7), (mixed / 7 % 150) as u8, DEAD);
            failures.add(new.clone(), wall, mono);
            model.retain(|it| *it != new);
            if model.len() == KEPT_MAX {
                let mut counts = BTreeMap::<_, usize>::new();
                for failure in &model {
                    *counts.entry(failure.client).or_default() += 1;
                }
                let most = counts.values().max();
                let loser = model.iter().position(|it| counts.get(&it.client) == most);
                model.remove(loser.unwrap());
            }
            model.push(new);
        }
        assert_eq!(model.len(), KEPT_MAX);
        assert!(failures.last().map(|it| &it.failure).eq(model.iter().rev()));
    }

    #[test]
    fn long_names_are_cut() {
        let mut failures = Failures::default();
        let (wall, mono) = at(0);
        failures.add(failure(&"é".repeat(5000), 1, DEAD), wall, mono);
        let user = &failures.last().next().expect("one").failure.user;
        assert_eq!(user.chars().count(), TEXT_MAX + 1);
    }
}
