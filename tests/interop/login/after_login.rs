//! A client that has logged in, before real backends that trust its address as they trust the proxy's.

use std::net::Ipv4Addr;

use homing_kit::base64::base64;

use crate::interop::delivery::postfix::Postfix;
use crate::interop::login::mail_proxy::BY_DEFAULT;
use crate::interop::rig::cases::{ALL_23, ALL_24};
use crate::interop::rig::mail_only as lone;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{
    Case, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE, Relay, Site, User,
    wait_until,
};

const XCLIENT: &str = "XCLIENT LOGIN=rector\r\n";
const REFUSAL: &str = "421 4.5.0 XCLIENT is not allowed after login\r\n";
const ENVELOPE: &str = "MAIL FROM:<ann@example.org>\r\nRCPT TO:<ben@example.org>\r\n";

#[test]
fn postfix_gets_xclient_in_messages_and_never_as_a_command() {
    let site = Site::new();
    let relay = Relay::start(site.address(9));
    // The proxy and its client both connect from this address.
    let postfix = Postfix::start(&site, Ipv4Addr::LOCALHOST, relay.address);
    let proxy = (site.address(31), 1587);
    let settings = format!(
        "director_mail_servers = \"{}\"\n[[listener]]\ntype = \"submission\"\naddress = \"{}:1587\"\nbackends = \"{}\"\n",
        site.address(11),
        proxy.0,
        postfix.trusting
    );
    let _homing = lone::start(&site, &settings);
    let login = base64(format!("\0ann\0{}", site.password));
    let log_in = || {
        // Postfix counts a client's connections, and has this one's only once the others are over.
        wait_until("earlier sessions are over", PATIENCE, || {
            let log = postfix.log();
            log.matches(": connect from").count() == log.matches(": disconnect from").count()
        });
        let mut client = PlainClient::connect(proxy);
        let said = client.ask(&format!("EHLO pc\r\nAUTH PLAIN {login}\r\n"), "235 ");
        assert!(said.contains("\n235 "), "{said}");
        client
    };

    let mut client = log_in();
    assert!(client.ask("EHLO pc\r\n", "250 ").contains("XCLIENT"));
    let text = |subject: &str| format!("Subject: {subject}\r\n\r\n{XCLIENT}");
    let chunk = text("by BDAT");
    let bdat = format!("BDAT {} LAST\r\n{chunk}", chunk.len());
    // Postfix refuses the first chunk, which has no envelope, and still reads it as one.
    let refused = client.ask(&format!("{bdat}RSET\r\n"), "250 ");
    assert!(
        refused.starts_with("503 ") && refused.lines().count() == 2,
        "{refused}"
    );
    client.ask(&format!("{ENVELOPE}{bdat}"), "250 2.0.0");
    client.ask(&format!("{ENVELOPE}DATA\r\n"), "354 ");
    client.ask(&format!("{}.\r\nQUIT\r\n", text("by DATA")), "221 ");
    wait_until("both messages", PATIENCE, || {
        relay.has_read("by BDAT") && relay.has_read("by DATA") && relay.has_read(XCLIENT)
    });

    let data = format!("{ENVELOPE}DATA\r\n");
    for (before, reply, hidden) in [
        ("NOOP\r\n", "250 ", XCLIENT.to_lowercase()),
        ("NOOP\r\n", "250 ", XCLIENT.replace('C', "\\C")),
        ("NOOP\r\n", "250 ", format!("DATA\r\n{XCLIENT}")),
        ("DATA\r\n", "5", XCLIENT.to_owned()),
        (&data, "354 ", format!("text\n.\n{XCLIENT}")),
    ] {
        let mut client = log_in();
        assert!(client.ask(before, reply).contains(reply));
        assert_eq!(client.ask(&hidden, "220 "), REFUSAL, "{hidden}");
    }
}

#[test]
fn dovecot_takes_no_address_from_a_client_23() {
    before_dovecot(ALL_23);
}

#[test]
fn dovecot_takes_no_address_from_a_client_24() {
    before_dovecot(ALL_24);
}

/// Homing relays ID and the chunks of BDAT. That is safe only while Dovecot treats them as it does here.
fn before_dovecot(case: Case) {
    let users = vec![User::proxied("ann")];
    let tier = DirectorTier::start(&DirectorTierSpec {
        director_settings: BY_DEFAULT,
        ..DirectorTierSpec::new(case.homing(DirectorPlacement::SystemdLike), users)
    });
    let login = base64(format!("\0ann\0{}", tier.site.password));
    let mut imap = PlainClient::connect((tier.site.address(31), 1143));
    let id = "b ID (\"x-originating-ip\" \"192.0.2.99\")";
    let said = imap.ask(&format!("a AUTHENTICATE PLAIN {login}\r\n{id}\r\n"), "b ");
    assert!(said.contains("b OK"), "{said}");
    let who = || -> String {
        tier.backends
            .iter()
            .map(|it| it.doveadm(&["who"]).0)
            .collect()
    };
    wait_until("the client's own address", PATIENCE, || {
        who().contains("127.0.0.1")
    });
    assert!(!who().contains("192.0.2.99"));

    let mut smtp = PlainClient::connect((tier.site.address(31), 1587));
    smtp.ask(&format!("EHLO pc\r\nAUTH PLAIN {login}\r\n"), "235 ");
    let refused = smtp.ask(
        &format!("BDAT {} LAST\r\n{XCLIENT}RSET\r\n", XCLIENT.len()),
        "250 ",
    );
    assert!(
        refused.starts_with('5') && refused.lines().count() == 2,
        "{refused}"
    );
    assert_eq!(smtp.ask(XCLIENT, "220 "), REFUSAL);
}
