//! Connections to backends that serve several deliveries. One may expire on a busy machine, so tests deliver until one
//! is reused.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use nix::sys::signal::Signal;

use crate::process::rig::lmtp_backend::{
    Fault, LmtpBackend, codes, connect, deliver, envelope, hang, hello, lmtp_tier, send,
    wait_metric,
};
use crate::process::rig::stage::{give, list, metric};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{SOON, wait_until};
use homing_kit::tier::Tier;

const REUSES: &str = "homing_lmtp_backend_reuses_total";
const REPLACEMENTS: &str = "homing_lmtp_backend_replacements_total";
const IDLE: &str = "homing_lmtp_backend_idle_connections";

fn count(tier: &Tier<LmtpBackend>, name: &str) -> u64 {
    metric(&tier.proxies[0].site, name) as u64
}

/// Delivers a mail, which must be saved once.
#[track_caller]
fn deliver_once(tier: &Tier<LmtpBackend>, client: &mut Client) {
    let copies = || {
        tier.backends
            .iter()
            .flat_map(|backend| backend.saved("ann"))
            .count()
    };
    let before = copies();
    let answer = deliver(client, "ann", b"hello\r\n");
    assert!(answer.starts_with("250 "), "{answer}");
    assert_eq!(copies(), before + 1);
}

/// Delivers mails until a counter rises. Returns its new value.
fn deliver_until(tier: &Tier<LmtpBackend>, client: &mut Client, counter: &str) -> u64 {
    let before = count(tier, counter);
    wait_until(counter, || {
        deliver_once(tier, client);
        count(tier, counter) > before
    });
    count(tier, counter)
}

#[test]
fn the_histogram_has_each_acknowledged_delivery() {
    let tier = lmtp_tier(1).start();
    let mut client = connect(&tier);
    (0..3).for_each(|_| deliver_once(&tier, &mut client));
    wait_until("the histogram has all", || {
        let rows = list(&tier.proxies[0], &["histogram", "lmtp"]);
        rows[0]["count"] == 3 && rows[0]["p50"].as_u64() > Some(1000)
    });
    assert_eq!(
        count(&tier, "homing_lmtp_delivery_duration_seconds_count"),
        3
    );
}

#[test]
fn a_reused_connection_that_fails_is_replaced_only_before_the_message() {
    let tier = lmtp_tier(1)
        .set("lmtp_backend_max_connections", "1")
        .start();
    let backend = &tier.backends[0];
    let mut client = connect(&tier);
    for (command, response) in [
        ("XCLIENT", None),
        ("XCLIENT", Some("421 4.3.2 Shutting down\r\n")),
        ("XCLIENT", Some("550 5.7.14 Not trusted\r\n")),
        ("MAIL", Some("554 5.7.0 Too many messages\r\n")),
        ("RCPT", None),
        ("RCPT", Some("451 4.3.0 Internal error\r\n")),
        ("", Some("")),
    ] {
        backend.set(Fault::WhenReused { command, response });
        deliver_until(&tier, &mut client, REPLACEMENTS);
    }
    backend.set(Fault::WhenReused {
        command: "RCPT",
        response: None,
    });
    let replacements = count(&tier, REPLACEMENTS);
    wait_until("a replacement gets several recipients", || {
        assert_eq!(
            envelope(&mut client, &["unknown", "ben", "cem"]),
            ["550", "250", "250"]
        );
        send(&mut client, b"hello\r\n");
        assert_eq!(codes(&mut client, 2), ["250", "250"]);
        count(&tier, REPLACEMENTS) > replacements
    });
    wait_until("a reused connection is lost behind the message", || {
        backend.set(Fault::None);
        let reuses = deliver_until(&tier, &mut client, REUSES);
        let copies = backend.saved("ann").len();
        backend.set(Fault::ClosesAfterData);
        assert!(deliver(&mut client, "ann", b"hello\r\n").starts_with("451 "));
        assert_eq!(backend.saved("ann").len(), copies + 1);
        count(&tier, REUSES) > reuses
    });
}

#[test]
fn a_backend_without_xclient_and_chunking_has_its_connection_reused_until_it_expires() {
    let tier = lmtp_tier(2).start();
    give(&tier.proxies[0], &["down", &tier.backend(0)]);
    wait_until("a reused connection carries a message", || {
        deliver_until(&tier, &mut connect(&tier), REUSES) > count(&tier, REPLACEMENTS)
    });
    wait_metric(&tier.proxies[0].site, IDLE, 0);
    wait_until("the backend gets QUIT", || {
        tier.backends[1].has_quit_after_mail()
    });
    // As a surplus answer to the last message would look.
    tier.backends[1].set(Fault::WhenReused {
        command: "LHLO",
        response: Some("250 2.0.0 Saved\r\n"),
    });
    deliver_until(&tier, &mut connect(&tier), REPLACEMENTS);
}

