//! Users whose processes must be gone before their move is announced. Their logins wait at all proxies meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_core::{Mono, UserHash};
use homing_wire::identity::BackendId;
use parking_lot::Mutex;

/// How long one request counts. The ring repeats it five times a second, and holds up the logins for seconds more.
const REQUEST_LASTS: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Request {
    until: Mono,
    /// When the last `who` was sent that has lacked the user.
    absent_at: Option<Mono>,
}

/// The ring's requests for kicks, which the kick thread reads.
#[derive(Default)]
pub(super) struct DepartingUsers(Mutex<BTreeMap<BackendId, BTreeMap<UserHash, Request>>>);

impl DepartingUsers {
    /// Makes or repeats a request. Returns whether it is new, and when a `who` has last lacked the user.
    pub fn request(&self, user: UserHash, backend: BackendId, now: Mono) -> (bool, Option<Mono>) {
        let mut all = self.0.lock();
        let requests = all.entry(backend).or_default();
        let known = requests
            .get(&user)
            .filter(|request| now < request.until)
            .copied();
        let absent_at = known.and_then(|request| request.absent_at);
        let until = now + REQUEST_LASTS;
        requests.insert(user, Request { until, absent_at });
        (known.is_none(), absent_at)
    }

    /// Whether any request for a backend is in force. Those that are not are forgotten.
    pub fn has_requests(&self, backend: BackendId, now: Mono) -> bool {
        let mut all = self.0.lock();
        if let Some(requests) = all.get_mut(&backend) {
            requests.retain(|_, request| now < request.until);
            if requests.is_empty() {
                all.remove(&backend);
            }
        }
        all.contains_key(&backend)
    }

    pub fn contains(&self, user: UserHash, backend: BackendId, now: Mono) -> bool {
        let all = self.0.lock();
        let request = all.get(&backend).and_then(|requests| requests.get(&user));
        request.is_some_and(|request| now < request.until)
    }

    /// Takes the answer to a `who` that was sent at `asked`.
    pub fn listed(&self, backend: BackendId, is_listed: impl Fn(UserHash) -> bool, asked: Mono) {
        let mut all = self.0.lock();
        for (&user, request) in all.get_mut(&backend).into_iter().flatten() {
            request.absent_at = (!is_listed(user)).then_some(asked);
        }
    }
}
