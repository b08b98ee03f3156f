//! The TLS record layer of a real Homing, with OpenSSL and GnuTLS as peers. `tests/library/tls_records` has its rules in memory.

use std::io::{BufRead as _, BufReader, PipeWriter, Write as _};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::{fs, thread};

use homing_kit::nonce_ledger::{self, NonceLedger};
use homing_kit::wrong_password;

use crate::process::rig::stage::{Ground, http, lone};
use crate::process::tls::certificates::make;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::end_with_us;
use homing_kit::standalone::{Homing, SOON, Site, wait_until};

/// The ciphers, by OpenSSL's options, and by GnuTLS's name.
const CIPHERS: [(&str, &str); 6] = [
    (
        "-tls1_3 -ciphersuites TLS_AES_128_GCM_SHA256",
        "AES-128-GCM",
    ),
    (
        "-tls1_3 -ciphersuites TLS_AES_256_GCM_SHA384",
        "AES-256-GCM",
    ),
    (
        "-tls1_3 -ciphersuites TLS_CHACHA20_POLY1305_SHA256",
        "CHACHA20-POLY1305",
    ),
    (
        "-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256",
        "AES-128-GCM",
    ),
    (
        "-tls1_2 -cipher ECDHE-ECDSA-AES256-GCM-SHA384",
        "AES-256-GCM",
    ),
    (
        "-tls1_2 -cipher ECDHE-ECDSA-CHACHA20-POLY1305",
        "CHACHA20-POLY1305",
    ),
];
/// In TLS 1.3 Homing changes its key after this many records here.
const RECORDS_PER_KEY: usize = 12;
/// What OpenSSL prints for a KeyUpdate and for a refusal that it receives.
const KEY_UPDATE: &str = "<<< TLS 1.3, Handshake [length 0005], KeyUpdate";
const REFUSAL: &str = "<<< TLS 1.2, Alert [length 0002], warning no_renegotiation";

/// A program that talks TLS, with both of its outputs line by line. It is killed when it is dropped.
struct Peer {
    child: Child,
    input: Arc<PipeWriter>,
    lines: Receiver<String>,
    /// The lines seen since the last [`Peer::expect`] began.
    seen: Vec<String>,
}

impl Peer {
    /// `answer`: what it is given at once when it has printed a line.
    fn start(words: &str, answer: fn(&str) -> Option<String>) -> Peer {
        let [(stdin, input), (output, stdout)] = [(); 2].map(|()| std::io::pipe().unwrap());
        let mut command = Command::new("stdbuf");
        command
            .arg("-oL")
            .args(words.split(' '))
            .stdin(Stdio::from(stdin));
        command.stderr(stdout.try_clone().unwrap()).stdout(stdout);
        end_with_us(&mut command);
        let (input, (sender, lines)) = (Arc::new(input), channel());
        let answers = Arc::clone(&input);
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                // Shown if the test fails. Indented lines are dumps.
                if !line.starts_with(' ') {
                    println!("{line:.120}");
                }
                (&*answers)
                    .write_all(answer(&line).unwrap_or_default().as_bytes())
                    .ok()?;
                sender.send(line).ok()?;
            }
            Some(())
        });
        let (child, seen) = (command.spawn().expect("stdbuf"), Vec::new());
        Peer {
            child,
            input,
            lines,
            seen,
        }
    }

    #[track_caller]
    fn expect(&mut self, text: &str) {
        self.seen.clear();
        while !self.has_seen(text) {
            let line = self.lines.recv_timeout(SOON);
            assert!(line.is_ok(), "no {text:?} in {:#?}", self.seen);
            self.seen.extend(line);
        }
    }

    fn has_seen(&self, text: &str) -> bool {
        self.seen.iter().any(|it| it.contains(text))
    }

    /// Gives it a line, and waits until it prints this text.
    #[track_caller]
    fn ask(&mut self, line: &str, text: &str) {
        (&*self.input)
            .write_all(format!("{line}\n").as_bytes())
            .unwrap();
        self.expect(text);
    }

    /// Sends NOOP as a client. Returns whether Homing has sent a KeyUpdate before the answer, if it is OpenSSL.
    #[track_caller]
    fn noop(&mut self) -> bool {
        self.ask("b NOOP\r", "b OK done NOOP");
        self.has_seen(KEY_UPDATE)
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
    }
}

/// A Homing with a nonce ledger and short-lived keys.
struct Rig {
    homing: Homing,
    /// Without TLS, and with TLS from the first byte.
    imap: SocketAddr,
    imaps: SocketAddr,
    ledger: NonceLedger,
    _kept: (Vec<Backend>, homing_kit::networks::Network),
}

