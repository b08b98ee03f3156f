//! Commands for a range of backends, and the pace of their moves.

use std::thread;
use std::time::Duration;

use crate::process::rig::lmtp_backend::{connect, deliver, envelope, lmtp_ring};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_BACKEND_PORT, Proxy, Tier};

fn range<B, P: Proxy>(tier: &Tier<B, P>, first: usize, last: usize) -> String {
    format!("{}-{}", tier.backend(first), tier.backend(last))
}

/// A field of each backend, as the last proxy knows it.
fn column<B, P: Proxy>(tier: &Tier<B, P>, field: &str) -> Vec<u64> {
    let (_, output, errors) = tier.run(tier.proxies.len() - 1, &["status", "--json"]);
    let backends: serde_json::Value = serde_json::from_str(&output).expect(&errors);
    let backends = backends.as_array().unwrap().iter();
    backends
        .map(|backend| backend[field].as_u64().unwrap())
        .collect()
}

/// Enters users into the table of the first proxy.
fn add_users<B, P: Proxy>(tier: &Tier<B, P>, count: usize, add: impl Fn(&[String])) {
    let names = Vec::from_iter((0..count).map(|number| format!("user{number}")));
    names.chunks(100).for_each(add);
    wait_until("the last proxy knows all users", || {
        column(tier, "users").iter().sum::<u64>() == count as u64
    });
}

#[test]
fn a_rack_is_drained_and_gets_its_weights_and_its_users_back() {
    let tier = lmtp_ring(2, 40)
        .set("director_user_kick_delay", "\"0 s\"")
        .start();
    let rack = range(&tier, 0, 19);
    tier.answer(0, &["backend", "weight", &range(&tier, 10, 29), "70"]);
    add_users(&tier, 400, |names| _ = envelope(&mut connect(&tier), names));
    let (weights, users) = (column(&tier, "vhosts"), column(&tier, "users"));
    assert_eq!(weights, [[100; 10], [70; 10], [70; 10], [100; 10]].concat());

    let drains = tier.json(0, &["backend", "drain", &rack, "--within", "2s", "--wait"]);
    let drains = drains.as_array().unwrap().iter();
    // A user who had gone to another backend of the rack would have been moved twice.
    let moved = Vec::from_iter(drains.map(|drain| drain["users_moved"].as_u64().unwrap()));
    assert_eq!(moved, users[..20]);
    wait_until("the rack is empty", || {
        column(&tier, "users")[..20] == [0; 20]
    });

    tier.answer(1, &["backend", "enable", &rack]);
    assert_eq!(column(&tier, "vhosts"), weights);
    tier.answer(1, &["backend", "rebalance", "--within", "2s"]);
    assert_eq!(column(&tier, "users"), users);
}

/// The flush moves 100 users in two seconds, so it is still at the first backend when the mail comes.
#[test]
fn a_disabled_rack_moves_any_waiting_user_first_and_outlasts_its_terminal() {
    let tier = lmtp_ring(2, 4)
        .set("director_user_kick_delay", "\"2 s\"")
        .start();
    add_users(&tier, 800, |names| _ = envelope(&mut connect(&tier), names));
    let before = column(&tier, "users");
    let mut names = (0..800).map(|number| format!("user{number}"));
    let of_second = names.find(|name| tier.backends[1].has_read(&format!("RCPT TO:<{name}>")));
    let user = of_second.unwrap();

    let mut disable = tier.command(1, &["backend", "disable", &range(&tier, 0, 1)]);
    let mut terminal = disable.spawn().unwrap();
    wait_until("users leave", || column(&tier, "users")[0] < before[0]);
    terminal.kill().unwrap();
    terminal.wait().unwrap();
    assert!(deliver(&mut connect(&tier), &user, b"hello\r\n").starts_with("250"));
    let copies = [0, 1].map(|backend| tier.backends[backend].saved(&user).len());
    assert_eq!(copies, [0, 0]);
    wait_until("the rack is empty", || {
        column(&tier, "users")[..2] == [0, 0]
    });
}

