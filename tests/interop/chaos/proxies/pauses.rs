//! A proxy that stood still does no harm.

use std::thread::sleep;
use std::time::Duration;

use super::backends::State;
use super::crowd::Crowd;
use super::rig::{BACKENDS, PROXIES, Rig, Spec, next_backend};
use crate::interop::chaos::network::address;
use homing_kit::e2e::{PATIENCE, now, wait_until};

#[test]
fn a_woken_proxy_relays_nothing_to_a_flushed_backend_and_brings_nobody_back() {
    let rig = Rig::start(Spec::RING);
    let (old, crowd) = (BACKENDS[0], Crowd::start(&PROXIES, 1));
    let (mut moved, login) = rig.log_in_at(2, old, "moved");
    let (mut staying, _) = rig.log_in_at(2, next_backend(old), "staying");
    rig.pause(2);
    moved.send_append(100).unwrap();
    staying.send("NOOP").unwrap();
    rig.command(0, &format!("down {}", address(old)));
    rig.command(0, &format!("flush {}", address(old)));
    assert_ne!(rig.log_in(0, &login.user).1.backend, old);
    crowd.wait_served(&[0, 1]);
    rig.resume(2);
    staying.answer().unwrap();
    moved.expect_end(PATIENCE);
    assert_eq!(rig.wait_closed(&login), [""; 0]);
    wait_until("the log has the cause", PATIENCE, || {
        let is_it = |line: &str| {
            line.contains(&login.user) && line.contains("moved while this proxy was stalled")
        };
        rig.log(2).lines().any(is_it)
    });
    rig.wait_synced(&PROXIES);
    crowd.wait_served(&PROXIES);
    rig.wait_empty(old);
    for proxy in PROXIES {
        let status = rig.status(proxy, old);
        assert!(
            status["state"] == "down" && status["users"] == 0,
            "proxy {proxy}: {status}"
        );
    }
    rig.judge.assert_nothing_late();
}

#[test]
fn a_login_that_a_pause_has_interrupted_goes_to_the_new_backend() {
    let rig = Rig::start(Spec::RING);
    let (_, first) = rig.log_in(0, "ann");
    let (old, new) = (first.backend, next_backend(first.backend));
    rig.command(0, &format!("backend health hold {}", address(old)));
    // The proxy has connected, and gets the greeting during its pause.
    let mut client = rig.begin_login(2, "ann", old);
    rig.pause(2);
    rig.backend(old).set(State::Serving);
    rig.close_ring_at(0);
    rig.command(0, &format!("move ann {}", address(new)));
    let _working = rig.log_in(0, "ann");
    rig.resume(2);
    client.answer().unwrap();
    assert_eq!(rig.judge.backends("ann"), [old, new, new]);
}

#[test]
fn the_survivor_of_a_crash_never_pauses() {
    let rig = Rig::start(Spec::RING);
    let (mut client, _) = rig.log_in(0, "ann");
    // One host closes its connections, and one vanishes.
    rig.kill(1);
    rig.cut(2, &[0]);
    let end = now() + Duration::from_secs(20);
    while now() < end {
        rig.within("a command", Duration::from_secs(3), || {
            client.ask("NOOP").unwrap()
        });
        sleep(Duration::from_millis(100));
    }
}

#[test]
fn a_woken_proxy_goes_on_if_nobody_answers() {
    let rig = Rig::start(Spec::RING);
    let (mut client, login) = rig.log_in(0, "ann");
    rig.pause(0);
    rig.kill(1);
    rig.kill(2);
    client.send("NOOP").unwrap();
    sleep(Duration::from_secs(8));
    rig.resume(0);
    client.answer().unwrap();
    assert_eq!(rig.log_in(0, "ann").1.backend, login.backend);
    rig.log_in(0, "bob");
}
