//! Users whose processes must be gone before their move is announced.
//!
//! | request | the user's logins | the backend gets |
//! |---|---|---|
//! | look | go on | a `who`, which shows whether a kick can help |
//! | watch | wait at all proxies | a `who` until that lacks her |
//! | kick | wait at all proxies | the same, and kicks |

use std::collections::BTreeMap;
use std::task::Poll;
use std::time::Duration;

use homing_core::evidence::Doubt;
use homing_core::ring::{GivenUpConnection, UserListing};
use homing_core::{Mono, UserHash};
use homing_wire::identity::BackendId;
use homing_wire::ring::Closure;
use parking_lot::Mutex;

use super::listed_users::ListedUsers;
use super::round::LIST_TIMEOUT;
use crate::backend::unclosed::CLOSE_TIMEOUT;

/// How long one request counts. The ring repeats it five times a second, and holds up the logins for seconds more.
const REQUEST_LASTS: Duration = Duration::from_secs(1);
/// How long the silence of a port counts. The next round has timed out by then, so a flush waits only once.
const SILENCE_LASTS: Duration = LIST_TIMEOUT.saturating_mul(2);

/// A request for a watch or a kick.
#[derive(Clone)]
struct Request {
    /// When the request was first made, or its connection last given up.
    since: Mono,
    until: Mono,
    /// False: the processes may end by themselves.
    kicks: bool,
    /// The last `who` since the request was first made.
    listing: Option<UserListing>,
}

struct Look {
    since: Mono,
    until: Mono,
    listing: Option<UserListing>,
}

/// A round that has failed. That counts for all users.
struct Failure {
    is_silence: bool,
    until: Mono,
}

/// The requests for one backend.
#[derive(Default)]
struct Requests {
    by_user: BTreeMap<UserHash, Request>,
    looks: BTreeMap<UserHash, Look>,
    failure: Option<Failure>,
    /// Since the last list the backend's connections were given up, or an operator has said that it is off. Giving them
    /// up again would undo an overrule.
    is_silence_known: bool,
}

impl Requests {
    /// Makes or repeats a request. Returns whether it is new.
    fn renew(&mut self, user: UserHash, kicks: bool, now: Mono) -> (bool, Request) {
        let known = self.by_user.remove(&user).filter(|it| now < it.until);
        let is_new = known.is_none();
        let request = Request {
            since: known.as_ref().map_or(now, |it| it.since),
            until: now + REQUEST_LASTS,
            kicks: kicks || known.as_ref().is_some_and(|it| it.kicks),
            listing: known.and_then(|it| it.listing),
        };
        self.by_user.insert(user, request.clone());
        (is_new, request)
    }

    /// The failure of the last round. It lasts while the ring asks, since the next round may be half a minute away.
    fn failure(&mut self, now: Mono) -> Option<&Failure> {
        let failure = self.failure.as_mut().filter(|it| now < it.until)?;
        failure.until = failure.until.max(now + REQUEST_LASTS);
        Some(failure)
    }

    /// Whether later requests depend on anything here.
    fn has_history(&self, now: Mono) -> bool {
        self.failure.as_ref().is_some_and(|it| now < it.until) || self.is_silence_known
    }
}

/// The ring's requests for a `who` and for kicks, which the kick thread reads.
#[derive(Default)]
pub(super) struct DepartingUsers {
    by_backend: Mutex<BTreeMap<BackendId, Requests>>,
    given_up: Mutex<Vec<GivenUpConnection>>,
}

impl DepartingUsers {
    /// Makes or repeats a request for a look. Returns whether it is new, and the result of
    /// [`homing_core::ring::BackendConnections::look_at`].
    pub fn look(
        &self,
        user: UserHash,
        backend: BackendId,
        now: Mono,
    ) -> (bool, Poll<Option<UserListing>>) {
        let mut all = self.by_backend.lock();
        let requests = all.entry(backend).or_default();
        let mut known = requests.looks.remove(&user).filter(|it| now < it.until);
        if let Some(listing) = known.as_mut().and_then(|it| it.listing.take()) {
            return (false, Poll::Ready(Some(listing)));
        }
        let look = Look {
            since: known.as_ref().map_or(now, |it| it.since),
            until: now + REQUEST_LASTS,
            listing: None,
        };
        requests.looks.insert(user, look);
        let answer = requests
            .failure(now)
            .map_or(Poll::Pending, |_| Poll::Ready(None));
        (known.is_none(), answer)
    }