impl Rig {
    fn start(settings: impl FnOnce(Site, &Ground) -> Site, environment: &[(&str, &str)]) -> Rig {
        let mut ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
        let imaps = SocketAddr::from((ground.imap.ip(), 1993));
        let listener =
            format!("[[listener]]\ntype = \"imap\"\naddress = \"{imaps}\"\nssl = true\n");
        let site = std::mem::replace(&mut ground.site, Site::new());
        let site = settings(lone(site).append(&listener), &ground);
        site.write();
        let (mut command, ledger) = (site.command(), NonceLedger::new());
        command.env(nonce_ledger::VARIABLE, ledger.path());
        command.env("HOMING_RECORDS_PER_KEY", RECORDS_PER_KEY.to_string());
        command.envs(environment.iter().copied());
        Rig {
            homing: Homing::start(site, command),
            imap: ground.imap,
            imaps,
            ledger,
            _kept: (ground.backends, ground.network),
        }
    }

    /// The record layer has sealed at least this many records, and no two with one nonce.
    #[track_caller]
    fn assert_sealed(&self, least: usize) {
        let tally = self.ledger.tally();
        assert!(tally.entries >= least && tally.duplicates == 0, "{tally:?}");
    }

    fn log_in_by_tls(&self) -> Client {
        let (mut client, _) = Client::connect(self.imap).0.start_tls("mail.example");
        assert!(client.ask("a LOGIN ann secret").starts_with("a OK"));
        client
    }
}

#[test]
fn openssl_as_a_client_resumes_updates_keys_and_cannot_renegotiate() {
    let rig = Rig::start(|site, _| site, &[]);
    let session = rig.homing.site.path("session").display().to_string();
    for (cipher, _) in CIPHERS {
        for (more, kind) in [
            ("-sess_out", "New, "),
            ("-record_padding 512 -sess_in", "Reused, "),
        ] {
            let words = format!(
                "openssl s_client -msg -connect {} {cipher} {more} {session}",
                rig.imaps
            );
            let mut client = Peer::start(&words, |_| None);
            client.expect("* OK");
            assert!(client.has_seen(kind), "{:#?}", client.seen);
            client.ask("a LOGIN ann secret\r", "a OK");
            client.ask(&format!("b NOOP {}\r", "x".repeat(40_000)), "b OK");
            if cipher.starts_with("-tls1_3") {
                for (command, is_answered) in [("k", false), ("K", true)] {
                    client.ask(command, "KEYUPDATE");
                    assert_eq!(client.noop(), is_answered);
                }
                assert_eq!((0..RECORDS_PER_KEY).filter(|_| client.noop()).count(), 1);
            }
            match cipher.starts_with("-tls1_2") && kind == "Reused, " {
                true => client.ask("R", REFUSAL),
                false => client.ask("c LOGOUT\r", "warning close_notify"),
            }
        }
    }
    rig.assert_sealed(6 * RECORDS_PER_KEY);
}

#[test]
fn gnutls_as_a_client_resumes_updates_keys_and_cannot_renegotiate() {
    let rig = Rig::start(|site, _| site, &[]);
    let (ip, port) = (rig.imaps.ip(), rig.imaps.port());
    for (options, cipher) in CIPHERS {
        let version = &options["-tls1_".len()..][..1];
        let priority = format!("NORMAL:-VERS-ALL:+VERS-TLS1.{version}:-CIPHER-ALL:+{cipher}");
        let options = "--insecure --inline-commands --resume --waitresumption";
        let words = format!("gnutls-cli {options} --priority {priority} -p {port} {ip}");
        let mut client = Peer::start(&words, |_| None);
        client.expect("This is a resumed session");
        client.expect("* OK");
        client.ask("a LOGIN ann secret\r", "a OK");
        if version == "3" {
            for command in ["^rekey^", "^rekey1^"] {
                client.ask(command, "Rekey was completed");
                client.noop();
            }
            (0..2 * RECORDS_PER_KEY).for_each(|_| _ = client.noop());
            client.ask("c LOGOUT\r", "Peer has closed the GnuTLS connection");
        } else {
            client.noop();
            client.ask("^renegotiate^", "No renegotiation is allowed");
        }
    }
    rig.assert_sealed(6 * RECORDS_PER_KEY);
}

/// Makes an IMAP server of `s_server`. Answers begin with a star, since it takes some letters for commands.
fn answer_as_backend(line: &str) -> Option<String> {
    let words: Vec<&str> = line.split(' ').collect();
    match words[..] {
        ["CIPHER", "is", _] => Some("* OK [CAPABILITY IMAP4rev1] ready\r\n".to_owned()),
        [tag, "LOGIN", ..] if wrong_password::is_in(line) => {
            Some(format!("* CAPABILITY IMAP4rev1\r\n{tag} NO wrong\r\n"))
        }
        [tag, "CAPABILITY" | "LOGIN" | "NOOP", ..] => {
            Some(format!("* CAPABILITY IMAP4rev1\r\n{tag} OK done\r\n"))
        }
        _ => None,
    }
}

