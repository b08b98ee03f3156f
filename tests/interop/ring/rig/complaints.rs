//! Warnings and errors in the members' logs. A test says which ones it has caused itself.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use homing_kit::e2e::seat::over_ipv6;

/// How a line that is no mere information begins, of Dovecot and of Homing.
const MARKS: [&str; 7] = [
    ": Error: ",
    ": Warning: ",
    ": Fatal: ",
    ": Panic: ",
    " ERROR ",
    " WARN ",
    "panicked at",
];
/// What is said in any test.
const ALWAYS: [&str; 7] = [
    // About members that are cut off, or have not started yet. Whether the ring is closed in the end is checked apart.
    "split ring: this proxy reaches ",
    // The backends have no doveadm port.
    "returns unchecked, and old processes there",
    // A member that inserts itself has the two beside it let go of each other. Dovecot warns.
    "disconnected us with reason: CONNECT requested",
    "disconnected us with reason: Replacing with ",
    "Replacing right director connection ",
    // The tests are.
    "running as root: set user to",
    // Dovecot's stats process, which a busy machine is slow to start, to its director.
    "stats-writer (pid=1,uid=0): Timeout waiting for handshake response",
];
/// What members say about one that the test has cut off, and that one about them. First Dovecot's
/// words, then Homing's.
const ABOUT_CUT: [&str; 19] = [
    "Connection refused",
    "Connection closed",
    "Connection reset by peer",
    "Broken pipe",
    "Ping timed out",
    "Handshaking ME timed out",
    "disconnected us with reason: Shutting down",
    "disconnected us with reason: Ping timeout",
    " response took ",
    // One that was stopped reads late what time it was.
    "clock differs from ours by ",
    // One that was dialled while its neighbour was away.
    "tried to connect to us, should use",
    ": cannot connect",
    ": connection lost",
    ": PONG took ",
    ": its clock differs by ",
    ": closed: Ping timeout",
    ": closed: Handshake timeout",
    " is missing: sessions and logins go on",
    " was lost without a clean stop",
];
/// What members say while all of them start: about others that have not started yet, or have a master that takes
/// connections for a director which has not; and about neighbours for a moment, until the right ones are there.
pub const STARTING: [&str; 11] = [
    // Two Dovecots have connected to each other at a time, and one lets go of the connection that the other keeps.
    "disconnected us with reason: Invalid input: DONE",
    // The next one was dialled instead.
    "tried to connect to us, should use",
    "Connection refused",
    "Connection closed",
    "Handshaking ME timed out",
    ": cannot connect",
    ": connection lost",
    ": closed: Handshake timeout",
    "disconnected us with reason: We have a better right",
    "Aborting incorrect outgoing connection to ",
    SYNC_LOST,
];
/// What a Dovecot says when its SYNC went to a neighbour that was there for a moment, or was cut off. Whether the ring
/// is closed in the end is checked apart.
const SYNC_LOST: &str = "appears to have got lost, resending";
/// What the two beside a member that comes back say about each other: they let go, and one that still had something
/// to read is not told why.
const LET_GO: [&str; 4] = [
    "disconnected: Connection closed (",
    "disconnected: Connection closed: read(",
    "disconnected: Connection closed: write(",
    ": connection lost",
];
/// What Dovecot's master says at SIGTERM.
const STOPPED: &str = "master: Warning: Killed with signal 15";
/// All members have one clock, and are beside each other. A busy machine lets a line wait that says what time it is, or
/// that must be answered. Each with how many of its units are a second.
const DELAYS: [(&str, u32); 4] = [
    ("clock differs from ours by ", 1),
    ("its clock differs by ", 1),
    (" response took ", 1),
    (": PONG took ", 1000),
];
const DELAY_SECONDS: u32 = 20;

/// Lines of one member's log that need an explanation. `own`: its address; `cut`: members the test
/// has cut off; `allowed`: texts this test expects as well.
pub fn find(text: &str, own: Ipv4Addr, cut: &BTreeSet<Ipv4Addr>, allowed: &[&str]) -> Vec<String> {
    let has = |line: &str, texts: &[&str]| texts.iter().any(|text| line.contains(text));
    let was_cut = cut.contains(&own);
    let is_explained = |line: &str| {
        has(line, &ALWAYS)
            || has(line, allowed)
            || is_delay(line)
            || was_cut && line.contains(STOPPED)
            || !cut.is_empty() && line.contains(SYNC_LOST)
            || has(line, &ABOUT_CUT)
                && (was_cut || cut.iter().any(|address| mentions(line, *address)))
    };
    let mut found: Vec<_> = text
        .lines()
        .filter(|line| has(line, &MARKS) && !is_explained(line))
        .map(str::to_owned)
        .collect();
    for _ in cut {
        if let Some(at) = found.iter().position(|line| has(line, &LET_GO)) {
            found.remove(at);
        }
    }
    found
}

fn is_delay(line: &str) -> bool {
    DELAYS.iter().any(|(text, second)| {
        let units = line.split_once(text).and_then(|(_, rest)| {
            let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
            digits.parse::<u32>().ok()
        });
        units.is_some_and(|units| units <= DELAY_SECONDS * second)
    })
}

/// Whether the line has the address, or its IPv6 address, and not only one that begins like it.
fn mentions(line: &str, address: Ipv4Addr) -> bool {
    [address.to_string(), over_ipv6(address).to_string()]
        .iter()
        .any(|text| {
            line.match_indices(text).any(|(at, _)| {
                let next = line[at + text.len()..].chars().next();
                next.is_none_or(|next| !next.is_ascii_hexdigit())
            })
        })
}

#[test]
fn only_what_a_test_has_caused_is_explained() {
    let [one, two, three] = [1, 2, 11].map(|host| Ipv4Addr::new(127, 0, 0, host));
    let lost = "director: Error: Director 127.0.0.11:9090/right disconnected: Connection closed (bytes in=9)";
    let silent = "x WARN proxy 127.0.0.11:9090: closed: Ping timeout";
    let twice =
        "director: Error: User hash 7 is being redirected to two hosts: 10.0.0.1 and 10.0.0.2";
    let clock = |seconds| format!("x WARN proxy 127.0.0.2:9090: its clock differs by {seconds} s");
    let count =
        |line: &str, cut: &[Ipv4Addr]| find(line, two, &cut.iter().copied().collect(), &[]).len();
    assert_eq!(count(lost, &[]), 1);
    // Once for each that comes back.
    let flaps = format!("{lost}\n{lost}");
    assert_eq!(count(&flaps, &[one]), 1);
    assert_eq!(count(silent, &[one]), 1);
    assert_eq!(count(lost, &[three]), 0);
    assert_eq!(count(lost, &[two]), 0);
    assert_eq!(count(twice, &[one, two, three]), 1);
    assert_eq!(count(&clock(3), &[]), 0);
    assert_eq!(count(&clock(300), &[]), 1);
    let pong = |time| format!("x WARN proxy 127.0.0.11:9090: PONG took {time} ms");
    assert_eq!(count(&pong(7_000), &[]), 0);
    assert_eq!(count(&pong(21_000), &[]), 1);
    assert_eq!(count("director: Info: Connection closed", &[]), 0);
    let sync = "director: Error: Ring SYNC seq=20 appears to have got lost, resending";
    assert_eq!(count(sync, &[]), 1);
    assert_eq!(count(sync, &[three]), 0);
}
