//! Two tags that have nothing in common. Dovecot 2.3 has STARTTLS. Dovecot 2.4 has other ports, TLS from the first byte,
//! PROXY headers, another CA and another password for doveadm.

use std::fs;

use homing_kit::authority::Authority;
use homing_kit::base64::base64;

use crate::interop::rig::mail_only as lone;
use crate::interop::rig::mixed_backends::template;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::config::render;
use homing_kit::e2e::{Dovecot, PATIENCE, Site, Version, make_mail_dir, wait_until};

/// Each backend knows only its own user, who has the name of its tag. Its ports are `first` and the next three.
fn dovecot(site: &Site, tag: &str, version: Version, host: u8, first: u16) -> Dovecot {
    let (dir, address) = (site.path().join(tag), site.address(host));
    make_mail_dir(&dir.join("mail"));
    let authority = Authority::new();
    let (cert, key) = authority.give(address.into());
    for (name, text) in [
        ("backend.pem", key + &cert),
        ("ca.pem", authority.pem()),
        ("password", format!("{tag}-sesame")),
        (
            "users",
            format!("{tag}:{{PLAIN}}secret:65534:65534::/nonexistent::\n"),
        ),
    ] {
        fs::write(dir.join(name), text).expect("a file");
    }
    let is_new = match version {
        Version::V23 => "no",
        Version::V24 => "yes",
    };
    let mut more = "protocols = imap lmtp\nhaproxy_trusted_networks = 127.0.0.0/8\n\
                    service imap-login {\n inet_listener imaps {\n port = 0\n }\n}\n"
        .to_owned();
    for (port, (service, name, ssl)) in (first..).zip([
        ("imap-login", "imap", is_new),
        ("lmtp", "lmtp", is_new),
        ("doveadm", "doveadm", is_new),
        ("quota-status", "quota", "no"),
    ]) {
        let keys = format!("port = {port}\n ssl = {ssl}\n haproxy = {is_new}");
        more += &format!("service {service} {{\n inet_listener {name} {{\n {keys}\n }}\n}}\n");
    }
    Dovecot::start(site, &format!("dovecot-{tag}"), version, |dovecot| {
        let mut values = dovecot.values();
        values.extend([
            ("ADDRESS", address.to_string()),
            ("SITE", dir.display().to_string()),
            ("MAIL", dir.join("mail").display().to_string()),
            ("PASSWORD", format!("{tag}-sesame")),
            ("PORT_DOVEADM", "0".to_owned()),
        ]);
        render(&template(version), &values) + &more
    })
}

fn settings(site: &Site) -> String {
    let (dir, [own, old, new]) = (
        site.path().display(),
        [1, 11, 12].map(|it| site.address(it)),
    );
    fs::write(site.path().join("map"), "old old\nnew new\n").expect("a file");
    let reach = |tag: &str, first: u16| {
        let names = (first..).zip(["imap", "lmtp", "doveadm", "quota_status"]);
        let ports =
            String::from_iter(names.map(|(port, it)| format!("{it}_backend_port = {port}\n")));
        format!("{ports}ssl_client_ca_file = '{dir}/{tag}/ca.pem'\n")
    };
    let mut text = format!(
        "director_mail_servers = '{old}@old {new}@new'\nuser = 'nobody'\ncores = 2\nuser_map = '{dir}/map'\n\
         state_path = '{dir}/state/state'\ndoveadm_password_file = '{dir}/old/password'\n{}\
         [[tag]]\nname = 'new'\n{}mail_backend_tls = 'implicit'\nmail_backend_haproxy = true\n\
         doveadm_backend_password_file = '{dir}/new/password'\n\
         [[listener]]\ntype = 'imap'\naddress = '{own}:1143'\n",
        reach("old", 10_000),
        reach("new", 11_000),
    );
    for (port, kind) in (1144..).zip(["lmtp", "doveadm", "quota-status"]) {
        text += &format!(
            "[[listener]]\ntype = '{kind}'\naddress = '{own}:{port}'\nallow = '127.0.0.0/8'\n"
        );
    }
    text
}

#[test]
fn dovecot_23_and_24_stand_side_by_side_each_with_its_ports_tls_and_header() {
    let site = Site::new();
    let old = dovecot(&site, "old", Version::V23, 11, 10_000);
    let new = dovecot(&site, "new", Version::V24, 12, 11_000);
    let _homing = lone::start(&site, &settings(&site));
    let own = site.address(1);
    for (user, backend) in [("old", &old), ("new", &new)] {
        let mut mta = PlainClient::connect((own, 1144));
        mta.ask("LHLO mta.example\r\n", "250 ");
        mta.ask(&format!("MAIL FROM:<>\r\nRCPT TO:<{user}>\r\n"), "250 ");
        assert!(mta.ask("", "").starts_with("250 "), "{user}");
        mta.ask("DATA\r\n", "354");
        let text = format!("Subject: t\r\n\r\n{}.\r\n", "a line\r\n".repeat(7000));
        assert!(mta.ask(&text, "").starts_with("250 "), "{user}");

        let mut client = PlainClient::connect((own, 1143));
        let said = client.ask(&format!("a LOGIN {user} secret\r\n"), "a ");
        assert!(said.contains("a OK"), "{user}: {said}");
        let said = client.ask("b SELECT INBOX\r\n", "b ");
        assert!(said.contains("* 1 EXISTS"), "{user}: {said}");
        // Each list after the login is the backend's own.
        let said = client.ask("c CAPABILITY\r\n", "c ");
        assert_eq!(said.contains(" REPLACE"), user == "new", "{said}");
        assert!(!client.greeting.contains(" REPLACE"), "{}", client.greeting);
        wait_until("a login with TLS", PATIENCE, || {
            let is_it = |it: &str| it.contains(&format!("user=<{user}>")) && it.contains(", TLS");
            backend.log_text().lines().any(is_it)
        });

        let mut script = PlainClient::connect_with((own, 1145), "VERSION\tdoveadm-server\t1\t0\n");
        let plain = base64(b"\0doveadm\0old-sesame");
        assert_eq!(script.ask(&format!("PLAIN\t{plain}\n"), ""), "+\n");
        let said = script.ask(&format!("\t{user}\tmailbox status\tmessages\tINBOX\n"), "");
        assert_eq!(said, "INBOX\t1\t\n", "{user}");

        // Only a backend that has the mail knows that the mailbox is full.
        let request = format!(
            "request=smtpd_access_policy\nprotocol_state=RCPT\nrecipient={user}\nsize=60000\n\n"
        );
        let said = PlainClient::connect_with((own, 1146), &request).greeting;
        assert!(said.contains("Mailbox is full"), "{user}: {said}");
    }
    let log = || fs::read_to_string(site.path().join("homing.log")).expect("its log");
    for check in [
        "imap-10000",
        "lmtp-10001",
        "imap-11000@new",
        "lmtp-11001@new",
    ] {
        wait_until(check, PATIENCE, || {
            log().contains(&format!("passes check {check}"))
        });
    }
    assert!(
        !log().contains("fails check") && !log().contains("ERROR"),
        "{}",
        log()
    );
}
