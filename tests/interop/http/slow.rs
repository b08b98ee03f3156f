//! Clients that are slow, on purpose or not: each is given up in time, and disturbs nobody else.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use crate::interop::http::routes::{described, filled};
use crate::interop::http::stage::{ADMIN, Stage};
use homing_kit::e2e::PATIENCE;
use homing_kit::http_client::{Answer, Request};

fn connect(stage: &Stage) -> TcpStream {
    let stream = TcpStream::connect(stage.address()).expect("the listener");
    stream.set_read_timeout(Some(PATIENCE)).expect("a limit");
    stream
}

/// Sends a byte now and then until the proxy has hung up, and returns what it said.
fn trickle(mut stream: TcpStream, begin: &[u8], byte: &[u8]) -> Vec<u8> {
    stream.write_all(begin).expect("a beginning");
    let mut said = Vec::new();
    let mut buffer = [0; 4096];
    stream
        .set_read_timeout(Some(Duration::from_millis(200)))
        .expect("a limit");
    for _ in 0..600 {
        match stream.read(&mut buffer) {
            Ok(0) => return said,
            Ok(count) => said.extend_from_slice(&buffer[..count]),
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => return said,
            Err(_) => {}
        }
        if stream.write_all(byte).is_err() {
            return said;
        }
    }
    panic!("a client that sends a byte now and then is never given up");
}

/// The beginnings of a request of each route, whose head never ends; and of each that takes a document, whose
/// document never does.
fn begun(stage: &Stage) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    let (mut heads, mut bodies) = (Vec::new(), Vec::new());
    for (method, path, operation) in described(stage).operations() {
        let request = Request::new(&method, &filled(&path)).token(ADMIN);
        let mut head = request.bytes();
        head.truncate(head.len() - 2);
        heads.push([&head, &b"X-A: "[..]].concat());
        if !operation["requestBody"].is_null() {
            bodies.push(request.header("Content-Length", "10000").bytes());
        }
    }
    (heads, bodies)
}

#[test]
fn slow_heads_and_bodies_are_given_up_on_every_route_while_others_are_served() {
    let stage = Stage::start();
    let before = stage.get("/api/v1/dump");
    let (heads, bodies) = begun(&stage);
    assert!(heads.len() > 35 && bodies.len() > 7, "{}", bodies.len());
    let stage = &stage;
    // All at once, each from an address of its own: one peer may not have this many.
    std::thread::scope(|scope| {
        let mut from = 10..;
        let mut slow = |begin: Vec<u8>, byte: &'static [u8]| {
            let stream = stage.connect_from(from.next().expect("an address"));
            scope.spawn(move || trickle(stream, &begin, byte))
        };
        let heads: Vec<_> = heads.into_iter().map(|it| slow(it, b"a")).collect();
        let bodies: Vec<_> = bodies.into_iter().map(|it| slow(it, b" ")).collect();
        let silent = scope.spawn(|| {
            let mut said = Vec::new();
            let _ = connect(stage).read_to_end(&mut said);
            said
        });
        for _ in 0..20 {
            stage.admin("GET", "/api/v1/status", "").expect(200);
        }
        stage.log_in(10);
        for body in bodies {
            let said = body.join().expect("a client");
            Answer::parse(&said).expect(408).problem("client");
        }
        for head in heads {
            let said = head.join().expect("a client");
            let said = String::from_utf8_lossy(&said);
            assert!(!said.contains("200 OK"), "{said}");
        }
        assert!(silent.join().expect("a client").is_empty());
    });
    assert_eq!(stage.get("/api/v1/dump"), before, "something was changed");
}

#[test]
fn whoever_does_not_read_is_given_up_and_one_peer_takes_not_all_connections() {
    let stage = Stage::start();
    // Many answers that nobody reads, on connections that are all that one peer may have.
    let deaf: Vec<_> = (0..60)
        .map(|_| {
            let mut stream = connect(&stage);
            let one = format!(
                "GET /page.js HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {ADMIN}\r\n\r\n"
            );
            // Those that are refused are closed.
            let _ = stream.write_all(one.repeat(200).as_bytes());
            stream
        })
        .collect();
    // The peer has no more, others have.
    Request::new("GET", "/metrics")
        .send(&stage.path())
        .expect(200);
    stage.log_in(10);
    stage.director.wait_log("rejected: it has 32 already");
    // Given up at last, though they are still there.
    homing_kit::e2e::wait_until("the peer is served again", PATIENCE, || {
        let mut stream = connect(&stage);
        let request = Request::new("GET", "/").bytes();
        let mut said = Vec::new();
        let asked = stream
            .write_all(&request)
            .and_then(|()| stream.read_to_end(&mut said));
        asked.is_ok() && said.starts_with(b"HTTP/1.1 200")
    });
    drop(deaf);
}

#[test]
fn an_answer_that_nobody_reads_is_cut() {
    let stage = Stage::start();
    let asked = 150;
    let mut deaf = UnixStream::connect(stage.file("http")).expect("the listener");
    let request = "GET /page.js HTTP/1.1\r\nHost: a\r\n\r\n";
    deaf.write_all(request.repeat(asked).as_bytes())
        .expect("requests");
    let open = |stage: &Stage| {
        let metrics = stage.admin("GET", "/metrics", "").expect(200).body;
        let line = metrics
            .lines()
            .find(|it| it.starts_with("homing_http_connections "));
        line.expect("a number").to_owned()
    };
    assert_eq!(open(&stage), "homing_http_connections 2.0");
    homing_kit::e2e::wait_until("only who asks is there", PATIENCE, || {
        open(&stage) == "homing_http_connections 1.0"
    });
    let mut said = Vec::new();
    let _ = deaf.read_to_end(&mut said);
    let whole = asked * homing::api::http::page::JS.len();
    assert!(said.len() < whole, "{} of {whole} bytes", said.len());
}
