//! Two proxies before a pair of real Dovecots and a tag of one. Each Dovecot has its own disk.

use std::fs;

use homing_kit::standalone::Homing;
use homing_kit::tier::{Builder, IMAP_BACKEND_PORT, Tier};
use serde_json::Value;

use crate::interop::rig::cases::ALL_24;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{BACKENDS, DirectorTierSpec, Dovecot, PATIENCE, User, wait_until};
use homing_kit::e2e::{backend_address, backend_ports, start_backend};

const PRIMARY: usize = 0;
const STANDBY: usize = 1;
const SINGLE: usize = 2;
/// The users of the pair. A hash ring of both backends would put some on each.
const USERS: [&str; 6] = ["ann", "ben", "cleo", "dan", "eve", "finn"];

/// Starts two proxies. Backends 0 and 1 are the pair, and backend 2 has the user `solo`.
pub fn start_proxies(builder: Builder<Dovecot>) -> Tier<Dovecot> {
    let standby = backend_address(builder.site(), STANDBY);
    builder
        .proxies(2)
        .imap()
        .lmtp()
        .tags(&["pair", "pair", "single"])
        .set("log_level", "\"info\"")
        .set_path("state_path", "state")
        .set_file("user_map", "users", "solo single\n* pair\n")
        .set("mail_backend_wait", "0")
        .set("health_slow_start", "0")
        .set("health_relapse_wait", "0")
        .tcp_check(IMAP_BACKEND_PORT, "fall = 1\nrise = 1")
        .append(&format!(
            "[[tag]]\nname = \"pair\"\nstandby = \"{standby}\"\n"
        ))
        .start()
}

/// Each mailbox has a first message that names its backend.
fn start() -> Tier<Dovecot> {
    let users = USERS.into_iter().chain(["solo"]).map(User::proxied);
    let spec = DirectorTierSpec::new(ALL_24, users.collect());
    let no_relay = ([127, 0, 0, 1], 1).into();
    start_proxies(Tier::builder().backends(BACKENDS.len(), |site, number| {
        start_backend(site, &spec, number, backend_ports(&spec), no_relay)
    }))
}

#[track_caller]
fn refuses(tier: &Tier<Dovecot>, words: &[&str], text: &str) {
    let (status, output, errors) = tier.run(1, words);
    let said = output + &errors;
    assert!(status != 0 && said.contains(text), "{status}: {said}");
}

fn wait_for_primary(tier: &Tier<Dovecot>, state: &str, role: &str) {
    wait_until(&format!("it is {state} and {role}"), PATIENCE, || {
        (0..2).all(|proxy| {
            let said = tier.answer(proxy, &["status", "--json"]);
            let mut documents = serde_json::Deserializer::from_str(&said).into_iter::<Value>();
            let list = documents.next().expect("a document").expect("JSON");
            list[PRIMARY]["state"] == state && list[PRIMARY]["role"] == role
        })
    });
}

fn wait_for_status(tier: &Tier<Dovecot>, text: &str) {
    wait_until(text, PATIENCE, || {
        let (status, output, errors) = tier.run(0, &["status"]);
        status == 0 && (output + &errors).contains(text)
    });
}

/// A session, and the answers up to the first message. That names the backend.
fn read(tier: &Tier<Dovecot>, proxy: usize, user: &str) -> (PlainClient, String) {
    let mut client = PlainClient::connect(tier.imap(proxy));
    let mut said = client.ask(&format!("a LOGIN {user} {}\r\n", tier.site.password), "a ");
    if said.contains("a OK") {
        said += &client.ask("b SELECT INBOX\r\nc FETCH 1:* BODY.PEEK[HEADER]\r\n", "c ");
    }
    (client, said)
}

/// The answers to a delivery.
fn deliver(tier: &Tier<Dovecot>, proxy: usize, user: &str, token: &str) -> String {
    let mut mta = PlainClient::connect(tier.lmtp(proxy));
    mta.ask("LHLO mta.example\r\nMAIL FROM:<>\r\n", "250 2.1.0");
    let said = mta.ask(&format!("RCPT TO:<{user}>\r\n"), "");
    if !said.starts_with("250") {
        return said;
    }
    mta.ask("DATA\r\n", "354");
    mta.ask(&format!("Subject: {token}\r\n\r\nHello.\r\n.\r\n"), "")
}

/// The backends that have a message on their disks.
fn on_disk(tier: &Tier<Dovecot>, user: &str, token: &str) -> Vec<usize> {
    let has = |backend: &usize| {
        let name = format!("{}.mail/{user}", BACKENDS[*backend]);
        let parts = ["new", "cur"].map(|it| fs::read_dir(tier.path(&name).join(it)));
        let mut files = parts.into_iter().flatten().flatten().flatten();
        files.any(|it| fs::read_to_string(it.path()).is_ok_and(|it| it.contains(token)))
    };
    (0..BACKENDS.len()).filter(has).collect()
}

