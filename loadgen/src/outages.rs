//! The times in which users were without service, in a run that measures recovery.

use crate::ending::Ending;
use crate::error::Error;
use crate::latency::histogram;
use crate::plan::Plan;
use crate::report::{InService, Recovery};
use crate::workload::{Login, Phase, nanos};

/// Points of the curve of users in service: one for every other pixel of the picture.
const CURVE_POINTS: u64 = 500;

/// One time without service. There is at most one for each login or command that has failed or was slow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Outage {
    user: u32,
    from: u64,
    until: u64,
}

/// `until` of a user who has not got back.
const NEVER: u64 = u64::MAX;

pub(crate) struct Outages {
    users: u64,
    slow_after: u64,
    /// The watch, or without one the measured part.
    phase: Phase,
    began: Option<u64>,
    ended: Option<u64>,
    list: Vec<Outage>,
}

impl Outages {
    /// `None`: the plan does not measure recovery.
    pub(crate) fn new(plan: &Plan) -> Option<Self> {
        Some(Self {
            users: plan.users.known()?.into(),
            slow_after: nanos(plan.session.recovery?),
            phase: plan.session.watch.map_or(Phase::Measure, |_| Phase::Watch),
            began: None,
            ended: None,
            list: Vec::new(),
        })
    }

    /// A phase of the run begins.
    pub(crate) fn enter(&mut self, phase: Phase, now: u64) {
        if phase == self.phase {
            self.began = Some(now);
        }
    }

    /// Nothing counts from now on.
    pub(crate) fn end(&mut self, now: u64) {
        self.ended.get_or_insert(now);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended.is_some()
    }

    pub(crate) fn is_measuring(&self) -> bool {
        self.began.is_some() && self.ended.is_none()
    }

    /// Whether a wait is long enough to be an outage.
    pub(crate) fn is_slow(&self, from: u64, now: u64) -> bool {
        now.saturating_sub(from) >= self.slow_after
    }

    /// A login has ended for good. One that succeeds at once is no outage.
    pub(crate) fn login_ended(&mut self, login: &Login, ending: Ending, now: u64) {
        let was_hit = login.is_reconnect || login.tried > 0 || self.is_slow(login.start, now);
        match ending {
            _ if login.wrong => {}
            Ending::Succeeded | Ending::Unanswered if !was_hit => {}
            Ending::Succeeded => self.record(login.user, login.start, now),
            _ => self.never_back(login.user, login.start),
        }
    }

    /// A session that has waited for an answer since `from` gets some of it.
    pub(crate) fn answered(&mut self, user: u32, from: u64, now: u64) {
        if self.is_slow(from, now) {
            self.record(user, from, now);
        }
    }

    pub(crate) fn never_back(&mut self, user: u32, from: u64) {
        self.record(user, from, NEVER);
    }

    fn record(&mut self, user: u32, from: u64, until: u64) {
        if self.is_measuring() {
            self.list.push(Outage { user, from, until });
        }
    }

    /// Adds the outages of another thread.
    pub(crate) fn add(&mut self, other: Self) {
        self.ended = self.ended.max(other.ended);
        self.list.extend(other.list);
    }

    /// The outages in the order of users and times. Those of one user that overlap are joined.
    fn joined(&self) -> Vec<Outage> {
        let mut outages = self.list.clone();
        outages.sort_unstable();
        outages.dedup_by(|later, earlier| {
            let overlaps = later.user == earlier.user && later.from <= earlier.until;
            if overlaps {
                earlier.until = earlier.until.max(later.until);
            }
            overlaps
        });
        outages
    }

    /// The figures, with times that count from `origin`. `None`: the run has ended before anything counted.
    pub(crate) fn figures(&self, origin: u64) -> Result<Option<Recovery>, Error> {
        let (Some(began), Some(ended)) = (self.began, self.ended) else {
            return Ok(None);
        };
        let outages = self.joined();
        let mut times = histogram()?;
        for of_user in outages.chunk_by(|one, next| one.user == next.user) {
            let lengths = of_user
                .iter()
                .map(|outage| outage.until.min(ended).saturating_sub(outage.from));
            times.saturating_record(lengths.sum::<u64>().max(1));
        }
        let never_back = outages
            .iter()
            .filter(|outage| outage.until == NEVER)
            .count();
        let curve = (0..=CURVE_POINTS).map(|point| {
            let time = began + ended.saturating_sub(began) * point / CURVE_POINTS;
            let out = outages
                .iter()
                .filter(|outage| (outage.from..outage.until).contains(&time));
            InService {
                at: time.saturating_sub(origin) as f64 / 1e9,
                users: self.users.saturating_sub(out.count() as u64),
            }
        });
        Recovery::new(&times, never_back as u64, curve.collect()).map(Some)
    }
}
