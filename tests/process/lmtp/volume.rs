//! LMTP with ten times the usual: large messages, many recipients, many connections. Memory stays bounded, and a refusal
//! past a limit waits for nothing. `make test-deliveries` runs these with the full sizes.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, LazyLock};
use std::thread;

use homing_kit::e2e::{Site, backend_address, status_field};
use parking_lot::Mutex;

use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Homing, many_descriptors};
use homing_kit::tier::{LMTP_BACKEND_PORT, Tier};

const MB: usize = 1 << 20;
/// Lines after which the text of a message repeats itself. A prime, so a piece in the wrong place shows.
const PERIOD: usize = 1291;
pub const LINE: usize = 78;
/// Two periods: each piece of at most one is a slice of it.
static TEXT: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let lines = (0..2 * PERIOD).map(|at| format!("{:076}\r\n", at % PERIOD));
    lines.flat_map(String::into_bytes).collect()
});

/// One size for `make test`, and one for `make test-deliveries`; in whole lines.
fn size(short: usize, full: usize) -> usize {
    let is_full = std::env::var_os("HOMING_FULL_SIZE").is_some();
    (if is_full { full } else { short }) / LINE * LINE
}

/// The bytes of every message from `at` on, at most `most` of them.
pub fn text(at: usize, most: usize) -> &'static [u8] {
    &TEXT[at % (PERIOD * LINE)..][..most.min(PERIOD * LINE)]
}

/// Recipient and size of each message that has reached a backend whole and unchanged.
type Stored = Arc<Mutex<Vec<(String, usize)>>>;

/// Runs a backend until this program ends.
pub fn serve(address: SocketAddr, has_chunking: bool, stored: &Stored) {
    let (listener, stored) = (TcpListener::bind(address).unwrap(), Arc::clone(stored));
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let stored = Arc::clone(&stored);
            thread::spawn(move || converse(&stream, has_chunking, &stored));
        }
    });
}

/// A backend that compares messages with [`text`], and keeps none. The sender's address says how long one is.
fn converse(stream: &TcpStream, has_chunking: bool, stored: &Stored) -> io::Result<()> {
    let say = |text: &str| (&mut &*stream).write_all(text.as_bytes());
    let mut input = BufReader::with_capacity(64 << 10, stream);
    let (mut recipients, mut size, mut at) = (Vec::new(), 0, 0);
    stream.set_nodelay(true)?;
    say("220 ready\r\n")?;
    loop {
        let mut line = String::new();
        input.read_line(&mut line)?;
        let words: Vec<&str> = line.split([' ', '<', '@', '\r']).collect();
        let mut is_whole = false;
        match words[..] {
            ["LHLO", ..] if has_chunking => say("250-backend\r\n250-CHUNKING\r\n")?,
            ["MAIL", _, sender, ..] => (size, at) = (sender.parse().expect("a size"), 0),
            ["RCPT", _, user, ..] => recipients.push(user.to_owned()),
            ["DATA", ..] => {
                say("354 OK\r\n")?;
                at = compare(&mut input, 0, size)?;
                input.read_line(&mut line)?;
                assert_eq!(line, "DATA\r\n.\r\n");
                is_whole = true;
            }
            ["BDAT", length, last, ..] => {
                at = compare(
                    &mut input,
                    at,
                    at + length.parse::<usize>().expect("a size"),
                )?;
                is_whole = last == "LAST";
            }
            ["" | "QUIT", ..] => return Ok(()),
            _ => {}
        }
        if !is_whole {
            say("250 PIPELINING\r\n")?;
            continue;
        }
        let answers = "250 2.0.0 Saved\r\n".repeat(recipients.len());
        (stored.lock()).extend(recipients.drain(..).map(|user| (user, at)));
        say(&answers)?;
    }
}

/// Reads these bytes of a message, and returns `end`.
fn compare(input: &mut impl Read, mut at: usize, end: usize) -> io::Result<usize> {
    let mut buffer = vec![0; text(at, end - at).len()];
    while at < end {
        let expected = text(at, end - at);
        let piece = &mut buffer[..expected.len()];
        input.read_exact(piece)?;
        assert!(piece == expected, "the message differs behind byte {at}");
        at += piece.len();
    }
    Ok(end)
}

/// A proxy whose peak of memory is measured, and what its backends have stored.
struct Measured {
    tier: Tier<()>,
    stored: Stored,
    /// The peak after one small delivery.
    base: usize,
}

impl Measured {
    /// Every other backend has CHUNKING. The proxy has this many descriptors.
    fn start(backends: usize, descriptors: usize, settings: &[(&str, &str)]) -> Measured {
        Measured::start_limited(backends, &format!("--nofile={descriptors}"), settings)
    }

