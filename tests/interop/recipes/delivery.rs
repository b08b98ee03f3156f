//! docs/guides/delivery.md with Postfix, and the user map that sends recipients to their backends.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use homing_kit::manual::block;

use super::backends::{NEW, OLD, doveadm, site_with};
use super::machine::{self, at_first_proxy};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{PATIENCE, PostfixInstance, wait_until};

const MTA: Ipv4Addr = Ipv4Addr::new(10, 3, 0, 5);
const SMTPD: SocketAddr = SocketAddr::V4(SocketAddrV4::new(MTA, 25));
const LMTP_SERVICE: &str =
    "protocols = lmtp\nservice lmtp {\n inet_listener lmtp {\n port = 24\n }\n}\n";
/// The manual's maps have her at the tag `new`.
const ANN: &str = "ann@example.org";
/// The manual's maps have his domain at the tag `old`.
const BOB: &str = "bob@example.org";
/// The site's own tables. `sales` gets the tag `new`, so that each version of Dovecot is asked about an alias.
const RECIPIENTS: &str = "
virtual_mailbox_maps = inline:{ann@example.org=ok, bob@example.org=ok}
virtual_alias_maps = inline:{sales@example.org=ann@example.org, info@example.org=bob@example.org}
smtpd_peername_lookup = no
";

/// Begins a transaction for a message of `size` bytes, and returns the answer to RCPT.
fn offer(client: &mut PlainClient, recipient: &str, size: usize) -> String {
    client.ask("RSET\r\n", "250 ");
    client.ask(&format!("MAIL FROM:<> SIZE={size}\r\n"), "250 ");
    client.ask(&format!("RCPT TO:<{recipient}>\r\n"), "")
}

#[track_caller]
fn send(client: &mut PlainClient, recipient: &str, line: &str) {
    let answer = offer(client, recipient, line.len());
    assert!(answer.starts_with("250 "), "{recipient}: {answer}");
    client.ask("DATA\r\n", "354 ");
    let answer = client.ask(&format!("Subject: test\r\n\r\n{line}\r\n.\r\n"), "");
    assert!(answer.starts_with("250 "), "{recipient}: {answer}");
}

#[test]
fn postfix_delivers_to_aliases_keeps_long_lines_and_refuses_mail_over_quota() {
    if !machine::enter() {
        return;
    }
    machine::add_all_addresses(&MTA.to_string());
    let site = site_with(&[ANN, BOB]);
    let old = OLD.start(&site, LMTP_SERVICE);
    let new = NEW.start(&site, LMTP_SERVICE);
    let map = format!("{ANN} new\nsales@example.org new\n* old\n");
    machine::install("/etc/homing/users", &map);
    let _homing = machine::start_homing(&[
        &block("docs/guides/local-disks.md", "toml", "/etc/homing/users"),
        &at_first_proxy(&block("docs/guides/delivery.md", "toml", ":24")),
        &at_first_proxy(&block("docs/guides/quota.md", "toml", "quota-status")),
    ]);
    let main_cf = block("docs/guides/delivery.md", "postfix", "virtual_transport")
        + &block(
            "docs/guides/quota.md",
            "postfix-quota",
            "check_policy_service",
        )
        + RECIPIENTS;
    let postfix = PostfixInstance::start(&site, "postfix", &main_cf, &[(SMTPD, "")]);
    let mut client = PlainClient::connect(SMTPD);
    client.ask("EHLO client.example.com\r\n", "250 ");

    let long_line = "x".repeat(60_000);
    send(&mut client, "sales@example.org", &long_line);
    send(&mut client, "info@example.org", &long_line);
    wait_until("Postfix has delivered both", PATIENCE, || {
        postfix.log().matches("status=sent").count() == 2
    });
    for (backend, user) in [(&new, ANN), (&old, BOB)] {
        let stored = doveadm(backend, &format!("fetch -u {user} body all"));
        let copies = stored.lines().filter(|line| *line == long_line).count();
        assert_eq!(copies, 1, "{user}: {stored:.1200}");

        let answer = offer(&mut client, user, long_line.len());
        assert!(answer.starts_with("552 5.2.2 "), "{user}: {answer}");
        let answer = offer(&mut client, user, 500_000);
        assert!(answer.starts_with("552 5.2.2 "), "{user}: {answer}");
    }
    let answer = offer(&mut client, "zed@example.org", 1000);
    assert!(answer.starts_with("550 5.1.1 "), "{answer}");
}

#[test]
fn the_user_map_sends_mail_to_each_users_tag() {
    if !machine::enter() {
        return;
    }
    machine::add_all_addresses(&MTA.to_string());
    let site = site_with(&[ANN, BOB]);
    let old = OLD.start(&site, LMTP_SERVICE);
    let new = NEW.start(&site, LMTP_SERVICE);
    let map = block("docs/guides/local-disks.md", "user-map", "ann@");
    machine::install("/etc/homing/users", &map);
    let _homing = machine::start_homing(&[
        &block("docs/guides/local-disks.md", "toml", "/etc/homing/users"),
        &at_first_proxy(&block("docs/guides/delivery.md", "toml", ":24")),
    ]);
    let mut client = PlainClient::connect((Ipv4Addr::new(10, 1, 0, 2), 24));
    client.ask("LHLO mx.example.org\r\n", "250 ");
    for (backend, user) in [(&new, ANN), (&old, BOB)] {
        send(&mut client, user, "by the map");
        let stored = doveadm(backend, &format!("fetch -u {user} body all"));
        assert!(stored.contains("by the map"), "{user}: {stored}");
    }
}
