//! Rows are read as they were written, and other lines are refused.

use std::net::IpAddr;

use super::*;
use crate::identity::BackendId;
use crate::ring::MemberId;
use proptest::prelude::*;

fn written(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut line = Vec::new();
    write(&mut line);
    assert_eq!(line.pop(), Some(b'\n'));
    line
}

fn proxy() -> MemberId {
    MemberId::new(IpAddr::from([127, 61, 0, 32]), 21090)
}

const TRAFFIC: Traffic = Traffic {
    status: ConnStatus::Receiving(3),
    ping_ms: 1,
    bytes_in: 2,
    bytes_out: 3,
    buffered: 4,
    peak: 5,
    last_read: 6,
    last_write: 7,
    tls: true,
};

fn seen() -> Peer {
    Peer {
        status: "handshaking - 3 USERs received".to_owned(),
        ping_ms: Some(1),
        bytes_in: Some(2),
        bytes_out: Some(3),
        buffered: Some(4),
        peak: Some(5),
        last_read: Some(6),
        last_write: Some(7),
        ..Peer::default()
    }
}

#[test]
fn proxies_of_all_four_kinds_come_back() {
    let known = |kind: &str, last_failed| Peer {
        address: Some(proxy().wire_form().ip()),
        port: Some(proxy().wire_form().port()),
        kind: kind.to_owned(),
        last_failed: Some(last_failed),
        ..Peer::default()
    };
    let ourselves = DirectorRow::Ourselves {
        proxy: proxy(),
        last_failed: 9,
        ring: RingStatus::Syncing(6),
        sync_ms: 12,
    };
    let connection = DirectorRow::Connection {
        proxy: proxy(),
        kind: ConnKind::Left,
        last_failed: 9,
        traffic: TRAFFIC,
    };
    let gone = DirectorRow::Unconnected {
        proxy: proxy(),
        removed: true,
        last_failed: 9,
    };
    let status = "ring syncing - last sync 6 secs ago".to_owned();
    for (row, peer) in [
        (
            ourselves,
            Peer {
                status,
                ping_ms: Some(12),
                ..known("self", 9)
            },
        ),
        (
            connection,
            Peer {
                address: Some(proxy().wire_form().ip()),
                port: Some(proxy().wire_form().port()),
                kind: "left".to_owned(),
                last_failed: Some(9),
                ..seen()
            },
        ),
        (gone, known("removed", 9)),
        (DirectorRow::Stranger(TRAFFIC), seen()),
    ] {
        assert_eq!(Peer::read(&written(|out| row.write(out))), Ok(peer.clone()));
        let with_tls = written(|out| row.peer_with_tls(Some(1_800_000_000)).write(out));
        let expected = Peer {
            tls: (peer.kind == "left").then_some(true),
            certificate_ends: (peer.kind == "self").then_some(1_800_000_000),
            ..peer
        };
        assert_eq!(Peer::read(&with_tls), Ok(expected));
    }
    let line = written(|out| ourselves.peer_with_tls(None).write(out));
    assert_eq!(Peer::read(&line).map(|it| it.certificate_ends), Ok(None));
}

#[test]
fn lines_of_something_else_are_refused_with_their_words() {
    let error = Host::read(b"* OK IMAP ready").unwrap_err();
    assert_eq!(
        error.to_string(),
        "invalid row of HOST-LIST from the proxy: \"* OK IMAP ready\""
    );
    for line in [
        &b"10.0.0.1\t1\t0\t\tU"[..],
        b"10.0.0.1\t1\t0\t\tX\t0",
        b"10.0.0.1\t-1\t0\t\tU\t0",
        b"10.0.0.1\t4294967296\t0\t\tU\t0",
        b"host\t1\t0\t\tU\t0",
    ] {
        assert!(Host::read(line).is_err());
    }
    assert!(UserRow::read(b"4294967296\t0\t10.0.0.1").is_err());
    assert!(UserRow::read(b"1\t0\t").is_err());
    assert!(LookupRow::read(b"TRYAGAIN").is_none());
    assert!(LookupRow::read(b"10.0.0.1\t5\t10.0.0.1").is_none());
    assert!(RemovedHost::read(b"a").is_err());
    assert!(Peer::read(b"127.0.0.1\t0\tself\t0").is_err());
    assert!(Peer::read(b"127.0.0.1\t70000\tself\t0\tring synced\t0").is_err());
    assert_eq!(
        Reply::read(b"Ring sync timed out"),
        Some(Reply::SyncTimedOut)
    );
    assert_eq!(Reply::read(b"ok"), None);
}

