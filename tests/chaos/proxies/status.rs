//! `homing status` says which proxy has lost its way to a backend.

use super::client::Client;
use super::rig::{BACKENDS, Health, Rig, Spec, imap};
use crate::e2e::{PATIENCE, wait_until};
use crate::network::address;

/// Cuts one proxy of three off a backend. Its `homing status` must say `warning` until the cut heals.
fn warns(health: Health, warning: &str) {
    let rig = Rig::start(Spec {
        health,
        ..Spec::RING
    });
    let (_, login) = rig.log_in_at(0, BACKENDS[0], "user");
    let stderr = |proxy| rig.command(proxy, "status").stderr;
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
        "this proxy alone cannot connect to backend 10.77.0.4, and refuses logins there; \
         it passes the checks of 2 of 2 other directors",
    );
}

#[test]
fn without_their_checks_a_proxy_speaks_only_for_itself() {
    warns(
        Health::Off,
        "this proxy cannot connect to backend 10.77.0.4, and refuses logins there; \
         no other director reports a health check of it",
    );
}
