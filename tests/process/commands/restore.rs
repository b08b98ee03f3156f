//! What `restore` and `backend add` make of the list of backends, on the command line and by HTTP.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};

use homing_kit::http_client::{Answer, At, Request};
use homing_kit::standalone::homing::serving_user;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_BACKEND_PORT, Tier};

const TOKEN: &str = "0123456789abcdef0123456789abcdef0123456789abcdef";

fn start() -> Tier {
    Tier::builder()
        .imap_backends(3)
        .set("mail_backend_wait", "0")
        .set("director_user_kick_delay", "\"0 s\"")
        .set_file("http_tokens", "tokens", &format!("ops admin {TOKEN}\n"))
        .configure(|settings, _| {
            let tokens = settings.path("tokens");
            fs::set_permissions(&tokens, Permissions::from_mode(0o600)).unwrap();
            chown(&tokens, Some(serving_user()), None).unwrap();
            settings
        })
        .tcp_check(IMAP_BACKEND_PORT, "fall = 2\nrise = 1")
        .start()
}

fn send(tier: &Tier, method: &str, path: &str, body: &str) -> Answer {
    let request = Request::new(method, path).token(TOKEN).body(body);
    request.send(&At::Unix(tier.proxies[0].site.path("http")))
}

/// A disabled backend is restored from an earlier dump. When it then fails, its user must be served by another one.
fn assert_fails_over_after(restore: impl FnOnce(&Tier, &str)) {
    let tier = start();
    let dump = tier.answer(0, &["dump", "--json"]);
    tier.answer(0, &["backend", "disable", &tier.backend(0)]);
    restore(&tier, &dump);
    let is_served_there = |user: &String| tier.try_login(0, user).1.ends_with(" at 0");
    let mut users = (0..100).map(|number| format!("user{number}"));
    let user = users.find(is_served_there).expect("the backend is up");
    tier.backends[0].close_port();
    wait_until("the failover", || {
        tier.try_login(0, &user).1.starts_with("a OK")
    });
}

#[test]
fn a_backend_that_restore_brings_up_fails_over() {
    assert_fails_over_after(|tier, dump| {
        let file = tier.path("dump.json");
        fs::write(&file, dump).unwrap();
        tier.answer(0, &["restore", file.to_str().unwrap()]);
    });
}

#[test]
fn a_backend_that_a_restore_by_http_brings_up_fails_over() {
    assert_fails_over_after(|tier, dump| {
        send(tier, "POST", "/api/v1/restore", dump).expect(200);
    });
}

#[test]
fn a_server_is_not_added_under_a_second_spelling_of_its_address() {
    let tier = start();
    let before = tier.answer(0, &["dump"]);
    let mapped = format!("::ffff:{}", tier.backend(0));
    let refusal = format!("already listed as backend {}", tier.backend(0));
    tier.expect(&["backend", "add", &mapped], 75, &refusal);
    tier.expect(&["backend", "add", &mapped, "--dry-run"], 75, &refusal);
    let answer = send(&tier, "PUT", &format!("/api/v1/backends/{mapped}"), "{}");
    assert!(answer.expect(409).json().to_string().contains(&refusal));
    assert_eq!(tier.answer(0, &["dump"]), before);

    // Either spelling alone is accepted.
    tier.answer(0, &["backend", "remove", &tier.backend(0)]);
    tier.answer(0, &["backend", "add", &mapped]);
    tier.answer(0, &["backend", "add", &mapped, "50"]);
    let refusal = format!("already listed as backend {mapped}");
    tier.expect(&["backend", "add", &tier.backend(0)], 75, &refusal);
}
