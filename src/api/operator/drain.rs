//! Users leave a backend gradually.

use std::num::NonZeroU32;

use schemars::JsonSchema;
use serde::Deserialize;

use super::backends::{Done, change};
use super::conversation::Conversation;
use homing_core::ring::MAX_RATE;
use homing_wire::admin::{Command, Host};
use homing_wire::identity::BackendId;

/// How fast users leave.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "DrainOrder")]
pub struct DrainRequest {
    /// Users a second; without: the rate at which all could leave in half of the time of `gentle`.
    pub rate: Option<NonZeroU32>,
    /// Graceful: wait until each user's sessions are idle, this many seconds at most.
    #[serde(rename = "gentle")]
    pub graceful: Option<NonZeroU32>,
}

/// How fast the users of a backend leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Users a second.
    Rate(NonZeroU32),
    /// All have left after this many seconds.
    Within(u64),
}

impl DrainRequest {
    /// `None`: the request does not say how fast users leave.
    pub fn pace(&self) -> Option<Pace> {
        // The other half of the time is for users whose sessions are busy when their turn comes.
        let graceful = self
            .graceful
            .map(|it| Pace::Within(u64::from(it.get() / 2)));
        self.rate.map(Pace::Rate).or(graceful)
    }
}

/// Begins a drain, or changes its pace. `graceful`: as in [`Conversation::long_command`], for each user.
pub async fn begin<C: Conversation>(
    proxy: &mut C,
    backend: BackendId,
    pace: Pace,
    graceful: Option<NonZeroU32>,
) -> Result<Done, C::Fault> {
    let rate = match pace {
        Pace::Rate(rate) => rate,
        Pace::Within(seconds) => {
            let backends = proxy.hosts().await?;
            rate_for(users_of(&backends, backend).unwrap_or(0), seconds)
        }
    };
    let rate = rate.min(NonZeroU32::new(MAX_RATE).unwrap_or(NonZeroU32::MAX));
    let command = Command::DrainBegin { backend, rate }.gracefully(graceful.map(Into::into));
    change(proxy, backend, command).await
}

/// How many users a backend has; `None`: it is not in the list.
pub fn users_of(backends: &[Host], backend: BackendId) -> Option<u64> {
    backends
        .iter()
        .find(|row| row.id == backend)
        .map(|it| it.users)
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
    fn the_rate_is_high_enough_and_never_0() {
        let rates =
            [(0, 60), (59, 60), (61, 60), (10, 0)].map(|(users, s)| rate_for(users, s).get());
        assert_eq!(rates, [1, 1, 2, 10]);
    }
}
