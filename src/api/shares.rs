//! How many users the weights give each backend, against which its own are fair or not.

use std::collections::BTreeMap;

use super::in_service::takes_users;
use homing_wire::admin::Host;

/// The backends of each tag that take new users.
pub struct Shares<'a>(BTreeMap<&'a [u8], InService>);

#[derive(Default)]
struct InService {
    weight: u64,
    users: u64,
}

impl<'a> Shares<'a> {
    /// The shares of all backends that there are.
    pub fn of(backends: &'a [Host]) -> Shares<'a> {
        let mut tags = BTreeMap::<_, InService>::new();
        for backend in backends.iter().filter(|backend| takes_users(backend)) {
            let tag = tags.entry(backend.tag.as_slice()).or_default();
            tag.weight += u64::from(backend.weight);
            tag.users += backend.users;
        }
        Shares(tags)
    }

    /// The users that its weight gives a backend, of those on all backends of its tag that take new users. `None`: it
    /// takes none.
    pub fn users(&self, backend: &Host) -> Option<f64> {
        let tag = self.0.get(backend.tag.as_slice())?;
        let share = f64::from(backend.weight) / tag.weight as f64;
        takes_users(backend).then_some(tag.users as f64 * share)
    }
}

/// By how much users are more or fewer than the weight's share, in per cent. `None`: there is nothing to compare with.
pub fn balance(users: u64, by_weight: Option<f64>) -> Option<i64> {
    let by_weight = by_weight.filter(|it| *it > 0.0)?;
    // Users are far fewer than a float can count.
    Some(((users as f64 / by_weight - 1.0) * 100.0).round() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(tag: &str, weight: u32, users: u64, down: bool) -> Host {
        Host {
            id: [10, 0, 0, 1].into(),
            weight,
            users,
            tag: tag.into(),
            down,
            last_updown_change: 0,
            role: None,
            name: None,
            locator: None,
        }
    }

    #[test]
    fn users_are_held_against_the_weight_within_the_tag() {
        let backends = [
            host("", 100, 108, false),
            host("", 50, 42, false),
            // These take no new users. So those that they have do not count.
            host("", 100, 900, true),
            host("", 0, 900, false),
            // Each tag is counted by itself.
            host("archive", 1, 7, false),
            host("empty", 1, 0, false),
        ];
        let shares = Shares::of(&backends);
        let found = backends.each_ref().map(|backend| {
            let by_weight = shares.users(backend);
            (by_weight, balance(backend.users, by_weight))
        });
        assert_eq!(
            found,
            [
                (Some(100.0), Some(8)),
                (Some(50.0), Some(-16)),
                (None, None),
                (None, None),
                (Some(7.0), Some(0)),
                (Some(0.0), None),
            ]
        );
    }
}
