//! Users leave a backend gradually.

use std::net::IpAddr;
use std::num::NonZeroU32;

use super::backends::{Done, change};
use super::conversation::Conversation;
use homing_core::ring::MAX_RATE;
use homing_wire::admin::Command;
use homing_wire::admin::read::Host;

/// How fast the users of a backend leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Users a second.
    Rate(NonZeroU32),
    /// All have left after this many seconds.
    Within(u64),
}

impl Pace {
    /// For a drain that waits for quiet sessions, `seconds` at most.
    pub fn gentle(seconds: u32) -> Pace {
        // The other half is for users whose sessions are busy when their turn comes.
        Pace::Within(u64::from(seconds / 2))
    }
}

/// Begins a drain, or changes its pace. `gentle`: as in [`Conversation::long_order`], for each user.
pub async fn begin<C: Conversation>(
    director: &mut C,
    ip: IpAddr,
    pace: Pace,
    gentle: Option<u32>,
) -> Result<Done, C::Fault> {
    let rate = match pace {
        Pace::Rate(rate) => rate,
        Pace::Within(seconds) => {
            let hosts = director.hosts().await?;
            rate_for(users_of(&hosts, ip).unwrap_or(0), seconds)
        }
    };
    let rate = rate.min(NonZeroU32::new(MAX_RATE).unwrap_or(NonZeroU32::MAX));
    let order = Command::DrainBegin { ip, rate }.gently(gentle);
    change(director, ip, order).await
}

/// How many users a backend has; `None`: it is not in the list.
pub fn users_of(hosts: &[Host], ip: IpAddr) -> Option<u64> {
    hosts.iter().find(|host| host.ip == ip).map(|it| it.users)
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