#[test]
fn a_client_without_a_port_gets_its_own_connection_and_the_idle_one_yields() {
    let tier = lmtp_tier(1)
        .set("lmtp_backend_max_connections", "1")
        .configure(|site, _| site.listen_unix("lmtp", "lmtp"))
        .start();
    let reuses = deliver_until(&tier, &mut connect(&tier), REUSES);
    let mut socket = UnixStream::connect(tier.proxies[0].site.path("lmtp")).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    socket
        .write_all(b"LHLO mta\r\nMAIL FROM:<>\r\nRCPT TO:<eve>\r\nBDAT 1 LAST\r\nxQUIT\r\n")
        .unwrap();
    let mut answers = String::new();
    socket.read_to_string(&mut answers).unwrap();
    assert!(answers.contains("\r\n250 2.0.0 <eve> "), "{answers}");
    let _hanging = hang(&tier, "ann");
    assert_eq!(count(&tier, REUSES), reuses);
    assert_eq!(count(&tier, IDLE), 0);
}

#[test]
fn a_backend_that_gets_no_new_users_keeps_no_connection() {
    let tier = lmtp_tier(1).start();
    let mut client = connect(&tier);
    deliver_until(&tier, &mut client, REUSES);
    give(&tier.proxies[0], &["update", &tier.backend(0), "0"]);
    wait_until("no connection is kept", || {
        deliver_once(&tier, &mut client);
        count(&tier, IDLE) == 0
    });
    assert_no_reuse(&tier, &mut client);
}

#[test]
fn the_setting_turns_reuse_off_and_on() {
    let mut tier = lmtp_tier(1)
        .set("lmtp_backend_idle_connections", "1")
        .start();
    let mut client = connect(&tier);
    deliver_until(&tier, &mut client, REUSES);
    reload(&mut tier, "lmtp_backend_idle_connections", "0");
    wait_until("the client's thread has the new setting", || {
        deliver_once(&tier, &mut client);
        count(&tier, IDLE) == 0
    });
    assert_no_reuse(&tier, &mut client);
    reload(&mut tier, "lmtp_backend_idle_connections", "2");
    let reuses = count(&tier, REUSES);
    wait_until("new clients reuse connections", || {
        deliver_once(&tier, &mut connect(&tier));
        count(&tier, REUSES) > reuses
    });
}

#[test]
fn clients_of_all_threads_share_the_only_connection_that_a_backend_may_have() {
    let tier = lmtp_tier(1)
        .set("lmtp_backend_max_connections", "1")
        .start();
    let mut clients = Vec::from_iter((0..8).map(|_| connect(&tier)));
    for client in &mut clients {
        assert_eq!(envelope(client, &["ann"]), ["250"]);
        assert_eq!(count(&tier, IDLE), 0);
        send(client, b"hello\r\n");
        assert_eq!(codes(client, 1), ["250"]);
    }
}

#[test]
fn a_connection_with_a_proxy_header_serves_one_client_and_ends_with_it() {
    let tier = lmtp_tier(1)
        .set("cores", "1")
        .set("mail_backend_haproxy", "true")
        .start();
    let mut first = connect(&tier);
    let reuses = deliver_until(&tier, &mut first, REUSES);
    let mut second = connect(&tier);
    deliver_once(&tier, &mut second);
    assert_eq!(count(&tier, REUSES), reuses);
    drop(first);
    wait_until("no connection outlasts its client", || {
        deliver_once(&tier, &mut connect(&tier));
        deliver_once(&tier, &mut second);
        count(&tier, IDLE) <= 1
    });
}

#[test]
fn no_connection_without_tls_is_reused_once_tls_is_required() {
    let mut tier = lmtp_tier(1)
        .set("cores", "1")
        .set("mail_backend_tls", "\"auto\"")
        .set("lmtp_max_message_size", "2000000")
        .start();
    let mut older = connect(&tier);
    deliver_until(&tier, &mut older, REUSES);
    tier.proxies[0]
        .site
        .change("lmtp_max_message_size", "3000000");
    reload(&mut tier, "mail_backend_tls", "\"starttls\"");
    wait_until("the thread has the new settings", || {
        hello(&mut connect(&tier)).contains(&"SIZE 3000000".to_owned())
    });
    deliver_once(&tier, &mut older);
    assert_eq!(count(&tier, IDLE), 0);
    assert_eq!(envelope(&mut connect(&tier), &["ann"]), ["451"]);
}

fn reload(tier: &mut Tier<LmtpBackend>, setting: &str, value: &str) {
    let proxy = &mut tier.proxies[0];
    proxy.site.change(setting, value);
    proxy.site.write();
    proxy.signal(Signal::SIGHUP);
    proxy.wait_said("reload: done");
}

fn assert_no_reuse(tier: &Tier<LmtpBackend>, client: &mut Client) {
    let reuses = count(tier, REUSES);
    deliver_once(tier, client);
    deliver_once(tier, client);
    assert_eq!(count(tier, REUSES), reuses);
}

#[test]
fn clients_on_a_host_with_many_cores_share_the_idle_connections() {
    const CLIENTS: usize = 16;
    let tier = lmtp_tier(1).set("cores", "16").start();
    let mut clients = Vec::from_iter((0..CLIENTS).map(|_| connect(&tier)));
    // Of clients that are spread over all threads, only half find one.
    wait_until("each client finds an idle connection", || {
        let before = count(&tier, REUSES);
        for client in &mut clients {
            deliver_once(&tier, client);
        }
        count(&tier, REUSES) - before == CLIENTS as u64
    });
}
