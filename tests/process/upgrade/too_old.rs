//! A program or a keeper that is too old refuses the upgrade, and the running process serves on.
//! `tests/lab/beside/too_old_process.rs` has a real release in their place.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::process::rig::stage::{Ground, lone, open_to_all, order};
use crate::process::tls::certificates::{make, with_certificates};
use crate::process::upgrade::lookups::failed::interop::put;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::Site;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::PROGRAM;
use homing_kit::standalone::line::Line;

/// Runs Homing behind a relay that flips feature bits in the hellos, and hides from it that the keeper knows `scan`.
const RELAY: &str = r#"#!/usr/bin/env python3
import os, socket, struct, sys, threading
old = socket.socket(fileno=os.dup(0))
old.setblocking(True)
new, theirs = socket.socketpair()
if os.fork():
    theirs.setblocking(False)
    os.dup2(theirs.fileno(), 0)
    os.execv("@PROGRAM@", sys.argv)
theirs.close()
def take(source, count, fds):
    data = bytearray()
    while len(data) < count:
        piece, more, _, _ = socket.recv_fds(source, count - len(data), 250)
        if not piece:
            raise EOFError
        data += piece
        fds += more
    return data
def keeper_without_scan(questions, keeper):
    while True:
        question, fds, _, _ = socket.recv_fds(questions, 65536, 1)
        if not question:
            return
        if not question.startswith(b"scan"):
            socket.send_fds(keeper, [question], fds)
        for fd in fds:
            os.close(fd)
def relay(source, sink, flipped):
    try:
        while True:
            fds = []
            head = take(source, 8, fds)
            kind, _, _, length = struct.unpack("<BBHI", head)
            payload = take(source, length, fds)
            if kind == 0:
                payload[20] ^= flipped
            if kind == 1:
                questions, offered = socket.socketpair(type=socket.SOCK_SEQPACKET)
                threading.Thread(target=keeper_without_scan, args=(questions, socket.socket(fileno=fds[0]))).start()
                fds = [offered.detach()]
            socket.send_fds(sink, [head], fds)
            if payload:
                sink.sendall(payload)
            for fd in fds:
                os.close(fd)
    finally:
        os._exit(0)
threading.Thread(target=relay, args=(old, new, @OF_OLD@)).start()
relay(new, old, @OF_NEW@)
"#;

/// The bit that 1.4.0 has added to the hello, and one that no release has.
const LAST_BIT: u8 = 1 << 5;
const UNKNOWN_BIT: u8 = 1 << 7;

/// A proxy with one session.
struct Stand {
    line: Line,
    ground: Ground,
    session: Client,
}

impl Stand {
    fn start(configure: impl FnOnce(Site) -> Site) -> Stand {
        let mut ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
        let site = configure(lone(std::mem::replace(&mut ground.site, Site::new())));
        open_to_all(&site);
        symlink(PROGRAM, site.path("homing")).unwrap();
        let mut command = Command::new(site.path("homing"));
        command.arg("run").arg("--config").arg(site.config());
        Stand {
            line: Line::start_with(site, command),
            session: Client::log_in(ground.imap, "ann"),
            ground,
        }
    }

    /// Installs [`RELAY`], with the bits that it flips in the hello of the old process and in that of the new one.
    fn install_relay(&self, of_old: u8, of_new: u8) {
        let script = RELAY
            .replace("@PROGRAM@", PROGRAM)
            .replace("@OF_OLD@", &of_old.to_string())
            .replace("@OF_NEW@", &of_new.to_string());
        put(script.as_bytes(), &self.line.site.path("homing"));
    }

    #[track_caller]
    fn assert_refused(&mut self, remedy: &str) {
        let (status, said) = order(&self.line.site, &["upgrade"]);
        let said = Vec::from_iter(said.split_whitespace()).join(" ");
        let goes_on = format!("process {} goes on", self.line.main());
        assert!(
            status == 75 && said.contains(&goes_on) && said.contains(remedy),
            "{status}: {said}"
        );
        self.line.hear("STATUS=upgrade given up: ");
        self.assert_serving();
    }

    #[track_caller]
    fn assert_serving(&mut self) {
        assert_eq!(self.session.say("b NOOP"), "b OK done NOOP");
        Client::log_in(self.ground.imap, "ben");
    }
}

#[test]
fn a_missing_bit_of_the_hello_is_refused_in_both_directions_and_a_further_one_is_not() {
    let mut stand = Stand::start(|site| site);
    for (of_old, of_new) in [(LAST_BIT, 0), (0, LAST_BIT)] {
        stand.install_relay(of_old, of_new);
        stand.assert_refused("go by way of 1.4.0, or restart the proxy");
    }
    stand.install_relay(UNKNOWN_BIT, UNKNOWN_BIT);
    stand.line.upgrade();
    stand.assert_serving();
}

#[test]
fn a_keeper_without_a_scanner_is_refused_only_where_it_has_certificates_to_read() {
    let live = tempfile::tempdir().unwrap();
    let certificate = make(live.path(), "imap.example");
    let mut stand = Stand::start(|site| with_certificates(site, live.path()));
    stand.install_relay(0, 0);
    stand.assert_refused("restart the proxy once");
    let (client, _) = Client::connect(stand.ground.imap);
    assert!(client.start_tls("imap.example").1 == certificate);

    stand.line.site.remove("ssl_server_cert_file");
    stand.line.site.remove("ssl_server_key_file");
    stand.line.site.write();
    stand.line.upgrade();
    stand.assert_serving();
}
