//! A suspension or a kick reaches every session of the name, and says what it leaves open.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::thread;

use homing_kit::e2e::backend_address;
use homing_kit::imap_backend::Backend;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{Builder, Proxy, Tier};
use serde_json::json;

use crate::process::login::auth_server::Server;
use crate::process::login::dovecot_auth;
use crate::process::rig::services::{SUBMISSION, Service};
use crate::process::rig::stage::request;
use homing_kit::base64::base64;

const SUBMISSION_PORT: u16 = 1587;
const UNAVAILABLE: &str = "a NO [UNAVAILABLE]";

fn ring() -> Builder<Backend> {
    Tier::builder()
        .proxies(2)
        .imap_backends(1)
        .set_path("state_path", "state")
}

/// The auth server turns each name that begins with `alias` into `ann`.
fn with_auth_server(builder: Builder<Backend>) -> Builder<Backend> {
    builder.configure(|settings, _| {
        let url = Server::default().on_unix(&settings);
        settings.set("mail_auth", &url)
    })
}

/// Adds a submission listener with a backend of its own, which accepts only `ann`.
fn with_relay(builder: Builder<Backend>) -> (Builder<Backend>, Service) {
    let relay = SocketAddr::from((backend_address(builder.site(), 5), SUBMISSION_PORT));
    let builder = builder.configure(move |settings, proxy| {
        let keys = format!("backends = \"{relay}\"");
        settings.listen("submission", proxy.at(SUBMISSION_PORT), &keys)
    });
    (builder, Service::start(SUBMISSION, relay))
}

/// Returns the client, and whether it may send.
fn submit(tier: &Tier, user: &str) -> (Client, bool) {
    let (mut client, _) = SUBMISSION.connect((tier.proxy_ip(1), SUBMISSION_PORT).into());
    let response = client.say(&SUBMISSION.login(user, "secret"));
    assert!(
        response.starts_with("235 ") || response.starts_with('4'),
        "{response}"
    );
    (client, response.starts_with("235 "))
}

fn is_kept_out(tier: &Tier<Backend, impl Proxy>, user: &str) -> bool {
    tier.try_login(1, user).1.starts_with(UNAVAILABLE)
}

#[test]
fn only_an_operators_suspension_closes_a_listener_with_its_own_backends() {
    let (builder, relay) = with_relay(ring());
    let tier = builder.start();
    let (mut sender, _) = submit(&tier, "ann");
    let own = r#"{"why": "change of home"}"#;
    request(&tier.proxies[0].site, "PATCH", "/suspensions/ann", own).expect(200);
    wait_until("the mailbox is closed", || {
        let homes = request(
            &tier.proxies[0].site,
            "POST",
            "/ring/homes",
            r#"{"users": ["ann"]}"#,
        )
        .json();
        homes["directors"][1]["users"][0]["is_saved"] == true
            && homes["directors"][1]["users"][0]["suspension"].is_string()
    });
    assert!(submit(&tier, "ann").1);
    assert!(sender.say("NOOP").starts_with("250 "));
    tier.answer(0, &["user", "resume", "ann"]);

    let changed = tier.json(0, &["user", "suspend", "Ann"]);
    assert_eq!(changed, json!({"user": "ann", "unconfirmed": []}));
    assert_eq!(tier.json(0, &["user", "sessions"])["sessions"], json!([]));
    assert!(sender.is_cut_off());
    assert!(!submit(&tier, "ANN").1);
    assert!(!relay.has_read(&base64("\0ANN\0secret")));
    tier.answer(0, &["user", "resume", "ann"]);
    assert!(submit(&tier, "ann").1);
}

#[test]
fn a_suspension_closes_a_name_that_auth_replaces_and_names_its_mailbox() {
    let (builder, _relay) = with_relay(with_auth_server(ring()));
    let tier = builder.start();
    let [mut stolen, mut by_http, mut other] =
        ["alias1", "alias2", "alias3"].map(|name| tier.log_in(1, name));
    let (mut sender, _) = submit(&tier, "alias1");
    let shown = tier.expect(
        &["user", "show", "alias1"],
        0,
        "alias1 is logged in: 2 sessions",
    );
    assert!(shown.contains("gives alias1 the mailbox ann"), "{shown}");

    tier.expect(
        &["user", "suspend", "Alias1"],
        0,
        "the mailbox ann, which stays open",
    );
    assert!(stolen.is_cut_off() && sender.is_cut_off());
    let logins = tier.backends[0].count_read("LOGIN");
    assert!(is_kept_out(&tier, "ALIAS1") && !submit(&tier, "alias1").1);
    // The auth server is not asked about the authorisation name.
    let (mut client, _) = Client::connect(tier.imap(1));
    let response = client.ask(&format!(
        "a AUTHENTICATE PLAIN {}",
        base64("ben\0alias1\0secret")
    ));
    assert!(response.starts_with(UNAVAILABLE), "{response}");
    assert_eq!(tier.backends[0].count_read("LOGIN"), logins);
    let shown = tier.expect(&["user", "show", "alias1"], 0, "alias1 cannot log in");
    assert!(
        shown.contains("A login failed") && shown.contains("the mailbox ann"),
        "{shown}"
    );

    let changed = request(&tier.proxies[0].site, "PUT", "/suspensions/alias2", "{}").expect(200);
    assert_eq!(changed.json()["mailboxes"], json!(["ann"]));
    assert!(by_http.is_cut_off());
    assert!(other.is_answered() && !is_kept_out(&tier, "ann"));
    tier.answer(0, &["user", "resume", "alias1"]);
    assert!(!is_kept_out(&tier, "alias1"));
}

