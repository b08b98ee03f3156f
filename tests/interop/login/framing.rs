//! Graceful commands and the wake-up line, before real backends.

use std::io::{Read as _, Write as _};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use homing_kit::base64::base64;

use crate::interop::login::mail_proxy::BY_DEFAULT;
use crate::interop::rig::cases::{ALL_23, ALL_24};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::dovecot::HOMING;
use homing_kit::e2e::{
    Case, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE, User, wait_until,
};

const WAKE_UP: &str = "* OK Still here\r\n";
/// No line begins so: [`PlainClient::ask`] reads to the end of the connection.
const END: &str = "\0";
/// Longer than the silence after which an IMAP session without a command is quiet.
const STALL: Duration = Duration::from_secs(4);
const INFLATE: &str = "import sys, zlib; sys.stdout.buffer.write(zlib.decompressobj(-15).decompress(sys.stdin.buffer.read()))";

fn start(case: Case) -> DirectorTier {
    let users = ["ann", "ben", "cleo", "dan", "eve"].map(User::proxied);
    DirectorTier::start(&DirectorTierSpec {
        director_settings: BY_DEFAULT,
        ..DirectorTierSpec::new(case.homing(DirectorPlacement::SystemdLike), users.into())
    })
}

/// Logs in at this port of the proxy, and sends each command up to the line that begins its answer.
fn session(tier: &DirectorTier, (port, user): (u16, &str), steps: &[(&str, &str)]) -> PlainClient {
    let plain = base64(format!("\0{user}\0{}", tier.site.password));
    let mut client = PlainClient::connect((tier.site.address(31), port));
    let (login, accepted) = match port {
        1143 => (format!("a AUTHENTICATE PLAIN {plain}\r\n"), "a OK"),
        1110 => (format!("AUTH PLAIN {plain}\r\n"), "+OK"),
        1587 => (format!("EHLO pc\r\nAUTH PLAIN {plain}\r\n"), "235 "),
        _ => {
            client.ask("", "OK");
            (format!("AUTHENTICATE \"PLAIN\" \"{plain}\"\r\n"), "OK")
        }
    };
    for (command, answer) in [(login.as_str(), accepted)].iter().chain(steps) {
        expect(&mut client, command, answer);
    }
    client
}

#[track_caller]
fn expect(client: &mut PlainClient, command: &str, answer: &str) {
    let said = client.ask(command, answer);
    let last = said.lines().last().unwrap_or_default();
    assert!(last.starts_with(answer), "{command}: {said}");
}

fn idling(tier: &DirectorTier, user: &str) -> PlainClient {
    session(tier, (1143, user), &[("b IDLE\r\n", "+")])
}

fn begin(tier: &DirectorTier, words: &[&str]) -> Child {
    let mut command = Command::new(HOMING);
    command
        .args(words)
        .arg("-a")
        .arg(tier.director.admin_socket());
    command.stdout(Stdio::null()).spawn().expect("homing")
}

fn finish(mut command: Child) {
    wait_until("the command is done", PATIENCE, || {
        command.try_wait().unwrap().is_some()
    });
    assert!(command.wait().unwrap().success());
}

#[test]
fn a_graceful_kick_cuts_nothing_23() {
    graceful_kicks(&start(ALL_23));
}

#[test]
fn a_graceful_kick_cuts_nothing_and_a_move_wakes_the_client_24() {
    let tier = start(ALL_24);
    // Silent from here on.
    let compressed = compressed_idling(&tier);
    graceful_kicks(&tier);
    wake_up_lines(&tier, compressed);
}

fn graceful_kicks(tier: &DirectorTier) {
    let refused = ("b APPEND nope {5}\r\n", "b NO");
    let quiet = [
        idling(tier, "ann"),
        session(tier, (1143, "ann"), &[refused]),
        session(tier, (1110, "ann"), &[("STAT\r\nUIDL\r\n", ".")]),
        session(tier, (4190, "ann"), &[("LISTSCRIPTS\r\n", "OK")]),
    ];
    let mut chatty = session(tier, (1143, "ann"), &[]);
    let envelope = [
        ("MAIL FROM:<dan@example.org>\r\n", "250 "),
        ("RCPT TO:<ben@example.org>\r\n", "250 "),
    ];
    let mut slow = session(tier, (1143, "ben"), &[("b APPEND INBOX {4}\r\n", "+")]);
    let mut half = session(
        tier,
        (1143, "cleo"),
        &[("b NOOP\r\nc APPEND INBOX {4+}\r\nhi", "b OK")],
    );
    let mut sender = session(tier, (1587, "dan"), &envelope);
    let [ann, others @ ..] = ["ann", "ben", "cleo", "dan"]
        .map(|user| begin(tier, &["user", "kick", "--within", "1 hours", user]));
    for _ in 0..10 {
        sleep(STALL / 10);
        expect(&mut chatty, "c NOOP\r\n", "c OK");
    }
    finish(ann);
    assert_eq!(chatty.ask("", END), "");
    for mut client in quiet {
        assert_eq!(client.ask("", END), "", "a kick wakes nobody");
    }
    expect(&mut slow, "hi\r\n\r\n", "b OK");
    expect(&mut half, "\r\n\r\n", "c OK");
    expect(&mut sender, "DATA\r\n", "354 ");
    expect(&mut sender, "Subject: x\r\n\r\n.\r\n", "250 ");
    expect(&mut sender, "QUIT\r\n", "221 ");
    others.into_iter().for_each(finish);
    for mut client in [slow, half, sender] {
        assert_eq!(client.ask("", END), "");
    }
}

fn compressed_idling(tier: &DirectorTier) -> PlainClient {
    let mut client = session(tier, (1143, "eve"), &[("b COMPRESS DEFLATE\r\n", "b OK")]);
    // A stored block, and a flush.
    let idle = b"\x00\x08\x00\xf7\xffc IDLE\r\n\x00\x00\x00\xff\xff";
    client.stream.get_mut().write_all(idle).unwrap();
    client
}

fn wake_up_lines(tier: &DirectorTier, mut compressed: PlainClient) {
    let mut plain = idling(tier, "eve");
    let is_at_first = tier.backends[0].log_text().contains("user=<eve>");
    let target = usize::from(is_at_first);
    finish(begin(tier, &["move", "eve", &tier.backend(target)]));
    assert_eq!(plain.ask("", END), WAKE_UP);
    let mut deflated = Vec::new();
    compressed.stream.read_to_end(&mut deflated).unwrap();
    let mut python = Command::new("python3");
    let python = python
        .args(["-c", INFLATE])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut python = python.spawn().expect("python3");
    python.stdin.take().unwrap().write_all(&deflated).unwrap();
    let inflated = python.wait_with_output().unwrap().stdout;
    assert_eq!(
        String::from_utf8_lossy(&inflated),
        format!("+ idling\r\n{WAKE_UP}")
    );

    let mut leaving = idling(tier, "eve");
    let said = leaving.ask("DONE\r\nc LOGOUT\r\n", END);
    assert!(said.contains("* BYE") && !said.contains(WAKE_UP), "{said}");
    let mut orphaned = idling(tier, "eve");
    tier.backends[target].kill_service("imap");
    assert_eq!(orphaned.ask("", END), WAKE_UP);
    let mut last = idling(tier, "ann");
    finish(begin(tier, &["leave", "--gentle", "1 hours"]));
    assert_eq!(last.ask("", END), WAKE_UP);
}
