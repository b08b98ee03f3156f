//! Mail logins at a joining proxy do not wait for the user table. The test plays each side of PEEK in turn.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};

use socket2::{Domain, Socket, Type};

use super::{hash, seconds};
use homing_kit::standalone::SOON;
use homing_kit::tier::{RING_PORT, Tier};

/// A connection from the third proxy to the first one, whose handshake never ends.
struct Link(BufReader<TcpStream>);

impl Link {
    fn dial(tier: &Tier, flags: &str) -> Link {
        let address = |proxy, port| SocketAddr::from((tier.proxy_ip(proxy), port)).into();
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&address(2, 0)).unwrap();
        socket.connect(&address(0, RING_PORT)).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        let mut link = Link(BufReader::new(socket.into()));
        link.say(&format!("VERSION\tdirector\t1\t9\t{flags}"));
        link.say(&format!(
            "ME\t{}\t{RING_PORT}\t{}",
            tier.proxy_ip(2),
            seconds()
        ));
        link
    }

    fn say(&mut self, line: &str) {
        self.0
            .get_mut()
            .write_all(format!("{line}\n").as_bytes())
            .unwrap();
    }

    /// The next line that is about this user alone.
    fn line_about(&mut self, user: u32) -> String {
        let mut lines = (&mut self.0).lines().take(1000).map(Result::unwrap);
        let hash = user.to_string();
        lines
            .find(|line| line.split('\t').nth(1) == Some(&hash))
            .expect("a line about the user")
    }
}

fn start(running: usize) -> Tier {
    // With fencing a joining proxy logs nobody in before its lease.
    let mut tier = Tier::builder()
        .set("director_fencing", "false")
        .proxies(3)
        .imap_backends(2)
        .without_proxies();
    tier.proxies = (0..running)
        .map(|proxy| tier.settings(proxy).start())
        .collect();
    tier
}

#[test]
fn a_joining_proxy_logs_users_in_before_it_has_the_table() {
    let tier = start(1);
    let [hashed, drained] = [0, 1].map(|backend| tier.backend(backend));
    let mut link = Link::dial(&tier, "homing=21");
    link.say(&format!(
        "HOST-HAND-START\t1\nHOST\t{hashed}\t100\t\tU0\t\nHOST\t{drained}\t0\t\tU0\t\nHOST-HAND-END\t1"
    ));
    let [known, new] = ["known", "newcomer"].map(hash);

    let mut client = tier.begin_login(0, "known");
    assert_eq!(link.line_about(known), format!("PEEK\t{known}\t"));
    link.say(&format!("USER\t{known}\t{drained}\t{}", seconds()));
    assert!(client.line().starts_with("a OK"));
    assert!(tier.backends[1].has_read("known") && !tier.backends[0].has_read("known"));

    let mut client = tier.begin_login(0, "newcomer");
    let peek = format!("PEEK\t{new}\t");
    assert_eq!(link.line_about(new), peek);
    link.say(&format!("UNPLACED\t{new}\t{drained}"));
    assert_eq!(link.line_about(new), peek, "the hash rings differ");
    let claim = (0..20).find_map(|_| {
        link.say(&format!("UNPLACED\t{new}\t{hashed}"));
        Some(link.line_about(new)).filter(|line| *line != peek)
    });
    assert_eq!(claim, Some(format!("ASK\t{new}\t")));
    assert!(tier.backends[0].has_read("newcomer") && !tier.backends[1].has_read("newcomer"));
    link.say(&format!("USER\t{new}\t{hashed}\t{}", seconds()));
    assert!(client.line().starts_with("a OK"));
    assert!(!tier.proxies[0].log().contains("ring is synced"));
}

#[test]
fn a_proxy_of_the_ring_answers_and_enters_no_user() {
    let tier = start(2);
    tier.wait_for_ring();
    tier.log_in(0, "known");
    let home = tier.backend(tier.backend_of(0, "known").unwrap());
    let mut link = Link::dial(&tier, "homing=21\tjoining");
    let [known, made_up] = ["known", "made-up"].map(hash);
    link.say(&format!("PEEK\t{known}\t\nPEEK\t{made_up}\t"));
    assert!(
        link.line_about(known)
            .starts_with(&format!("USER\t{known}\t{home}\t"))
    );
    assert!(link.line_about(made_up).starts_with("UNPLACED\t"));
    assert_eq!(tier.backend_of(0, "made-up"), None);
}