#[test]
fn a_disabled_rack_has_its_sessions_counted_by_backend_and_spares_all_others() {
    let tier = Tier::builder().imap_backends(4).start();
    let logins = (0..40).map(|number| tier.try_login(0, &format!("user{number}")));
    let sessions = Vec::from_iter(logins);
    let users = column(&tier, "users");
    // A flush of this backend would move its users.
    tier.answer(0, &["backend", "weight", &tier.backend(0), "0"]);
    let rack = range(&tier, 1, 2);
    let flushes = tier.json(0, &["backend", "disable", &rack, "--force"]);
    for (flush, &count) in flushes.as_array().unwrap().iter().zip(&users[1..3]) {
        let fields = [
            "users_before",
            "sessions_ended",
            "users_after",
            "sessions_survived",
        ];
        let numbers = fields.map(|field| flush[field].as_u64().unwrap());
        assert_eq!(numbers, [count, count, 0, 0], "{flush}");
    }
    for (mut client, response) in sessions {
        if response.ends_with(" at 1") || response.ends_with(" at 2") {
            assert!(client.is_cut_off());
        } else {
            assert!(client.ask("b NOOP").starts_with("b OK"));
        }
    }
}

/// The range is longer than a usual request line, and than a batch of the command line.
#[test]
fn a_long_range_goes_down_and_only_its_last_backend_leaves_the_tag_without_one() {
    let tier = lmtp_ring(1, 80).start();
    let flushes = tier.json(0, &["backend", "disable", &range(&tier, 0, 75), "--force"]);
    let flushes = flushes.as_array().unwrap().iter();
    let after = Vec::from_iter(flushes.map(|flush| flush["users_after"].as_u64()));
    assert_eq!(after, [Some(0); 76]);
    let all = range(&tier, 0, 79);
    let words = [
        "backend",
        "disable",
        &all,
        "--keep-users",
        "--force",
        "--json",
    ];
    let (_, output, errors) = tier.run(0, &words);
    let replies: serde_json::Value = serde_json::from_str(&output).expect(&errors);
    let replies = replies.as_array().unwrap().iter();
    let tags = replies.map(|reply| reply["tags_without_backend"].as_array().unwrap().len());
    assert_eq!(Vec::from_iter(tags), [&[0; 79][..], &[1]].concat());
}

#[test]
fn a_range_that_would_leave_too_few_backends_needs_force() {
    let tier = lmtp_ring(1, 4).start();
    let (half, most) = (range(&tier, 0, 1), range(&tier, 1, 3));
    for words in [
        &["drain", &most][..],
        &["disable", &most],
        &["weight", &most, "0"],
    ] {
        tier.expect(
            &[&["backend"], words].concat(),
            75,
            "would leave 1 of 4 backends in service",
        );
    }
    tier.expect(
        &["backend", "drain", &most, "--dry-run"],
        75,
        "would be refused",
    );
    tier.expect(
        &["backend", "drain", &range(&tier, 0, 3), "--force"],
        75,
        "its users cannot leave",
    );
    assert_eq!(column(&tier, "vhosts"), [100; 4]);
    tier.answer(0, &["backend", "disable", &half]);
    // Those that are out of service already count.
    tier.expect(&["backend", "drain", &range(&tier, 0, 2)], 75, "--force");
    tier.answer(0, &["backend", "enable", &half]);
    tier.answer(0, &["backend", "weight", &most, "0", "--force"]);
    assert_eq!(column(&tier, "vhosts"), [100, 0, 0, 0]);

    tier.expect(&["backend", "remove", &half], 64, "take a range");
    tier.expect(
        &["backend", "drain", &range(&tier, 3, 1)],
        64,
        "invalid range",
    );
    tier.expect(
        &["backend", "drain", "192.0.2.1-192.0.2.9"],
        68,
        "no backend is in this range",
    );
}

#[test]
fn a_time_that_cannot_be_kept_gets_a_warning_and_the_drain_runs() {
    let tier = lmtp_ring(1, 2)
        .set("director_user_kick_delay", "\"2 s\"")
        .set("director_max_parallel_moves", "2")
        .start();
    add_users(&tier, 100, |names| _ = envelope(&mut connect(&tier), names));
    let (backend, before) = (tier.backend(0), column(&tier, "users")[0]);
    let said = tier.answer(0, &["backend", "drain", &backend, "--within", "10m"]);
    assert!(!said.contains("warning"), "{said}");
    tier.expect(
        &["backend", "drain", &backend, "--within", "5s"],
        0,
        "the tier moves 1 a second",
    );
    wait_until("users leave", || column(&tier, "users")[0] < before);
}

