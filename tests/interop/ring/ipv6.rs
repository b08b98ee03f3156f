//! Rings whose proxies are at IPv6 addresses. The loopback interface has one only, so each test is run
//! once more in a network namespace of its own, where it adds some.

use homing_kit::child;

use crate::interop::ring::rig::{Change, Ring, RingSpec, backend};
use homing_kit::e2e::seat::over_ipv6;

for_each_ring!(
    proxies_agree_over_ipv6,
    super::outside,
    [ddd "DDD", hdd "HDD", hhd "HHD", hhh "HHH"]
);

const USERS: usize = 60;

fn outside(members: &'static str) {
    if child::is_inside() {
        return inside(members);
    }
    child::pass_in_own_network();
}

fn inside(members: &'static str) {
    let spec = RingSpec {
        ipv6: true,
        ..RingSpec::of(members)
    };
    let mut ring = Ring::start(spec);
    let users = ring.add_users("user", USERS);
    ring.agree();
    for change in [
        Change::Update(backend(1), 0),
        Change::Add(backend(200), 50),
        Change::Update(backend(1), 100),
    ] {
        ring.change(change);
        ring.agree();
    }
    ring.move_user(&users[0], backend(200));
    ring.agree();
    // Dovecot alone is no control of outages.
    if members.contains('H') {
        ring.kill(1);
        ring.agree();
        ring.start_member(1);
        ring.agree();
    }
    ring.check_logs(&[]);
    for address in ring.addresses() {
        let text = over_ipv6(address).to_string();
        assert!(ring.count_log(&text) > 0, "nobody speaks of {text}");
    }
}
