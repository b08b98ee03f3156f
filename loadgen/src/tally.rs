//! Takes replies: whose they are, whether they are right, how long they took.

use std::sync::Arc;

use serde::Serialize;

use crate::check::Checker;
use crate::client::Slots;
use crate::ending::Ending;
use crate::error::Error;
use crate::outages::Outages;
use crate::plan::Plan;
use crate::record::{Kind, Recorder};
use crate::refusals::Refusals;
use crate::reply::{Reply, parse};
use crate::requests::Requests;
use crate::stub_auth::Answers;
use crate::team::Team;
use crate::workload::{Login, nanos};

/// Why a login failed that may be tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Temporary,
    Disconnected,
    NotConnected,
    TimedOut,
}

/// Logins that were tried again, by what went wrong. They are no errors: clients do this.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Retries {
    /// A temporary failure was given.
    pub temporary_failure: u64,
    /// The connection broke.
    pub disconnected: u64,
    /// The connection could not be made.
    pub not_connected: u64,
    /// The answer took too long.
    pub timed_out: u64,
}

impl Retries {
    fn add(&mut self, other: &Self) {
        self.temporary_failure += other.temporary_failure;
        self.disconnected += other.disconnected;
        self.not_connected += other.not_connected;
        self.timed_out += other.timed_out;
    }

    /// The sum of all retries.
    pub fn total(&self) -> u64 {
        self.temporary_failure + self.disconnected + self.not_connected + self.timed_out
    }
}

/// Everything that replies change, apart from their connection.
pub(crate) struct Tally {
    pub(crate) checker: Checker,
    pub(crate) recorder: Recorder,
    pub(crate) requests: Requests,
    /// `Some` if the run measures recovery.
    pub(crate) outages: Option<Outages>,
    /// Logins begun and not ended.
    pub(crate) outstanding: u64,
    /// When the target last did what it should.
    pub(crate) alive: u64,
    /// Since when something is due and nothing was answered. A connection that breaks answers nothing.
    asked: Option<u64>,
    pub(crate) connected: usize,
    /// Logins to be tried again, for the workload.
    pub(crate) again: Vec<Login>,
    pub(crate) retries: Retries,
    pub(crate) refusals: Refusals,
    tries: u8,
    /// Who gives users their tags, if the plan does.
    tags: Option<Answers>,
    /// By tag: logins that ended in the whole run, and those that succeeded.
    by_tag: Vec<(u64, u64)>,
}

impl Tally {
    pub(crate) fn new(plan: &Plan, team: &Arc<Team>, recorder: Recorder, now: u64) -> Self {
        let auth = plan.stub_auth.as_ref();
        Self {
            checker: Checker::new(plan, team),
            outages: Outages::new(plan),
            recorder,
            requests: Requests::new(nanos(plan.interval)),
            outstanding: 0,
            alive: now,
            asked: None,
            connected: 0,
            again: Vec::new(),
            retries: Retries::default(),
            refusals: Refusals::default(),
            tries: plan.retry.times,
            tags: auth.filter(|auth| !auth.tags.is_empty()).map(Answers::new),
            by_tag: vec![(0, 0); auth.map_or(0, |auth| auth.tags.len())],
        }
    }

    /// Adds the tally of another thread, at the end of the run.
    pub(crate) fn add(&mut self, other: Self) -> Result<(), Error> {
        self.checker.add(&other.checker);
        self.retries.add(&other.retries);
        self.refusals.add(other.refusals);
        for ((ended, succeeded), (more_ended, more_succeeded)) in
            self.by_tag.iter_mut().zip(other.by_tag)
        {
            *ended += more_ended;
            *succeeded += more_succeeded;
        }
        if let (Some(own), Some(more)) = (&mut self.outages, other.outages) {
            own.add(more);
        }
        self.requests.add(other.requests)?;
        self.recorder.add(other.recorder)
    }

    /// A login begins.
    pub(crate) fn begin(&mut self, now: u64) {
        if self.outstanding == 0 {
            self.alive = now; // while nothing was asked nothing could be answered
        }
        self.asked.get_or_insert(now);
        self.outstanding += 1;
    }

    /// The target did something.
    pub(crate) fn heard(&mut self, now: u64) {
        self.silent_until(now);
        self.asked = (self.outstanding > 0).then_some(now);
        self.alive = now;
    }

    /// A connection that is kept broke: until it is back, logins that are due have nowhere to go.
    pub(crate) fn gone(&mut self, now: u64) {
        self.asked.get_or_insert(now);
    }

    /// Notes how long nothing was answered.
    pub(crate) fn silent_until(&mut self, now: u64) {
        if let Some(since) = self.asked {
            self.recorder.silent(since, now);
        }
    }

