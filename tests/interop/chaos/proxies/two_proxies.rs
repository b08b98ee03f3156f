//! Each of two proxies serves on without the other, and no user is on two backends.

use std::thread::sleep;
use std::time::Duration;

use super::crowd::Crowd;
use super::rig::{BACKENDS, CLIENTS, Rig, Spec, next_backend};
use crate::interop::chaos::network::address;
use homing_kit::e2e::{PATIENCE, now, wait_until};

const BOTH: [usize; 2] = [0, 1];
/// Longer than a lease, and than the wait for a missing proxy.
const OUTAGE: Duration = Duration::from_secs(35);

fn start() -> (Rig, Crowd) {
    let rig = Rig::start(Spec {
        proxies: 2,
        ..Spec::FENCED
    });
    (rig, Crowd::start(&BOTH, 1))
}

#[test]
fn each_loses_its_power_in_turn_and_the_other_ends_no_session() {
    let (rig, crowd) = start();
    for (lost, survivor) in [(0, 1), (1, 0)] {
        let (mut idle, _) = rig.log_in(survivor, "ann");
        let (mut busy, _) = rig.log_in(survivor, "bob");
        rig.cut(lost, &[&[survivor, CLIENTS], &BACKENDS[..]].concat());
        rig.kill(lost);
        let cut = now();
        for number in (0..).take_while(|_| cut.elapsed() < OUTAGE) {
            busy.ask("NOOP").unwrap();
            rig.log_in(survivor, &format!("new{lost}-{number}"));
            sleep(Duration::from_millis(500));
        }
        crowd.wait_served(&[survivor]);
        rig.heal();
        rig.run(lost);
        rig.wait_synced(&BOTH);
        crowd.wait_served(&BOTH);
        idle.ask("NOOP").unwrap();
        busy.ask("NOOP").unwrap();
    }
    assert_eq!(rig.judge.moves(), 0);
}

#[test]
fn two_halves_agree_and_the_lower_address_stays_if_each_removes_the_other() {
    let (rig, crowd) = start();
    let (mut lower, login) = rig.log_in(0, "ann");
    let (mut higher, _) = rig.log_in(1, "ann");
    rig.cut(0, &[1]);
    for proxy in BOTH {
        wait_until("it is a half", PATIENCE, || {
            rig.reasons(proxy).contains("proxy remove --force")
        });
        let to = address(next_backend(login.backend));
        let said = rig.try_command(proxy, &format!("user move ann {to} --now"));
        assert!(!said.is_ok && said.stderr.contains("--force"), "{said:?}");
        for number in 0..20 {
            rig.log_in(proxy, &format!("new{number}"));
        }
    }
    crowd.wait_served(&BOTH);
    assert_eq!(rig.judge.moves(), 0);

    for proxy in BOTH {
        rig.command(
            proxy,
            &format!("proxy remove --force {}", address(1 - proxy)),
        );
    }
    rig.heal();
    higher.expect_end(PATIENCE);
    for proxy in BOTH {
        wait_until("it pages", PATIENCE, || {
            rig.reasons(proxy).contains("have removed each other")
        });
    }
    lower.ask("NOOP").unwrap();
}
