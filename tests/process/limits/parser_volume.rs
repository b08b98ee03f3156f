//! LMTP, doveadm and quota-status at ten times the usual sizes, under a memory cap.
//!
//! `make test-parsers` also runs the usual sizes, and prints the CPU time and the memory of both. That the work is linear
//! is counted in `tests/fuzz/linear.rs`.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;

use homing_kit::e2e::status_field;

use crate::process::lmtp::volume::{self as lmtp_volume, LINE, text};
use crate::process::rig::stage::{lone, metric, open_to_all, without_root};
use homing_kit::networks::Network;
use homing_kit::standalone::homing::PROGRAM;
use homing_kit::standalone::{Homing, SOON, Site, wait_until};

const MEMORY_CAP: usize = 128 << 20;
/// How far one client may raise the peak of the process's memory, in KiB.
const MAX_GROWTH: usize = 16 << 10;
/// How often the full run repeats each exchange, so that its CPU time can be measured.
const REPETITIONS: u32 = 20;

const LMTP: u16 = 10_024;
const DOVEADM: u16 = 24_245;
const QUOTA_STATUS: u16 = 12_340;

/// The password is `secret`.
const DOVEADM_LOGIN: &str = "VERSION\tdoveadm-server\t1\t0\nPLAIN\tAGRvdmVhZG0Ac2VjcmV0\n";

/// What a client sends on one connection, and how often a text must stand in the answers.
struct Exchange {
    port: u16,
    request: String,
    answer: &'static str,
    answers: usize,
}

fn serve(address: SocketAddr, converse: fn(&TcpStream) -> io::Result<()>) {
    let listener = TcpListener::bind(address).unwrap();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // An error means that the proxy has gone.
            let _ = stream.set_nodelay(true).and_then(|()| converse(&stream));
        }
    });
}

/// A backend at which each command succeeds.
fn converse_as_doveadm(mut stream: &TcpStream) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    stream.write_all(b"VERSION\tdoveadm-client\t1\t3\n-\n")?;
    lines.find(|line| line.starts_with("PLAIN"));
    stream.write_all(b"+\n")?;
    if lines.next().is_some_and(|line| line.ends_with("\tsave")) {
        lines.find(|line| line == ".");
    }
    stream.write_all(b"\0\0\0\0\x03\n+\n")
}

/// A backend at which each mailbox has room.
fn converse_as_quota_status(mut stream: &TcpStream) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.find(String::is_empty);
    stream.write_all(b"action=OK\n\n")
}

struct Proxy {
    homing: Homing,
    network: Network,
}

impl Proxy {
    fn start() -> Proxy {
        let network = Network::claim();
        let (own, backend) = (network.address(1), network.address(11));
        lmtp_volume::serve((backend, LMTP).into(), true, &Default::default());
        serve((backend, DOVEADM).into(), converse_as_doveadm);
        serve((backend, QUOTA_STATUS).into(), converse_as_quota_status);
        let mut site = without_root(lone(Site::new()));
        open_to_all(&site);
        let password_file = site.path("password");
        std::fs::write(&password_file, "secret\n").unwrap();
        for (kind, port) in [
            ("lmtp", LMTP),
            ("doveadm", DOVEADM),
            ("quota-status", QUOTA_STATUS),
        ] {
            site = site.append(&format!(
                "[[listener]]\ntype = \"{kind}\"\naddress = \"{own}:{port}\"\nallow = [\"127.0.0.0/8\"]\n"
            ));
        }
        let site = site
            .set("cores", "1")
            .set("log_level", "\"info\"")
            .set("director_mail_servers", &format!("\"{backend}\""))
            .set("lmtp_backend_port", &LMTP.to_string())
            .set("lmtp_add_received_header", "false")
            .set("doveadm_password_file", &format!("{password_file:?}"));
        site.write();
        let mut command = Command::new("prlimit");
        command.arg(format!("--data={MEMORY_CAP}"));
        command.arg(std::env::var("HOMING").unwrap_or(PROGRAM.to_owned()));
        command.args(site.command().get_args());
        let homing = Homing::start(site, command);
        Proxy { homing, network }
    }

    fn connect(&self, port: u16) -> TcpStream {
        let socket = TcpStream::connect((self.network.address(1), port)).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        socket
    }

    /// Sends the whole request without waiting for an answer, and checks the answers.
    fn run(&self, exchange: &Exchange) {
        let (socket, mut said) = (self.connect(exchange.port), String::new());
        thread::scope(|scope| {
            scope.spawn(|| {
                (&socket).write_all(exchange.request.as_bytes()).unwrap();
                socket.shutdown(Shutdown::Write).unwrap();
            });
            (&socket).read_to_string(&mut said).unwrap();
        });
        let answers = said.matches(exchange.answer).count();
        assert_eq!(answers, exchange.answers, "{said:.2000}");
    }

