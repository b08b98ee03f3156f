//! Cuts between proxies, without fencing.

use std::thread::{self, sleep};
use std::time::Duration;

use super::backends::State;
use super::crowd::Crowd;
use super::rig::{BACKENDS, PROXIES, Rig, Spec};
use crate::interop::chaos::network::address;
use homing_kit::e2e::{PATIENCE, wait_until};

#[test]
fn healing_keeps_the_majoritys_down_and_flush() {
    let rig = Rig::start(Spec::RING);
    let (old, crowd) = (BACKENDS[0], Crowd::start(&PROXIES, 1));
    rig.cut(2, &[0, 1]);
    rig.command(0, &format!("down {}", address(old)));
    rig.command(0, &format!("flush {}", address(old)));
    crowd.wait_served(&PROXIES);
    // The proxy that is cut off serves alone by then, and has logins that are newer than the flush.
    rig.log_in(2, "newcomer");
    assert!(rig.judge.is_anybody_split());
    rig.heal();
    rig.wait_synced(&PROXIES);
    rig.wait_empty(old);
    crowd.wait_served(&PROXIES);
    rig.judge.excuse();
    crowd.wait_served(&PROXIES);
    for proxy in PROXIES {
        assert_eq!(rig.status(proxy, old)["state"], "down", "proxy {proxy}");
    }
    assert!(rig.judge.open().iter().all(|it| it.backend != old));
    rig.judge.assert_nothing_late();
}

#[test]
fn the_later_command_wins_whichever_part_has_got_it() {
    let rig = Rig::start(Spec::RING);
    let [first, second, _] = BACKENDS;
    let weigh = |proxy, backend, weight: u32| {
        rig.command(proxy, &format!("update {} {weight}", address(backend)));
    };
    rig.cut(2, &[0, 1]);
    weigh(0, first, 10);
    weigh(2, second, 20);
    // Proxies compare whole seconds.
    sleep(Duration::from_secs(2));
    weigh(2, first, 30);
    weigh(0, second, 40);
    rig.heal();
    rig.wait_synced(&PROXIES);
    for proxy in PROXIES {
        wait_until(
            &format!("proxy {proxy} has the later weights"),
            PATIENCE,
            || [first, second].map(|it| rig.status(proxy, it)["vhosts"].clone()) == [30, 40],
        );
    }
}

#[test]
fn one_cut_link_stops_neither_logins_nor_commands_nor_failover() {
    let rig = Rig::start(Spec::RING);
    let ([dead, weighed, _], crowd) = (BACKENDS, Crowd::start(&PROXIES, 1));
    rig.cut(0, &[2]);
    rig.within(
        "a command and new users at each proxy",
        Duration::from_secs(30),
        || {
            for proxy in PROXIES {
                let weight = 90 + proxy;
                rig.command(proxy, &format!("update {} {weight}", address(weighed)));
                assert!(
                    PROXIES
                        .iter()
                        .all(|it| rig.status(*it, weighed)["vhosts"] == weight)
                );
                // The same new user at all proxies at once.
                let (rig, user) = (&rig, &format!("new{proxy}"));
                let backends = thread::scope(|scope| {
                    let logins =
                        PROXIES.map(|at| scope.spawn(move || rig.log_in(at, user).1.backend));
                    logins.map(|it| it.join().unwrap())
                });
                assert_eq!(backends, [backends[0]; 3]);
            }
        },
    );
    rig.backend(dead).set(State::Dead);
    rig.within("the failover", Duration::from_secs(30), || {
        crowd.wait_served(&PROXIES)
    });
    assert!(rig.judge.moves() > 0);
    rig.heal();
    rig.wait_synced(&PROXIES);
    crowd.wait_served(&PROXIES);
    rig.judge.assert_nothing_late();
}
