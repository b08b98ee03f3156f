//! One check of one backend: how it is, and when it is looked at again.

use super::Verdict;
use crate::times::Times;
use crate::{Mono, Wall};

/// What a check says of a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// Nothing yet: too few results.
    #[default]
    Unknown,
    /// The backend works.
    Up,
    /// The backend does not work.
    Down,
}

/// Why a probe has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The cause in words, for the log and for operators.
    pub why: String,
    /// What the failure says of the backend.
    pub kind: FailureKind,
    /// The probe has failed after its TCP connection was established.
    pub has_connected: bool,
}

/// The kinds of failures that health treats differently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailureKind {
    /// The host has refused the connection: its kernel works, and its mail server may be restarting.
    Refused,
    /// The backend has not greeted, as at the `process_limit` of Dovecot's login service.
    NoGreeting,
    /// The backend has closed the connection at the login, as at the `process_limit` of Dovecot's mail service.
    ClosedAtLogin,
    /// The check's password was rejected, or a certificate of either side. That may be the fault of the check alone.
    Rejected,
    /// The backend has accepted the login, and has not opened INBOX.
    AfterLogin,
    /// Any other failure, such as a temporary one of the login.
    #[default]
    Other,
}

impl FailureKind {
    /// Whether a backend at a process limit fails in this way.
    fn may_be_limit(self) -> bool {
        matches!(self, FailureKind::NoGreeting | FailureKind::ClosedAtLogin)
    }
}

/// How often a check is made, and what counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rhythm {
    /// From the beginning of one probe to that of the next, nanoseconds; above 0.
    pub interval: u64,
    /// How long a probe may take, nanoseconds.
    pub timeout: u64,
    /// This many successes in a row make a backend that was down good again; above 0.
    pub rise: u32,
    /// This many failures in a row make it bad; above 0.
    pub fall: u32,
    /// This many of a hundred probes that fail within [`SPAN`] make it bad too, in whatever order; above 0.
    pub fall_share: u32,
}

/// Over how long the share of failures is taken, nanoseconds. It is never that of fewer than `fall` probes twice.
pub const SPAN: u64 = 60 * Mono::SECOND;
/// How long a mail server may refuse connections while it restarts. Logins wait as long by default.
const RESTART_TIME: u64 = 30 * Mono::SECOND;
/// The least time between two probes, if [`Watch::hasten`] shortens it.
const SHORTEST_INTERVAL: u64 = 2 * Mono::SECOND;
/// Most results that are remembered.
const HISTORY: u32 = u64::BITS;

impl Rhythm {
    /// The longest time from a fault to the verdict of every proxy, nanoseconds.
    pub(super) fn detection_time(self) -> u64 {
        (u64::from(self.fall) + 1) * (self.interval + self.timeout)
    }

    /// The longest time until every proxy has reported the result of a new probe, nanoseconds.
    pub(super) fn round_time(self) -> u64 {
        self.interval + self.interval / JITTER_PARTS + self.timeout + Mono::SECOND
    }

    /// The number of results over which the share of failures is taken.
    fn window(self) -> u32 {
        let probes = u32::try_from(SPAN / self.interval.max(1)).unwrap_or(HISTORY);
        probes.max(self.fall.saturating_mul(2)).clamp(1, HISTORY)
    }
}

/// Probes begin up to a tenth of the interval earlier or later, so that proxies and checks that were
/// started together do not stay together.
const JITTER_PARTS: u64 = 10;

