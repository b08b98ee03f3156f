//! The mock backends, and the phases of a login against their known delays.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use homing_tls::pem;
use loadgen::{Amount, MailProtocol, Security, Users};

use crate::mailserver::{Verdict, plan, right, start};
use crate::mocks::{Mocks, group, seconds};

/// Each phase has at least its delay, and together they have no more than the whole. So none has the delay of another.
#[test]
fn each_phase_has_its_own_delay() {
    // Before a plain greeting the backend's clock may start earlier than the client's.
    for (kind, greeting) in [("imaps", 0.2), ("imap-starttls", 0.0)] {
        let mocks = Mocks::start(
            kind,
            1,
            &format!("--tls-delay 0.1 --greeting-delay {greeting} --login-delay 0.3"),
        );
        let table = mocks.loadgen(
            0,
            &format!(
                "run --target {kind}:$NET.1:$PORT --tls-any --users 8 --storm 0 --json a.json"
            ),
        );
        let result = mocks.json("a.json");
        let mut sum = 0.0;
        for (name, delay) in [
            ("connect", 0.0),
            ("TLS", 0.1),
            ("greeting", greeting),
            ("login", 0.3),
        ] {
            let phase = group(&result, name);
            assert_eq!(phase["latency"]["count"], 8, "{table}");
            assert!(seconds(phase, "p50") >= delay, "{name}\n{table}");
            assert!(table.contains(&format!("\n  {name} ")), "{table}");
            sum += seconds(phase, "mean");
        }
        assert!(sum <= seconds(&result, "mean") * 1.002, "{table}");
    }
}

#[test]
fn a_given_certificate_is_verified_and_resumption_can_be_turned_off() {
    let made = rcgen::generate_simple_self_signed(["mock.example".to_owned()]).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("both.pem");
    let key = pem::of_key(&made.signing_key.serialize_der());
    std::fs::write(&file, pem::of_certificate(made.cert.der()) + &key).unwrap();
    let file = file.display();
    let run = format!(
        "run --target imaps:$NET.1:$PORT --tls-ca {file} --tls-name mock.example --tls-resume --users 8 \
         --connections 1 --lookups 8 --json a.json"
    );
    for (option, resumes) in [("", true), ("--tls-no-resume", false)] {
        let mocks = Mocks::start("imaps", 1, &format!("--tls-certificate {file} {option}"));
        let table = mocks.loadgen(0, &run);
        let resumed = &mocks.json("a.json")["sessions"]["handshakes"]["resumed"];
        assert_eq!(resumed.as_u64().unwrap() > 0, resumes, "{table}");
    }
}

/// The kernel drops a SYN while the listen queue is full, and the client repeats it after a second.
#[test]
fn a_full_listen_queue_delays_the_connect_phase() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&listener).listen(0).unwrap();
    let address = listener.local_addr().unwrap();
    let _queued = TcpStream::connect(address).unwrap();
    let mut plan = plan(&[&start(MailProtocol::Imap, Security::Plain, right)]);
    plan.targets = vec![format!("imap:{address}").parse().unwrap()];
    plan.users = Users::Known {
        count: 1,
        preload: false,
    };
    plan.amount = Amount::Lookups(1);
    let mut serve = Some(move || {
        let mut client = listener.incoming().nth(1).unwrap().unwrap();
        client.write_all(b"* OK\r\na OK backend=one\r\n").unwrap();
        BufReader::new(client).lines().nth(1);
    });
    // The first report of progress follows the first SYN.
    let report = loadgen::run(&plan, |_| drop(serve.take().map(std::thread::spawn))).unwrap();
    let result = serde_json::to_value(&report).unwrap();
    assert!(seconds(group(&result, "connect"), "p50") > 0.9, "{report}");
}

fn log_in(mocks: &Mocks, backend: u8, command: &str) -> TcpStream {
    let mut stream = TcpStream::connect(mocks.address(backend)).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(30)))
        .unwrap();
    stream
        .write_all(format!("a {command}\r\n").as_bytes())
        .unwrap();
    assert!(
        BufReader::new(&stream)
            .lines()
            .any(|line| line.unwrap().starts_with("a OK"))
    );
    stream
}

