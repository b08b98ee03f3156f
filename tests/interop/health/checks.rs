//! Each kind of check against a real Dovecot that works, is stopped, and comes back; and one that refuses.

use std::fs;

use crate::interop::health::backends::{Mock, Mood, PORTS};
use crate::interop::health::homing::{Homing, Spec};
use crate::interop::health::tls::{Certified, IMAPS};
use homing_kit::e2e::dovecot::Dovecot;
use homing_kit::e2e::{PATIENCE, Site, Version, wait_until};

/// One check of each kind, every few seconds.
pub fn all_checks(site: &Site, certified: &Certified<'_>) -> String {
    let tls_ca = format!("tls_ca = {:?}\n", certified.ca());
    let password = site.path().join("password");
    fs::write(&password, format!("{}\n", site.password)).unwrap();
    // A busy machine takes seconds for a login.
    let rest = "interval = \"4 s\"\ntimeout = \"4 s\"\nrise = 2\nfall = 2\n";
    let login = format!("user = \"probe\"\npassword_file = {password:?}\n");
    [
        (
            "tcp",
            format!("protocol = \"tcp\"\nport = {}\n", PORTS.imap),
        ),
        (
            "imap",
            format!("protocol = \"imap\"\nport = {}\n", PORTS.imap),
        ),
        (
            "pop3",
            format!("protocol = \"pop3\"\nport = {}\n", PORTS.pop3),
        ),
        (
            "lmtp",
            format!("protocol = \"lmtp\"\nport = {}\n", PORTS.lmtp),
        ),
        (
            "imap-login",
            format!("protocol = \"imap\"\nport = {}\n{login}", PORTS.imap),
        ),
        (
            "pop3-login",
            format!(
                "protocol = \"pop3\"\nport = {}\n{login}mechanism = \"login\"\n",
                PORTS.pop3
            ),
        ),
        (
            "pop3-plain",
            format!("protocol = \"pop3\"\nport = {}\n{login}", PORTS.pop3),
        ),
        (
            "imap-command",
            format!(
                "protocol = \"imap\"\nport = {}\n{login}mechanism = \"login\"\n",
                PORTS.imap
            ),
        ),
        (
            "imaps",
            format!("protocol = \"imap\"\nport = {IMAPS}\ntls = \"yes\"\n{tls_ca}"),
        ),
        ("imap_tls", starttls("imap", PORTS.imap, &tls_ca)),
        ("pop3_tls", starttls("pop3", PORTS.pop3, &tls_ca)),
        ("lmtp_tls", starttls("lmtp", PORTS.lmtp, &tls_ca)),
    ]
    .map(|(name, text)| format!("[[health_check]]\nname = \"{name}\"\n{text}{rest}"))
    .concat()
}

fn starttls(protocol: &str, port: u16, rest: &str) -> String {
    format!("protocol = \"{protocol}\"\nport = {port}\ntls = \"starttls\"\n{rest}")
}

/// Those with a dash log in.
pub const CHECKS: [&str; 12] = [
    "tcp",
    "imap",
    "pop3",
    "lmtp",
    "imap-login",
    "pop3-login",
    "pop3-plain",
    "imap-command",
    "imaps",
    "imap_tls",
    "pop3_tls",
    "lmtp_tls",
];

pub fn spec<'a>(site: &'a Site, backends: &[u8], checks: String) -> Spec<'a> {
    Spec {
        site,
        address: site.address(41),
        directors: Vec::new(),
        backends: backends.iter().map(|&host| site.address(host)).collect(),
        settings: "health_slow_start = \"4 s\"\n".to_owned(),
        checks,
    }
}

#[test]
fn a_2_3_that_is_stopped_is_found_out_by_each_check_and_comes_back_slowly() {
    stopped(Version::V23);
}

#[test]
fn a_2_4_that_is_stopped_is_found_out_by_each_check_and_comes_back_slowly() {
    stopped(Version::V24);
}