/// One check of one backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    /// What the check says.
    pub state: State,
    /// When the state last changed; the beginning for [`State::Unknown`].
    pub since: Wall,
    /// The moment of `since`, for durations.
    pub changed: Mono,
    /// Results in a row that speak against `state`.
    pub against: u32,
    /// Why the last probe failed; `None`: it did not, or there was none.
    pub error: Option<String>,
    /// Since when all probes have failed; `None`: the last one did not, or there was none.
    pub failing: Option<Mono>,
    /// Since when no probe has got a connection; `None`: the last one has, or there was none.
    pub unconnected: Option<Mono>,
    /// The backend is bad for its share of failures, not for those in a row.
    pub by_share: bool,
    /// The kind of the last failure.
    pub last_failure: FailureKind,
    /// When the last probe began that has passed.
    pub last_passed: Option<Mono>,
    /// When the last probe began that has failed.
    last_failed: Option<Mono>,
    /// [`RESTART_TIME`] after the first refused connection since the backend was good.
    restart_ends: Option<Mono>,
    /// The last results, the latest in the lowest bit; 1: a failure.
    history: u64,
    /// The number of results in the history.
    results: u32,
    /// The last failures, the latest in the lowest bit; 1: a process limit does not explain it.
    other_failures: u64,
    /// When the backend has last shown in another way that it works.
    sign_of_life: Option<Mono>,
    /// The failed probes that have begun since then. `None`: there was no sign during the present trouble.
    failures_since_sign: Option<u32>,
    /// When a session at the backend was last probed that would show a completed command.
    pub session_probed: Option<Mono>,
    /// When the last probe began that has ended, or could not be made.
    pub probed: Option<Mono>,
    /// The failure of a probe that began earlier is no vote.
    valid_from: Mono,
    /// When the last probe began.
    begun: Mono,
    /// When the next probe begins.
    next: Mono,
    /// When the regular probe is due, if [`Watch::hasten`] has asked for an earlier one since the last result.
    regular: Option<Mono>,
    /// One is under way.
    pub running: bool,
    /// How long probes took.
    pub times: Times,
}

impl Watch {
    /// A watch without results. `random`: any number, by which the first probe is delayed, an
    /// interval at most.
    pub fn new(rhythm: Rhythm, random: u64, now: Mono, wall: Wall) -> Watch {
        Watch {
            state: State::Unknown,
            since: wall,
            changed: now,
            against: 0,
            error: None,
            failing: None,
            unconnected: None,
            by_share: false,
            last_failure: FailureKind::Other,
            last_passed: None,
            last_failed: None,
            restart_ends: None,
            history: 0,
            results: 0,
            other_failures: 0,
            sign_of_life: None,
            failures_since_sign: None,
            session_probed: None,
            probed: None,
            valid_from: now,
            begun: now,
            next: now.after(random % rhythm.interval.max(1)),
            regular: None,
            running: false,
            times: Times::default(),
        }
    }

    /// When the next probe begins; `None` while one is under way.
    pub fn next(&self) -> Option<Mono> {
        (!self.running).then_some(self.next)
    }

    /// Whether a probe is to begin now, which is then taken for begun. `random`: any number.
    pub fn begin(&mut self, rhythm: Rhythm, random: u64, now: Mono) -> bool {
        if self.running || self.next > now {
            return false;
        }
        let jitter = rhythm.interval / JITTER_PARTS;
        let pause = rhythm.interval - jitter + random % (2 * jitter + 1);
        self.next = now.after(pause);
        self.begun = now;
        self.running = true;
        true
    }

    /// A probe could not be begun, which says nothing of the backend. It is tried again at the next time.
    pub fn not_begun(&mut self, why: String) {
        self.running = false;
        self.regular = None;
        self.probed = Some(self.begun);
        self.error = Some(why);
    }

    /// The running probe was cancelled without a result. The next one begins at once.
    pub fn cancel(&mut self) {
        if std::mem::take(&mut self.running) {
            self.next = self.begun;
        }
    }

    /// The backend may just have been repaired. A check that is down, or whose last probe has failed, probes it at once
    /// and abstains until then.
    pub fn recheck(&mut self, now: Mono) {
        if self.state == State::Down || self.failing.is_some() {
            self.valid_from = now;
            self.next = now;
        }
    }

    /// Makes an early probe due now, unless the last one has failed or has only just begun. So a backend in trouble gets
    /// only one probe more than usual.
    ///
    /// A failed early probe does not bring the verdict forward. Otherwise all proxies would count from the first seconds
    /// of a stall, and fence the backend for a stall that mostly ends before `fall` regular probes have failed.
    pub fn hasten(&mut self, now: Mono) {
        let early = now.max(self.begun.after(SHORTEST_INTERVAL));
        let is_in_trouble = self.failing.is_some() || self.state == State::Down;
        if !self.running && !is_in_trouble && self.regular.is_none() && early < self.next {
            self.regular = Some(std::mem::replace(&mut self.next, early));
        }
    }

