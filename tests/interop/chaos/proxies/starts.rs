//! A proxy that starts logs nobody in before it knows where users live.

use std::thread::{self, sleep};
use std::time::Duration;

use super::client::Client;
use super::crowd::{Crowd, USERS, user};
use super::rig::{BACKENDS, CLIENTS, Rig, Spec, imap, next_backend};
use crate::interop::chaos::network::address;
use homing_kit::e2e::{PATIENCE, wait_until};

#[test]
fn a_restarted_proxy_waits_for_the_ring_while_another_host_is_off() {
    let rig = Rig::start(Spec::RING);
    // A third of the users live elsewhere than their hash says.
    let empty = BACKENDS[0];
    rig.command(0, &format!("down {}", address(empty)));
    let crowd = Crowd::start(&[0, 2], 1);
    rig.command(0, &format!("up {}", address(empty)));
    rig.cut(1, &[0, 2, CLIENTS]);
    rig.kill(1);
    rig.close_ring_at(0);
    rig.kill(0);
    rig.run(0);
    crowd.wait_served(&[0, 2]);
    for login in (0..USERS).flat_map(|it| rig.judge.logins(&user(it))) {
        assert_ne!(login.backend, empty, "{} from {}", login.user, login.via);
    }
    rig.judge.assert_nothing_late();
}

#[test]
fn a_start_beside_an_ending_process_waits_for_its_sessions() {
    let rig = Rig::start(Spec::LONE);
    // Only the old process knows that the user lives elsewhere than the hash says.
    let hashed = rig.log_in(0, "ann").1.backend;
    rig.command(0, &format!("move ann {}", address(next_backend(hashed))));
    let (mut busy, login) = rig.log_in(0, "ann");
    busy.send("SEARCH").unwrap();
    wait_until("a command is under way", PATIENCE, || {
        !rig.seen(&login).commands.is_empty()
    });
    let commands = thread::spawn(move || {
        for _ in (0..1200).take_while(|_| busy.send("SEARCH").is_ok()) {
            sleep(Duration::from_millis(50));
        }
    });
    rig.signal(0, libc::SIGTERM);
    wait_until("the port is free", PATIENCE, || {
        Client::connect(imap(0)).is_err()
    });
    // The old process still has the admin socket, which would prevent the start.
    let _ending = rig.run_with(0, "");
    wait_until("the new process serves", PATIENCE, || {
        Client::connect(imap(0))
            .and_then(|mut it| it.log_in("ann"))
            .is_ok()
    });
    commands.join().unwrap();
    assert_eq!(rig.judge.logins("ann").pop().unwrap().backend, hashed);
    rig.judge.assert_nothing_late();
}