fn stopped(version: Version) {
    let site = Site::new();
    let certified = Certified::new(&site);
    let good = certified.dovecot(11, version);
    let mut other = certified.dovecot(12, version);
    let checks = all_checks(&site, &certified);
    let homing = Homing::start(&spec(&site, &[11, 12], checks));
    let (first, second) = (site.address(11), site.address(12));
    for check in CHECKS {
        homing.wait_state(first, check, "up");
        homing.wait_state(second, check, "up");
    }
    homing.command(&["move", "somebody", &second.to_string()]);
    other.stop();
    for check in CHECKS {
        homing.wait_state(second, check, "down");
        let health = homing.health(second, check);
        assert_eq!(health.error, "connection refused", "{check}");
    }
    homing.wait_down(second, true);
    wait_until("it says so", PATIENCE, || {
        let health = homing.health(second, "imap");
        (health.decision.as_str(), health.by.as_str()) == ("down", "health")
    });
    assert!(!homing.is_down(first));
    wait_until("its user has left", PATIENCE, || {
        let hosts = homing.hosts();
        (hosts[&first].2, hosts[&second].2) == (1, 0)
    });
    other.run();
    homing.wait_down(second, false);
    // Its weight is at most that of a step when it is up, and all of it in the end.
    let health = homing.health(second, "imap");
    assert_eq!(health.weight, 100, "{health:?}");
    wait_until("slow start is over", PATIENCE, || {
        homing.health(second, "imap").decision == "in-service"
    });
    assert_eq!(homing.hosts()[&second].1, 100);
    let log = homing.log_text();
    for step in ["20 %", "slow start"] {
        assert!(log.contains(step), "{step} is not in the log");
    }
    drop(good);
}

#[test]
fn a_2_3_that_refuses_logins_is_found_out_by_logins_only() {
    refuses(Version::V23);
}

#[test]
fn a_2_4_that_refuses_logins_is_found_out_by_logins_only() {
    refuses(Version::V24);
}

fn refuses(version: Version) {
    let site = Site::new();
    let certified = Certified::new(&site);
    let _good = certified.dovecot(11, version);
    let bad = dovecot_refusing(&certified, version);
    let checks = all_checks(&site, &certified);
    let homing = Homing::start(&spec(&site, &[11, 12], checks));
    let second = site.address(12);
    for check in CHECKS {
        let is_login = check.contains('-');
        let state = if is_login { "down" } else { "up" };
        homing.wait_state(second, check, state);
        // A busy machine may take too long for the first refusals.
        let what = format!("{check} says why");
        wait_until(&what, PATIENCE, || {
            let error = homing.health(second, check).error;
            error.starts_with("it rejects the login: ") == is_login
        });
        homing.wait_state(site.address(11), check, "up");
    }
    homing.wait_down(second, true);
    drop(bad);
}

/// Its only password database knows another password.
fn dovecot_refusing(certified: &Certified<'_>, version: Version) -> Dovecot {
    let site = certified.site;
    let mut dovecot = certified.dovecot(12, version);
    dovecot.stop();
    let text = fs::read_to_string(dovecot.config()).unwrap();
    assert!(text.contains(&site.password));
    fs::write(
        dovecot.config(),
        text.replace(&site.password, "another-one"),
    )
    .unwrap();
    dovecot.run();
    dovecot
}

#[test]
fn one_that_is_wedged_after_its_greeting_is_found_out() {
    let site = Site::new();
    let mock = Mock::start(site.address(12));
    let _other = Mock::start(site.address(11));
    let rest = format!(
        "port = {}\ninterval = \"1 s\"\ntimeout = \"1 s\"\nfall = 2\n",
        PORTS.imap
    );
    let checks = format!(
        "[[health_check]]\nname = \"tcp\"\nprotocol = \"tcp\"\n{rest}\
         [[health_check]]\nname = \"imap\"\nprotocol = \"imap\"\n{rest}"
    );
    let homing = Homing::start(&spec(&site, &[11, 12], checks));
    let second = site.address(12);
    homing.wait_state(second, "imap", "up");
    mock.be(Mood::Wedged);
    homing.wait_state(second, "imap", "down");
    let health = homing.health(second, "imap");
    assert_eq!(
        health.error,
        "a greeting, and no response to NOOP within 1 s"
    );
    assert_eq!(homing.health(second, "tcp").state, "up");
    homing.wait_down(second, true);
    mock.be(Mood::Good);
    homing.wait_down(second, false);
    mock.be(Mood::Busy);
    homing.wait_down(second, true);
    let health = homing.health(second, "imap");
    assert_eq!(
        health.error,
        "it greets with * BYE [UNAVAILABLE] Too many connections"
    );
}
