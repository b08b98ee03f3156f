//! Real Dovecots at their `process_limit`. Each session with TLS keeps a login process, so no further client is greeted.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::Duration;

use homing_kit::e2e::{Dovecot, PATIENCE, Version, wait_until};
use homing_kit::tier::{Builder, IMAP_PORT, Tier};

use crate::interop::health::backends::{PORTS, freeze};
use crate::interop::health::rig::{Checker, proxies, wait_votes};
use crate::interop::health::tls::Certified;
use crate::interop::rig::plain_client::PlainClient;

const USERS: [&str; 3] = ["ann", "ben", "cat"];
/// Longer than the two failed probes after which a backend without a sign of life is down.
const TWO_PROBES: Duration = Duration::from_secs(5);

/// Two proxies, which must agree, before two Dovecots that have a login process for each of [`USERS`].
fn limited(version: Version) -> Tier<Dovecot> {
    let tier = with_limit(version, 2).proxies(2).start();
    wait_votes(&tier, 0);
    for user in USERS {
        tier.answer(0, &["user", "move", user, &tier.backend(0)]);
    }
    tier
}

/// `fall`: the failed probes after which a backend without a sign of life is down.
fn with_limit(version: Version, fall: u32) -> Builder<Dovecot> {
    let builder = proxies();
    let certified = Certified::new(builder.site());
    let one_client = match version {
        Version::V23 => "service_count = 1",
        Version::V24 => "restart_request_count = 1",
    };
    let limit = format!(
        "service imap-login {{\n  {one_client}\n  process_min_avail = 0\n  process_limit = {}\n}}\n",
        USERS.len()
    );
    builder
        .backends(2, |site, number| {
            certified.dovecot_with(site, number, version, &limit)
        })
        .listener("imap", IMAP_PORT, "")
        .set("imap_backend_port", &PORTS.imap.to_string())
        .set("health_slow_start", "\"0\"")
        .append(&format!(
            "[[health_check]]\nname = \"imap\"\nprotocol = \"imap\"\nport = {}\ninterval = \"2 s\"\n\
             timeout = \"2 s\"\nrise = 1\nfall = {fall}\n",
            PORTS.imap
        ))
}

/// Logs in at the second proxy. The first one decides, and has no session that it could ask.
fn log_in(tier: &Tier<Dovecot>, user: &str) -> PlainClient {
    log_in_at(tier.imap(1), user, &tier.site.password)
}

fn log_in_at(proxy: SocketAddr, user: &str, password: &str) -> PlainClient {
    let mut client = PlainClient::connect(proxy);
    let login = format!("a LOGIN {user} {password}\r\nb SELECT INBOX\r\n");
    let said = client.ask(&login, "b ");
    assert!(said.contains("b OK"), "{said}");
    client
}

fn wait_weight(tier: &Tier<Dovecot>, weight: u32) {
    wait_until(&format!("the weight is {weight}"), PATIENCE, || {
        let mut hosts = tier
            .proxies
            .iter()
            .map(|it| it.hosts()[&tier.backend_ip(0)]);
        hosts.all(|(is_down, current, _)| {
            assert!(!is_down, "the backend is down");
            current == weight
        })
    });
}

/// Sends a line whose response must be the next line, and the only one.
#[track_caller]
fn expect(client: &mut PlainClient, line: &str, response: &str) {
    let said = client.ask(line, "");
    assert!(said.starts_with(response), "{line}: {said}");
}

#[test]
fn sessions_in_idle_outlast_the_process_limit_of_2_3() {
    sessions_outlast_the_limit(Version::V23, true);
}

#[test]
fn silent_sessions_outlast_the_process_limit_of_2_4() {
    sessions_outlast_the_limit(Version::V24, false);
}

mod long {
    use super::*;

    #[test]
    fn silent_sessions_outlast_the_process_limit_of_2_3() {
        sessions_outlast_the_limit(Version::V23, false);
    }

    #[test]
    fn sessions_in_idle_outlast_the_process_limit_of_2_4() {
        sessions_outlast_the_limit(Version::V24, true);
    }

    #[test]
    fn a_new_login_at_a_full_backend_fails_temporarily_and_its_user_stays() {
        let tier = with_limit(Version::V23, 2).start();
        let _sessions = USERS.map(|user| {
            tier.answer(0, &["user", "move", user, &tier.backend(0)]);
            log_in_at(tier.imap(0), user, &tier.site.password)
        });
        wait_weight(&tier, 0);
        let login = format!("a LOGIN ann {}\r\n", tier.site.password);
        let said = PlainClient::connect(tier.imap(0)).ask(&login, "a ");
        assert!(said.contains("a NO [UNAVAILABLE]"), "{said}");
        assert_eq!(tier.backend_of(0, "ann"), Some(0));
    }

    #[test]
    fn an_upgrade_waits_for_the_open_probes_of_sessions() {
        let mut tier = with_limit(Version::V23, 30).start_upgradable();
        let mut sessions = USERS.map(|user| {
            tier.answer(0, &["user", "move", user, &tier.backend(0)]);
            log_in_at(tier.imap(0), user, &tier.site.password)
        });
        tier.backends[0].signal_service("imap", libc::SIGSTOP);
        sleep(TWO_PROBES);
        let old = tier.proxies[0].succeed();
        sleep(TWO_PROBES);
        tier.backends[0].signal_service("imap", libc::SIGCONT);
        tier.proxies[0].wait_end(old);
        for session in &mut sessions {
            expect(session, "c NOOP\r\n", "c OK");
        }
    }

    #[test]
    fn a_backend_whose_auth_hangs_goes_down_although_its_sessions_work() {
        for version in [Version::V23, Version::V24] {
            let tier = limited(version);
            let mut session = log_in(&tier, "ann");
            tier.backends[0].signal_service("auth", libc::SIGSTOP);
            expect(&mut session, "c NOOP\r\n", "c OK");
            tier.proxies[0].wait_down(tier.backend_ip(0), true);
        }
    }
}

fn sessions_outlast_the_limit(version: Version, is_idling: bool) {
    let tier = limited(version);
    let full = tier.backend_ip(0);
    let mut sessions = Vec::from(USERS.map(|user| log_in(&tier, user)));
    for session in sessions.iter_mut().filter(|_| is_idling) {
        expect(session, "i IDLE\r\n", "+ ");
    }
    wait_weight(&tier, 0);
    assert!(tier.backends[0].log_text().contains("process_limit"));
    sleep(TWO_PROBES);
    for proxy in &tier.proxies {
        let health = proxy.health(full, "imap");
        assert_eq!(
            (&*health.decision, health.full_weight),
            ("not-accepting", 100)
        );
    }
    tier.wait_status("raise process_limit");
    let dump = tier.answer(0, &["dump"]);
    assert_eq!(dump.matches("vhosts = 100,").count(), 2, "{dump}");
    drop(log_in(&tier, "new"));
    assert_eq!(tier.backend_of(0, "new"), Some(1));
    for (user, session) in USERS.iter().zip(&mut sessions) {
        assert_eq!(tier.backend_of(0, user), Some(0));
        if is_idling {
            expect(session, "DONE\r\n", "i OK");
        }
        expect(session, "c NOOP\r\n", "c OK");
    }

    sessions.truncate(1);
    wait_weight(&tier, 100);
    sessions.extend(USERS[1..].iter().map(|user| log_in(&tier, user)));
    wait_weight(&tier, 0);
    freeze(&tier.backends[0], true);
    tier.proxies[0].wait_down(full, true);
    assert_eq!(tier.proxies[0].hosts()[&full].1, 100);
}