    /// What the check says now. A backend that is good or bad and whose last probe says the opposite may be changing.
    pub fn says(&self) -> Verdict {
        match (self.state, self.failing) {
            (State::Up, None) => Verdict::Good,
            _ if self.probed < Some(self.valid_from) => Verdict::Unknown,
            (State::Down, failing) if failing.is_some() || self.by_share => Verdict::Failed,
            _ => Verdict::Unknown,
        }
    }

    /// Since when something is wrong, if it is now.
    pub fn in_trouble(&self) -> Option<Mono> {
        self.failing.or(self.probed.filter(|_| self.by_share))
    }

    /// Whether the check is down, or fails and has never passed. After a power cut a proxy has no earlier pass.
    pub fn is_out(&self) -> bool {
        self.state == State::Down || self.in_trouble().is_some() && self.last_passed.is_none()
    }

    /// Whether the check fails at its login or after it, where the backend needs a mail process and its storage.
    pub fn fails_at_login(&self) -> bool {
        use FailureKind::{AfterLogin, ClosedAtLogin};
        self.in_trouble().is_some() && matches!(self.last_failure, ClosedAtLogin | AfterLogin)
    }

    /// Whether the check fails, and a process limit explains at least half of the last `fall` failures. A full backend
    /// also fails a probe in other ways now and then: it greets just before the timeout, or drops the client for another.
    pub fn may_be_at_limit(&self, rhythm: Rhythm) -> bool {
        let count = rhythm.fall.clamp(1, HISTORY);
        let others = (self.other_failures & (u64::MAX >> (HISTORY - count))).count_ones();
        self.in_trouble().is_some() && 2 * others <= count
    }

    /// Whether the backend has shown that it works, during one of the last `fall` failed probes or after it.
    pub fn has_sign_of_life(&self, rhythm: Rhythm) -> bool {
        self.failures_since_sign
            .is_some_and(|failures| failures < rhythm.fall)
    }

    /// Whether a probe may have met a process limit, or is about to fail, and no sign of life is younger than that probe.
    pub fn needs_sign_of_life(&self, rhythm: Rhythm, now: Mono) -> bool {
        let is_overdue = self.running && now.since(self.begun) >= rhythm.timeout / 2;
        is_overdue && !self.has_lived_during_probe(rhythm)
            || self.may_be_at_limit(rhythm) && self.sign_of_life < self.probed
    }

    /// Whether the backend has worked while the last probe waited. A sign early in the first probe that fails may be
    /// the last one before a crash, so it does not count.
    fn has_lived_during_probe(&self, rhythm: Rhythm) -> bool {
        let margin = self.in_trouble().map_or(rhythm.timeout / 2, |_| 0);
        self.sign_of_life >= Some(self.begun.after(margin))
    }

    /// The backend has completed a command, or has greeted at another port.
    pub fn note_sign_of_life(&mut self, at: Mono) {
        self.sign_of_life = self.sign_of_life.max(Some(at));
        if self.in_trouble().is_some() && self.sign_of_life >= self.probed {
            self.failures_since_sign = Some(0);
        }
    }

    /// Until when the backend may only be restarting. `None`: it has refused no connection, or a probe that began
    /// after that time has failed too.
    pub fn may_restart_until(&self) -> Option<Mono> {
        self.restart_ends
            .filter(|&end| self.last_failed < Some(end))
    }

    fn count_failure(&mut self, failure: &Failure, rhythm: Rhythm, now: Mono) {
        self.last_failure = failure.kind;
        self.last_failed = Some(self.begun);
        if failure.kind == FailureKind::Refused {
            self.restart_ends.get_or_insert(now.after(RESTART_TIME));
        }
        self.other_failures = self.other_failures << 1 | u64::from(!failure.kind.may_be_limit());
        self.failures_since_sign = if self.has_lived_during_probe(rhythm) {
            Some(0)
        } else {
            self.failures_since_sign
                .map(|failures| failures.saturating_add(1))
        };
        self.failing.get_or_insert(now);
    }

    /// Whether too many of the last probes have failed, in whatever order.
    fn fails_often(&self, rhythm: Rhythm) -> bool {
        let window = rhythm.window();
        let last = self.history & (u64::MAX >> (HISTORY - window));
        let failed = last.count_ones();
        self.results >= window
            && failed >= rhythm.fall
            && failed * 100 >= rhythm.fall_share.saturating_mul(window)
    }

