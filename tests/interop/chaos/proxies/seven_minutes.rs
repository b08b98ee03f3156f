//! The kernel's limit for unacknowledged data, in real time.

use std::net::Shutdown;
use std::thread::sleep;
use std::time::Duration;

use super::backends::State;
use super::dead_connections::lose_nothing_in_a_stall;
use super::rig::{BACKENDS, CLIENTS, Rig, Spec};
use homing_kit::e2e::{PATIENCE, wait_until};

const LIMIT: Duration = Duration::from_mins(7);
/// The kernel's long timers may be an eighth late.
const SLACK: Duration = Duration::from_secs(45);

#[test]
fn sessions_with_a_vanished_client_or_backend_end() {
    let rig = Rig::start(Spec::LONE);
    let (mut fetching, login) = rig.log_in_at(0, BACKENDS[0], "fetching");
    let _idle = rig.log_in_at(0, BACKENDS[0], "idle");
    // A second client stays, and its backend vanishes.
    let other = Rig::start(Spec::LONE);
    let _staying = other.log_in(0, "staying");
    other.cut(0, &BACKENDS);
    // The command arrives, and its answer waits for the client.
    rig.cut(0, &BACKENDS[..1]);
    fetching.send("FETCH 16").unwrap();
    rig.wait_unacknowledged(0, &login);
    rig.heal();
    rig.cut(0, &[CLIENTS]);
    let sessions = || {
        rig.list(0, "user sessions --local").len() + other.list(0, "user sessions --local").len()
    };
    rig.within("the end of all sessions", LIMIT + SLACK, || {
        sleep(LIMIT - PATIENCE);
        assert_eq!(sessions(), 3);
        wait_until("all sessions end", 3 * PATIENCE, || {
            sleep(Duration::from_secs(1));
            sessions() == 0
        });
    });
    assert_eq!(rig.wait_closed(&login), ["FETCH"]);
    let timeouts = |rig: &Rig, side| {
        let line = format!("Disconnected by proxy: Connection to the {side} timed out");
        rig.log(0).matches(&line).count()
    };
    assert_eq!(
        [timeouts(&rig, "client"), timeouts(&other, "backend")],
        [2, 1]
    );
}

/// The cut covers the first probe of each socket, and ends before the limit.
fn lose_the_first_probes(spec: Spec) {
    let (cut, healed) = (Duration::from_secs(170), Duration::from_secs(345));
    let rig = Rig::start(spec);
    let (mut client, _) = rig.log_in(0, "ann");
    sleep(cut);
    rig.cut(0, &[BACKENDS.as_slice(), &[CLIENTS]].concat());
    sleep(healed - cut);
    rig.heal();
    sleep(LIMIT + SLACK - healed);
    client.ask("NOOP").unwrap();
}

#[test]
fn an_idle_session_survives_the_loss_of_its_first_probes() {
    lose_the_first_probes(Spec::LONE);
}

#[test]
fn with_fencing_an_idle_session_survives_the_loss_of_its_first_probes() {
    lose_the_first_probes(Spec::FENCED);
}

#[test]
fn a_backend_that_is_slow_for_longer_loses_no_session() {
    lose_nothing_in_a_stall(Spec::LONE, LIMIT + 2 * PATIENCE);
}

#[test]
fn a_half_close_delivers_everything_to_a_backend_that_stalls_for_minutes() {
    const SIZE: usize = 200_000;
    let rig = Rig::start(Spec::LONE);
    let (mut client, login) = rig.log_in(0, "ann");
    let backend = rig.backend(login.backend);
    backend.set(State::Stalled);
    // The backend reads one line before it stalls.
    client.send("NOOP").unwrap();
    client.send_append(SIZE).unwrap();
    client.send("LOGOUT").unwrap();
    client.stream().shutdown(Shutdown::Write).unwrap();
    sleep(Duration::from_secs(130));
    let queues = rig.queues(0, &login).expect("the session lasts");
    assert!(queues.unacknowledged > 0, "{queues:?}");
    backend.set(State::Serving);
    let answers = [(); 3].map(|()| client.answer().unwrap());
    assert_eq!(answers, ["done", &SIZE.to_string(), "done"]);
    assert_eq!(rig.wait_closed(&login), ["NOOP", "APPEND", "LOGOUT"]);
}
