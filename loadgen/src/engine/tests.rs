//! A target that stands still, with a simulated clock: what is printed is what arithmetic says.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::rc::Rc;

use super::*;
use crate::clock::simulated;
use crate::ending::Ending;
use crate::plan::Target;
use crate::report::{Bottleneck, Report};
use crate::workload::Login;

const MICRO: u64 = 1000;
const MILLI: u64 = 1_000_000;
const SECOND: u64 = 1_000_000_000;
/// When the clock begins.
const BEGAN: u64 = 1000 * SECOND;

/// Answers each login after the same time, and nothing during its standstill; what waited then is answered at its
/// end.
struct Simulated {
    takes: u64,
    still: Range<u64>,
    free: u32,
    asked: BinaryHeap<Reverse<(u64, Login)>>,
    /// When the next answer comes.
    next: Rc<Cell<u64>>,
}

impl Simulated {
    fn answers_at(&self, now: u64) -> u64 {
        let usual = now + self.takes;
        let waits = usual >= self.still.start && now < self.still.end;
        if waits { self.still.end } else { usual }
    }
}

impl Fleet for Simulated {
    fn start(&mut self, shared: &mut Shared<'_>, _: u64) -> Result<(), Error> {
        shared.tally.connected = shared.plan.connections as usize;
        Ok(())
    }

    fn ready(&mut self, _: &mut Shared<'_>, _: &Event) -> Result<(), Error> {
        Ok(())
    }

    fn arrivals(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        while let Some(Reverse((at, login))) = self.asked.peek().copied()
            && at <= now
        {
            self.asked.pop();
            self.free += 1;
            shared.tally.ended(login, 0, Ending::Succeeded, now);
        }
        while self.free > 0
            && let Some(login) = shared.workload.next(now)
        {
            self.free -= 1;
            shared.tally.begin(now);
            if shared.workload.paced() {
                shared.tally.recorder.sent(login.start, now, shared.held);
            }
            self.asked.push(Reverse((self.answers_at(now), login)));
        }
        let next = self.asked.peek().map_or(u64::MAX, |Reverse((at, _))| *at);
        self.next.set(next);
        shared.held = shared.workload.next_arrival().is_some_and(|due| due <= now);
        Ok(())
    }

    fn proceed_all(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        self.arrivals(shared, now)
    }

    fn tick(&mut self, _: &mut Shared<'_>, _: u64) -> Result<(), Error> {
        Ok(())
    }

    fn due_soon(&self) -> bool {
        // The test looks at the next answer, which decides when the clock goes on.
        false
    }

    fn abandon(&mut self, each: &mut dyn FnMut(Login, usize)) {
        self.asked
            .drain()
            .for_each(|Reverse((_, login))| each(login, 0));
    }

    fn handshake_error(&self, _: &Shared<'_>, problem: String) -> Error {
        Error::kernel("never answered")(io::Error::other(problem))
    }
}

/// A run whose target answers after `takes`, and stands still for a time that counts from the beginning.
fn run(load: Load, in_flight: u32, takes: u64, still: Range<u64>) -> Report {
    until(u64::MAX - BEGAN, load, in_flight, takes, still)
}

/// As `run`, but the generator cannot go on after `breaks_at`.
fn until(breaks_at: u64, load: Load, in_flight: u32, takes: u64, still: Range<u64>) -> Report {
    let plan = Plan {
        load,
        connections: 1,
        in_flight,
        users: Users::Known {
            count: 100,
            preload: false,
        },
        amount: Amount::Time(Duration::from_micros(4_000_200)),
        warm_up: Duration::ZERO,
        reply_timeout: Duration::from_secs(3),
        ..Plan::new(Target::Login("/a".into()))
    };
    simulated::set(BEGAN);
    let mut engine = Engine::new(&plan, &Arc::new(Team::new(1)), Share::WHOLE).unwrap();
    let still = BEGAN + still.start..BEGAN.saturating_add(still.end);
    let answer = Rc::new(Cell::new(0));
    engine.fleet = Box::new(Simulated {
        takes,
        still,
        free: in_flight,
        asked: BinaryHeap::new(),
        next: Rc::clone(&answer),
    });
    let mut now = BEGAN;
    engine.start(now).unwrap();
    let ended = loop {
        if now >= BEGAN + breaks_at {
            break Err(Error::kernel("no local port is left")(
                io::ErrorKind::AddrNotAvailable.into(),
            ));
        }
        if let Some(ended) = engine.turn(now, &mut |_| {}).unwrap() {
            break Ok(ended);
        }
        // The clock goes from one event to the next, so nothing is late.
        let arrival = engine.shared.workload.next_arrival().unwrap_or(u64::MAX);
        let events = [answer.get(), arrival, engine.phase_end, engine.next_tick];
        let next = events.into_iter().filter(|event| *event > now).min();
        now = next.unwrap_or(now + TICK);
        simulated::set(now);
    };
    Report::new(&plan, engine.finish(ended).unwrap()).unwrap()
}

/// Four logins at a time, a millisecond each: 4,000 a second.
fn closed(still: Range<u64>) -> Report {
    run(Load::Closed, 4, MILLI, still)
}

/// A login each millisecond; all that wait are on their way.
fn open(still: Range<u64>) -> Report {
    run(Load::Open { rate: 1000.0 }, 5000, 250 * MICRO, still)
}