    /// A probe has ended. `true`: the state is another one now. An [early](Watch::hasten) probe's failure counts only if
    /// the regular probe is due by now.
    pub fn ended(
        &mut self,
        result: Result<(), Failure>,
        rhythm: Rhythm,
        now: Mono,
        wall: Wall,
    ) -> bool {
        let has_passed = result.is_ok();
        if let Some(regular) = self.regular.filter(|_| !has_passed) {
            if now < regular {
                self.running = false;
                self.next = regular;
                return false;
            }
            // The probe has lasted until the regular one was due, and takes its place.
            self.next = self.next.after(regular.since(self.begun));
        }
        self.regular = None;
        let has_changed = self.count_result(result, rhythm, now);
        if has_changed {
            self.since = wall;
            self.changed = now;
        }
        if has_passed {
            self.last_passed = Some(self.begun);
            // A single pass between two crashes grants no new time.
            self.restart_ends.take_if(|_| self.state == State::Up);
        } else if let Some(end) = self
            .may_restart_until()
            .filter(|_| self.state == State::Down)
        {
            // The fence command does not wait for the rest of an interval.
            self.next = self.next.min(end);
        }
        has_changed
    }

    fn count_result(&mut self, result: Result<(), Failure>, rhythm: Rhythm, now: Mono) -> bool {
        self.running = false;
        self.probed = Some(self.begun);
        self.times.add(now.since(self.begun));
        let good = result.is_ok();
        self.failing.take_if(|_| good);
        let has_connected = result
            .as_ref()
            .err()
            .is_none_or(|failure| failure.has_connected);
        self.unconnected = self.unconnected.or(Some(now)).filter(|_| !has_connected);
        match &result {
            Err(failure) => self.count_failure(failure, rhythm, now),
            // A full backend passes a probe now and then. The next failure must not find it without a sign of life.
            Ok(()) if self.state != State::Down => self.failures_since_sign = None,
            Ok(()) => {}
        }
        self.error = result.err().map(|failure| failure.why);
        self.history = self.history << 1 | u64::from(!good);
        self.results = self.results.saturating_add(1);
        let (new, needed) = match good {
            // Of a backend that nothing bad is known of, one success says enough.
            true if self.state == State::Unknown => (State::Up, 1),
            true => (State::Up, rhythm.rise.max(1)),
            false => (State::Down, rhythm.fall.max(1)),
        };
        let often = self.fails_often(rhythm);
        if self.state == new {
            self.against = 0;
            // A whole outage ends as usual, even if single failures came before it.
            self.by_share &= self.history.trailing_ones() <= rhythm.fall;
            return false;
        }
        self.against += 1;
        let in_a_row = self.against >= needed;
        match new {
            State::Down if !in_a_row && !often => return false,
            State::Down => self.by_share = !in_a_row,
            _ if !in_a_row || self.by_share && often => return false,
            _ => {
                // After an outage its failures say nothing of what comes.
                if self.state == State::Down && !self.by_share {
                    self.results = 0;
                }
                self.by_share = false;
            }
        }
        self.state = new;
        self.against = 0;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const RHYTHM: Rhythm = Rhythm {
        interval: 10 * Mono::SECOND,
        timeout: 5 * Mono::SECOND,
        rise: 2,
        fall: 3,
        fall_share: 100,
    };

    fn watch() -> Watch {
        Watch::new(RHYTHM, 0, Mono(0), Wall(7))
    }

    fn bad() -> Result<(), Failure> {
        Err(Failure {
            why: "refused".to_owned(),
            kind: FailureKind::Other,
            has_connected: true,
        })
    }

    /// Letters are results: `+` good, `-` bad. What the state is after each of them.
    fn states(results: &str) -> String {
        let mut watch = watch();
        results
            .chars()
            .map(|result| {
                let before = watch.state;
                let result = if result == '+' { Ok(()) } else { bad() };
                let changed = watch.ended(result, RHYTHM, Mono(0), Wall(9));
                assert_eq!(changed, before != watch.state);
                match watch.state {
                    State::Unknown => '?',
                    State::Up => 'u',
                    State::Down => 'd',
                }
            })
            .collect()
    }

    #[test]
    fn rise_and_fall_are_counted_in_a_row() {
        assert_eq!(states("+---++"), "uuuddu");
        assert_eq!(states("--+--"), "??uuu", "one success ends a row");
        assert_eq!(states("---+-++"), "??ddddu");
        assert_eq!(states("--- - -".replace(' ', "").as_str()), "??ddd");
        assert_eq!(states("+--+--+---"), "uuuuuuuuud");
    }

    #[test]
    fn an_outage_after_single_failures_ends_with_its_first_successes() {
        let rhythm = Rhythm {
            fall_share: 60,
            ..RHYTHM
        };
        let mut watch = watch();
        let mut see = |results: &str| {
            for result in results.chars() {
                let result = if result == '+' { Ok(()) } else { bad() };
                watch.ended(result, rhythm, Mono(0), Wall(0));
            }
            watch.says()
        };
        assert_eq!(see("+--+--"), Verdict::Failed);
        assert_eq!(see("--+"), Verdict::Unknown);
        assert_eq!(see("+"), Verdict::Good);
    }

    #[test]
    fn the_last_response_before_a_crash_is_no_sign_of_life() {
        for (after, counts) in [(Mono::SECOND / 10, false), (3 * Mono::SECOND, true)] {
            let mut watch = watch();
            assert!(watch.begin(RHYTHM, 0, Mono(0)));
            watch.note_sign_of_life(Mono(after));
            let overdue = Mono(4 * Mono::SECOND);
            assert_eq!(watch.needs_sign_of_life(RHYTHM, overdue), !counts);
            let silence = Failure {
                why: "no greeting".to_owned(),
                kind: FailureKind::NoGreeting,
                has_connected: true,
            };
            watch.ended(Err(silence), RHYTHM, Mono(RHYTHM.timeout), Wall(0));
            assert_eq!(watch.has_sign_of_life(RHYTHM), counts);
        }
    }

    /// When a stall has taken the check down, and how many probes have begun during it.
    #[derive(Debug, Default)]
    struct Stalled {
        down_at: Option<Mono>,
        probes: u32,
    }

    /// The stall begins a minute after the start. With logins, a greeting is late from 1.5 s on.
    fn stall(seconds: u64, phase: u64, has_logins: bool) -> Stalled {
        const STEP: u64 = Mono::SECOND / 10;
        let stall = Mono(60 * Mono::SECOND)..Mono((60 + seconds) * Mono::SECOND);
        let mut watch = Watch::new(RHYTHM, phase, Mono(0), Wall(0));
        let mut seen = Stalled::default();
        for now in (0..1500).map(|step| Mono(step * STEP)) {
            let is_stalled = stall.contains(&now);
            if has_logins && is_stalled && now.since(stall.start) >= 15 * STEP {
                watch.hasten(now);
            }
            let without_jitter = RHYTHM.interval / JITTER_PARTS;
            if watch.begin(RHYTHM, without_jitter, now) && is_stalled {
                seen.probes += 1;
            }
            if watch.running && (!is_stalled || now.since(watch.begun) >= RHYTHM.timeout) {
                let result = if is_stalled { bad() } else { Ok(()) };
                watch.ended(result, RHYTHM, now, Wall(0));
            }
            if watch.state == State::Down {
                seen.down_at.get_or_insert(now);
            }
        }
        seen
    }

    #[test]
    fn logins_at_a_stalled_backend_neither_hasten_nor_delay_its_failover() {
        for (seconds, phases_down) in [(24, 0), (28, 6), (36, 20)] {
            let mut down = 0;
            for phase in (0..20).map(|half| half * Mono::SECOND / 2) {
                let (idle, busy) = (stall(seconds, phase, false), stall(seconds, phase, true));
                assert_eq!(busy.down_at, idle.down_at, "{seconds} s, phase {phase}");
                assert!(busy.probes <= idle.probes + 1, "{busy:?}, {idle:?}");
                down += u32::from(busy.down_at.is_some());
            }
            assert_eq!(down, phases_down, "{seconds} s");
        }
    }

    #[test]
    fn two_failures_of_three_are_found_by_their_share() {
        let rhythm = Rhythm {
            fall_share: 60,
            ..RHYTHM
        };
        let mut watch = watch();
        let mut see = |results: &str| {
            for result in results.chars() {
                let result = if result == '+' { Ok(()) } else { bad() };
                watch.ended(result, rhythm, Mono(0), Wall(0));
            }
            (watch.state, watch.says())
        };
        assert_eq!(see("+--+-"), (State::Up, Verdict::Unknown));
        assert_eq!(see("-"), (State::Down, Verdict::Failed));
        assert_eq!(
            see("+"),
            (State::Down, Verdict::Failed),
            "it still fails often"
        );
        assert_eq!(see("--+--+"), (State::Down, Verdict::Failed));
        // Two in a row are not enough while four of the last six have failed.
        assert_eq!(see("+"), (State::Up, Verdict::Good));
        // After an outage its failures do not count again.
        assert_eq!(see("---").0, State::Down);
        assert_eq!(see("++").0, State::Up);
        assert_eq!(see("+-+-+-+-+-+-").0, State::Up, "half of them may fail");
    }

    #[test]
    fn since_is_the_change_and_the_last_error_is_kept() {
        let mut watch = watch();
        assert!(watch.ended(Ok(()), RHYTHM, Mono(0), Wall(10)));
        assert!(!watch.ended(Ok(()), RHYTHM, Mono(0), Wall(11)));
        assert_eq!((watch.since, watch.error.as_deref()), (Wall(10), None));
        watch.ended(bad(), RHYTHM, Mono(0), Wall(12));
        assert_eq!(watch.since, Wall(10));
        assert_eq!(watch.error.as_deref(), Some("refused"));
        watch.ended(bad(), RHYTHM, Mono(0), Wall(13));
        assert!(watch.ended(bad(), RHYTHM, Mono(0), Wall(14)));
        assert_eq!((watch.since, watch.state), (Wall(14), State::Down));
    }

    #[test]
    fn one_probe_at_a_time_and_none_too_early() {
        let mut watch = Watch::new(RHYTHM, 25 * Mono::SECOND, Mono(0), Wall(0));
        assert_eq!(watch.next(), Some(Mono(5 * Mono::SECOND)));
        assert!(!watch.begin(RHYTHM, 0, Mono(4 * Mono::SECOND)));
        assert!(watch.begin(RHYTHM, 0, Mono(5 * Mono::SECOND)));
        assert_eq!(watch.next(), None);
        assert!(!watch.begin(RHYTHM, 0, Mono(100 * Mono::SECOND)));
        watch.ended(Ok(()), RHYTHM, Mono(0), Wall(0));
        assert_eq!(
            watch.next(),
            Some(Mono(14 * Mono::SECOND)),
            "from its beginning"
        );
        assert!(watch.begin(RHYTHM, 0, Mono(100 * Mono::SECOND)));
        watch.not_begun("no descriptor".to_owned());
        assert_eq!((watch.state, watch.against), (State::Up, 0));
        assert!(watch.next().is_some());
    }

    proptest! {
        #[test]
        fn the_next_probe_comes_within_a_tenth_of_the_interval(
            interval in 1u64..u64::MAX / 4,
            random: u64,
            now in 0u64..1 << 60,
        ) {
            let rhythm = Rhythm { interval, ..RHYTHM };
            let mut watch = Watch::new(rhythm, random, Mono(now), Wall(0));
            let first = watch.next().unwrap();
            prop_assert!(first.since(Mono(now)) < interval);
            prop_assert!(watch.begin(rhythm, random, first));
            watch.ended(Ok(()), rhythm, Mono(0), Wall(0));
            let pause = watch.next().unwrap().since(first);
            let tenth = interval / 10;
            prop_assert!(pause >= interval - tenth && pause <= interval + tenth);
        }

        #[test]
        fn a_state_changes_by_a_full_row_and_nothing_else(
            results in prop::collection::vec(any::<bool>(), 0..60),
            rise in 1u32..5,
            fall in 1u32..5,
        ) {
            let rhythm = Rhythm { rise, fall, ..RHYTHM };
            let mut watch = Watch::new(rhythm, 0, Mono(0), Wall(0));
            let mut row = (true, 0u32);
            for good in results {
                row = if row.0 == good { (good, row.1 + 1) } else { (good, 1) };
                let before = watch.state;
                watch.ended(if good { Ok(()) } else { bad() }, rhythm, Mono(0), Wall(0));
                let expected = match (before, good) {
                    (State::Unknown, true) => State::Up,
                    (State::Unknown | State::Up, false) if row.1 >= fall => State::Down,
                    (State::Down, true) if row.1 >= rise => State::Up,
                    (before, _) => before,
                };
                prop_assert_eq!(watch.state, expected);
            }
        }
    }
}