#[test]
fn a_drain_pauses_for_the_upgrade_of_another_proxy() {
    let mut tier = lmtp_ring(2, 2)
        .set("director_user_kick_delay", "\"2 s\"")
        .start_upgradable();
    add_users(&tier, 1000, |names| {
        _ = envelope(&mut connect(&tier), names)
    });
    let before = column(&tier, "users")[0];
    tier.answer(
        0,
        &["backend", "drain", &tier.backend(0), "--now", "--rate", "5"],
    );
    wait_until("users leave", || column(&tier, "users")[0] < before);
    tier.proxies[1].upgrade();
    let left = column(&tier, "users")[0];
    wait_until("the drain goes on", || column(&tier, "users")[0] < left);
}

#[test]
fn a_rack_is_added_with_its_tag_but_without_a_backend_that_does_not_respond() {
    let mut tier = Tier::builder().imap_backends(1).start();
    for number in 1..3 {
        let address = (tier.backend_ip(number), IMAP_BACKEND_PORT).into();
        tier.backends.push(Backend::start(address, OFFER, number));
    }
    let rack = format!("{}@gold", range(&tier, 1, 3));
    tier.expect(&["backend", "add", &rack, "--tag", "other"], 64, "two tags");
    tier.expect(&["backend", "add", &rack, "--dry-run"], 0, &tier.backend(3));
    assert_eq!(column(&tier, "vhosts"), [100]);

    tier.expect(
        &["backend", "add", &format!("{rack}-{rack}")],
        64,
        "one tag",
    );
    tier.expect(
        &["backend", "add", &rack, "30"],
        75,
        "2 of 3 backends are added",
    );
    assert_eq!(column(&tier, "vhosts"), [100, 30, 30]);
    let listed = tier.json(0, &["status"]);
    assert_eq!([1, 2].map(|number| &listed[number]["tag"]), ["gold"; 2]);
}

#[test]
fn the_wait_for_a_rack_ends_only_when_its_own_checks_pass() {
    let mut tier = Tier::builder()
        .imap_backends(4)
        .tcp_check(IMAP_BACKEND_PORT, "rise = 1")
        .start();
    let rack = range(&tier, 0, 1);
    let wait = |range, limit| ["backend", "health", range, "--wait", "--timeout", limit];
    tier.expect(&wait(&rack, "60"), 0, &tier.backend(1));
    for closed in [1, 3] {
        tier.backends[closed].close_port();
    }
    // Its last result is still a pass.
    let closed = tier.backend(1);
    tier.expect(&wait(&closed, "2"), 75, "has not passed check");
    tier.expect(
        &wait("192.0.2.1-192.0.2.9", "1"),
        68,
        "no backend is in this range",
    );

    let address = (tier.backend_ip(1), IMAP_BACKEND_PORT).into();
    tier.backends[1] = Backend::start(address, OFFER, 1);
    let said = tier.expect(&wait(&rack, "60"), 0, &tier.backend(1));
    assert!(!said.contains(&tier.backend(3)), "{said}");

    let unchecked = Tier::builder()
        .imap_backends(2)
        .configure(|site, proxy| {
            let only = proxy.backend_ip(0);
            site.append(&format!(
                "[[health_check]]\nprotocol = 'imap'\nbackends = '{only}'\n"
            ))
        })
        .start();
    unchecked.expect(
        &["backend", "health", "--wait"],
        75,
        "has no check to wait for",
    );
}

#[test]
fn a_probe_that_began_before_the_wait_does_not_end_it() {
    let tier = Tier::builder()
        .imap_backends(1)
        .append(&format!(
            "[[health_check]]\nprotocol = 'imap'\nport = {IMAP_BACKEND_PORT}\ninterval = '3 s'\n"
        ))
        .start();
    let wait = |limit| ["backend", "health", "--wait", "--timeout", limit];
    tier.expect(&wait("60"), 0, &tier.backend(0));
    let backend = &tier.backends[0];
    let greetings = backend.hold_greetings();
    wait_until("a probe has begun", || backend.ungreeted() > 0);
    backend.close_port();
    thread::scope(|scope| {
        scope.spawn(|| tier.expect(&wait("4"), 75, "has not passed check"));
        thread::sleep(Duration::from_secs(1));
        drop(greetings);
    });
}
