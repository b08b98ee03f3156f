//! A Dovecot director in the ring: health is told and gives no command, and Dovecot hears about none of it.

use std::thread::sleep;
use std::time::Duration;

use crate::interop::health::backends::Mood;
use crate::interop::health::rig::{Checker, checked_mocks};
use homing_kit::e2e::seat::Seat;
use homing_kit::e2e::{
    Director, DirectorKind, DirectorPlacement, DirectorSpec, PATIENCE, Sockets, StubAuth,
    wait_until,
};
use homing_kit::tier::RING_PORT;

/// Longer than health takes for anything.
const A_WHILE: Duration = Duration::from_secs(10);

#[test]
fn with_a_dovecot_in_the_ring_it_is_only_told() {
    let mut tier = checked_mocks(4).proxies(3).without_proxies();
    tier.proxies = [0, 1].map(|number| tier.settings(number).start()).into();
    let (homings, mocks) = (&tier.proxies, &tier.backends);
    let socket = |name: &str| tier.path(&format!("dovecot-{name}"));
    let auth = socket("auth");
    StubAuth::start(&auth);
    let names: Vec<String> = (0..mocks.len())
        .map(|number| tier.backend(number))
        .collect();
    let dovecot = Director::start(
        &tier.site,
        DirectorSpec {
            kind: DirectorKind::Dovecot23,
            placement: DirectorPlacement::Standalone,
            name: "dovecot".to_owned(),
            address: tier.proxy_ip(2),
            backends: names.join(" "),
            expire: 900,
            sockets: Sockets {
                login: socket("login"),
                userdb: socket("userdb"),
                notify: socket("notify"),
                authreply: None,
            },
            auth_login: auth.clone(),
            auth_userdb: auth,
            director_settings: String::new(),
            seat: Some(Seat {
                proxies: (0..3).map(|number| tier.proxy_ip(number)).collect(),
                port: RING_PORT,
                ping_idle: 30,
                ipv6: false,
            }),
        },
    );
    let first = tier.backend_ip(0);
    let stranger = tier.proxy(2);
    mocks[0].be(Mood::Wedged);
    for homing in homings {
        wait_until("it is told", PATIENCE, || {
            let health = homing.health(first, "imap");
            health.failed == 2
                && health.reason == format!("should be down: proxy {stranger} has no vote")
        });
    }
    sleep(A_WHILE);
    for homing in homings {
        assert!(homing.down().is_empty());
    }
    // poolmon, or an operator, does it instead.
    homings[1].say_and_leave(&format!("HOST-DOWN\t{first}\nHOST-FLUSH\t{first}\n"));
    homings[0].wait_down(first, true);
    let log = std::fs::read_to_string(dovecot.log()).unwrap();
    assert!(
        !log.contains("HOMING-HEALTH") && !log.contains("nvalid"),
        "{log}"
    );
}