    /// `limit`: an option of prlimit.
    fn start_limited(backends: usize, limit: &str, settings: &[(&str, &str)]) -> Measured {
        many_descriptors();
        let stored = Stored::default();
        let backend = |site: &Site, number| {
            let address = (backend_address(site, number), LMTP_BACKEND_PORT);
            serve(address.into(), number % 2 == 0, &stored);
        };
        let mut builder = Tier::builder()
            .backends(backends, backend)
            .lmtp()
            .set("log_level", "\"info\"")
            .set("lmtp_add_received_header", "false");
        for (key, value) in settings {
            builder = builder.set(key, value);
        }
        let tier = builder.start_with(|site, _| {
            site.write();
            let (mut command, own) = (Command::new("prlimit"), site.command());
            command.arg(limit);
            command.arg(own.get_program()).args(own.get_args());
            Homing::start(site, command)
        });
        let mut proxy = Measured {
            tier,
            stored,
            base: 0,
        };
        proxy.deliver(&users(0..1), LINE);
        proxy.stored.lock().clear();
        proxy.base = proxy.growth();
        proxy
    }

    /// By how many bytes the peak of the process's memory has risen.
    fn growth(&self) -> usize {
        let peak = &status_field(self.tier.proxies[0].pid(), "VmHWM:")[0];
        peak.parse::<usize>().unwrap() * 1024 - self.base
    }

    #[track_caller]
    fn assert_growth(&self, most: usize) {
        let [growth, most] = [self.growth(), most].map(|bytes| bytes as f64 / MB as f64);
        println!("the peak has risen by {growth:.1} MB, of {most:.1} that it may");
        assert!(growth <= most);
    }

    #[track_caller]
    fn assert_stored(&self, users: &[String], size: usize) {
        let mut expected: Vec<_> = users.iter().map(|it| (it.clone(), size)).collect();
        let mut stored = std::mem::take(&mut *self.stored.lock());
        stored.sort();
        expected.sort();
        assert_eq!(stored, expected);
    }

    /// A client behind its LHLO.
    fn connect(&self) -> Client {
        let (mut client, greeting) = Client::connect(self.tier.lmtp(0));
        assert!(greeting.starts_with("220 "), "{greeting}");
        client.send_raw(b"LHLO mx.example.org\r\n");
        expect(&mut client, "250 ", 1);
        client
    }

    /// A client whose recipients are accepted.
    fn envelope(&self, users: &[String], size: usize) -> Client {
        let mut client = self.connect();
        send_envelope(&mut client, users, size);
        expect(&mut client, "250 ", 1 + users.len());
        client
    }

    fn deliver(&self, users: &[String], size: usize) {
        let mut client = self.envelope(users, size);
        send_text(&mut client, size);
        client.send_raw(b".\r\n");
        expect(&mut client, "250 ", users.len());
    }
}

fn users(numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("user{number}")).collect()
}

/// MAIL and each RCPT, in one write.
fn send_envelope(client: &mut Client, users: &[String], size: usize) {
    let rcpt = |user| format!("RCPT TO:<{user}@example.org>\r\n");
    let recipients = users.iter().map(rcpt).collect::<Vec<_>>().concat();
    client.send_raw(format!("MAIL FROM:<{size}@example.net>\r\n{recipients}").as_bytes());
}

/// Reads this many answers, whose last lines must begin so.
#[track_caller]
fn expect(client: &mut Client, begin: &str, count: usize) {
    for _ in 0..count {
        let mut line = client.line();
        while line.get(3..4) == Some("-") {
            line = client.line();
        }
        assert!(line.starts_with(begin), "{line:?} for {begin:?}");
    }
}

/// DATA and a message, without its final dot.
fn send_text(client: &mut Client, size: usize) {
    client.send_raw(b"DATA\r\n");
    expect(client, "354 ", 1);
    for at in (0..size).step_by(PERIOD * LINE) {
        client.send_raw(text(at, size - at));
    }
}

#[test]
fn large_messages_pass_in_little_memory() {
    let (proxy, size) = (Measured::start(2, 4096, &[]), size(24 * MB, 250 * MB));
    thread::scope(|scope| {
        for first in [0, 8] {
            let proxy = &proxy;
            scope.spawn(move || proxy.deliver(&users(first..first + 8), size));
        }
    });
    proxy.assert_stored(&users(0..16), size);
    // Each has an eighth of lmtp_spool_memory until it goes to a file.
    proxy.assert_growth(2 * 8 * MB + 8 * MB);
}