/// Milliseconds, to the three digits that a histogram keeps. A run that is given up ends at the next look at the
/// clock, up to `late` afterwards.
#[track_caller]
fn latencies(report: &Report, right: [f64; 5], late: f64) {
    let latency = &report.latency;
    let found = [
        latency.p50,
        latency.p90,
        latency.p99,
        latency.p999,
        latency.max,
    ];
    for (found, right) in found.map(|micros| micros / 1000.0).iter().zip(right) {
        let most = right * 1.001 + if right > 1000.0 { late } else { 0.0 };
        let near = (right * 0.999..=most).contains(found);
        assert!(near, "{found} ms, expected {right} ms\n{report}");
    }
}

#[track_caller]
fn says(report: &Report, lines: &[&str]) {
    let text = report.to_string();
    for line in lines {
        assert!(text.contains(line), "no {line:?} in\n{text}");
    }
}

const HALF: u64 = 500 * MICRO;
/// Standstills at the start, in the middle, and beyond the end of the measured time.
const STILL: [Range<u64>; 3] = [
    0..SECOND,
    SECOND + HALF..2 * SECOND + HALF,
    3 * SECOND + HALF..4 * SECOND + HALF,
];

#[test]
fn a_closed_loop_tells_of_a_standstill_at_any_time() {
    // Three seconds of work at 4,000 a second, the four that the standstill caught, and at the start those
    // four that begin at the very end; and how long the four waited.
    let right = [(12_008, 1000.0), (12_004, 1000.5), (12_004, 1000.5)];
    for (still, (begun, waited)) in STILL.into_iter().zip(right) {
        let report = closed(still);
        assert!(report.passed() && report.complete, "{report}");
        assert_eq!((report.begun, report.lookups), (begun, begun), "{report}");
        assert_eq!(report.seconds, 4.0002);
        // Four were on their way when the time was over.
        assert_eq!(report.per_second, (begun - 4) as f64 / 4.0002);
        latencies(&report, [1.0, 1.0, 1.0, 1.0, waited], 0.0);
        says(
            &report,
            &["latency max     1.00 s", "NOTE the target stood still"],
        );
    }
}

#[test]
fn an_open_loop_tells_what_a_standstill_delays() {
    for (still, most) in STILL.into_iter().zip([1000.0, 999.5, 999.5]) {
        let report = open(still);
        assert!(report.passed() && report.complete, "{report}");
        assert_eq!((report.begun, report.lookups), (4000, 4000), "{report}");
        // A quarter of all waits: evenly, up to the whole second.
        let right = [0.25, most - 400.0, most - 40.0, most - 4.0, most];
        latencies(&report, right, 0.0);
        assert_eq!(report.generator.bottleneck, Bottleneck::No, "{report}");
    }
}

#[test]
fn what_is_never_answered_counts_with_its_wait() {
    let still = 2 * SECOND + HALF..u64::MAX;
    let counts = |report: &Report| (report.begun, report.lookups, report.errors.unanswered);
    let report = closed(still.clone());
    assert_eq!(counts(&report), (8004, 8000, 4), "{report}");
    assert!(!report.passed() && !report.complete);
    latencies(&report, [1.0, 1.0, 1.0, 1.0, 3000.0], 25.0);
    says(
        &report,
        &[
            "PARTIAL RESULT: no target answered anything for 3s (--reply-timeout)",
            "logins/s        2,000\n",
            "NOTE 4 of 8004 logins were not answered",
            "ERROR unanswered: 4\n",
        ],
    );

    // The run ends three seconds after the first login without an answer. With eight at a time most others were
    // never sent, and have waited as long.
    for (in_flight, bottleneck) in [(5000, Bottleneck::No), (8, Bottleneck::Target)] {
        let load = Load::Open { rate: 1000.0 };
        let report = run(load, in_flight, 250 * MICRO, still.clone());
        assert_eq!(counts(&report), (4000, 2001, 1999), "{report}");
        latencies(&report, [0.25, 2600.0, 2960.0, 2996.0, 3000.0], 25.0);
        assert_eq!(report.generator.bottleneck, bottleneck, "{report}");
        let outcomes = report.groups.iter().map(|it| (&*it.name, it.latency.count));
        let right = [("succeeded", 2001), ("unanswered", 1999)];
        assert_eq!(outcomes.collect::<Vec<_>>(), right);
        says(&report, &["50.0 % of 4,000 were answered"]);
    }
}

#[test]
fn a_limit_of_the_plan_is_called_so() {
    // Two at a time, each in 2.5 ms: 800 a second of 1,000.
    let load = Load::Open { rate: 1000.0 };
    let report = run(load, 2, 5 * MILLI / 2, 0..0);
    assert_eq!(report.generator.bottleneck, Bottleneck::Plan, "{report}");
}

#[test]
fn a_generator_that_cannot_go_on_keeps_what_it_has() {
    let load = Load::Open { rate: 1000.0 };
    let report = until(SECOND + HALF, load, 8, 250 * MICRO, 0..0);
    assert_eq!((report.begun, report.lookups), (1001, 1001), "{report}");
    assert!(!report.passed() && report.errors.total() == 0, "{report}");
    says(&report, &["PARTIAL RESULT: no local port is left"]);
}