/// A Dovecot auth that reports each CRAM-MD5 login as one of `alias`, who has the mailbox `ann`.
fn start_cram_auth(path: &Path) {
    let listener = dovecot_auth::listen(path);
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            // An error means that the other side has gone.
            thread::spawn(move || -> std::io::Result<()> {
                let greeting = String::from_utf8_lossy(dovecot_auth::GREETING);
                stream.write_all(greeting.replace("SCRAM-SHA-256", "CRAM-MD5").as_bytes())?;
                for line in BufReader::new(stream.try_clone()?).lines() {
                    match Vec::from_iter(line?.split('\t'))[..] {
                        ["AUTH", id, ..] => writeln!(stream, "CONT\t{id}\t{}", base64("<1@auth>"))?,
                        ["CONT", id, ..] => writeln!(
                            stream,
                            "OK\t{id}\tuser=ann\toriginal_user=alias\tproxy\tpass=secret"
                        )?,
                        _ => {}
                    }
                }
                Ok(())
            });
        }
    });
}

#[test]
fn a_suspension_closes_a_name_that_only_dovecots_auth_has_read() {
    let tier = ring()
        .set("mail_auth", "\"dovecot\"")
        .configure(|settings, _| {
            start_cram_auth(&settings.path("auth-login"));
            settings
        })
        .start();
    let response = || {
        let (mut client, _) = Client::connect(tier.imap(1));
        let challenge = client.ask("a AUTHENTICATE CRAM-MD5");
        if challenge.starts_with('+') {
            client.say(&base64("alias 0123456789abcdef0123456789abcdef"))
        } else {
            challenge
        }
    };
    wait_until("the proxy offers the mechanism", || {
        response().starts_with("a OK")
    });
    tier.answer(0, &["user", "suspend", "alias"]);
    assert!(response().starts_with(UNAVAILABLE));
}

#[test]
fn a_login_that_the_backend_accepts_after_the_suspension_of_its_typed_name_is_refused() {
    let tier = with_auth_server(ring()).start();
    let held = tier.backends[0].hold_logins();
    let mut late = tier.begin_login(1, "alias");
    wait_until("the backend has the login", || {
        tier.backends[0].has_read("LOGIN")
    });
    tier.answer(0, &["user", "suspend", "alias"]);
    drop(held);
    assert!(late.line().starts_with(UNAVAILABLE));
}

#[test]
fn a_kick_finds_a_name_that_auth_replaces_also_after_an_upgrade() {
    let mut tier = with_auth_server(ring())
        .set("log_level", "\"info\"")
        .start_upgradable();
    let [mut first, mut second, mut other] =
        ["alias1", "alias2", "ann"].map(|name| tier.log_in(1, name));
    let said = tier.expect(&["user", "kick", "Alias1"], 0, "1 session ended");
    assert!(said.contains("the mailbox ann"), "{said}");
    assert!(first.is_cut_off());
    wait_until("the log has the cause", || {
        tier.proxies[1].log().contains("(cause: kick")
    });

    tier.proxies[1].upgrade();
    tier.wait_for_ring();
    let kicked = request(tier.proxies[0].site(), "POST", "/users/alias2/kick", "{}")
        .expect(200)
        .json();
    assert_eq!(
        (&kicked["sessions_ended"], &kicked["mailboxes"]),
        (&json!(1), &json!(["ann"]))
    );
    assert!(second.is_cut_off());
    assert!(other.is_answered());
}

#[test]
fn a_suspension_warns_of_other_names_of_its_hash_and_leaves_them_open() {
    let tier = ring().set("director_username_hash", "\"%Ln\"").start();
    let [mut short, mut long] = ["ann", "ann@example.net"].map(|name| tier.log_in(1, name));
    let said = tier.expect(
        &["user", "suspend", "ann"],
        0,
        "but 1 of the same user hash go on",
    );
    assert!(said.contains("suspend ann@example.net too"), "{said}");
    assert!(short.is_cut_off());
    let changed = request(&tier.proxies[0].site, "PUT", "/suspensions/ann", "{}")
        .expect(200)
        .json();
    assert_eq!(changed["sessions_of_other_names"], 1);
    assert_eq!(changed["other_names"], json!(["ann@example.net"]));
    assert!(long.is_answered() && !is_kept_out(&tier, "ann@example.net"));
    assert_eq!(tier.answer(0, &["user", "suspend", "ben"]), "");
}

#[test]
fn a_suspension_does_not_warn_of_the_other_users_of_a_domain_with_one_hash() {
    let tier = ring().set("director_username_hash", "\"%d\"").start();
    let mut ben = tier.log_in(1, "ben@example.net");
    assert_eq!(tier.answer(0, &["user", "suspend", "ann@example.net"]), "");
    assert!(ben.is_answered());
}
