//! Mailu: a stand-in for its auth handler, before a Dovecot and a Postfix that check no password.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;

use homing_kit::e2e::{PostfixInstance, Site};
use homing_kit::manual::block;

use super::rig::{add_addresses, check_logins, start_dovecot, start_homing, wait_for_logins};
use crate::interop::recipes::machine;

const DOVECOT: &str = "protocols = imap pop3 sieve
ssl = no
disable_plaintext_auth = no
auth_username_chars =
login_trusted_networks = 10.2.0.0/24
passdb {
  driver = static
  args = nopassword=y allow_real_nets=10.2.0.0/24
}
";
const POSTFIX: &str = "smtpd_authorized_xclient_hosts = 10.2.0.0/24
smtpd_discard_ehlo_keywords = pipelining, silent-discard
smtpd_peername_lookup = no
relay_domains = example.org
";

/// The handler's headers for a request. `None`: it lacks one that the handler reads.
fn decide(request: &[String]) -> Option<Vec<u8>> {
    let header = |name: &str| {
        let mut lines = request.iter();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    };
    header("Client-IP")?;
    header("Client-Port")?;
    header("Auth-Port")?;
    let code = match header("Auth-Protocol")? {
        "imap" => "AUTHENTICATIONFAILED",
        "pop3" => "-ERR Authentication failed",
        "smtp" => "535 5.7.8",
        "sieve" => "AuthFailed",
        _ => return None,
    };
    let status = match header("Auth-Pass")? {
        "gr%C3%BCn%20100%25" => "OK\r\nAuth-Server: 10.2.0.11\r\nAuth-Port: 143".to_owned(),
        _ => format!("Invalid\r\nAuth-Error-Code: {code}\r\nAuth-Wait: 0"),
    };
    let user = header("Auth-User")?.replace("%C3%BC", "ü");
    let headers = format!("Auth-Status: {status}\r\nAuth-User: {user}\r\n");
    // In Latin-1.
    headers
        .chars()
        .map(|character| u8::try_from(character).ok())
        .collect()
}

fn start_handler() {
    let listener = TcpListener::bind("10.2.0.20:8080").expect("a free port");
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let response = match decide(&request) {
                Some(headers) => [b"HTTP/1.0 200 OK\r\n", headers.as_slice(), b"\r\n"].concat(),
                None => b"HTTP/1.0 500 ERROR\r\n\r\n".to_vec(),
            };
            // A check of the port has gone by now.
            let _ = stream.write_all(&response);
        }
    });
}

#[test]
fn the_handler_decides_at_every_port_also_outside_ascii() {
    if !machine::enter() {
        return;
    }
    add_addresses("10.2.0.2");
    let site = Site::new();
    let dovecot = start_dovecot(&site, 11, DOVECOT);
    let smtp = (([10, 2, 0, 40], 10025).into(), "");
    let _postfix = PostfixInstance::start(&site, "postfix", POSTFIX, &[smtp]);
    start_handler();
    let settings = block("docs/stacks/mailu.md", "toml", "backends");
    let homing = start_homing(&format!("login_log_client = true\n{settings}"));
    let commands = block("docs/stacks/mailu.md", "bash", "--login")
        + "homing check --login bob@bücher.example";
    check_logins(&homing, &commands, "grün 100%", 4);
    for user in ["ann@example.org", "bob@bücher.example"] {
        wait_for_logins(&dovecot, user, &["imap", "pop3", "managesieve"]);
    }

    // The check's client has TLS 1.3.
    machine::install("/run/log", &homing.log().replace("TLSv1.3", "TLSv1.2"));
    let search = block("docs/reference/log.md", "bash", "uniq");
    let found = machine::shell(&search.replace("journalctl -u homing", "cat /run/log"));
    assert!(found.contains(" 4 ann@example.org\n"), "{found}");
}