/// All users of the pair read and get mail there, by both proxies. Returns their open sessions.
#[track_caller]
fn all_are_at(tier: &Tier<Dovecot>, backend: usize, token: &str) -> Vec<PlainClient> {
    let mut sessions = Vec::new();
    for (user, proxy) in USERS.into_iter().zip([0, 1].into_iter().cycle()) {
        let answer = deliver(tier, 1 - proxy, user, token);
        assert_eq!(on_disk(tier, user, token), [backend], "{user}: {answer}");
        let (session, said) = read(tier, proxy, user);
        let header = format!("X-Backend: {}", BACKENDS[backend]);
        assert!(said.contains(&header), "{user}: {said}");
        sessions.push(session);
    }
    sessions
}

#[track_caller]
fn fails_temporarily(tier: &Tier<Dovecot>, user: &str) {
    let ((_, login), delivery) = (read(tier, 0, user), deliver(tier, 1, user, "deferred"));
    assert!(login.contains("NO [UNAVAILABLE]"), "{login}");
    assert!(delivery.starts_with("451"), "{delivery}");
    assert_eq!(on_disk(tier, user, "deferred"), [0; 0]);
}

/// Lines of a backend's log about the sessions and deliveries of these users.
fn visits(tier: &Tier<Dovecot>, backend: usize, users: &[&str]) -> usize {
    let log = tier.backends[backend].log_text();
    let names = |line: &str, user| {
        line.contains(&format!("user=<{user}>")) || line.contains(&format!("({user})"))
    };
    log.lines()
        .filter(|line| users.iter().any(|it| names(line, it)))
        .count()
}

#[track_caller]
fn assert_ended(sessions: Vec<PlainClient>) {
    for mut session in sessions {
        let said = session.ask("z NOOP\r\n", "z ");
        assert!(!said.contains("z OK"), "{said}");
    }
}

#[test]
fn a_pair_stays_at_its_standby_until_failback_and_a_single_backend_has_no_substitute() {
    let mut tier = start();
    let (primary, standby) = (tier.backend(PRIMARY), tier.backend(STANDBY));
    let sessions = all_are_at(&tier, PRIMARY, "first");
    refuses(&tier, &["move", "ann", &standby], "is a standby");
    refuses(
        &tier,
        &["backend", "drain", &primary, "--now", "--rate", "1"],
        "is a standby",
    );
    refuses(&tier, &["failback", "pair"], "has not failed over");
    refuses(&tier, &["failback", "other"], "no backend has the tag");
    tier.expect(
        &["backend", "disable", &primary, "--keep-users", "--dry-run"],
        0,
        "sessions of 6 active users",
    );
    assert_eq!(visits(&tier, STANDBY, &USERS), 0);

    tier.backends[PRIMARY].kill();
    let before = visits(&tier, PRIMARY, &USERS);
    assert!(before >= USERS.len(), "the log names its users");
    wait_for_primary(&tier, "down", "inactive-primary");
    assert_ended(sessions);
    all_are_at(&tier, STANDBY, "second");
    refuses(&tier, &["failback", "pair"], "no primary is up");

    tier.proxies[1].kill();
    tier.proxies[0].kill();
    tier.backends[PRIMARY].run();
    tier.proxies.iter_mut().for_each(Homing::start_again);
    all_are_at(&tier, STANDBY, "third");
    wait_for_primary(&tier, "up", "inactive-primary");
    refuses(&tier, &["move", "ann", &primary], "has failed over");
    tier.wait_status("run `homing failback pair`");
    tier.expect(&["why", "ann"], 0, "its tag has failed over");

    tier.backends[STANDBY].kill();
    tier.backends[SINGLE].kill();
    for backend in [STANDBY, SINGLE] {
        wait_for_status(
            &tier,
            &format!("{} is in service, but fails", tier.backend(backend)),
        );
    }
    // Each login waits for the proxy's further attempts.
    std::thread::scope(|scope| {
        scope.spawn(|| fails_temporarily(&tier, "ann"));
        fails_temporarily(&tier, "solo");
    });
    tier.backends[STANDBY].run();
    let sessions = all_are_at(&tier, STANDBY, "fourth");
    assert_eq!(visits(&tier, PRIMARY, &USERS), before);

    tier.expect(&["failback", "pair"], 0, "copy must be current");
    assert_ended(sessions);
    let sessions = all_are_at(&tier, PRIMARY, "fifth");

    // Planned maintenance.
    assert_eq!(tier.answer(1, &["down", &primary]), "");
    all_are_at(&tier, STANDBY, "sixth");
    assert_ended(sessions);
    assert_eq!(
        [PRIMARY, STANDBY].map(|it| visits(&tier, it, &["solo"])),
        [0, 0]
    );
}
