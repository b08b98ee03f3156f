//! Latencies of what is not a login: a histogram for each kind of request, altogether and by interval.

use crate::ending::Group;
use crate::error::Error;
use crate::latency::{Percentiles, encoded};
use crate::record::Recorder;

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Examine,
    Noop,
    Fetch,
    /// From the start of a delivery until a session in IDLE is told of its mail.
    Notice,
    Lmtp,
    Submission,
}

/// The names in results, in the order of the variants.
const NAMES: [&str; 6] = ["EXAMINE", "NOOP", "fetch", "notice", "LMTP", "submission"];

impl Request {
    pub(crate) fn name(self) -> &'static str {
        NAMES[self as usize]
    }
}

/// The requests of one thread. A kind gets its recorder with its first request.
pub(crate) struct Requests {
    interval: u64,
    began: Option<u64>,
    recorders: [Option<Recorder>; NAMES.len()],
}

impl Requests {
    /// `interval` is in nanoseconds.
    pub(crate) fn new(interval: u64) -> Self {
        Self {
            interval,
            began: None,
            recorders: Default::default(),
        }
    }

    /// The measured part begins.
    pub(crate) fn begin(&mut self, now: u64) {
        self.began = Some(now);
    }

    /// Records a request that has ended now.
    pub(crate) fn record(&mut self, request: Request, nanos: u64, now: u64) {
        let (place, Some(began)) = (&mut self.recorders[request as usize], self.began) else {
            return;
        };
        if place.is_none() {
            *place = Recorder::with_interval(self.interval).ok();
            place.iter_mut().for_each(|recorder| recorder.begin(began));
        }
        if let Some(recorder) = place {
            recorder.took(nanos.max(1), now);
        }
    }

    pub(crate) fn end(&mut self, now: u64) {
        self.recorders
            .iter_mut()
            .flatten()
            .for_each(|recorder| recorder.end(now));
    }

    /// Adds the requests of another thread. Both have ended.
    pub(crate) fn add(&mut self, other: Self) -> Result<(), Error> {
        for (own, more) in self.recorders.iter_mut().zip(other.recorders) {
            match (own.as_mut(), more) {
                (Some(sum), Some(more)) => sum.add(more)?,
                (None, more) => *own = more,
                (Some(_), None) => {}
            }
        }
        Ok(())
    }

    /// A group for each kind that has a request.
    pub(crate) fn found(&self) -> Result<Vec<Group>, Error> {
        let all = NAMES.iter().zip(&self.recorders);
        let some = all.filter_map(|(name, recorder)| Some((name, recorder.as_ref()?)));
        some.map(|(name, recorder)| {
            Ok(Group {
                by: "command",
                name: (*name).to_owned(),
                latency: Percentiles::of(&recorder.latency),
                histogram: encoded(&recorder.latency)?,
                intervals: recorder.intervals(),
            })
        })
        .collect()
    }
}
