//! Each kind of check against a real Dovecot that works, is stopped, and comes back; and one that refuses.

use std::fs;

use crate::interop::health::backends::{Mock, Mood, PORTS};
use crate::interop::health::rig::{Checker, proxies};
use crate::interop::health::tls::{Certified, IMAPS};
use homing_kit::e2e::dovecot::Dovecot;
use homing_kit::e2e::{PATIENCE, Site, Version, wait_until};
use homing_kit::tier::Tier;

/// One check of each kind, every few seconds.
fn all_checks(site: &Site, certified: &Certified) -> String {
    let tls_ca = format!("tls_ca = {:?}\n", certified.ca);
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

/// The names of the checks. Those with a dash log in.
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

/// A proxy with all checks before two Dovecots. `start` gets the number of each, and their authority.
pub fn fully_checked(start: impl Fn(&Site, usize, &Certified) -> Dovecot) -> Tier<Dovecot> {
    let builder = proxies().set("health_slow_start", "\"4 s\"");
    let certified = Certified::new(builder.site());
    let checks = all_checks(builder.site(), &certified);
    let builder = builder.backends(2, |site, number| start(site, number, &certified));
    builder.append(&checks).start()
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
    let mut tier =
        fully_checked(|site, number, certified| certified.dovecot(site, number, version));
    let homing = &tier.proxies[0];
    let [first, second] = [0, 1].map(|number| tier.backend_ip(number));
    for check in CHECKS {
        homing.wait_state(first, check, "up");
        homing.wait_state(second, check, "up");
    }
    tier.answer(0, &["move", "somebody", &second.to_string()]);
    tier.backends[1].stop();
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
    tier.backends[1].run();
    homing.wait_down(second, false);
    // Its weight is at most that of a step when it is up, and all of it in the end.
    let health = homing.health(second, "imap");
    assert_eq!(health.full_weight, 100, "{health:?}");
    wait_until("slow start is over", PATIENCE, || {
        homing.health(second, "imap").decision == "in-service"
    });
    assert_eq!(homing.hosts()[&second].1, 100);
    let log = homing.log();
    for step in ["20 %", "slow start"] {
        assert!(log.contains(step), "{step} is not in the log");
    }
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
    let tier = fully_checked(|site, number, certified| {
        let mut dovecot = certified.dovecot(site, number, version);
        if number == 1 {
            change_password(site, &mut dovecot);
        }
        dovecot
    });
    let (homing, second) = (&tier.proxies[0], tier.backend_ip(1));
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
        homing.wait_state(tier.backend_ip(0), check, "up");
    }
    // No user has failed, so the fault may be the checks' own.
    assert_eq!(homing.health(second, CHECKS[0]).decision, "in-service");
    assert!(!homing.log().contains("health orders"));
}

/// Both versions accept the login first.
#[test]
fn lost_storage_fails_the_logins_of_imap_and_pop3() {
    let tier = fully_checked(|site, number, certified| {
        let (version, location) = [
            (Version::V23, "mail_location = maildir:/nonexistent/mail\n"),
            (Version::V24, "mail_path = /nonexistent/mail\n"),
        ][number];
        certified.dovecot_with(site, number, version, location)
    });
    for backend in [0, 1].map(|number| tier.backend_ip(number)) {
        for check in CHECKS.iter().filter(|check| check.contains('-')) {
            tier.proxies[0].wait_state(backend, check, "down");
        }
        tier.proxies[0].wait_state(backend, "pop3", "up");
    }
}

/// Gives the only password database of a Dovecot another password than the site's.
pub fn change_password(site: &Site, dovecot: &mut Dovecot) {
    dovecot.stop();
    let text = fs::read_to_string(dovecot.config()).unwrap();
    assert!(text.contains(&site.password));
    fs::write(
        dovecot.config(),
        text.replace(&site.password, "another-one"),
    )
    .unwrap();
    dovecot.run();
}

#[test]
fn one_that_is_wedged_after_its_greeting_is_found_out() {
    let rest = format!(
        "port = {}\ninterval = \"1 s\"\ntimeout = \"1 s\"\nfall = 2\n",
        PORTS.imap
    );
    let checks = format!(
        "[[health_check]]\nname = \"tcp\"\nprotocol = \"tcp\"\n{rest}\
         [[health_check]]\nname = \"imap\"\nprotocol = \"imap\"\n{rest}"
    );
    let builder = proxies().set("health_slow_start", "\"4 s\"");
    let tier = builder.backends(2, Mock::start).append(&checks).start();
    let (homing, mock, second) = (&tier.proxies[0], &tier.backends[1], tier.backend_ip(1));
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
