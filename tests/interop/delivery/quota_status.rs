//! A real Postfix asks Homing's quota-status listener, before real backends of both versions.

use std::fs;
use std::net::SocketAddr;

use homing_kit::manual::block;

use crate::interop::rig::mixed_backends::{MixedBackends, OTHERS, RESIDENTS};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::PostfixInstance;

/// What docs/guides/quota.md shows, with this tier's listener.
fn published_restrictions(tier: &MixedBackends) -> String {
    let block = block(
        "docs/guides/quota.md",
        "postfix-quota",
        "check_policy_service",
    );
    block.replace("10.1.0.2:12340", &tier.quota_status().to_string())
}

#[test]
fn postfix_refuses_a_full_mailbox_at_rcpt() {
    let mut tier = MixedBackends::start(|it| it.set("recipient_delimiter", "\"+\""));
    let message = tier.site.path().join("message");
    fs::write(
        &message,
        format!("Subject: big\n\n{}", "a line\n".repeat(9000)),
    )
    .expect("a file");
    for (backend, user) in tier.backends.iter().zip(RESIDENTS) {
        let (said, status) = backend.doveadm(&["save", "-u", user, &message.display().to_string()]);
        assert_eq!(status, Some(0), "{said}");
    }
    let smtpd = SocketAddr::from((tier.site.address(41), 2525));
    let settings = format!(
        "relay_domains = example.org\n{}",
        published_restrictions(&tier)
    );
    let _postfix = PostfixInstance::start(&tier.site, "postfix", &settings, &[(smtpd, "")]);
    let mut client = PlainClient::connect(smtpd);
    client.ask("EHLO client.example.org\r\n", "250 ");
    let mut rcpt = |size: u32, to: &str| {
        client.ask("RSET\r\n", "250 ");
        client.ask(&format!("MAIL FROM:<> SIZE={size}\r\n"), "250 ");
        client.ask(&format!("RCPT TO:<{to}>\r\n"), "")
    };

    for user in RESIDENTS.into_iter().chain(["ann+lists@example.org"]) {
        let said = rcpt(60_000, user);
        assert!(
            said.starts_with("552 5.2.2") && said.contains("Mailbox is full"),
            "{user}: {said}"
        );
        assert!(rcpt(1000, user).starts_with("250 "), "{user}");
    }
    assert_eq!(RESIDENTS.map(|user| tier.holders(user)), [[0], [1]]);
    assert!(rcpt(500_000, RESIDENTS[1]).starts_with("552 5.2.2"));

    assert!(rcpt(60_000, OTHERS[0]).starts_with("250 "));
    // Dovecot does not know this name, which may be an alias.
    assert!(rcpt(1000, "zed@example.org").starts_with("250 "));
    assert_eq!(tier.users(), RESIDENTS.len());
    tier.wait_log(&["quota-status", RESIDENTS[1], "552 5.2.2"]);
    tier.wait_counted(&["quota-status", "result=\"refused\""]);

    tier.backends[0].kill();
    assert!(rcpt(60_000, RESIDENTS[0]).starts_with("250 "));
    tier.wait_log(&["quota-status", RESIDENTS[0], "DUNNO: "]);
    assert!(rcpt(60_000, RESIDENTS[1]).starts_with("552 "));
    // Nor does a proxy that is gone hold mail up.
    tier.homing.signal(nix::sys::signal::Signal::SIGKILL);
    homing_kit::e2e::wait_gone(tier.homing.main());
    assert!(rcpt(60_000, RESIDENTS[1]).starts_with("250 "));
}
