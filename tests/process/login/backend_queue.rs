//! `mail_backend_max_logins`: a mass return, judged at the backends.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::process::limits::login_storms::address;
use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::stage::{BACKEND_PORT, Stage, give, list, lone, metric};
use homing_kit::imap_backend::OFFER;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;

const LIMIT: usize = 4;
/// More than the 50 logins that one address may have in progress.
const CLIENTS: usize = 70;

fn wait_queues(stage: &Stage, counts: [usize; 2]) {
    let name = "homing_mail_backend_logins_waiting{";
    let line = |(last, count)| {
        let backend = stage.network.address(last);
        format!("{name}backend=\"{backend}\"}} {count}.0")
    };
    stage.wait_metrics(name, &[(11, counts[0]), (12, counts[1])].map(line));
}

/// All clients have one address.
fn begin(stage: &Stage, name: &str) -> TcpStream {
    let mut socket = connect_from(address(0), stage.imap);
    let login = format!("a LOGIN {name} secret\r\n");
    socket.write_all(login.as_bytes()).unwrap();
    socket
}

#[track_caller]
fn expect_at(socket: TcpStream, backend: usize) {
    let answer = Client::over(socket).0.line();
    assert!(answer.ends_with(&format!(" at {backend}")), "{answer}");
}

#[test]
fn logins_wait_in_their_order_for_a_slow_backend_and_for_no_other() {
    let mut stage = Stage::with_offers(&[OFFER; 2], |site| {
        lone(site).set("mail_backend_max_logins", &LIMIT.to_string())
    });
    let mut users = [Vec::new(), Vec::new()];
    for name in (0..10 * CLIENTS).map(|number| format!("user{number}-")) {
        if users.iter().any(|it| it.len() < CLIENTS) {
            users[stage.home(&name)].push(name);
        }
    }
    users.iter_mut().for_each(|it| it.truncate(CLIENTS));
    for backend in &stage.backends {
        backend.delay_logins(Duration::from_millis(10));
    }
    let (slow, fast) = (&stage.backends[0], &stage.backends[1]);
    let before = slow.count_read(" LOGIN ");
    let held = slow.hold_logins();
    let mut waiting = Vec::new();
    for name in &users[0] {
        waiting.push(begin(&stage, name));
        // The order of the first ones is known.
        if waiting.len() <= LIMIT + 3 {
            let begun = before + waiting.len().min(LIMIT);
            wait_until("it is there", || slow.count_read(" LOGIN ") == begun);
            wait_queues(&stage, [waiting.len().saturating_sub(LIMIT), 0]);
        }
    }
    wait_queues(&stage, [CLIENTS - LIMIT, 0]);

    let others: Vec<TcpStream> = users[1].iter().map(|it| begin(&stage, it)).collect();
    others.into_iter().for_each(|it| expect_at(it, 1));
    assert_eq!((slow.most_logins(), fast.most_logins()), (LIMIT, LIMIT));

    // One follows a move, and the first one's client leaves. A higher limit then admits the second one.
    let elsewhere = stage.network.address(12).to_string();
    give(&stage.homing, &["move", &users[0][CLIENTS - 1], &elsewhere]);
    expect_at(waiting.pop().unwrap(), 1);
    // With its greeting unread, that resets the connection.
    drop(waiting.remove(LIMIT));
    wait_queues(&stage, [CLIENTS - LIMIT - 2, 0]);
    let site = &mut stage.homing.site;
    site.change("mail_backend_max_logins", &(LIMIT + 1).to_string());
    site.write();
    stage.homing.signal(Signal::SIGHUP);
    wait_until("one more begins", || slow.most_logins() > LIMIT);
    let logins = [0, 1, 2].map(|it| slow.count_read(&users[0][LIMIT + it]));
    assert_eq!(logins, [1, 2, 1], "each has logged in once before");

    drop(held);
    waiting.into_iter().for_each(|it| expect_at(it, 0));
    assert_eq!(slow.most_logins(), LIMIT + 1);
    wait_queues(&stage, [0, 0]);
}

#[test]
fn the_wait_for_a_backend_is_in_a_histogram_and_the_delay_for_a_wrong_password_is_not() {
    const WAIT: Duration = Duration::from_millis(1100);
    let stage = Stage::with_offers(&[OFFER], |site| {
        lone(site).set("mail_backend_max_logins", "1")
    });
    let queue = |part: &str| {
        metric(
            &stage.homing.site,
            &format!("homing_mail_login_queue_seconds_{part}{{protocol=\"imap\"}}"),
        )
    };
    let held = stage.backends[0].hold_logins();
    let clients = ["ann", "ben", "cy"].map(|name| begin(&stage, name));
    wait_until("two logins wait", || {
        stage
            .metrics("homing_mail_backend_logins_waiting{")
            .iter()
            .any(|line| line.ends_with(" 2.0"))
    });
    std::thread::sleep(WAIT);
    drop(held);
    clients.into_iter().for_each(|client| expect_at(client, 0));
    let waited = queue("sum");
    assert_eq!(queue("count"), 3.0);
    assert!(waited > 2.0, "{waited}");
    let rows = list(&stage.homing, &["histogram", "imap-queue"]);
    assert!(rows[0]["p50"].as_u64() > Some(1_000_000_000), "{rows:?}");

    // The refusal is delayed, and the next login of the address waits for the end of that penalty.
    let mut guesser = Client::over(connect_from(address(0), stage.imap)).0;
    guesser.send(b"a LOGIN dora wrong\r\n");
    wait_until("the backend refuses", || queue("count") == 4.0);
    expect_at(begin(&stage, "emil"), 0);
    assert!(guesser.line().starts_with("a NO"));
    assert_eq!(queue("count"), 5.0);
    assert!(queue("sum") - waited < 1.0, "{}", queue("sum"));
}

/// One backend, whose health check pauses for longer than a login may take.
fn rarely_checked() -> Stage {
    let check = format!(
        "[[health_check]]\nprotocol = 'imap'\nport = {BACKEND_PORT}\ninterval = '1 hour'\n"
    );
    let stage = Stage::with_offers(&[OFFER], |site| lone(site).append(&check));
    // The probe for capabilities is over.
    stage.homing.wait_said("of 1 backend 0 trust this proxy");
    stage
}

#[test]
fn a_connection_that_the_listen_queue_has_dropped_is_made_again() {
    let stage = rarely_checked();
    stage.backends[0].forget_connections(3);
    // No later login shows the loss, so a health check must.
    let logins = ["ann", "ben", "cleo"].map(|name| begin(&stage, name));
    logins.into_iter().for_each(|login| expect_at(login, 0));
    let log = stage.homing.log();
    assert!(log.contains("listen queue has overflowed"), "{log}");
    assert!(!log.contains("mail_backend_wait"), "{log}");
}

#[test]
fn a_backend_that_greets_nobody_gets_no_second_connection_of_a_login() {
    const LOGINS: usize = 5;
    let stage = rarely_checked();
    let backend = &stage.backends[0];
    let held = backend.hold_greetings();
    let before = backend.connections();
    let logins = Vec::from_iter((0..LOGINS).map(|number| begin(&stage, &format!("user{number}"))));
    wait_until("a health check has come too", || {
        backend.connections() > before + LOGINS
    });
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(backend.connections(), before + LOGINS + 1);
    drop(held);
    logins.into_iter().for_each(|login| expect_at(login, 0));
}
