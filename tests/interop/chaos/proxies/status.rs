//! `homing status` says which proxy has lost its way to a backend, which one is about to be fenced, and who waits.

use std::thread::{self, sleep};
use std::time::Duration;

use super::client::Client;
use super::rig::{BACKENDS, Health, PROXIES, Rig, Spec, imap, next_backend};
use crate::interop::chaos::network::address;
use homing_kit::e2e::{PATIENCE, now, wait_until};

/// Cuts one proxy of three off a backend. Its `homing status` must say `warning` until the cut heals.
fn warns(health: Health, warning: &str) {
    let rig = Rig::start(Spec {
        health,
        lets_logins_wait: false,
        ..Spec::RING
    });
    let (_, login) = rig.log_in_at(0, BACKENDS[0], "user");
    // The other lines are findings on the tier, which all proxies give.
    let stderr = |proxy| {
        let warnings = rig.command(proxy, "status").stderr;
        String::from_iter(
            warnings
                .split_inclusive('\n')
                .filter(|line| !line.contains(". Next: ")),
        )
    };
    assert_eq!(stderr(2), "");
    rig.cut(2, &[login.backend]);
    let mut client = Client::connect(imap(2)).unwrap();
    client.log_in(&login.user).unwrap_err();
    // A line about the failing health check may follow.
    let is_warning = || stderr(2).starts_with(&format!("homing: {warning}\n"));
    wait_until(warning, PATIENCE, || {
        is_warning() && rig.summary(2) == format!("Partly: {warning}")
    });
    assert_eq!(rig.status(2, login.backend)["state"], "up");
    assert_eq!(stderr(0), "");
    // The warning ends with the backend's service, and returns with it.
    let backend = address(login.backend);
    rig.command(0, &format!("down {backend}"));
    rig.command(0, &format!("flush {backend}"));
    wait_until("the warning pauses", PATIENCE, || stderr(2).is_empty());
    rig.command(0, &format!("up {backend}"));
    wait_until(warning, PATIENCE, is_warning);
    rig.heal();
    wait_until("the warning ends", PATIENCE, || stderr(2).is_empty());
}

#[test]
fn the_health_checks_of_the_others_show_that_this_proxy_alone_has_lost_a_backend() {
    warns(
        Health::On,
        "this proxy alone cannot connect to backend 10.77.0.4, and rejects logins there; \
         it passes the checks of 2 of 2 other proxies",
    );
}

#[test]
fn without_their_checks_a_proxy_speaks_only_for_itself() {
    warns(
        Health::Off,
        "this proxy cannot connect to backend 10.77.0.4, and rejects logins there; \
         no other proxy reports a health check of it",
    );
}

#[test]
fn only_the_proxy_that_is_cut_off_says_that_it_will_be_fenced() {
    const NO_MAJORITY: &str = "reaches no majority: it is fenced in";
    /// A ring closes round a silent proxy in 8 s. The status rightly warns if that takes this long.
    const RING_CLOSES: Duration = Duration::from_secs(13);
    let rig = Rig::start(Spec::FENCED);
    rig.log_in(0, "ann");
    rig.cut(2, &[0, 1]);
    let cut = now();
    let mut has_warned = false;
    wait_until(
        "the majority waits for the lease of proxy 2",
        PATIENCE,
        || {
            has_warned |= rig.reasons(2).contains(NO_MAJORITY);
            let majority = [0, 1].map(|proxy| rig.reasons(proxy));
            if majority.iter().any(|reasons| reasons.contains(NO_MAJORITY)) {
                let is_in_time =
                    rig.heartbeat
                        .in_time("closing the ring", cut.elapsed(), RING_CLOSES);
                assert!(!is_in_time, "{majority:#?}");
            }
            majority
                .iter()
                .all(|reasons| reasons.contains("may still hold a lease"))
        },
    );
    assert!(has_warned, "{}", rig.reasons(2));
}

#[test]
fn waiting_new_users_show_until_the_ring_is_whole() {
    let rig = Rig::start(Spec::FENCED);
    let (_, login) = rig.log_in(0, "ann");
    rig.kill(2);
    let says = |text: &str| wait_until(text, PATIENCE, || rig.reasons(0).contains(text));
    says("may still hold a lease");
    let weigh = |weight: u32| rig.command(0, &format!("update {} {weight}", address(BACKENDS[0])));
    weigh(101);
    let moving = format!("move ann {}", address(next_backend(login.backend)));
    thread::scope(|scope| {
        scope.spawn(|| rig.try_command(0, &moving));
        says("new users wait");
        // The move is not announced, so its user is served meanwhile.
        assert_eq!(rig.log_in(0, "ann").1.backend, login.backend);
        // The proxies agree on this change too, and new users have waited since the first one.
        weigh(102);
        sleep(Duration::from_millis(500));
        let reasons = rig.reasons(0);
        assert!(reasons.contains("new users wait"), "{reasons}");
        rig.run(2);
    });
    wait_until("all say yes", PATIENCE, || {
        PROXIES.iter().all(|proxy| rig.summary(*proxy) == "Yes")
    });
}
