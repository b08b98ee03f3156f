//! A Dovecot whose processes stand still: the kernel still takes its connections.

use crate::interop::health::backends::freeze;
use crate::interop::health::checks::{CHECKS, fully_checked};
use crate::interop::health::rig::Checker;
use homing_kit::e2e::Version;

#[test]
fn a_2_3_that_hangs_is_found_out_by_all_checks_but_a_connection() {
    hangs(Version::V23);
}

#[test]
fn a_2_4_that_hangs_is_found_out_by_all_checks_but_a_connection() {
    hangs(Version::V24);
}

fn hangs(version: Version) {
    let tier = fully_checked(|site, number, certified| certified.dovecot(site, number, version));
    let (homing, other, second) = (&tier.proxies[0], &tier.backends[1], tier.backend_ip(1));
    for check in CHECKS {
        homing.wait_state(second, check, "up");
    }
    freeze(other, true);
    for check in CHECKS.into_iter().filter(|check| *check != "tcp") {
        homing.wait_state(second, check, "down");
        let health = homing.health(second, check);
        assert!(health.error.ends_with(" within 4 s"), "{check}: {health:?}");
    }
    assert_eq!(
        homing.health(second, "imap").error,
        "no greeting within 4 s"
    );
    homing.wait_down(second, true);
    assert_eq!(homing.health(second, "tcp").state, "up");
    freeze(other, false);
    homing.wait_down(second, false);
}
