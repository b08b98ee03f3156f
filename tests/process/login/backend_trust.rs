//! Backends that take a client's address from the proxy, and others.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;
use std::thread;

use crate::process::rig::stage::{Stage, lone, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::wait_until;

const POP3: u16 = 10110;

/// A POP3 service that nobody logs in to.
fn pop3(address: SocketAddr, greeting: &'static str) {
    let listener = TcpListener::bind(address).expect("an address of the test's own network");
    thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            // An error means that the other side has gone.
            let _ = write!(socket, "{greeting}\r\n");
            let lines = BufReader::new(socket.try_clone().expect("a descriptor")).lines();
            for line in lines.map_while(Result::ok) {
                let answer = if line == "CAPA" {
                    "+OK\r\n.\r\n"
                } else {
                    "+OK\r\n"
                };
                let _ = socket.write_all(answer.as_bytes());
            }
        }
    });
}

#[test]
fn a_backend_that_does_not_trust_the_proxy_is_named_with_the_line_to_add() {
    let greetings = ["+OK [XCLIENT] Dovecot ready.", "+OK Dovecot ready."];
    let backend = |at: usize, address: SocketAddr| {
        if let Some(greeting) = greetings.get(at) {
            pop3((address.ip(), POP3).into(), greeting);
        }
        Backend::start(address, OFFER, at)
    };
    let stage = Stage::with_backends(3, backend, |site| {
        lone(site)
            .set("pop3_backend_port", &POP3.to_string())
            .set("login_source_ips", "\"?127.0.0.9 192.0.2.9\"")
    });
    let trust = || stage.metrics("homing_mail_backend_trust");
    wait_until("all answers", || trust().len() == 3);
    let sample = |host: u8, trust: &str| {
        let backend = stage.network.address(host);
        format!("homing_mail_backend_trust{{backend=\"{backend}\",trust=\"{trust}\"}} 1.0")
    };
    let expected = [sample(11, "yes"), sample(12, "no"), sample(13, "unknown")];
    assert_eq!(trust(), expected);
    let line = format!(
        "backend {} does not trust this proxy: ",
        stage.network.address(12)
    );
    stage.homing.wait_said(&line);
    let log = stage.homing.log();
    let lines: Vec<&str> = log
        .lines()
        .filter(|it| it.contains("does not trust"))
        .collect();
    assert_eq!(lines.len(), 1, "{lines:#?}");
    assert!(
        lines[0].contains("login_trusted_networks = 127.0.0.9"),
        "{lines:?}"
    );
    let site = &stage.homing.site;
    let mut check = Command::new(PROGRAM);
    check.arg("check").arg("--config").arg(site.config());
    let (status, said, error) = run(check);
    assert_eq!(status, 0, "{error}");
    let remarks: Vec<&str> = said.lines().filter(|it| it.contains(" trust ")).collect();
    let [distrust, unknown] = remarks[..] else {
        panic!("{said}");
    };
    assert!(distrust.starts_with(&format!("warning: {line}")), "{said}");
    assert!(
        distrust.contains(": login_trusted_networks = 127.0.0.9. "),
        "{said}"
    );
    assert!(
        unknown.ends_with(&format!(" is unknown: {}", stage.network.address(13))),
        "{said}"
    );
    // Nothing is asked again for minutes.
    let gone = stage.network.address(12).to_string();
    assert_eq!(order(&stage.homing.site, &["remove", &gone]).0, 0);
    wait_until("what has gone is not told any more", || {
        trust() == [sample(11, "yes"), sample(13, "unknown")]
    });
}
