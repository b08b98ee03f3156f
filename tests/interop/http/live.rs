//! Figures of /metrics that stay at zero while all is well: each is made to move, and it alone.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::interop::http::stage::{READ, Stage};
use homing_kit::e2e::{Director, PATIENCE, StubAuth, wait_until};
use homing_kit::http_client::{At, Request};

/// What is counted, but for the ring's traffic.
const COUNTERS: [&str; 15] = [
    "homing_keep_alives_total",
    "homing_keep_alives_skipped_total",
    "homing_auth_dial_failures_total",
    "homing_auth_connections_lost_total",
    "homing_double_placements_total",
    "homing_lookups_timed_out_total{reason=\"ring_not_handshaked\"}",
    "homing_lookups_timed_out_total{reason=\"ring_not_synced\"}",
    "homing_lookups_timed_out_total{reason=\"user_weak\"}",
    "homing_lookups_timed_out_total{reason=\"user_moving\"}",
    "homing_lookups_timed_out_total{reason=\"no_backend\"}",
    "homing_lookup_delay_seconds_count{reason=\"ring_not_handshaked\"}",
    "homing_lookup_delay_seconds_count{reason=\"ring_not_synced\"}",
    "homing_lookup_delay_seconds_count{reason=\"user_weak\"}",
    "homing_lookup_delay_seconds_count{reason=\"user_moving\"}",
    "homing_lookup_delay_seconds_count{reason=\"no_backend\"}",
];

/// The figures of the proxy with this number.
fn scrape(stage: &Stage, number: u8) -> BTreeMap<String, f64> {
    let at = SocketAddr::new(stage.site.address(number).into(), stage.address().port());
    let request = Request::new("GET", "/metrics").token(READ);
    let text = request.send(&At::Tcp(at)).expect(200).body;
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let figure = |line: &str| {
        let (name, value) = line.rsplit_once(' ')?;
        Some((name.to_owned(), value.parse().ok()?))
    };
    lines.filter_map(figure).collect()
}

