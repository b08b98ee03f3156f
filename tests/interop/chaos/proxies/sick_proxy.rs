//! With `director_fencing`, a proxy that keeps crashing or has lost that setting is no worse than a dead one.

use std::thread::{self, sleep};
use std::time::Duration;

use super::client::Client;
use super::crowd::Crowd;
use super::rig::{BACKENDS, PROXIES, Rig, Spec, imap, next_backend};
use crate::interop::chaos::network::address;
use homing_kit::e2e::clock::wait_for;
use homing_kit::e2e::{PATIENCE, now, wait_until};

const SICK: usize = 2;
const HEALTHY: [usize; 2] = [0, 1];

/// A dead proxy delays a move by 32 s. The roll call that finds that out, and the login itself, take a little more.
const LONGEST_WAIT: Duration = Duration::from_secs(32 + 2);
/// A proxy that has started within this time is no witness of a move. The healthy ones must be older.
const NEW_FOR: Duration = Duration::from_secs(12);
/// The status shows a wait of 5 s. It is given a little more.
const STATUS_DELAY: Duration = Duration::from_secs(7);
/// The crash loop lasts at least as long as two such waits, so that waits which chain would show.
const CRASH_LOOP: Duration = Duration::from_secs(70);
/// Twice the lease. A majority that cannot renew it has aborted its sessions by then.
const TWO_LEASES: Duration = Duration::from_secs(40);

/// Logs in, and tries again as a mail client does. Returns the user's backend. The status must not say yes meanwhile.
fn log_in_eventually(rig: &Rig, proxy: usize, user: &str) -> usize {
    let try_once = || {
        Client::connect(imap(proxy))
            .and_then(|mut client| client.log_in(user))
            .ok()
    };
    thread::scope(|scope| {
        let client = scope.spawn(|| {
            wait_for(
                &format!("{user} logs in at proxy {proxy}"),
                PATIENCE,
                try_once,
            )
        });
        let mut next_look = now() + STATUS_DELAY;
        let mut has_said_yes = false;
        while !client.is_finished() {
            if now() >= next_look {
                // A yes may come just before the client has its answer. A second one may not.
                let says_yes = rig.summary(proxy).starts_with("Yes");
                assert!(
                    !(says_yes && has_said_yes),
                    "proxy {proxy} says yes while {user} waits"
                );
                has_said_yes = says_yes;
                next_look = now() + Duration::from_secs(2);
            }
            sleep(Duration::from_millis(20));
        }
    });
    rig.judge.logins(user).pop().expect("a login").backend
}

/// Moves a user, and has the user log in at the new backend through both healthy proxies.
fn move_and_log_in(rig: &Rig, proxy: usize, user: &str) {
    let new = next_backend(log_in_eventually(rig, proxy, user));
    let begun = now();
    rig.within(&format!("the move of {user}"), LONGEST_WAIT, || {
        let command = format!("move {user} {}", address(new));
        // While the ring closes round the sick proxy, a command may find no majority.
        wait_until(&command, PATIENCE, || {
            rig.try_overruling(proxy, &command).is_ok
        });
        for proxy in HEALTHY {
            assert_eq!(log_in_eventually(rig, proxy, user), new, "{user}");
        }
    });
    println!("the move of {user} took {:.1?}", begun.elapsed());
}

/// Changes a backend, and has new users log in. They wait until every proxy that may serve has that change.
fn change_backend_and_log_in(rig: &Rig, proxy: usize, round: usize) {
    let begun = now();
    rig.within(
        "new users after a change of a backend",
        LONGEST_WAIT,
        || {
            let command = format!("update {} {}", address(BACKENDS[0]), 101 + round % 2);
            wait_until(&command, PATIENCE, || {
                rig.try_command(proxy, &command).is_ok
            });
            for proxy in HEALTHY {
                log_in_eventually(rig, proxy, &format!("new{round}at{proxy}"));
            }
        },
    );
    println!("new users of round {round} took {:.1?}", begun.elapsed());
}