#[test]
fn fields_of_a_later_version_are_not_looked_at() {
    let row = b"10.0.0.1\t1\t2\t\tD\t3\tname";
    assert_eq!(Host::read(row).map(|host| host.users), Ok(2));
    assert!(LookupRow::read(b"\t0\t\t\tmore").is_some());
}

proptest! {
    #[test]
    fn backends_come_back(
        id: BackendId, weight: u32, users: u64, tag: Vec<u8>, down: bool, last_updown_change: u64,
    ) {
        let role = (weight % 2 == 0).then(|| super::PairRole::of(down, users % 2 == 0));
        let name = (weight % 3 == 0).then(|| "imap-0.example.org".parse().unwrap());
        let locator = (users % 3 == 0).then(|| id.wire_form());
        let row = Host { id, weight, users, tag, down, last_updown_change, role, name, locator };
        let read = Host::read(&written(|out| row.write(out)));
        prop_assert_eq!(read, Ok(row));
    }

    #[test]
    fn users_and_lookups_come_back(
        hash: u32, expires: u64, backend: BackendId,
        current: Option<(BackendId, u64)>, hashed: Option<BackendId>, initial: Option<BackendId>,
    ) {
        let row = UserRow { hash, expires, backend };
        prop_assert_eq!(UserRow::read(&written(|out| row.write(out))), Ok(row));
        let row = LookupRow { current, hashed, initial };
        prop_assert_eq!(LookupRow::read(&written(|out| row.write(&[], out))), Some((row, vec![])));
    }

    #[test]
    fn drains_and_facts_come_back(
        backend: BackendId, rate: u32, state: String, moved: u64, weight: Option<u32>, begun: u64,
        proxy: Option<(IpAddr, u16)>, until: Option<u64>,
        facts in prop::collection::vec(("[a-z]{1,5}", any::<String>()), 0..4),
    ) {
        let proxy = proxy.map(|(ip, port)| crate::identity::MemberId::new(ip, port));
        let row = DrainRow { backend, rate, state, moved, weight, begun, proxy, until };
        prop_assert_eq!(DrainRow::read(&written(|out| row.write(out))), Ok(row));
        let row = LookupRow { current: None, hashed: Some(backend), initial: None };
        let line = written(|out| row.write(&facts, out));
        prop_assert_eq!(LookupRow::read(&line), Some((row, facts)));
    }

    #[test]
    fn health_comes_back(
        backend: BackendId,
        texts in prop::array::uniform9(any::<String>()),
        numbers: (u64, u32, u32, u32, u32, u32, u64),
        times: [Option<u64>; 5],
    ) {
        let [tag, check, state, decision, reason, set_by, error, order, ordered_by] = texts;
        let [error, order, ordered_by] = [error, order, ordered_by].map(|it| Some(it).filter(|it| !it.is_empty()));
        let [took_us, took_p99_us, login_us, login_p99_us, probe_age_us] = times;
        let (since, votes_failed, votes_good, quorum, current_weight, full_weight, ordered_at) = numbers;
        let row = HealthRow {
            backend, tag, check, state, since, votes_failed, votes_good, quorum, decision, reason, set_by, current_weight, full_weight, error,
            took_us, took_p99_us, login_us, login_p99_us, order, ordered_by, probe_age_us,
            ordered_at: Some(ordered_at).filter(|it| *it > 0),
        };
        prop_assert_eq!(HealthRow::read(&written(|out| row.write(out))), Ok(row));
    }

    #[test]
    fn any_line_is_read_or_refused(line: Vec<u8>) {
        let _ = (Host::read(&line), UserRow::read(&line), LookupRow::read(&line), Peer::read(&line), RemovedHost::read(&line));
        let _ = (DrainRow::read(&line), HealthRow::read(&line), MailSessionRow::read(&line));
    }
}
