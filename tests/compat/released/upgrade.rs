//! What a release says to the process that takes over from it (docs/protocol/upgrade.md), as it was said to one that
//! only wrote it down.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use homing::core::state::Decoder;
use homing::wire::upgrade::{
    End, HEAD, Head, Kind, Listeners, Offer, Parked, Permit, Relay, check_hello, decode,
};
use homing::wire::upgrade_state::sections;

use homing_kit::released::record::{Facts, Release, is_recording};
use homing_kit::standalone::{EchoAuth, Homing, Peer, Site, wait_until};

/// Takes the place of the next program: keeps the frames, and ends before the word.
const WRITER: &str = r#"#!/usr/bin/env python3
import os, socket, struct
sock = socket.socket(fileno=os.dup(0))
sock.setblocking(True)
kept = open("@FILE@.new", "wb")
def take(count):
    data = b""
    while len(data) < count:
        piece, fds, _, _ = socket.recv_fds(sock, count - len(data), 250)
        for fd in fds:
            os.close(fd)
        assert piece
        data += piece
    kept.write(data)
    return data
def frame():
    kind, _, _, length = struct.unpack("<BBHI", take(8))
    return kind, take(length)
def say(kind, payload=b""):
    sock.sendall(struct.pack("<BBHI", kind, 0, 0, len(payload)) + payload)
_, hello = frame()
say(0, hello)
frame()
say(2)
while frame()[0] != 7:
    pass
kept.close()
os.rename("@FILE@.new", "@FILE@")
"#;

/// Has a director of the release say everything, with one of each kind of thing.
fn leave(release: &Release) {
    let site = Site::new()
        .set("lookup_timeout", "\"10 min\"")
        .with_nowhere();
    let program = site.path("homing");
    fs::copy(crate::compat::released::homing(), &program).expect("a program");
    EchoAuth::spawn(&site.path("auth-login"), false);
    site.write();
    let mut command = Command::new(&program);
    command.arg("run").arg("--config").arg(site.config());
    let homing = Homing::start(site, command);
    homing.site.close_nowhere();
    let mut client = Peer::login(&homing.login());
    client.ask(1, "user=ann|proxy");
    client.send("AUTH\t2\tPLAIN\tservi");
    let mut waits = Peer::login(&homing.login());
    waits.request(1, "user=bob|proxy|director_tag=nowhere");
    homing.wait_total("parked", 1);
    let file = homing.site.path("frames");
    let script = WRITER.replace("@FILE@", file.to_str().expect("text"));
    let new = program.with_extension("new");
    fs::write(&new, script).expect("a script");
    fs::set_permissions(&new, fs::Permissions::from_mode(0o755)).expect("its mode");
    fs::rename(new, program).expect("its place");
    homing.signal(nix::sys::signal::Signal::SIGUSR2);
    wait_until("all frames", || file.exists());
    fs::copy(file, release.file("takeover")).expect("a record");
    homing.stop();
}

#[test]
fn what_a_release_transfers_is_understood() {
    let release = Release::last();
    if is_recording() {
        leave(&release);
    }
    let bytes = fs::read(release.file("takeover")).expect("frames");
    release.hold("takeover", &understood(&bytes));
}

fn understood(mut bytes: &[u8]) -> Facts {
    let mut facts = Facts::default();
    let mut state = Decoder::new(u64::MAX);
    while let Some((head, rest)) = bytes.split_first_chunk::<HEAD>() {
        let head = Head::decode(*head).expect("a frame");
        let (payload, rest) = rest.split_at(head.length);
        bytes = rest;
        let mut add = |fact: String| facts.add(&head.kind.to_string(), fact);
        match head.kind {
            Kind::Hello => {
                check_hello(payload).expect("a version that is known");
                add("is understood".to_owned());
            }
            Kind::Offer => {
                let offer: Offer = decode(head.kind, payload).expect("an offer");
                add(format!("has {:?}", offer.kinds));
            }
            Kind::Listeners => {
                let listeners: Listeners = decode(head.kind, payload).expect("listeners");
                add(format!("has {}", listeners.kept.len()));
            }
            Kind::State => state.feed(payload).expect("a state"),
            Kind::Relay => {
                let relay: Relay<'_> = decode(head.kind, payload).expect("a connection");
                let asked = String::from_utf8_lossy(relay.asked.bytes).into_owned();
                add(format!("has asked {asked:?} in part"));
            }
            Kind::Parked => {
                let parked: Parked<'_> = decode(head.kind, payload).expect("a lookup");
                add(format!("is {:?}", String::from_utf8_lossy(parked.line)));
            }
            Kind::UpgradeState => {
                sections(payload).for_each(|section| add(format!("has {:?}", section.name)));
            }
            Kind::Permit => {
                let permit: Permit = decode(head.kind, payload).expect("a permit");
                add(format!("is a lease: {}", permit.is_lease));
            }
            Kind::End => {
                let end: End = decode(head.kind, payload).expect("the end");
                add(format!(
                    "is after {} connections and {} lookups",
                    end.relays, end.parked
                ));
            }
            other => panic!("a release does not say {other:?} before the end"),
        }
    }
    let saved = state.finish().expect("a whole state");
    facts.add("State", format!("has {} backends", saved.backends.len()));
    facts.add("State", format!("has {} users", saved.user_count()));
    facts
}