#[test]
fn openssl_as_a_backend_resumes_updates_keys_and_cannot_renegotiate() {
    let live = tempfile::tempdir().unwrap();
    make(live.path(), "backend");
    let dir = live.path().join("backend").display().to_string();
    // `s_server` sleeps for a second after each connection.
    thread::scope(|scope| {
        for (cipher, _) in &CIPHERS[..4] {
            scope.spawn(|| before_s_server(cipher, &dir));
        }
    });
}

fn before_s_server(cipher: &str, dir: &str) {
    let mut server = None;
    let settings = |site: Site, ground: &Ground| {
        let (ip, files) = (
            ground.network.address(11),
            format!("-cert {dir}/fullchain.pem -key {dir}/privkey.pem"),
        );
        let words = format!("openssl s_server -msg -accept {ip}:10993 {files} {cipher}");
        server
            .insert(Peer::start(&words, answer_as_backend))
            .expect("ACCEPT");
        // It serves one connection at a time, so health checks go to the scripted backend.
        site.set("imap_backend_port", "10993")
            .set("mail_backend_tls", "\"implicit\"")
            .append("[[health_check]]\nprotocol = \"imap\"\nport = 10143\n")
    };
    let rig = Rig::start(settings, &[]);
    let mut server = server.unwrap();
    // More logins than the tickets of one connection allow.
    for _ in 0..3 {
        drop(Client::log_in(rig.imap, "ann"));
        server.expect("LOGIN");
    }
    let mut client = Client::log_in(rig.imap, "ann");
    server.expect("LOGIN");
    assert!(server.has_seen("Reused session-id"), "{:#?}", server.seen);
    let mut noop = |server: &mut Peer| {
        // In one piece, or the messages of `s_server` come within the line.
        client.send_raw(b"b NOOP\r\n");
        assert_eq!([client.line(), client.line()][1], "b OK done");
        server.expect("b NOOP");
        server.has_seen(KEY_UPDATE)
    };
    noop(&mut server);
    if cipher.starts_with("-tls1_3") {
        for (command, expected) in [("k", 0), ("K", 1)] {
            server.ask(command, "SSL_do_handshake -> 1");
            // The first command may pass the KeyUpdate on its way.
            assert_eq!((0..2).filter(|_| noop(&mut server)).count(), expected);
        }
        assert!((0..RECORDS_PER_KEY).any(|_| noop(&mut server)));
        noop(&mut server);
    } else {
        server.ask("r", REFUSAL);
    }
    rig.assert_sealed(5);
}

#[test]
fn with_tls_records_rustls_the_record_layer_seals_nothing() {
    let rig = Rig::start(|site, _| site.set("tls_records", "\"rustls\""), &[]);
    assert_eq!(rig.log_in_by_tls().ask("b NOOP"), "b OK done NOOP");
    assert_eq!(rig.ledger.tally().entries, 0);
}

/// The proxy's clock jumps, by libfaketime.
#[test]
fn m2_m3_a_partial_record_counts_as_a_buffer_and_ends_its_session_after_seven_minutes() {
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(&dir, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let (clock, next) = (dir.path().join("clock"), dir.path().join("next"));
    let set_clock = |minutes: u32| {
        fs::write(&next, format!("+{minutes}m\n")).unwrap();
        fs::rename(&next, &clock).unwrap();
    };
    set_clock(0);
    let environment = [
        ("LD_PRELOAD", "/usr/$LIB/faketime/libfaketimeMT.so.1"),
        ("FAKETIME_TIMESTAMP_FILE", clock.to_str().unwrap()),
        ("FAKETIME_NO_CACHE", "1"),
    ];
    // Each thread opens that file whenever it reads the clock.
    let rig = Rig::start(
        |site, _| site.set("cores", "1").set("sandbox", "false"),
        &environment,
    );
    let wait_buffers = |bytes: u32| {
        let line = format!("homing_mail_buffer_bytes {bytes}");
        let is_shown = |it: &str| it.trim_end_matches(".0") == line;
        wait_until(&line, || {
            http(&rig.homing.site, "/metrics").lines().any(is_shown)
        });
    };
    let (mut stalled, mut other) = (rig.log_in_by_tls(), rig.log_in_by_tls());
    stalled.send_raw(&[&[23, 3, 3, 0x40, 0][..], &[0; 995]].concat());
    wait_buffers(1000);
    let minutes = (1..20).find(|&minutes| {
        set_clock(minutes);
        // The first wakes the thread, and the second follows its timers.
        (0..2).for_each(|_| assert_eq!(other.ask("b NOOP"), "b OK done NOOP"));
        let metrics = http(&rig.homing.site, "/metrics");
        metrics.contains("homing_mail_buffer_bytes 0")
    });
    assert!(minutes.is_none_or(|it| it >= 7), "{minutes:?}");
    rig.homing.wait_said("Timeout within a TLS record");
    assert!(stalled.is_cut_off());
    wait_buffers(0);
}
