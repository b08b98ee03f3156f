//! `login_greeting` in each protocol.

use std::process::Command;

use crate::process::rig::stage::lone_site;
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};

#[test]
fn each_protocol_greets_with_the_text_of_the_setting() {
    let network = Network::claim();
    let address = network.address(1);
    let listeners = [
        ("imap", 2001, r#"] "Post" \ 100%"#),
        ("pop3", 2002, r#"+OK "Post" \ 100%"#),
        ("submission", 2003, r#"220 mail.example.org "Post" \ 100%"#),
        ("lmtp", 2004, r#"220 mail.example.org "Post" \ 100%"#),
        ("managesieve", 2005, r#"OK "\"Post\" \\ 100%""#),
    ];
    let mut site = lone_site(&network)
        .set("hostname", "'mail.example.org'")
        .set("login_greeting", r#"'"Post" \ 100%'"#);
    for (kind, port, _) in listeners {
        site = site.append(&format!(
            "[[listener]]\ntype = '{kind}'\naddress = '{address}:{port}'\n"
        ));
        if kind == "lmtp" {
            site = site.append("allow = '127.0.0.0/8'\n");
        }
    }
    let _homing = site.start();
    for (kind, port, expected) in listeners {
        let (mut client, mut line) = Client::connect((address, port).into());
        // ManageSieve lists its capabilities first.
        while line.starts_with('"') {
            line = client.line();
        }
        assert!(line.ends_with(expected), "{kind}: {line}");
    }
}

#[test]
fn a_greeting_that_is_no_plain_text_is_refused() {
    let network = Network::claim();
    let long = "x".repeat(201);
    for text in [
        r"a\r\n* BYE",
        "[XCLIENT] a",
        "<1@a>",
        "a {5}",
        "Grüße",
        " ",
        &long,
    ] {
        let site = lone_site(&network).set("login_greeting", &format!("\"{text}\""));
        site.write();
        let mut command = Command::new(PROGRAM);
        command.arg("check").arg(site.config());
        let (status, _, said) = run(command);
        assert!(
            status == 78 && said.contains("printable ASCII"),
            "{text}: {said}"
        );
    }
}
