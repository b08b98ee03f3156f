//! Users leave a backend gradually.

use std::num::NonZeroU32;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backends::BackendChange;
use super::conversation::Conversation;
use crate::Response;
use crate::http::Problem;
use homing_core::ring::{MAX_RATE, check_drain};
use homing_wire::admin::{Host, Reply};
use homing_wire::identity::BackendId;

/// How fast users leave.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "DrainOrder")]
pub struct DrainBody {
    /// Users a second; without: the rate at which all could leave in half of the time of `gentle`.
    pub rate: Option<NonZeroU32>,
    /// Graceful: wait until each user's sessions are idle, this many seconds at most.
    #[serde(rename = "gentle")]
    pub graceful: Option<NonZeroU32>,
    /// Keep that rate or time, even beyond the limit on parallel moves.
    #[serde(default)]
    pub paced: bool,
}

/// How fast the users of a backend leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pace {
    /// Users a second.
    Rate(NonZeroU32),
    /// All have left after this many seconds.
    Within(u64),
}

impl DrainBody {
    pub(super) fn change(self) -> Result<BackendChange, Problem> {
        let DrainBody {
            rate,
            graceful,
            paced,
        } = self;
        if rate.is_some_and(|rate| rate.get() > MAX_RATE) {
            return Err(Problem::bad(format!(
                "rate: 1 to {MAX_RATE} users a second"
            )));
        }
        let needed = || Problem::bad("`rate` or `gentle` is needed: how fast users leave");
        let pace = Pace::of(rate, graceful).ok_or_else(needed)?;
        Ok(BackendChange::Drain {
            pace,
            graceful,
            paced,
            deferred: false,
        })
    }
}

impl Pace {
    /// The given rate, or else the pace for a graceful drain of this many seconds.
    pub fn of(rate: Option<NonZeroU32>, graceful: Option<NonZeroU32>) -> Option<Pace> {
        // The other half of the time is for users whose sessions are busy when their turn comes.
        let within = graceful.map(|seconds| Pace::Within(u64::from(seconds.get() / 2)));
        rate.map(Pace::Rate).or(within)
    }

    /// Users a second, for this many users.
    pub fn rate_for(self, users: u64) -> NonZeroU32 {
        let rate = match self {
            Pace::Rate(rate) => rate,
            Pace::Within(seconds) => rate_for(users, seconds),
        };
        rate.min(NonZeroU32::new(MAX_RATE).unwrap_or(NonZeroU32::MAX))
    }

    /// Users a second, for those that the backend has now.
    pub(super) async fn rate<C: Conversation>(
        self,
        proxy: &mut C,
        backend: BackendId,
    ) -> Result<NonZeroU32, C::Fault> {
        let users = match self {
            Pace::Rate(_) => None,
            Pace::Within(_) => users_of(&proxy.hosts().await?, backend),
        };
        Ok(self.rate_for(users.unwrap_or(0)))
    }
}

/// What a proxy with these backends would reply to a drain. `drained`: the backends that lose their weight before it.
pub fn foresee_reply(backend: BackendId, backends: &[Host], drained: &[BackendId]) -> Response {
    let Some(own) = backends.iter().find(|row| row.id == backend) else {
        return Response::Status(Reply::NotFound);
    };
    let others = backends
        .iter()
        .filter(|row| row.tag == own.tag && row.id != backend)
        .filter(|row| !row.down && row.weight > 0 && !drained.contains(&row.id));
    Response::of_check(check_drain(backend, others.map(|row| (row.id, row.role))))
}

/// How many users a backend has; `None`: it is not in the list.
pub fn users_of(backends: &[Host], backend: BackendId) -> Option<u64> {
    backends
        .iter()
        .find(|row| row.id == backend)
        .map(|row| row.users)
}

/// The rate, in users a second, at which all of them have left after `seconds`.
fn rate_for(users: u64, seconds: u64) -> NonZeroU32 {
    let rate = users.div_ceil(seconds.max(1));
    let rate = u32::try_from(rate).unwrap_or(u32::MAX);
    NonZeroU32::new(rate).unwrap_or(NonZeroU32::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_exceeds_the_limit_on_parallel_moves_only_if_it_says_so() {
        for (body, expected) in [
            (r#"{"rate": 500}"#, false),
            (r#"{"rate": 500, "paced": true}"#, true),
        ] {
            let change = serde_json::from_str::<DrainBody>(body).unwrap().change();
            assert!(matches!(change, Ok(BackendChange::Drain { paced, .. }) if paced == expected));
        }
    }

    #[test]
    fn the_rate_is_high_enough_and_never_0() {
        let rates =
            [(0, 60), (59, 60), (61, 60), (10, 0)].map(|(users, s)| rate_for(users, s).get());
        assert_eq!(rates, [1, 1, 2, 10]);
    }
}
