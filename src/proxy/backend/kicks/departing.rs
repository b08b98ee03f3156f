//! Users whose processes must be gone before their move is announced. Their logins wait at all proxies meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_core::evidence::Doubt;
use homing_core::ring::GivenUpConnection;
use homing_core::{Mono, UserHash};
use homing_wire::identity::BackendId;
use homing_wire::ring::Closure;
use parking_lot::Mutex;

use super::round::LIST_TIMEOUT;
use crate::backend::unclosed::CLOSE_TIMEOUT;

/// How long one request counts. The ring repeats it five times a second, and holds up the logins for seconds more.
const REQUEST_LASTS: Duration = Duration::from_secs(1);
/// How long the silence of a port counts. The next round has timed out by then, so a flush waits only once.
const SILENCE_LASTS: Duration = LIST_TIMEOUT.saturating_mul(2);

#[derive(Clone, Copy)]
struct Request {
    /// When the request was first made, or its connection last given up.
    since: Mono,
    until: Mono,
    /// False: the processes may end by themselves.
    kicks: bool,
    /// When the last `who` was sent that has lacked the user.
    absent_at: Option<Mono>,
}

/// The requests for one backend.
#[derive(Default)]
struct Requests {
    by_user: BTreeMap<UserHash, Request>,
    /// What the last round says of all users, if it has failed, and until when that counts.
    failure: Option<(Closure, Mono)>,
}

impl Requests {
    /// Makes or repeats a request. Returns whether it is new.
    fn renew(&mut self, user: UserHash, kicks: bool, now: Mono) -> (bool, Request) {
        let known = self.by_user.get(&user).filter(|it| now < it.until).copied();
        let request = Request {
            since: known.map_or(now, |it| it.since),
            until: now + REQUEST_LASTS,
            kicks: kicks || known.is_some_and(|it| it.kicks),
            absent_at: known.and_then(|it| it.absent_at),
        };
        self.by_user.insert(user, request);
        (known.is_none(), request)
    }
}

/// The ring's requests for a `who` and for kicks, which the kick thread reads.
#[derive(Default)]
pub(super) struct DepartingUsers {
    by_backend: Mutex<BTreeMap<BackendId, Requests>>,
    given_up: Mutex<Vec<GivenUpConnection>>,
}

impl DepartingUsers {
    /// Makes or repeats a request for a kick. Returns whether it is new, and when a `who` has last lacked the user.
    pub fn kick(&self, user: UserHash, backend: BackendId, now: Mono) -> (bool, Option<Mono>) {
        let mut all = self.by_backend.lock();
        let (is_new, request) = all.entry(backend).or_default().renew(user, true, now);
        (is_new, request.absent_at)
    }

    /// Makes or repeats a request for a `who` alone. Returns whether it is new, and the result of
    /// [`homing_core::ring::BackendConnections::watch_at`].
    pub fn watch(&self, user: UserHash, backend: BackendId, now: Mono) -> (bool, Closure) {
        let mut all = self.by_backend.lock();
        let requests = all.entry(backend).or_default();
        let (is_new, request) = requests.renew(user, false, now);
        let closure = match &mut requests.failure {
            _ if request.absent_at >= Some(request.since) => Closure::Watched,
            Some((closure, until)) if now < *until => {
                // The next round may be half a minute away.
                *until = request.until.max(*until);
                *closure
            }
            _ => Closure::Open,
        };
        (is_new, closure)
    }

    /// Whether any request for a backend is in force. Those that are not are forgotten.
    pub fn has_requests(&self, backend: BackendId, now: Mono) -> bool {
        let mut all = self.by_backend.lock();
        let Some(requests) = all.get_mut(&backend) else {
            return false;
        };
        requests.by_user.retain(|_, request| now < request.until);
        let has_requests = !requests.by_user.is_empty();
        if !has_requests && requests.failure.is_none_or(|(_, until)| until <= now) {
            all.remove(&backend);
        }
        has_requests
    }