    /// Makes or repeats a request for a kick. Returns whether it is new, and the last `who`.
    pub fn kick(
        &self,
        user: UserHash,
        backend: BackendId,
        now: Mono,
    ) -> (bool, Option<UserListing>) {
        let mut all = self.by_backend.lock();
        let (is_new, request) = all.entry(backend).or_default().renew(user, true, now);
        (is_new, request.listing)
    }

    /// Makes or repeats a request for a watch. Returns whether it is new, and the result of
    /// [`homing_core::ring::BackendConnections::watch_at`].
    pub fn watch(&self, user: UserHash, backend: BackendId, now: Mono) -> (bool, Closure) {
        let mut all = self.by_backend.lock();
        let requests = all.entry(backend).or_default();
        let (is_new, request) = requests.renew(user, false, now);
        let shows_absence = |it: UserListing| it.processes.is_none() && request.since <= it.asked;
        if request.listing.is_some_and(shows_absence) {
            return (is_new, Closure::Watched);
        }
        let closure = match requests.failure(now) {
            None => Closure::Open,
            Some(failure) if !failure.is_silence => Closure::Free,
            Some(_) => {
                if !std::mem::replace(&mut requests.is_silence_known, true) {
                    self.give_up(backend, None);
                }
                Closure::Watched
            }
        };
        (is_new, closure)
    }

    /// An operator says that a backend is switched off. That counts until its next list.
    pub fn backend_is_off(&self, backend: BackendId) {
        let mut all = self.by_backend.lock();
        all.entry(backend).or_default().is_silence_known = true;
    }

    /// Whether any request for a backend is in force. Those that are not are forgotten.
    pub fn has_requests(&self, backend: BackendId, now: Mono) -> bool {
        let mut all = self.by_backend.lock();
        let Some(requests) = all.get_mut(&backend) else {
            return false;
        };
        requests.by_user.retain(|_, request| now < request.until);
        requests.looks.retain(|_, look| now < look.until);
        let has_requests = !requests.by_user.is_empty() || !requests.looks.is_empty();
        if !has_requests && !requests.has_history(now) {
            all.remove(&backend);
        }
        has_requests
    }

    pub fn must_kick(&self, user: UserHash, backend: BackendId, now: Mono) -> bool {
        let all = self.by_backend.lock();
        let request = all.get(&backend).and_then(|it| it.by_user.get(&user));
        request.is_some_and(|request| request.kicks && now < request.until)
    }

    /// Whether [`DepartingUsers::listed`] has any use for a backend's list.
    pub fn needs_list(&self, backend: BackendId) -> bool {
        self.by_backend.lock().contains_key(&backend)
    }

    /// Takes a `who` that was sent at `asked`.
    pub fn listed(&self, backend: BackendId, listed: &ListedUsers<'_>, asked: Mono) {
        let mut all = self.by_backend.lock();
        let Some(requests) = all.get_mut(&backend) else {
            return;
        };
        requests.failure = None;
        requests.is_silence_known = false;
        let listing = |user| UserListing {
            asked,
            processes: listed.processes(user),
        };
        for (&user, request) in &mut requests.by_user {
            let is_overdue = (request.since + CLOSE_TIMEOUT..request.until).contains(&asked);
            if let Some(processes) = &request.listing.insert(listing(user)).processes
                && is_overdue
                && !request.kicks
            {
                request.since = asked;
                self.give_up(backend, Some((user, processes.user.as_bytes())));
            }
        }
        for (&user, look) in &mut requests.looks {
            if (look.since..look.until).contains(&asked) {
                look.listing = Some(listing(user));
            }
        }
    }

    /// A round at the backend has failed.
    pub fn failed(&self, backend: BackendId, is_silence: bool, now: Mono) {
        if let Some(requests) = self.by_backend.lock().get_mut(&backend) {
            let until = now
                + if is_silence {
                    SILENCE_LASTS
                } else {
                    REQUEST_LASTS
                };
            requests.failure = Some(Failure { is_silence, until });
        }
    }