    /// The proxy's peak memory, in KiB.
    fn peak_memory(&self) -> usize {
        status_field(self.homing.pid(), "VmHWM:")[0]
            .parse()
            .unwrap()
    }

    /// The CPU time of all threads. Clock ticks would be too coarse.
    fn cpu_time(&self) -> Duration {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.homing.pid())).unwrap();
        let nanoseconds = tasks.flatten().filter_map(|task| {
            let counts = std::fs::read_to_string(task.path().join("schedstat")).ok()?;
            counts.split(' ').next()?.parse::<u64>().ok()
        });
        Duration::from_nanos(nanoseconds.sum())
    }
}

/// Runs the exchange of each size at a new proxy, and prints a row of figures for it.
fn measure(what: &str, usual: usize, exchange: impl Fn(usize) -> Exchange) {
    let (sizes, repetitions) = match std::env::var_os("HOMING_FULL_SIZE") {
        Some(_) => (vec![usual, 10 * usual], REPETITIONS),
        None => (vec![10 * usual], 1),
    };
    for size in sizes {
        let (proxy, request) = (Proxy::start(), exchange(size));
        // The first one loads the program's code.
        proxy.run(&exchange(1));
        let (memory, time) = (proxy.peak_memory(), proxy.cpu_time());
        (0..repetitions).for_each(|_| proxy.run(&request));
        let time = proxy.cpu_time().saturating_sub(time) / repetitions;
        let growth = proxy.peak_memory().saturating_sub(memory);
        println!("| {what} | {size} | {time:.1?} | {growth} KiB |");
        assert!(growth <= MAX_GROWTH);
    }
}

/// A message with one BDAT chunk for each line.
fn delivery(recipients: usize, lines: usize) -> Exchange {
    let mut request = format!("LHLO mx\r\nMAIL FROM:<{}@example.net>\r\n", lines * LINE);
    for user in 0..recipients {
        request += &format!("RCPT TO:<user{user}@example.org>\r\n");
    }
    for line in 0..lines {
        request += &format!("BDAT {LINE}\r\n");
        request += str::from_utf8(text(line * LINE, LINE)).unwrap();
    }
    Exchange {
        port: LMTP,
        request: request + "BDAT 0 LAST\r\nQUIT\r\n",
        answer: " Saved\r\n",
        answers: recipients,
    }
}

/// doveadm commands of which this many succeed.
fn commands(lines: &str, successes: usize) -> Exchange {
    Exchange {
        port: DOVEADM,
        request: format!("{DOVEADM_LOGIN}{lines}"),
        answer: "\n+\n",
        // The login has the same answer.
        answers: 1 + successes,
    }
}

fn quota_requests(count: usize, attributes: usize) -> Exchange {
    let attributes = "helo_name=mx.example.net\n".repeat(attributes);
    Exchange {
        port: QUOTA_STATUS,
        request: format!("{attributes}recipient=ann@example.org\n\n").repeat(count),
        answer: "action=OK\n\n",
        answers: count,
    }
}

#[test]
fn lmtp_has_bounded_memory() {
    measure("LMTP, pipelined chunks", 1000, |lines| delivery(1, lines));
    measure("LMTP, recipients", 100, |recipients| {
        delivery(recipients, 1)
    });
}

#[test]
fn doveadm_has_bounded_memory() {
    measure("doveadm, pipelined commands", 30, |count| {
        commands(&"\tann\tpurge\n".repeat(count), count)
    });
    measure("doveadm, arguments", 999, |count| {
        commands(&format!("\tann\texpunge{}\n", "\tall".repeat(count)), 1)
    });
    measure("doveadm, letters of a cluster", 100_000, |letters| {
        let line = format!("\tann\texpunge\t-{}\n", "d".repeat(letters));
        commands(&line, usize::from(letters <= 10_000))
    });
    measure("doveadm, lines of a saved message", 10_000, |lines| {
        let line = str::from_utf8(text(0, LINE)).unwrap();
        commands(&format!("\tann\tsave\n{}.\n", line.repeat(lines)), 1)
    });
}

#[test]
fn quota_status_has_bounded_memory() {
    measure("quota-status, pipelined requests", 30, |count| {
        quota_requests(count, 30)
    });
    measure("quota-status, attributes", 60, |count| {
        quota_requests(1, count)
    });
}

#[test]
fn a_long_doveadm_line_counts_against_the_budget_until_it_is_done() {
    const LENGTH: usize = 1_000_000;
    let proxy = Proxy::start();
    let buffers = || metric(&proxy.homing.site, "homing_mail_buffer_bytes") as usize;
    let mut socket = proxy.connect(DOVEADM);
    let begun = format!("{DOVEADM_LOGIN}\tann\texpunge\t{}", "x".repeat(LENGTH));
    socket.write_all(begun.as_bytes()).unwrap();
    wait_until("the line counts", || buffers() > LENGTH);
    socket.write_all(b"\n").unwrap();
    wait_until("its memory is free", || {
        (1..LENGTH / 10).contains(&buffers())
    });
}