/// Repeats an operator's work for as long as the crash loop is to last.
fn repeat(mut work: impl FnMut(usize)) {
    let end = now() + CRASH_LOOP;
    for round in (0..).take_while(|_| now() < end) {
        // Not a divisor of the loop's 6 s, so that the work begins in each of its phases.
        sleep(Duration::from_millis(2500));
        work(round);
    }
}

#[test]
fn a_crash_loop_delays_no_move_and_no_login_longer_than_a_dead_proxy() {
    let rig = Rig::start(Spec::FENCED);
    let crowd = Crowd::start(&PROXIES, 1);
    let mut sessions = HEALTHY.map(|proxy| rig.log_in(proxy, "resident").0);
    rig.log_in(SICK, "ann");
    sleep(NEW_FOR);
    thread::scope(|scope| {
        let operators = [
            scope.spawn(|| repeat(|round| move_and_log_in(&rig, HEALTHY[round % 2], "ann"))),
            scope.spawn(|| {
                repeat(|round| change_backend_and_log_in(&rig, HEALTHY[round % 2], round))
            }),
        ];
        while !operators.iter().all(|operator| operator.is_finished()) {
            rig.assert_running();
            rig.kill(SICK);
            sleep(Duration::from_secs(1));
            rig.begin(SICK);
            sleep(Duration::from_secs(5));
            for (proxy, session) in HEALTHY.into_iter().zip(&mut sessions) {
                session.ask("NOOP").expect("a session at a healthy proxy");
                rig.within("a login of a known user", STATUS_DELAY, || {
                    rig.log_in(proxy, "resident")
                });
            }
        }
    });
    rig.wait_synced(&PROXIES);
    crowd.wait_served(&PROXIES);
    rig.judge.assert_nothing_late();
    // A failed login counts for a minute.
    wait_until("all say yes", 2 * PATIENCE, || {
        PROXIES.iter().all(|proxy| rig.summary(*proxy) == "Yes")
    });
}

/// Whether the status says that the promise of fencing is void because of the sick proxy.
fn says_void(rig: &Rig, proxy: usize) -> bool {
    let is_warning = |reason: &str| reason.contains("void") && reason.contains(&address(SICK));
    rig.reasons(proxy).lines().any(is_warning)
}

#[test]
fn a_start_without_fencing_ends_no_session_at_the_others_and_they_say_that_the_promise_is_void() {
    let rig = Rig::start(Spec::FENCED);
    let mut sessions = HEALTHY.map(|proxy| rig.log_in(proxy, "resident").0);
    // The sessions must last while `check` is repeated for the time of two leases.
    let mut keep_sessions = |check: &dyn Fn(usize)| {
        let end = now() + TWO_LEASES;
        while now() < end {
            for (proxy, session) in HEALTHY.into_iter().zip(&mut sessions) {
                let answer = session.ask("NOOP");
                assert!(
                    answer.is_ok(),
                    "proxy {proxy} has ended a session: {}",
                    rig.reasons(proxy)
                );
                check(proxy);
            }
            sleep(Duration::from_secs(1));
        }
    };
    assert!(!HEALTHY.iter().any(|proxy| says_void(&rig, *proxy)));

    rig.stop(SICK);
    rig.run_unfenced(SICK);
    keep_sessions(&|proxy| drop(rig.log_in(proxy, "resident")));
    keep_sessions(&|proxy| assert!(says_void(&rig, proxy), "{}", rig.reasons(proxy)));
    let backends = PROXIES.map(|proxy| rig.log_in(proxy, "newcomer").1.backend);
    assert_eq!(backends, [backends[0]; 3]);
    move_and_log_in(&rig, 0, "newcomer");

    rig.stop(SICK);
    rig.run(SICK);
    rig.wait_synced(&PROXIES);
    wait_until("the warning ends", PATIENCE, || {
        PROXIES
            .iter()
            .all(|proxy| !rig.reasons(*proxy).contains("void"))
    });
    keep_sessions(&|proxy| assert!(!says_void(&rig, proxy), "{}", rig.reasons(proxy)));
    rig.log_in(SICK, "resident");
    rig.judge.assert_nothing_late();
}
