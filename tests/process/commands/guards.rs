//! `backend add` tries a backend first, and `backend remove` moves its users first.

use std::net::TcpListener;

use homing_kit::http_client::{Answer, At, Request};
use homing_kit::tier::{IMAP_BACKEND_PORT, Tier};

/// One proxy that lists only backend 0. Backend 1 runs, and nothing at the address of backend 2.
fn start() -> Tier {
    Tier::builder()
        .imap_backends(2)
        .configure(|settings, proxy| {
            let first = format!("\"{}\"", proxy.backend_ip(0));
            settings.set("director_mail_servers", &first)
        })
        .start()
}

fn send(tier: &Tier, method: &str, backend: usize, body: &str) -> Answer {
    let path = format!("/api/v1/backends/{}", tier.backend(backend));
    let request = Request::new(method, &path).body(body);
    request.send(&At::Unix(tier.proxies[0].site.path("http")))
}

fn is_listed(tier: &Tier, backend: usize) -> bool {
    let backends = tier.json(0, &["dump"])["backends"].to_string();
    backends.contains(&tier.backend(backend))
}

#[test]
fn a_backend_that_does_not_respond_is_added_only_by_force_or_without_weight() {
    let tier = start();
    let mistyped = tier.backend(2);
    let refusal = format!("imap at port {IMAP_BACKEND_PORT}: cannot connect");
    tier.expect(&["backend", "add", &mistyped], 75, &refusal);
    let problem = send(&tier, "PUT", 2, "{}").expect(409).json();
    assert!(problem.to_string().contains(&refusal), "{problem}");
    assert!(!is_listed(&tier, 2));

    let exceptions: [&dyn Fn(); 4] = [
        &|| drop(tier.answer(0, &["backend", "add", &mistyped, "--force"])),
        &|| drop(tier.answer(0, &["backend", "add", &mistyped, "0"])),
        &|| drop(tier.answer(0, &["add", &mistyped])),
        &|| drop(send(&tier, "PUT", 2, r#"{"force": true}"#).expect(200)),
    ];
    for add in exceptions {
        add();
        assert!(is_listed(&tier, 2));
        // A listed backend is not tried.
        tier.answer(0, &["backend", "add", &mistyped, "50"]);
        tier.answer(0, &["backend", "remove", &mistyped]);
        assert!(!is_listed(&tier, 2));
    }
    tier.answer(0, &["backend", "add", &tier.backend(1)]);
    assert!(is_listed(&tier, 1));
}

#[test]
fn a_port_that_sends_no_greeting_is_not_added() {
    let tier = start();
    let _silent = TcpListener::bind((tier.backend_ip(2), IMAP_BACKEND_PORT)).unwrap();
    tier.expect(&["backend", "add", &tier.backend(2)], 75, "no greeting");
    assert!(!is_listed(&tier, 2));
}

#[test]
fn a_removal_moves_the_users_before_it_returns() {
    let tier = start();
    let mut session = tier.log_in(0, "ann");
    tier.answer(0, &["backend", "add", &tier.backend(1)]);
    tier.answer(0, &["backend", "remove", &tier.backend(0)]);
    // A removal alone would have forgotten her.
    assert_eq!(tier.backend_of(0, "ann"), Some(1));
    assert!(!session.is_answered());
    assert!(!is_listed(&tier, 0));
}
