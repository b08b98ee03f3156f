//! A hoster's certificates, whose keys are loaded at their first use, and whose files are watched by inotify.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rustls::ClientConnection;
use tempfile::TempDir;

use crate::process::rig::stage::{http, lone, lone_site, open_to_all, order};
use crate::process::tls::certificates::make;
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::wait_until;
use homing_kit::tls_client::trusting;

/// More certificates than stay loaded.
const FILLERS: usize = 260;

/// The first pattern has the default and takes all room for loaded keys, so those of the second are stored.
struct Hoster {
    folder: TempDir,
    network: Network,
    default: Vec<u8>,
}

impl Hoster {
    fn new() -> Hoster {
        let folder = tempfile::tempdir().unwrap();
        let default = make(&folder.path().join("first"), "a.example");
        for pattern in ["first", "second"] {
            for number in 0..FILLERS {
                make(
                    &folder.path().join(pattern),
                    &format!("{pattern}{number}.example"),
                );
            }
        }
        Hoster {
            folder,
            network: Network::claim(),
            default,
        }
    }

    fn issue(&self, name: &str) -> Vec<u8> {
        make(&self.folder.path().join("second"), name)
    }

    fn key(&self, name: &str) -> PathBuf {
        self.folder
            .path()
            .join("second")
            .join(name)
            .join("privkey.pem")
    }

    /// Changes a byte of the secret number, which only loading the key reveals.
    fn damage_key(&self, name: &str) {
        let mut pem = fs::read(self.key(name)).unwrap();
        let letter = &mut pem["-----BEGIN PRIVATE KEY-----\n".len() + 56];
        *letter = if *letter == b'A' { b'B' } else { b'A' };
        fs::write(self.key(name), pem).unwrap();
    }

    fn port(&self, port: u16) -> SocketAddr {
        (self.network.address(1), port).into()
    }

    fn start(&self) -> Line {
        let patterns = |file: &str| {
            format!(
                "{:?}",
                ["first/*", "second/*"].map(|pattern| self.folder.path().join(pattern).join(file))
            )
        };
        let lmtp = self.port(1024);
        let site = lone(lone_site(&self.network))
            .set("ssl_server_cert_file", &patterns("fullchain.pem"))
            .set("ssl_server_key_file", &patterns("privkey.pem"))
            .append(&format!(
                "[[listener]]\ntype = 'lmtp'\naddress = '{lmtp}'\nallow = '127.0.0.0/8'\n"
            ));
        open_to_all(&site);
        Line::start(site)
    }

    fn shown(&self, name: &str) -> Vec<u8> {
        Client::connect(self.port(1143)).0.start_tls(name).1
    }
}

fn has_metric(line: &Line, name: &str, value: usize) -> bool {
    let metrics = http(&line.site, "/metrics");
    let mut values = metrics
        .lines()
        .filter_map(|sample| sample.strip_prefix(name)?.strip_prefix(' '));
    values.any(|text| text.parse() == Ok(value as f64))
}

#[test]
fn a_key_is_loaded_once_at_its_first_use_and_bad_ones_block_nothing() {
    let hoster = Hoster::new();
    let [imap, lmtp, ..] = [
        "imap.example",
        "lmtp.example",
        "damaged.example",
        "swapped.example",
    ]
    .map(|name| hoster.issue(name));
    hoster.damage_key("damaged.example");
    fs::copy(hoster.key("imap.example"), hoster.key("swapped.example")).unwrap();
    let mut line = hoster.start();
    assert!(has_metric(
        &line,
        "homing_mail_certificates",
        2 * FILLERS + 4
    ));
    assert!(has_metric(&line, "homing_mail_certificate_warnings", 1));
    for _ in 0..2 {
        assert!(hoster.shown("imap.example") == imap);
        assert!(has_metric(&line, "homing_mail_key_loads_total", 1));
    }
    let (mut client, _) = Client::connect(hoster.port(1024));
    client.send(b"LHLO mx.example\r\n");
    assert!((0..20).any(|_| client.line().starts_with("250 ")));
    assert!(client.say("STARTTLS").starts_with("220 "));
    let (mut client, shown) = client.begin_tls("lmtp.example");
    assert!(shown == lmtp);
    assert!(client.say("QUIT").starts_with("221 "));
    drop(client);

    for name in ["damaged.example", "swapped.example"] {
        assert!(hoster.shown(name) == hoster.default, "{name}");
        let warning = format!("{name}/fullchain.pem: it is not served: ");
        wait_until(&warning, || {
            order(&line.site, &["status"]).1.contains(&warning)
        });
    }
    assert!(line.log().contains("for mail clients is unusable: "));
    assert!(!line.log().contains("stays as it was"));
    line.upgrade();
    assert!(hoster.shown("imap.example") == imap);
    assert!(
        !line.log().contains("second7.example"),
        "the log names each certificate"
    );
}

#[test]
fn renewals_are_served_and_a_bad_one_leaves_the_good_key_that_was_never_loaded() {
    let hoster = Hoster::new();
    let good = hoster.issue("kept.example");
    let mut line = hoster.start();
    let keeper = Pid::from_raw(line.keeper().cast_signed());
    // The changed key never fits the certificate beside it, whenever the files are read.
    hoster.damage_key("kept.example");
    let renewed = hoster.issue("second1.example");
    let new = hoster.issue("new.example");
    fs::remove_dir_all(hoster.key("second2.example").parent().unwrap()).unwrap();
    for (name, expected) in [
        ("second1.example", &renewed),
        ("new.example", &new),
        ("second2.example", &hoster.default),
    ] {
        wait_until(name, || hoster.shown(name) == *expected);
    }
    wait_until("the warning", || {
        line.log()
            .contains("kept.example/fullchain.pem: clients get the earlier one")
    });
    assert!(hoster.shown("kept.example") == good);
    line.upgrade();
    assert!(hoster.shown("new.example") == new);

    kill(keeper, Signal::SIGKILL).unwrap();
    let warning = "renewed certificates are not noticed";
    wait_until(warning, || {
        order(&line.site, &["status"]).1.contains(warning)
    });
}

#[test]
fn the_loss_of_the_last_usable_certificate_is_an_outage() {
    let hoster = Hoster::new();
    for pattern in ["first", "second"] {
        for folder in fs::read_dir(hoster.folder.path().join(pattern)).unwrap() {
            fs::write(folder.unwrap().path().join("fullchain.pem"), "").unwrap();
        }
    }
    hoster.issue("last.example");
    hoster.damage_key("last.example");
    let line = hoster.start();

    // The ClientHello makes the proxy load the key.
    let name = "last.example".try_into().unwrap();
    let mut tls = ClientConnection::new(Arc::new(trusting()), name).unwrap();
    let mut hello = Vec::new();
    tls.write_tls(&mut hello).unwrap();
    let (mut client, _) = Client::connect(hoster.port(1143));
    assert!(client.ask("a STARTTLS").starts_with("a OK"));
    client.send_raw(&hello);

    let verdict = || order(&line.site, &["status", "--check"]).1;
    wait_until("the outage", || {
        let said = verdict();
        said.starts_with("No: ") && said.contains("clients get a self-signed certificate")
    });
    hoster.issue("last.example");
    wait_until("the repair", || !verdict().contains("certificate"));
}
