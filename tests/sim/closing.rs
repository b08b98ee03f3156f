//! With fencing an operator disables the last backend. Its users are forgotten, but only when their sessions have ended.

use homing_core::ring::{Answer, CommandError, Request, RequestError, TierCommand};
use homing_wire::identity::BackendId;

use crate::fencing::calm;
use crate::node::backend_ip;
use crate::options::{MS, SECOND};
use crate::world::World;

/// A ring of three whose backends are all down. One user has sessions at proxy 2.
struct LastBackend {
    world: World,
    user: usize,
    backend: BackendId,
}

impl LastBackend {
    fn new() -> LastBackend {
        let mut world = calm(3);
        let user = world.new_user();
        // Half of the simulator's sessions are short.
        for _ in 0..10 {
            world.login(2, 0, user);
        }
        for backend in (0..world.options.backends).map(backend_ip) {
            world.run_until(world.now + SECOND);
            assert!(world.give_command(0, TierCommand::Down(backend)));
        }
        world.run_until(world.now + SECOND);
        let (backend, _) = world.known_at(0, user).expect("a backend");
        let last = LastBackend {
            world,
            user,
            backend,
        };
        assert!(last.has_session());
        last
    }

    fn flush(&mut self, backend: Option<BackendId>) {
        self.world.last_answer = None;
        let flush = Request::ResetUsers { backend, max: None };
        self.world.ask(0, &flush);
    }

    fn has_session(&self) -> bool {
        self.world.writers().any(|writer| writer.user == self.user)
    }

    fn is_known(&self, proxy: usize) -> bool {
        self.world.known_at(proxy, self.user).is_some()
    }

    /// Runs for at most this many seconds, until the flush is answered. The user must be known while it has a session.
    fn run(&mut self, seconds: u64) -> Option<Answer> {
        for _ in 0..seconds * 100 {
            self.world.run_until(self.world.now + 10 * MS);
            assert!(self.is_known(0) || !self.has_session());
            if self.world.last_answer.is_some() {
                break;
            }
        }
        assert_eq!(self.world.violation, None);
        self.world.last_answer.take()
    }
}

/// Why a flush has left users at a backend that refuses their logins.
pub fn lockout(answer: Option<Answer>) -> CommandError {
    match answer {
        Some(Answer::Failed(RequestError::Command(CommandError::Disabling(cause)))) => *cause,
        other => panic!("nobody is locked out: {other:?}"),
    }
}

#[test]
fn a_user_who_comes_back_at_once_gets_no_session_and_is_forgotten_everywhere() {
    let mut last = LastBackend::new();
    last.world.options.kick_time = 2 * SECOND;
    last.flush(Some(last.backend));
    assert_eq!(last.run(1), None);
    let answered = last.world.stats.answered;
    last.world.login(1, 0, last.user);
    assert_eq!(last.world.stats.answered, answered);
    assert_eq!(last.run(15), Some(Answer::Done));
    assert!(!last.has_session() && (0..3).all(|proxy| !last.is_known(proxy)));
}

#[test]
fn the_flush_waits_for_the_lease_of_a_proxy_that_is_cut_off() {
    let mut last = LastBackend::new();
    last.world.isolate(2);
    last.flush(Some(last.backend));
    assert_eq!(last.run(30), None);
    assert!(matches!(lockout(last.run(10)), CommandError::Held(_)));
    assert!(last.is_known(0) && last.is_known(1));
    last.world.ask(0, &Request::Overrule(last.backend));
    last.flush(Some(last.backend));
    assert_eq!(last.run(15), Some(Answer::Done));
    assert!(!last.is_known(0) && !last.is_known(1));

    last.world.blocked.clear();
    assert_eq!(last.run(30), None);
    assert!(last.world.may_relay(2) && (0..3).all(|proxy| !last.is_known(proxy)));
}

/// The proxy has missed the first kicks, and has nothing to end when it signs a roll call again.
#[test]
fn a_proxy_that_returns_with_its_lease_gets_the_kicks_first() {
    let mut last = LastBackend::new();
    last.world.isolate(2);
    last.world.run_until(last.world.now + 11 * SECOND);
    last.flush(Some(last.backend));
    assert_eq!(last.run(2), None);
    assert!(last.world.may_relay(2) && last.has_session());
    last.world.blocked.clear();
    assert_eq!(last.run(40), Some(Answer::Done));
    assert!(!last.has_session());
}

#[test]
fn the_flush_fails_and_keeps_its_users_while_their_sessions_do_not_end() {
    let mut last = LastBackend::new();
    last.world.options.kick_time = 100_000 * SECOND;
    last.flush(Some(last.backend));
    assert_eq!(lockout(last.run(90)), CommandError::NotClosed(last.backend));
    assert!((0..3).all(|proxy| last.is_known(proxy)));
}

#[test]
fn a_flush_of_all_backends_locks_nobody_out() {
    let mut last = LastBackend::new();
    last.flush(None);
    assert_eq!(last.run(15), Some(Answer::Done));
    let answered = last.world.stats.answered;
    last.world.login(1, 0, last.user);
    assert_eq!(last.world.stats.answered, answered + 1);
}