#[test]
fn a_thousand_recipients_get_one_copy_each_and_the_next_must_wait() {
    let (proxy, size) = (Measured::start(20, 4096, &[]), size(MB / 2, 7 * MB));
    let mut client = proxy.envelope(&users(0..1000), size);
    client.send_raw(b"RCPT TO:<late@example.org>\r\n");
    expect(&mut client, "452 4.5.3 ", 1);
    send_text(&mut client, size);
    client.send_raw(b".\r\n");
    expect(&mut client, "250 ", 1000);
    proxy.assert_stored(&users(0..1000), size);
    // One copy, and buffers for each backend.
    proxy.assert_growth(size + 20 * MB / 2 + 4 * MB);
}

#[test]
fn under_a_memory_cap_long_lists_are_cut_to_100_recipients_and_then_new_messages_wait() {
    let settings = [("cores", "4"), ("lmtp_backend_max_connections", "500")];
    let proxy = Measured::start_limited(1, &format!("--data={}", 128 * MB), &settings);
    let (mut clients, mut counts) = (Vec::new(), Vec::new());
    let refusal = (0..300).find_map(|number| {
        // After the first list that is cut, 101 recipients show the same.
        let count = if counts.iter().all(|&count| count == 1000) {
            1000
        } else {
            101
        };
        let mut client = proxy.connect();
        send_envelope(
            &mut client,
            &users(number * 1000..number * 1000 + count),
            LINE,
        );
        let to_mail = client.line();
        if !to_mail.starts_with("250 ") {
            return Some(to_mail);
        }
        let answers = Vec::from_iter((0..count).map(|_| client.line()));
        let accepted = answers
            .iter()
            .take_while(|line| line.starts_with("250 "))
            .count();
        assert!(
            answers[accepted..]
                .iter()
                .all(|line| line.starts_with("452 4.5.3 "))
        );
        counts.push(accepted);
        clients.push(client);
        None
    });
    assert!(
        refusal.is_some_and(|line| line.starts_with("452 4.3.1 ")),
        "{counts:?}"
    );
    assert_eq!((counts[0], counts.last()), (1000, Some(&100)), "{counts:?}");
    assert_eq!(counts.iter().min(), Some(&100));
    // Half of the budgets of the two threads that serve LMTP, and their buffers.
    proxy.assert_growth(25 * MB + 4 * MB);
    let mut last = clients.pop().unwrap();
    send_text(&mut last, LINE);
    last.send_raw(b".\r\n");
    expect(&mut last, "250 ", 100);
    for mut client in clients {
        assert!(client.say("RSET").starts_with("250 "));
    }
    proxy.deliver(&users(0..1000), LINE);
}

#[test]
fn five_hundred_connections_have_their_messages_under_way_at_once() {
    let (size, users) = (size(20_000, 2 * MB), users(0..500));
    // The hash may give one backend more than the default of 50.
    let proxy = Measured::start(20, 4096, &[("lmtp_backend_max_connections", "500")]);
    let envelope = |user| proxy.envelope(user, size);
    let mut clients: Vec<Client> = users.chunks(1).map(envelope).collect();
    clients.iter_mut().for_each(|it| send_text(it, size));
    clients.iter_mut().for_each(|it| it.send_raw(b".\r\n"));
    clients.iter_mut().for_each(|it| expect(it, "250 ", 1));
    proxy.assert_stored(&users, size);
    // Up to lmtp_spool_memory, and each connection's buffers.
    let buffers = 48_000 + size.min(256_000);
    proxy.assert_growth((500 * size).min(64 * MB) + 500 * buffers);
}

#[test]
fn a_message_beyond_the_largest_size_is_refused() {
    let most = size(MB, 256 * MB).next_multiple_of(MB);
    let proxy = match most {
        MB => Measured::start(1, 4096, &[("lmtp_max_message_size", "\"1 M\"")]),
        _ => Measured::start(1, 4096, &[]),
    };
    let mut client = proxy.connect();
    client.send_raw(format!("MAIL FROM:<> SIZE={}\r\n", most + 1).as_bytes());
    expect(&mut client, "552 5.3.4 ", 1);
    let fits = most / LINE * LINE;
    let mut client = proxy.envelope(&users(0..2), fits + LINE);
    send_text(&mut client, fits + LINE);
    client.send_raw(b".\r\nNOOP\r\n");
    expect(&mut client, "552 5.3.4 ", 2);
    expect(&mut client, "250 ", 1);
    proxy.deliver(&users(2..3), fits);
    proxy.assert_stored(&users(2..3), fits);
    proxy.assert_growth(24 * MB);
}

