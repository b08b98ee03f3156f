//! The test of whether backends check passwords, before real Dovecots and judged in their logs.

use homing_kit::e2e::{self, LoginMode, PATIENCE, Version, wait_until};
use homing_kit::standalone::client::Client;
use homing_kit::tier::Tier;

#[test]
fn a_dovecot_with_nopassword_lets_no_stranger_in_and_its_twin_sees_one_harmless_failure() {
    let start = |site: &e2e::Site, number: usize| {
        let configure = |template: &str| match number {
            0 => template.replace("args = password=@PASSWORD@", "args = nopassword=y"),
            _ => template.to_owned(),
        };
        e2e::start_dovecot(
            site,
            number,
            Version::V23,
            LoginMode::ManyPerProcess,
            configure,
        )
    };
    let builder = Tier::builder().backends(2, start).imap();
    let tier = builder.set("imap_backend_port", "10143").start();
    let log_in = |backend: usize, user: &str, password: &str| {
        tier.answer(0, &["user", "move", user, &tier.backend(backend)]);
        let (mut client, _) = Client::connect(tier.imap(0));
        client.ask(&format!("a LOGIN {user} {password}"))
    };

    let response = log_in(1, "bob", &tier.site.password);
    assert!(response.contains("a OK"), "{response}");
    let response = log_in(0, "ann", "guess");
    assert!(response.starts_with("a NO [UNAVAILABLE]"), "{response}");
    tier.wait_status(&format!(
        "a wrong password is accepted at {},",
        tier.backend(0)
    ));

    tier.proxies[0].wait_said(&format!("backend {} checks passwords", tier.backend(1)));
    let failures = || {
        let log = tier.backends[1].log_text();
        let failures = log.lines().filter(|line| line.contains("auth failed"));
        Vec::from_iter(failures.map(str::to_owned))
    };
    wait_until("the failure in the log", PATIENCE, || {
        !failures().is_empty()
    });
    let failures = failures();
    assert!(
        matches!(&failures[..], [only] if only.contains("user=<bob>") && only.contains("rip=192.0.2.")),
        "{failures:?}"
    );
}