    /// A login was answered, and another may not have been asked for yet.
    fn answered(&mut self) {
        self.outstanding -= 1;
        if self.outstanding == 0 {
            self.asked = None;
        }
    }

    /// A login was answered by the target with this number.
    pub(crate) fn ended(&mut self, login: Login, target: usize, ending: Ending, now: u64) {
        self.heard(now);
        self.answered();
        self.record(&login, Some(target), ending, now);
    }

    /// A login was not answered before the run ended.
    pub(crate) fn lost(&mut self, login: &Login, target: Option<usize>, now: u64) {
        self.record(login, target, Ending::Unanswered, now);
    }

    fn record(&mut self, login: &Login, target: Option<usize>, ending: Ending, now: u64) {
        if let Some(outages) = &mut self.outages {
            outages.login_ended(login, ending, now);
        }
        let tags = self.tags.as_ref();
        let tag = tags.and_then(|auth| auth.tag_of(self.checker.name_of(login.user)));
        if let Some((ended, succeeded)) = tag.and_then(|tag| self.by_tag.get_mut(tag)) {
            *ended += 1;
            *succeeded += u64::from(ending == Ending::Succeeded);
        }
        let kind = Kind {
            ending,
            target,
            tag,
        };
        self.recorder.ended(login, kind, now);
    }

    /// Tags whose users never got in: numbers in the plan's list.
    pub(crate) fn closed_tags(&self) -> impl Iterator<Item = usize> {
        let closed = |(tag, (ended, succeeded)): (usize, &(u64, u64))| {
            (*ended > 0 && *succeeded == 0).then_some(tag)
        };
        self.by_tag.iter().enumerate().filter_map(closed)
    }

    /// Takes a reply. True if it ended a request.
    pub(crate) fn reply(
        &mut self,
        slots: &mut Slots,
        target: usize,
        now: u64,
        line: &[u8],
    ) -> bool {
        self.heard(now);
        let reply = parse(line);
        let (Reply::Found { id, .. } | Reply::Failed { id, .. }) = reply else {
            self.checker.errors.malformed += 1;
            return false;
        };
        let Some(login) = slots.finish(id) else {
            self.checker.errors.unknown_id += 1;
            return false;
        };
        let counts = self.recorder.counts(&login);
        let ending = match reply {
            Reply::Failed {
                temporary: true, ..
            } => {
                self.failed(login, target, Failure::Temporary, now);
                return true;
            }
            Reply::Failed { .. } => {
                self.checker.refused(login.wrong, counts);
                Ending::Refused
            }
            Reply::Found { user, host, .. } => {
                if login.wrong {
                    self.checker.errors.wrong_password_taken += 1;
                } else {
                    self.checker.found(login.user, user, host, counts);
                }
                Ending::Succeeded
            }
            Reply::Malformed => return false, // was counted above
        };
        self.ended(login, target, ending, now);
        true
    }

    /// A connection failed that carried no login: as if it had carried one.
    pub(crate) fn idle_failed(&mut self, failure: Failure) {
        let patient = self.tries > 0 || self.outages.as_ref().is_some_and(Outages::is_measuring);
        let (error, retry, _) = self.counters(failure);
        *if patient { retry } else { error } += 1;
    }

    fn counters(&mut self, failure: Failure) -> (&mut u64, &mut u64, Ending) {
        let (errors, retries) = (&mut self.checker.errors, &mut self.retries);
        match failure {
            Failure::Temporary => (
                &mut errors.temporary_failure,
                &mut retries.temporary_failure,
                Ending::TemporaryFailure,
            ),
            Failure::Disconnected => (
                &mut errors.disconnected,
                &mut retries.disconnected,
                Ending::Disconnected,
            ),
            Failure::NotConnected => (
                &mut errors.not_connected,
                &mut retries.not_connected,
                Ending::NotConnected,
            ),
            Failure::TimedOut => (
                &mut errors.timed_out,
                &mut retries.timed_out,
                Ending::TimedOut,
            ),
        }
    }

    /// A login ended without an answer to it, or with a temporary failure. It is tried again, or is an
    /// error.
    pub(crate) fn failed(&mut self, login: Login, target: usize, failure: Failure, now: u64) {
        if failure == Failure::Temporary {
            self.answered();
        } else {
            self.outstanding -= 1;
        }
        let tries = self.tries;
        let (error, retry, ending) = self.counters(failure);
        if login.tried < tries || login.is_reconnect {
            *retry += 1;
            self.again.push(login);
        } else {
            *error += 1;
            self.record(&login, Some(target), ending, now);
        }
    }
}