/// What fills each limit stays until the refusal has come. So the refusal cannot have waited for room.
#[test]
fn a_full_spool_a_busy_backend_and_a_full_proxy_refuse_at_once() {
    let proxy = Measured::start(1, 2000, &[("lmtp_spool_limit", "\"1 M\"")]);
    let size = 9000 * LINE;
    let mut first = proxy.envelope(&users(0..1), size);
    first.send_raw(format!("BDAT {size}\r\n").as_bytes());
    for at in (0..size).step_by(PERIOD * LINE) {
        first.send_raw(text(at, size - at));
    }
    expect(&mut first, "250 ", 1);
    let mut second = proxy.envelope(&users(1..2), size);
    send_text(&mut second, size);
    second.send_raw(b".\r\n");
    expect(&mut second, "452 ", 1);

    let mut clients = Vec::new();
    let refusal = (0..200).find_map(|_| {
        let mut client = proxy.envelope(&[], 0);
        let answer = client.say("RCPT TO:<ann@example.org>");
        clients.push(client);
        Some(answer).filter(|it| !it.starts_with("250 "))
    });
    assert!(
        refusal.as_ref().is_some_and(|it| it.starts_with("451 ")),
        "{refusal:?}"
    );

    let refusal = (0..2000).find_map(|_| {
        let (client, greeting) = Client::connect(proxy.tier.lmtp(0));
        clients.push(client);
        Some(greeting).filter(|it| !it.starts_with("220 "))
    });
    assert!(
        refusal.as_ref().is_some_and(|it| it.starts_with("421 ")),
        "{refusal:?}"
    );

    first.send_raw(b"BDAT 0 LAST\r\n");
    expect(&mut first, "250 ", 1);
    proxy.assert_stored(&users(0..1), size);
}

/// Only root may count the descriptors of a process that holds passwords.
#[cfg(feature = "interop")]
mod interop {
    use std::collections::BTreeSet;

    use homing_kit::standalone::wait_until;
    use nix::sys::signal::Signal;

    use super::*;

    /// Descriptors for 100 clients, beside the least reserve.
    const FEW_DESCRIPTORS: usize = 512 + 200;

    /// The reserve may lose a descriptor or two for each thread, since they count in pairs.
    #[track_caller]
    fn assert_reserve_is_left(proxy: &Measured, idle: usize) {
        let taken = proxy.tier.proxies[0].descriptors() - idle;
        assert!((100..=200 + 4).contains(&taken), "{taken}");
    }

    #[test]
    fn messages_for_many_backends_leave_the_reserve_of_descriptors_alone() {
        let settings = [("cores", "2"), ("lmtp_backend_max_connections", "500")];
        let proxy = Measured::start(20, FEW_DESCRIPTORS, &settings);
        let homing = &proxy.tier.proxies[0];
        let idle = homing.descriptors();
        let mut clients = Vec::from_iter((0..40).map(|_| proxy.connect()));
        // All envelopes arrive in one turn.
        homing.signal(Signal::SIGSTOP);
        for client in &mut clients {
            send_envelope(client, &users(0..60), LINE);
        }
        homing.signal(Signal::SIGCONT);
        for client in &mut clients {
            expect(client, "250 ", 1);
            let codes = BTreeSet::from_iter((0..60).map(|_| client.line()[..3].to_owned()));
            let codes = Vec::from_iter(codes).join(" ");
            assert!(codes == "250" || codes == "250 451", "{codes}");
        }
        assert_reserve_is_left(&proxy, idle);
    }

    #[test]
    fn each_client_of_a_full_proxy_has_descriptors_for_a_backend_and_the_spool() {
        let settings = [
            ("cores", "2"),
            ("lmtp_backend_max_connections", "500"),
            ("lmtp_spool_memory", "\"1 M\""),
        ];
        let proxy = Measured::start(1, FEW_DESCRIPTORS, &settings);
        let idle = proxy.tier.proxies[0].descriptors();
        let greeted = (0..200).map_while(|_| {
            let (client, greeting) = Client::connect(proxy.tier.lmtp(0));
            greeting.starts_with("220 ").then_some(client)
        });
        let mut clients = Vec::from_iter(greeted);
        // Too large for its eighth of lmtp_spool_memory.
        let size = 2000 * LINE;
        for client in &mut clients {
            send_envelope(client, &users(0..1), size);
            expect(client, "250 ", 2);
            send_text(client, size);
        }
        let with_files = 3 * clients.len();
        wait_until("all messages are in files", || {
            // `idle` may have counted both connections of the first delivery.
            proxy.tier.proxies[0].descriptors() + 2 >= idle + with_files
        });
        assert_reserve_is_left(&proxy, idle);
    }
}
