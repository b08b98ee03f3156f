//! Loopback addresses that no other test has, of this program or of any other on the machine.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, UdpSocket};
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

/// The first networks of 127.0.0.0/8 are for tests that just take one.
const FIRST: u32 = 1024;
/// All that are looked at.
const COUNT: u32 = 60_000;
/// Programs begin this far from each other, so that they seldom try the same ones.
const APART: u32 = 7919;
/// The test that has this UDP port on the last address of a network has the network.
const CLAIM: (u8, u16) = (254, 19_999);

/// A /24 of 127.0.0.0/8, from its address 1 to 253. It is free again when this is dropped, or when the program ends
/// in whatever way.
#[derive(Debug)]
pub struct Network {
    bytes: [u8; 2],
    _claim: UdpSocket,
}

impl Network {
    /// Takes one that is free.
    pub fn claim() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        for _ in 0..COUNT {
            let number = NEXT.fetch_add(1, Ordering::Relaxed);
            let start = process::id().wrapping_mul(APART) % COUNT;
            let [.., high, low] = (FIRST + (start + number) % COUNT).to_be_bytes();
            let bytes = [high, low];
            let Ok(claim) = UdpSocket::bind((at(bytes, CLAIM.0), CLAIM.1)) else {
                continue;
            };
            if !is_in_use(bytes) {
                return Self {
                    bytes,
                    _claim: claim,
                };
            }
        }
        panic!("no network of 127.0.0.0/8 is free");
    }

    /// Address `host` of the network.
    pub fn address(&self, host: u8) -> Ipv4Addr {
        at(self.bytes, host)
    }
}

/// Whether a program still listens there: what a test has started may need a moment to end.
fn is_in_use([high, low]: [u8; 2]) -> bool {
    const LISTENS: &str = "0A";
    let table = BufReader::new(File::open("/proc/self/net/tcp").unwrap());
    // As "  0: 0100007F:4AF0 00000000:0000 0A ..." for 127.0.0.1.
    let listener_address = |line: String| {
        let fields = Vec::from_iter(line.split_whitespace().take(4));
        (fields[3] == LISTENS).then(|| fields[1].to_owned())
    };
    // The kernel lists the listeners first. Thousands of connections in TIME_WAIT may follow.
    let sockets = table.lines().skip(1).map(Result::unwrap);
    let network = format!("{low:02X}{high:02X}7F:");
    sockets
        .map_while(listener_address)
        .any(|address| address[2..].starts_with(&network))
}

fn at(network: [u8; 2], host: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, network[0], network[1], host)
}

#[test]
fn no_two_have_the_same_network() {
    let networks: Vec<_> = (0..50).map(|_| Network::claim()).collect();
    let mut bytes: Vec<_> = networks.iter().map(|network| network.bytes).collect();
    bytes.sort_unstable();
    bytes.dedup();
    assert_eq!(bytes.len(), networks.len());
    // Nor does another program get one of them.
    let last = at(bytes[0], CLAIM.0);
    assert!(UdpSocket::bind((last, CLAIM.1)).is_err());
}

#[test]
fn a_network_is_in_use_while_somebody_listens_there() {
    let network = Network::claim();
    assert!(!is_in_use(network.bytes));
    let listener = std::net::TcpListener::bind((network.address(7), 0)).unwrap();
    assert!(is_in_use(network.bytes));
    drop(listener);
    crate::standalone::wait_until("the network is free", || !is_in_use(network.bytes));
}