    /// `user`: as in [`GivenUpConnection::user`].
    fn give_up(&self, backend: BackendId, user: Option<(UserHash, &[u8])>) {
        self.given_up.lock().push(GivenUpConnection {
            backend,
            user: user.map(|(hash, name)| (hash, name.to_vec())),
            doubt: Doubt::Reset,
        });
    }

    /// The connections whose processes were not seen to end, since the last call.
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

    /// A `who` in which Ann has these processes.
    fn list(users: &DepartingUsers, pids: &[u32], asked: u64) {
        let row = (!pids.is_empty()).then_some(((ANN, &b"ann"[..]), pids));
        users.listed(
            backend(),
            &ListedUsers(row.into_iter().collect()),
            at(asked),
        );
    }

    fn given_up(users: &DepartingUsers) -> Vec<Option<UserHash>> {
        let all = users.take_given_up().into_iter();
        all.map(|it| Some(it.user?.0)).collect()
    }

    #[test]
    fn only_a_who_after_the_request_shows_that_a_user_is_gone() {
        let users = DepartingUsers::default();
        assert_eq!(users.watch(ANN, backend(), at(100)), (true, Open));
        list(&users, &[], 50);
        assert_eq!(users.watch(ANN, backend(), at(200)), (false, Open));
        list(&users, &[], 250);
        assert_eq!(users.watch(ANN, backend(), at(300)), (false, Watched));
        assert_eq!(users.watch(ANN, backend(), at(2000)), (true, Open));
    }

    #[test]
    fn a_watched_user_is_not_kicked_and_is_given_up_after_the_close_timeout() {
        let users = DepartingUsers::default();
        for now in (0..6000).step_by(500) {
            assert_eq!(users.watch(ANN, backend(), at(now)).1, Open);
            assert!(!users.must_kick(ANN, backend(), at(now)));
            list(&users, &[17], now);
            let expected = (now == 5000).then_some(Some(ANN));
            assert_eq!(given_up(&users), Vec::from_iter(expected));
        }
    }

    #[test]
    fn silence_gives_all_connections_up_once_and_another_failure_none() {
        for (is_silence, closure, later) in [(true, Watched, 5000), (false, Free, 500)] {
            let users = DepartingUsers::default();
            for began in [0, 30_000] {
                assert_eq!(users.watch(ANN, backend(), at(began)).1, Open);
                users.failed(backend(), is_silence, at(began + 2000));
                assert!(!users.has_requests(backend(), at(began + 2000)));
                for now in (began + 2000 + later..began + 20_000).step_by(500) {
                    assert_eq!(users.watch(ANN, backend(), at(now)).1, closure);
                    assert_eq!(users.look(ANN, backend(), at(now)).1, Poll::Ready(None));
                }
                assert_eq!(given_up(&users), Vec::from_iter(is_silence.then_some(None)));
                list(&users, &[17], began + 30_000);
            }
        }
    }

    #[test]
    fn the_silence_of_a_backend_that_is_off_gives_nothing_up() {
        let users = DepartingUsers::default();
        users.backend_is_off(backend());
        users.failed(backend(), true, at(5000));
        assert_eq!(users.watch(ANN, backend(), at(6000)).1, Watched);
        assert_eq!(given_up(&users), []);
    }

    #[test]
    fn a_look_is_answered_by_a_later_who_and_kicks_nobody() {
        let users = DepartingUsers::default();
        assert_eq!(users.look(ANN, backend(), at(100)), (true, Poll::Pending));
        list(&users, &[17], 50);
        assert_eq!(users.look(ANN, backend(), at(200)), (false, Poll::Pending));
        list(&users, &[17, 19], 250);
        assert!(!users.must_kick(ANN, backend(), at(250)));
        let (_, answer) = users.look(ANN, backend(), at(300));
        let pids = answer.map(|listing| Some(listing?.processes?.pids));
        assert_eq!(pids, Poll::Ready(Some([17, 19].into())));
    }
}
