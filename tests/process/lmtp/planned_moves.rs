//! Planned moves wait for deliveries. The command goes to one proxy, and the delivery runs at another.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{Receiver, channel};

use serde_json::Value;

use crate::process::rig::client::Client;
use crate::process::rig::lmtp_backend::{Fault, LmtpBackend, Tier, codes, deliver, send};
use crate::process::rig::stage::{give, list, order, ring_member};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Homing, SOON, wait_until};

struct Proxies {
    /// It has the LMTP listener.
    delivering: Line,
    /// It has none, and gets the commands.
    asked: Homing,
    _witness: Homing,
    tier: Tier,
}

impl Proxies {
    /// `settings` are those of all three. Ann lives on backend 0.
    fn start(settings: &[(&str, &str)]) -> Proxies {
        let (tier, _) = Tier::new(2);
        let site = |number| {
            let mut site = ring_member(&tier.network, number, 3)
                .set("director_user_kick_delay", "\"0 s\"")
                .set(
                    "lmtp_backend_port",
                    &tier.backends[0].address.port().to_string(),
                );
            let [first, last] = [11, 12].map(|it| tier.network.address(it));
            site.change("director_mail_servers", &format!("\"{first}-{last}\""));
            settings
                .iter()
                .fold(site, |site, (name, value)| site.set(name, value))
        };
        let lmtp = tier.lmtp;
        let listener =
            format!("[[listener]]\ntype = \"lmtp\"\naddress = \"{lmtp}\"\nallow = \"127.0.0.1\"\n");
        let ring = Proxies {
            asked: site(1).start(),
            _witness: site(2).start(),
            // It is ready only when it has joined the others.
            delivering: Line::start(site(0).append(&listener)),
            tier,
        };
        // With fencing that takes a lease.
        wait_until("the ring is whole, and Ann is moved", || {
            let is_whole = |line: &String| line.contains("synced=true alone=false");
            ring.asked.state().iter().any(is_whole)
                && order(&ring.asked.site, &["move", "ann", &ring.ip(0)]).0 == 0
        });
        ring
    }

    fn backend(&self, number: usize) -> &LmtpBackend {
        &self.tier.backends[number]
    }

    fn ip(&self, backend: usize) -> String {
        self.backend(backend).address.ip().to_string()
    }

    fn is_ann_on(&self, backend: usize) -> bool {
        list(&self.asked, &["status", "ann"])[0]["current"] == self.ip(backend)
    }

    /// Moves Ann to backend 1 as doveadm does, and returns once that move waits. Its reply comes later.
    fn begin_move(&self, other: &str) -> Receiver<String> {
        let (sender, replies) = channel();
        // The second move takes the place of the first, which shows that this one was waiting.
        for sender in [sender.clone(), sender] {
            let mut admin = UnixStream::connect(self.asked.site.path("admin")).unwrap();
            let lines = format!(
                "VERSION\tdirector-doveadm\t1\t0\nUSER-MOVE\tann\t{}\n",
                self.ip(1)
            );
            admin.write_all(lines.as_bytes()).unwrap();
            std::thread::spawn(move || {
                let reply = BufReader::new(admin).lines().nth(1);
                sender.send(reply.unwrap().unwrap())
            });
        }
        let first = replies.recv_timeout(SOON).unwrap();
        assert!(first.starts_with("another "), "{first}");
        // The other user moves at once, and behind the question for Ann.
        give(&self.asked, &["move", other, &self.ip(1)]);
        replies
    }

    /// Backend 0 answers the delivery that hangs there, on a connection that nobody has reset.
    fn finish(&self, mut hanging: Client) {
        self.backend(0).set(Fault::None);
        assert_eq!(codes(&mut hanging, 1), ["250"]);
        assert!(!self.backend(0).was_reset());
    }

    fn copies(&self) -> [usize; 2] {
        [0, 1].map(|it| self.backend(it).saved("ann").len())
    }
}

#[test]
fn a_move_waits_for_a_delivery_and_the_next_one_for_the_move() {
    let ring = Proxies::start(&[("director_fencing", "true")]);
    let hanging = ring.tier.hang("ann");
    give(&ring.asked, &["kick", "ann"]);
    let reply = ring.begin_move("ben");
    let mut next = ring.tier.connect();
    assert!(next.say("MAIL FROM:<>").starts_with("250 "));
    next.send_raw(b"RCPT TO:<ann>\r\n");
    assert!(deliver(&mut ring.tier.connect(), "ben", b"hello\r\n").starts_with("250 "));
    assert!(ring.is_ann_on(0));
    ring.finish(hanging);
    assert_eq!(reply.recv_timeout(SOON).unwrap(), "OK");
    assert_eq!(codes(&mut next, 1), ["250"]);
    send(&mut next, b"hello\r\n");
    assert_eq!(codes(&mut next, 1), ["250"]);
    assert_eq!(ring.copies(), [1, 1]);
}

#[test]
fn a_move_fails_when_its_time_is_over_and_a_drain_tries_again() {
    let mut ring = Proxies::start(&[("move_timeout", "\"5 s\"")]);
    let hanging = ring.tier.hang("ann");
    give(&ring.asked, &["drain", &ring.ip(0), "--rate", "100"]);
    let (status, said) = order(&ring.asked.site, &["move", "ann", &ring.ip(1), "--json"]);
    let (json, error) = said.rsplit_once("}\n").expect(&said);
    let json: Value = serde_json::from_str(&format!("{json}}}")).unwrap();
    assert!(
        status == 75 && json["state"] == "refused",
        "{status}: {said}"
    );
    let proxy = format!(" at proxy {}:", ring.tier.lmtp.ip());
    for part in [
        "user ann was not moved: `lmtp` has run",
        &proxy,
        "repeat the command",
    ] {
        let reply = json["reply"].as_str().unwrap();
        assert!(error.contains(part) && reply.contains(part), "{said}");
    }
    ring.asked.wait_log("the drain tries again later");
    assert!(ring.is_ann_on(0));
    ring.finish(hanging);
    wait_until("the drain has moved Ann", || ring.is_ann_on(1));
    assert!(deliver(&mut ring.tier.connect(), "ann", b"hello\r\n").starts_with("250 "));
    assert_eq!(ring.copies(), [1, 1]);
}

#[test]
fn failover_does_not_wait() {
    let ring = Proxies::start(&[]);
    let mut hanging = ring.tier.hang("ann");
    give(&ring.asked, &["down", &ring.ip(0)]);
    give(&ring.asked, &["flush", &ring.ip(0)]);
    assert_eq!(codes(&mut hanging, 1), ["451"]);
    wait_until("the connection is reset", || ring.backend(0).was_reset());
    assert!(deliver(&mut hanging, "ann", b"hello\r\n").starts_with("250 "));
    assert_eq!(ring.copies(), [1, 1]);
}

#[test]
fn a_move_waits_for_a_delivery_in_the_process_before_an_upgrade() {
    let mut ring = Proxies::start(&[]);
    let hanging = ring.tier.hang("ann");
    let reply = ring.begin_move("ben");
    ring.delivering.succeed();
    // The first move has outlasted the upgrade, and the new process answers for the old one.
    let again = ring.begin_move("eve");
    assert!(reply.recv_timeout(SOON).unwrap().starts_with("another "));
    assert!(ring.is_ann_on(0));
    ring.finish(hanging);
    assert_eq!(again.recv_timeout(SOON).unwrap(), "OK");
    assert!(deliver(&mut ring.tier.connect(), "ann", b"hello\r\n").starts_with("250 "));
    assert_eq!(ring.copies(), [1, 1]);
}
