//! What the reuse of LMTP connections relies on in Dovecot: a second XCLIENT counts, and no mailbox stays open.

use std::fs;
use std::path::Path;

use crate::interop::rig::cases::{ALL_23, ALL_24};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::config::Ports;
use homing_kit::e2e::{
    self, BACKENDS, Case, DirectorTierSpec, Dovecot, PATIENCE, backend_address, wait_until,
};
use homing_kit::tier::Tier;

const PORTS: Ports = Ports::at(10_000);

#[test]
fn each_mail_has_its_own_client_and_no_mailbox_stays_open_23() {
    reuses(ALL_23);
}

#[test]
fn each_mail_has_its_own_client_and_no_mailbox_stays_open_24() {
    reuses(ALL_24);
}

fn reuses(case: Case) {
    let mut tier = Tier::builder()
        .backends(1, |site, number| {
            let no_relay = (backend_address(site, number), 1).into();
            e2e::start_backend(
                site,
                &DirectorTierSpec::new(case, Vec::new()),
                number,
                PORTS,
                no_relay,
            )
        })
        .lmtp()
        .set("login_trusted_networks", "\"127.0.0.0/8\"")
        .start();
    let storage = tier.path(&format!("{}.mail", BACKENDS[0]));
    let mut mta = PlainClient::connect(tier.lmtp(0));
    let mut mails = 0;
    let mut deliver_until_reused = |backend: &Dovecot| {
        wait_until("a connection is reused", PATIENCE, || {
            mails += 1;
            let session = deliver_as_new_client(&mut mta, mails, &storage);
            wait_until("the log has the client's session", PATIENCE, || {
                backend.log_text().contains(&format!("<{session}>"))
            });
            session.contains(":P1:T")
        });
    };
    deliver_until_reused(&tier.backends[0]);
    tier.backends[0].restart();
    deliver_until_reused(&tier.backends[0]);

    // Dovecot 2.4.5 rejects the first three in XCLIENT.
    for name in [
        "mta.example.",
        "[2001:db8::1]",
        "mta.example:25",
        "[IPv6:2001:db8::1]",
        "_mta-",
    ] {
        mta.ask(&format!("LHLO {name}\r\n"), "250 ");
        mta.ask("MAIL FROM:<>\r\nRCPT TO:<cat>\r\nDATA\r\n", "354");
        mta.ask("\r\nhello\r\n.\r\n", "250 ");
    }

    // A connection of the test's own cannot expire. Homing sends no RSET, so NOOP must do as well.
    let mut direct = PlainClient::connect((tier.backend_ip(0), PORTS.lmtp));
    direct.ask("LHLO proxy.example\r\n", "250 ");
    for command in ["NOOP\r\n", "RSET\r\n"] {
        direct.ask(
            "MAIL FROM:<>\r\nRCPT TO:<ann>\r\nRCPT TO:<ben>\r\nDATA\r\n",
            "354",
        );
        direct.ask("\r\nhello\r\n.\r\n", "250 2.0.0 <ben>");
        direct.ask(command, "250 ");
        let files = open_files(&tier.backends[0]);
        assert!(files.contains("socket:"), "no process is visible");
        assert!(!files.contains(".mail/"), "{files}");
    }
}

/// Delivers a mail whose user, client address and session have this number. Returns its session at the backend.
fn deliver_as_new_client(mta: &mut PlainClient, number: u16, storage: &Path) -> String {
    let address = format!("192.0.2.{}", number % 256);
    mta.ask(
        &format!("XCLIENT ADDR={address} SESSION=client{number}\r\n"),
        "220 ",
    );
    mta.ask("LHLO mta.example\r\n", "250 ");
    mta.ask(
        &format!("MAIL FROM:<>\r\nRCPT TO:<user{number}>\r\nDATA\r\n"),
        "354",
    );
    mta.ask("\r\nhello\r\n.\r\n", "250 ");
    let list = |part| fs::read_dir(storage.join(format!("user{number}/{part}"))).unwrap();
    let copies = Vec::from_iter(list("new").chain(list("cur")).flatten());
    assert_eq!(copies.len(), 1);
    let text = fs::read_to_string(copies[0].path()).unwrap();
    assert_eq!(text.matches(&format!("([{address}])")).count(), 2, "{text}");
    // The backend names the proxy, as on a new connection.
    assert_eq!(text.matches("from mta.example ").count(), 1, "{text}");
    assert!(!text.contains("from unknown "), "{text}");
    let session = text
        .lines()
        .find_map(|line| line.strip_prefix("\tid "))
        .expect("a Received header");
    assert!(session.starts_with(&format!("client{number}:")), "{text}");
    session.to_owned()
}

/// The descriptors and mapped files of all lmtp processes.
fn open_files(backend: &Dovecot) -> String {
    let mut files = Vec::new();
    for pid in backend.service_pids("lmtp") {
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))
            .into_iter()
            .flatten()
            .flatten();
        let paths = descriptors.flat_map(|entry| fs::read_link(entry.path()));
        files.extend(paths.map(|path| path.display().to_string()));
        files.extend(fs::read_to_string(format!("/proc/{pid}/maps")));
    }
    files.join("\n")
}
