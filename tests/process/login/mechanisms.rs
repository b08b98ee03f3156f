//! Ways to say who one is.

use homing_kit::base64::base64;

use crate::process::rig::stage::{Ground, Stage, give, lone, open_to_all, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::wait_until;

const TOKEN: &str = "dXNlcj1hbm4BYXV0aD1CZWFyZXIgVE9LRU4BAQ==";

#[test]
fn a_mechanism_is_offered_if_all_backends_have_it() {
    let one = format!("{OFFER} AUTH=XOAUTH2");
    let two = format!("{OFFER} AUTH=OAUTHBEARER AUTH=XOAUTH2");
    let stage = Stage::with_offers(&[&one, &two], |site| site);
    stage
        .homing
        .wait_said("PLAIN and LOGIN that the 2 backends in service can use: XOAUTH2");
    let (mut reader, greeting) = Client::connect(stage.imap);
    assert!(
        greeting.contains(" AUTH=PLAIN AUTH=LOGIN AUTH=XOAUTH2]"),
        "{greeting}"
    );
    let refused = reader.ask("a AUTHENTICATE OAUTHBEARER");
    assert_eq!(
        refused,
        "a NO [ALERT] Unsupported authentication mechanism."
    );
    assert_eq!(reader.ask("b AUTHENTICATE XOAUTH2"), "+ ");
    let answer = reader.say(TOKEN);
    assert!(answer.starts_with("b OK"), "{answer}");
    let login = format!("L AUTHENTICATE XOAUTH2 {TOKEN}");
    let mut backends = stage.backends.iter();
    assert!(backends.any(|backend| backend.has_read(&login)));
}

#[test]
fn the_log_names_a_mechanism_that_only_the_backends_offer() {
    let offer = format!("{OFFER} AUTH=XOAUTH2 AUTH=CRAM-MD5");
    let stage = Stage::with_offers(&[offer.as_str(); 2], |site| site);
    stage.homing.wait_said("that Homing does not: CRAM-MD5. ");
    let (mut client, _) = Client::connect(stage.imap);
    for command in [
        "a AUTHENTICATE Sesame",
        "a AUTHENTICATE cram-md5",
        "a LOGOUT",
    ] {
        client.ask(command);
    }
    stage
        .homing
        .wait_said("(auth_failed) (unsupported mechanism CRAM-MD5): user=<>, rip=");
    assert_eq!(
        stage.homing.log().matches("that Homing does not").count(),
        1
    );
}

/// A client whose backend waits for its proof.
fn begin_scram(stage: &Stage, user: &str) -> Client {
    let (mut client, _) = Client::connect(stage.imap);
    let first = base64(format!("n,,n={user},r=fyko"));
    let asked = client.ask(&format!("a AUTHENTICATE SCRAM-SHA-256 {first}"));
    assert_eq!(asked, "+ YXNrZWQ=");
    client
}

/// Logs a user in by SCRAM with this proof; the last answer.
fn prove(stage: &Stage, user: &str, proof: &str) -> String {
    let mut client = begin_scram(stage, user);
    match client.say(proof).as_str() {
        "+ bGFzdA==" => client.say(""),
        refused => refused.to_owned(),
    }
}

#[test]
fn scram_leads_to_the_users_backend_and_no_password_is_heard() {
    let offer = format!("{OFFER} AUTH=SCRAM-SHA-1 AUTH=SCRAM-SHA-256");
    let stage = Stage::with_offers(&[offer.as_str(); 8], |site| site);
    stage
        .homing
        .wait_said("the 8 backends in service can use: SCRAM-SHA-1 SCRAM-SHA-256");
    for name in ["ann", "ben", "cleo"] {
        let home = stage.home(name);
        for typed in [name.to_uppercase(), format!("{name}+lists")] {
            let answer = prove(&stage, &typed, "cHJvb2Y=");
            let expected = format!("a OK [CAPABILITY IMAP4rev1 IDLE] Logged in at {home}");
            assert_eq!(answer, expected, "{typed}");
        }
        assert!(stage.backends[home].has_read("cHJvb2Y="));
    }
    let answer = prove(&stage, "ann", "d3Jvbmc=");
    assert_eq!(answer, "a NO [AUTHENTICATIONFAILED] Authentication failed.");
    // A second try would need another proof.
    let answer = prove(&stage, "ann", "Z29uZQ==");
    let expected = "a NO [UNAVAILABLE] Account is temporarily unavailable.";
    assert_eq!(answer, expected);
}

#[test]
fn a_proof_that_comes_after_a_move_does_not_reach_the_old_backend() {
    let offer = format!("{OFFER} AUTH=SCRAM-SHA-256");
    let stage = Stage::with_offers(&[offer.as_str(); 2], lone);
    stage
        .homing
        .wait_said("the 2 backends in service can use: SCRAM-SHA-256");
    let old = stage.home("ann");
    let target = stage.network.address([12, 11][old]);
    let mut client = begin_scram(&stage, "ann");
    give(&stage.homing, &["move", "ann", &target.to_string()]);
    let answer = client.say("cHJvb2Y=");
    assert!(answer.starts_with("a NO [UNAVAILABLE]"), "{answer}");
    let answer = prove(&stage, "ann", "cHJvb2Y=");
    assert!(answer.ends_with(&format!(" at {}", 1 - old)), "{answer}");
    assert!(!stage.backends[old].has_read("cHJvb2Y="));
}

#[test]
fn scram_is_not_offered_where_a_backend_would_bind_it_to_tls() {
    let one = format!("{OFFER} AUTH=XOAUTH2 AUTH=SCRAM-SHA-256");
    let two = format!("{one} AUTH=SCRAM-SHA-256-PLUS");
    let stage = Stage::with_offers(&[&one, &two], |site| site);
    stage
        .homing
        .wait_said("that the 2 backends in service can use: XOAUTH2");
    let (_, greeting) = Client::connect(stage.imap);
    assert!(!greeting.contains("SCRAM"), "{greeting}");
}

#[test]
fn passwords_come_in_every_form() {
    let stage = Stage::start(|site| site);
    let (plain, user, password) = ("AGFubgBzZWNyZXQ=", "YW5u", "c2VjcmV0");
    let forms: [&[&str]; 5] = [
        &["a LOGIN ann secret"],
        &["a AUTHENTICATE PLAIN AGFubgBzZWNyZXQ="],
        &["a AUTHENTICATE PLAIN", plain],
        &["a AUTHENTICATE LOGIN", user, password],
        &["a AUTHENTICATE LOGIN YW5u", password],
    ];
    for lines in forms {
        let (mut reader, _) = Client::connect(stage.imap);
        let mut answer = reader.ask(lines[0]);
        for line in &lines[1..] {
            assert!(answer.starts_with('+'), "{lines:?}: {answer}");
            answer = reader.say(line);
        }
        assert!(answer.starts_with("a OK"), "{lines:?}: {answer}");
    }
}

#[test]
fn a_backend_that_is_being_emptied_still_decides_what_readers_are_offered() {
    let one = format!("{OFFER} AUTH=OAUTHBEARER AUTH=XOAUTH2");
    let two = format!("{OFFER} AUTH=XOAUTH2");
    let stage = Stage::with_offers(&[&one, &two, OFFER], lone);
    let mut names = (0..100).map(|number| format!("user{number}"));
    assert!(
        names.any(|name| stage.home(&name) == 1),
        "a user lives there"
    );
    let [emptied, gone] = [12, 13].map(|host| stage.network.address(host).to_string());
    let site = &stage.homing.site;
    assert_eq!(order(site, &["update", &emptied, "0"]).0, 0);
    assert_eq!(order(site, &["remove", &gone]).0, 0);
    stage
        .homing
        .wait_said("that the 2 backends in service can use: XOAUTH2");
}

#[test]
fn the_first_client_of_each_process_reads_what_all_backends_have() {
    let offers = ["SORT MOVE LITERAL+", "SORT ID LITERAL-"];
    let ground = Ground::new(2, |at, address| {
        let offer = format!("IMAP4rev1 {} AUTH=XOAUTH2", offers[at]);
        Backend::start(address, &offer, at)
    });
    let site = lone(ground.site).set("log_level", "\"info\"");
    open_to_all(&site);
    let mut line = Line::start(site);
    let list =
        "[CAPABILITY IMAP4rev1 SASL-IR LITERAL- SORT STARTTLS AUTH=PLAIN AUTH=LOGIN AUTH=XOAUTH2]";
    for _ in 0..2 {
        let (_, greeting) = Client::connect(ground.imap);
        assert!(greeting.contains(list), "{greeting}");
        line.upgrade();
    }
}

#[test]
fn a_token_is_tried_at_a_backend_that_has_come_up_late() {
    let ground = Ground::new(1, |at, address| {
        // Nobody listens at the port of backends yet.
        Backend::start((address.ip(), 0).into(), OFFER, at)
    });
    let trusted = ground.site.set("login_trusted_networks", "\"127.0.0.0/8\"");
    let _homing = trusted.start();
    let (mut early, _) = Client::connect(ground.imap);
    let address = (ground.network.address(11), 10143).into();
    let _backend = Backend::start(address, "IMAP4rev1 SASL-IR AUTH=XOAUTH2", 0);
    let answer = early.ask(&format!("a AUTHENTICATE XOAUTH2 {TOKEN}"));
    assert!(answer.starts_with("a OK"), "{answer}");
    // A proxy in front gets ID, which the backend lacks.
    let list = "[CAPABILITY IMAP4rev1 ID SASL-IR STARTTLS AUTH=PLAIN AUTH=LOGIN AUTH=XOAUTH2]";
    wait_until("the backend's list", || {
        Client::connect(ground.imap).1.contains(list)
    });
}