    pub fn must_kick(&self, user: UserHash, backend: BackendId, now: Mono) -> bool {
        let all = self.by_backend.lock();
        let request = all.get(&backend).and_then(|it| it.by_user.get(&user));
        request.is_some_and(|request| request.kicks && now < request.until)
    }

    /// Takes the names in a `who` that was sent at `asked`.
    pub fn listed(&self, backend: BackendId, names: &BTreeMap<UserHash, &[u8]>, asked: Mono) {
        let mut all = self.by_backend.lock();
        let Some(requests) = all.get_mut(&backend) else {
            return;
        };
        requests.failure = None;
        for (&user, request) in &mut requests.by_user {
            let name = names.get(&user);
            request.absent_at = name.is_none().then_some(asked);
            let is_overdue = !request.kicks && request.since + CLOSE_TIMEOUT <= asked;
            if let Some(name) = name.filter(|_| is_overdue && asked < request.until) {
                request.since = asked;
                self.given_up.lock().push(GivenUpConnection {
                    backend,
                    user: Some((user, name.to_vec())),
                    doubt: Doubt::Reset,
                });
            }
        }
    }

    /// A round at the backend has failed.
    pub fn failed(&self, backend: BackendId, is_silent: bool, now: Mono) {
        if let Some(requests) = self.by_backend.lock().get_mut(&backend) {
            requests.failure = Some(match is_silent {
                true => (Closure::Watched, now + SILENCE_LASTS),
                false => (Closure::Free, now + REQUEST_LASTS),
            });
        }
    }

    /// The watched users whose processes have not ended in time, since the last call.
    pub fn take_given_up(&self) -> Vec<GivenUpConnection> {
        std::mem::take(&mut self.given_up.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Closure::{Free, Open, Watched};

    const ANN: UserHash = UserHash(7);

    fn backend() -> BackendId {
        BackendId::new([192, 0, 2, 1].into())
    }

    fn at(milliseconds: u64) -> Mono {
        Mono(0) + Duration::from_millis(milliseconds)
    }

    #[test]
    fn only_a_who_after_the_request_shows_that_a_user_is_gone() {
        let users = DepartingUsers::default();
        assert_eq!(users.watch(ANN, backend(), at(100)), (true, Open));
        users.listed(backend(), &BTreeMap::new(), at(50));
        assert_eq!(users.watch(ANN, backend(), at(200)), (false, Open));
        users.listed(backend(), &BTreeMap::new(), at(250));
        assert_eq!(users.watch(ANN, backend(), at(300)), (false, Watched));
        assert_eq!(users.watch(ANN, backend(), at(2000)), (true, Open));
    }

    #[test]
    fn a_watched_user_is_not_kicked_and_is_given_up_after_the_close_timeout() {
        let users = DepartingUsers::default();
        let names = BTreeMap::from([(ANN, &b"ann"[..])]);
        for now in (0..6000).step_by(500) {
            assert_eq!(users.watch(ANN, backend(), at(now)).1, Open);
            assert!(!users.must_kick(ANN, backend(), at(now)));
            users.listed(backend(), &names, at(now));
            let given_up = Vec::from_iter(users.take_given_up().into_iter().flat_map(|it| it.user));
            let expected = (now == 5000).then(|| (ANN, b"ann".to_vec()));
            assert_eq!(given_up, Vec::from_iter(expected));
        }
    }

    #[test]
    fn a_port_that_fails_holds_nobody_until_it_works_again() {
        for (is_silent, closure, later) in [(true, Watched, 5000), (false, Free, 500)] {
            let users = DepartingUsers::default();
            users.watch(ANN, backend(), at(0));
            users.failed(backend(), is_silent, at(2000));
            assert!(!users.has_requests(backend(), at(2000)));
            for now in (2000 + later..20_000).step_by(500) {
                assert_eq!(users.watch(ANN, backend(), at(now)).1, closure);
            }
            let now = at(20_000);
            users.listed(backend(), &BTreeMap::from([(ANN, &b"ann"[..])]), now);
            assert_eq!(users.watch(ANN, backend(), now).1, Open);
        }
    }
}