/// Homing would send no client to a backend that accepts it.
#[test]
fn a_password_that_begins_with_wrong_is_rejected() {
    let mocks = Mocks::start("imap", 1, "");
    // The second has `\0ann\0wrong-1`.
    for command in [
        "LOGIN \"ann\" \"wrong-1\"",
        "AUTHENTICATE PLAIN AGFubgB3cm9uZy0x",
    ] {
        let mut stream = TcpStream::connect(mocks.address(1)).unwrap();
        write!(stream, "a {command}\r\n").unwrap();
        let response = BufReader::new(stream).lines().nth(1).unwrap().unwrap();
        assert!(
            response.starts_with("a NO [AUTHENTICATIONFAILED]"),
            "{response}"
        );
    }
    log_in(&mocks, 1, "LOGIN wrong-ann x");
}

#[test]
fn a_user_on_two_backends_at_once_is_found_and_a_move_is_not() {
    let mocks = Mocks::start("imap", 3, "");
    let first = log_in(&mocks, 1, "LOGIN ann x");
    mocks.loadgen(0, "mock-control control freeze $NET.1");
    first.shutdown(std::net::Shutdown::Both).unwrap();
    let _moved = [(); 2].map(|()| log_in(&mocks, 2, "LOGIN \"ann\" x"));
    mocks.loadgen(0, "mock-control control status");
    mocks.loadgen(0, "mock-control control freeze $NET.2");
    let _others = ["LOGIN {3}\r\nann {1}\r\nx", "AUTHENTICATE PLAIN AGFubgB4"]
        .map(|command| log_in(&mocks, 3, command));
    let status = mocks.loadgen(1, "mock-control control status");
    assert!(
        status.contains("on_two_backends=2\nthe first: \"ann\""),
        "{status}"
    );
}

#[test]
fn wrong_arguments_are_refused_with_their_remedy() {
    let mocks = Mocks::start("imap", 1, "");
    let refused = |arguments: &str, remedy| {
        let text = mocks.loadgen(2, arguments);
        assert!(text.contains(remedy), "{arguments}: {text}");
    };
    // The control socket is taken, so nothing would listen if the wildcard were accepted.
    for wildcard in ["0.0.0.0", "[::]", "[::ffff:0.0.0.0]"] {
        refused(
            &format!("mock-backends --control control --listen imap:{wildcard}:$PORT"),
            "name each address",
        );
    }
    refused("mock-backends", "--listen");
    refused(
        "mock-backends --listen imaps:$NET.1:$PORT --tls-certificate /dev/null",
        "the certificate and its key",
    );
    refused("mock-backends --listen imap:$NET.1:$PORT", "a free port");
    refused(
        "mock-backends --listen imap:$NET.9-$NET.1:$PORT",
        "the lowest first",
    );
    refused("mock-control control kill $NET.2", "no mock backend at");
    refused("mock-control control kill", "BACKENDS");
    for (options, remedy) in [
        ("--threads 0", "at least one"),
        ("--threads 2 --pin 5000", "a lower --pin"),
        ("--source 127.0.0.0/33", "a network such as"),
        ("--recovery --hold 1", "without --hold"),
        ("--recovery --backoff 0", "above 0"),
        ("--fail-if 'hit>0'", "with --recovery"),
        ("--recovery --fail-if 'outage-rate>1'", "outage-p50"),
    ] {
        refused(&format!("run --target imap:$NET.1:$PORT {options}"), remedy);
    }
}

#[test]
fn the_table_of_200_backends_fits_a_screen() {
    let server = start(MailProtocol::Imap, Security::Plain, |_, user, _| {
        Verdict::In(user.replace("user", "10.0.0."))
    });
    let mut plan = plan(&[&server]);
    plan.users = Users::Known {
        count: 200,
        preload: true,
    };
    let report = loadgen::run(&plan, |_| {}).unwrap();
    let table = report.to_string();
    assert_eq!(report.backends.len(), 200);
    assert!(
        table.lines().count() <= 30 && table.contains("194 more"),
        "{table}"
    );
    assert!(!table.contains("lookup"), "{table}");
}
