//! lmtp that asks for users by other names than they log in with.

use homing_kit::standalone::peer::host;
use homing_kit::standalone::{EchoAuth, Homing, Peer, Site};

const SAID: &str = "lmtp asks for user ann, without a domain";

fn start() -> Homing {
    let homing = Site::new().arg("--cores=1").start();
    EchoAuth::spawn(&homing.site.path("auth-login"), false);
    EchoAuth::spawn(&homing.site.path("auth-userdb"), true);
    homing
}

/// Logs somebody in, and has lmtp ask for ann; the log.
fn log(login: &str, service: &str) -> String {
    let homing = start();
    let reply = Peer::login(&homing.login()).ask(1, &format!("user={login}|proxy"));
    assert!(host(&reply).is_some(), "{reply}");
    let mut lmtp = Peer::connect(&homing.site.path("userdb-socket"));
    lmtp.send(format!("VERSION\t1\t1\nPASS\t1\tann\t{service}\n"));
    while !lmtp.line().contains("host=") {}
    homing.stop()
}

#[test]
fn mail_that_goes_elsewhere_than_its_user_is_told_of() {
    assert!(log("ann@example.org", "service=lmtp").contains(SAID));
    assert!(log("ann@example.org", "protocol=lmtp").contains(SAID));
    assert!(!log("ann", "service=lmtp").contains(SAID));
    assert!(!log("ann@example.org", "service=doveadm").contains(SAID));
}