/// Does something, and waits until exactly these counters have gone up by so much.
#[track_caller]
fn counts(stage: &Stage, wanted: &[(&str, f64)], cause: impl FnOnce()) {
    let before = scrape(stage, 1);
    cause();
    let mut moved = Vec::new();
    let mut look = || {
        let now = scrape(stage, 1);
        let all = COUNTERS.map(|name| (name, now[name] - before[name]));
        moved = all.into_iter().filter(|it| it.1 != 0.0).collect();
        moved == wanted
    };
    let end = homing_kit::e2e::now() + PATIENCE;
    while !look() && homing_kit::e2e::now() < end {
        thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(moved, wanted);
}

fn keep_alives(stage: &Stage) {
    let wanted = [
        ("homing_keep_alives_total", 3.0),
        ("homing_keep_alives_skipped_total", 1.0),
    ];
    counts(stage, &wanted, || {
        let fifo = &stage.director.sockets().notify;
        let mut fifo = OpenOptions::new().write(true).open(fifo).expect("a FIFO");
        let lines = format!("user1\nuser2\n{}\nuser3\n", "a".repeat(2000));
        fifo.write_all(lines.as_bytes()).expect("keep-alives");
    });
}

/// Auth is not there for two clients, and hangs up on a third.
fn troubles_of_auth(stage: &Stage) {
    let (auth, away) = (stage.file("auth"), stage.file("auth-away"));
    let client = || {
        let mut client = UnixStream::connect(&stage.director.sockets().login).expect("a socket");
        client.set_read_timeout(Some(PATIENCE)).expect("a limit");
        client
            .write_all(b"VERSION\t1\t2\nCPID\t4711\n")
            .expect("a handshake");
        let _ = client.read_to_end(&mut Vec::new());
    };
    fs::rename(&auth, &away).expect("auth goes");
    counts(stage, &[("homing_auth_dial_failures_total", 2.0)], || {
        client();
        client();
    });
    let listener = UnixListener::bind(&auth).expect("another auth");
    counts(
        stage,
        &[("homing_auth_connections_lost_total", 1.0)],
        || {
            let hangs_up = thread::spawn(move || drop(listener.accept().expect("a connection")));
            client();
            hangs_up.join().expect("auth");
        },
    );
    fs::rename(&away, &auth).expect("auth is back");
}

/// Lookups at the first proxy of users that nobody can place now: all fail at their deadline.
fn in_vain(stage: &Stage, users: &[(&[u8], &str)]) {
    let hosts = StubAuth::ask(&stage.director.sockets().login, users);
    assert!(hosts.iter().all(Option::is_none), "{hosts:?}");
}

fn users_without_a_backend(stage: &Stage) {
    let wanted = [
        ("homing_lookups_timed_out_total{reason=\"no_backend\"}", 3.0),
        (
            "homing_lookup_delay_seconds_count{reason=\"no_backend\"}",
            3.0,
        ),
    ];
    let order = |what| {
        let path = format!("/api/v1/backends/127.61.0.16/{what}");
        stage.admin("POST", &path, "").expect(200);
    };
    order("down");
    let nowhere: [(&[u8], &str); 3] = [(b"a", "archive"), (b"b", "archive"), (b"c", "archive")];
    counts(stage, &wanted, || in_vain(stage, &nowhere));
    order("up");
    let delay = |rest: &str| {
        let name = format!("homing_lookup_delay_seconds_{rest}");
        scrape(stage, 1)[&name]
    };
    // Each has waited for two seconds.
    assert!(delay("sum{reason=\"no_backend\"}") > 5.9);
    assert_eq!(delay("bucket{reason=\"no_backend\",le=\"1.0\"}"), 0.0);
    assert_eq!(delay("bucket{reason=\"no_backend\",le=\"+Inf\"}"), 3.0);
}

/// Has a proxy hang. Its threads stop one after the other, and on a busy machine some work on for a while.
pub fn hang(director: &Director) {
    director.signal(libc::SIGSTOP);
    let threads = format!("/proc/{}/task", director.pid());
    let is_stopped = |thread: fs::DirEntry| {
        let status = fs::read_to_string(thread.path().join("status"));
        status.is_ok_and(|status| status.contains("State:\tT"))
    };
    wait_until("all threads stand still", PATIENCE, || {
        let mut threads = fs::read_dir(&threads).expect("a process").flatten();
        threads.all(is_stopped)
    });
}

/// While a neighbour hangs no move ends, and the proxies agree on nothing.
fn neighbour_that_hangs(stage: &Stage, neighbour: &Director) {
    let wanted = [
        (
            "homing_lookups_timed_out_total{reason=\"ring_not_synced\"}",
            2.0,
        ),
        (
            "homing_lookups_timed_out_total{reason=\"user_moving\"}",
            1.0,
        ),
        (
            "homing_lookup_delay_seconds_count{reason=\"ring_not_synced\"}",
            2.0,
        ),
        (
            "homing_lookup_delay_seconds_count{reason=\"user_moving\"}",
            1.0,
        ),
    ];
    let place = || stage.get("/api/v1/users/user1?tag=")["places"][0]["current"].clone();
    let home = place();
    let away = ["127.61.0.11", "127.61.0.12"].map(|it| json!(it));
    let away = away.iter().find(|it| **it != home).expect("another");
    let order = json!({ "backend": away }).to_string();
    thread::scope(|scope| {
        hang(neighbour);
        let orders = [
            ("/api/v1/users/user1/move?count=false", order.as_str()),
            ("/api/v1/backends/127.61.0.15/down", ""),
        ];
        for (path, body) in orders {
            scope.spawn(move || stage.admin("POST", path, body).expect(200));
        }
        wait_until("both have begun", PATIENCE, || {
            stage.get("/api/v1/status")["synced"] == false && place() == *away
        });
        counts(stage, &wanted, || {
            in_vain(stage, &[(b"user1", ""), (b"new1", ""), (b"new2", "")]);
        });
        neighbour.signal(libc::SIGCONT);
    });
    let took = scrape(stage, 1)["homing_ring_sync_duration_seconds"];
    // On a busy machine the neighbour may hang for so long that it joins the ring again, in a new round.
    let log = std::fs::read_to_string(neighbour.log()).expect("its log");
    assert!(took > 1.9 || log.contains("process stalled"), "{took}");
}

/// What a proxy says of its connection to another one.
fn of_conn(stage: &Stage, own: u8, what: &str, other: u8, side: &str) -> f64 {
    let other = stage.site.address(other);
    let name =
        format!("homing_ring_connection_{what}{{director=\"{other}:9090\",side=\"{side}\"}}");
    let figures = scrape(stage, own);
    // One that has just been replaced is not there for a moment.
    figures.get(&name).copied().unwrap_or(0.0)
}

/// Bytes that the first proxy has sent to its neighbours, and received from them; and what the second has
/// received from the first.
fn traffic(stage: &Stage) {
    const USERS: usize = 3000;
    let look = || {
        let of_both = |what| {
            let right = of_conn(stage, 1, what, 2, "right");
            right + of_conn(stage, 1, what, 3, "left")
        };
        let by_other = of_conn(stage, 2, "received_bytes_total", 1, "left");
        [
            of_both("sent_bytes_total"),
            of_both("received_bytes_total"),
            by_other,
        ]
    };
    let before = look();
    stage.log_in(USERS);
    // A user has some eight bytes. It is told to both, of whom one at most tells it back.
    wait_until("the ring is told about all users", PATIENCE, || {
        let now = look();
        let [sent, received, by_other] = [0, 1, 2].map(|at| now[at] - before[at]);
        let least = 4.0 * USERS as f64;
        by_other > least && sent > by_other + least && received < sent
    });
}

fn lag(stage: &Stage, neighbour: &Director) {
    wait_until("the lag of a neighbour is seen", PATIENCE, || {
        hang(neighbour);
        // Homings ask each other every two seconds.
        thread::sleep(Duration::from_millis(3200));
        neighbour.signal(libc::SIGCONT);
        (0..20).any(|_| {
            thread::sleep(Duration::from_millis(50));
            of_conn(stage, 1, "ping_seconds", 2, "right") > 0.5
        })
    });
}

/// Somebody in the place of the third proxy says that a user is elsewhere.
fn double_placement(stage: &Stage, mut third: Director) {
    third.stop();
    let user = stage.get("/api/v1/users/user7?tag=");
    let home = &user["places"][0]["current"];
    let other = ["127.61.0.11", "127.61.0.12"];
    let other = other.iter().find(|it| *home != **it).expect("another");
    let own = stage.site.address(3);
    let hello = format!(
        "VERSION\tdirector\t1\t9\nME\t{own}\t9090\t1\nHOST-HAND-START\t0\nHOST-HAND-END\t0\n\
         OPTIONS\tconsistent-hashing\nDONE\n"
    );
    counts(stage, &[("homing_double_placements_total", 1.0)], || {
        let to = SocketAddr::new(stage.site.address(1).into(), 9090);
        let mut ring: TcpStream = stage.connect_to(to, 3);
        ring.write_all(hello.as_bytes()).expect("a handshake");
        let mut said = Vec::new();
        while !said.ends_with(b"\nDONE\n") {
            let mut byte = [0];
            ring.read_exact(&mut byte).expect("a handshake");
            said.extend(byte);
        }
        let line = format!("USER\t{}\t{other}\n", user["hash"]);
        ring.write_all(line.as_bytes()).expect("a line");
        // It hangs up when it has been heard.
        wait_until("the user is seen twice", PATIENCE, || {
            scrape(stage, 1)["homing_double_placements_total"] > 0.0
        });
    });
}

#[test]
fn each_figure_follows_its_cause() {
    let (stage, mut others) =
        Stage::in_ring("lookup_timeout = \"2 s\"\ndirector_fencing = false\n");
    traffic(&stage);
    keep_alives(&stage);
    troubles_of_auth(&stage);
    users_without_a_backend(&stage);
    neighbour_that_hangs(&stage, &others[0]);
    lag(&stage, &others[0]);
    double_placement(&stage, others.remove(1));
}
