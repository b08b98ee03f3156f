//! Many users behind one address, as at a campus or a carrier. `make test-brute-force` runs this with 10,000.
//!
//! No clock says whether a login is delayed. Its client closes the sending side, and the proxy drops such a login
//! instead of letting it wait for a penalty.

use std::net::SocketAddr;
use std::ops::Range;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::process::brute_force::penalties::{least_time_for, send};
use crate::process::limits::login_storms::address;
use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::stage::{Ground, lone};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::PROGRAM;
use homing_kit::standalone::{Homing, clock, many_descriptors, wait_until};

const GUESSES: usize = 200;
/// How often each phone sends its old password again, before the guesses begin.
const ROUNDS: usize = 3;

struct Size {
    users: usize,
    /// This many of the users have a phone with an old password.
    phones: usize,
    /// The time between two tries of a phone.
    retry: Duration,
}

impl Size {
    fn of_this_run() -> Size {
        match std::env::var_os("HOMING_FULL_SIZE") {
            Some(_) => Size {
                users: 10_000,
                phones: 300,
                retry: Duration::from_mins(1),
            },
            None => Size {
                users: 240,
                phones: 60,
                retry: Duration::ZERO,
            },
        }
    }
}

/// Logs a user in with the right password. False: a penalty would have delayed that.
fn logs_in_at_once(imap: SocketAddr, user: usize) -> bool {
    let (mut client, _) = Client::over(connect_from(address(0), imap));
    client.finish_with(format!("a LOGIN user{user} secret\r\n").as_bytes());
    client.line().starts_with("a OK")
}

#[track_caller]
fn assert_no_delay(imap: SocketAddr, users: Range<usize>) {
    for user in users {
        assert!(logs_in_at_once(imap, user), "user{user} is delayed");
    }
}

/// Each phone tries its old password. Between the tries `others` log in, and must not be delayed.
#[track_caller]
fn try_old_passwords(imap: SocketAddr, phones: usize, others: Range<usize>) {
    let share = |phone: usize| others.start + others.len() * phone / phones;
    let mut tries = Vec::new();
    for phone in 0..phones {
        tries.push(send(imap, 0, &format!("user{phone}"), "old"));
        assert_no_delay(imap, share(phone)..share(phone + 1));
    }
    for mut phone in tries {
        assert!(phone.line().starts_with("a NO [AUTHENTICATIONFAILED]"));
    }
}

#[test]
fn old_passwords_and_guesses_do_not_delay_the_honest_users_of_an_address() {
    many_descriptors();
    let Size {
        users,
        phones,
        retry,
    } = Size::of_this_run();
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let (site, imap) = (lone(ground.site), ground.imap);
    site.write();
    // With room for few clients the table of known users has its least size.
    let mut command = Command::new("prlimit");
    command.arg("--nofile=8192");
    command.arg(std::env::var("HOMING").unwrap_or(PROGRAM.to_owned()));
    command.args(site.command().get_args());
    let _homing = Homing::start(site, command);

    // The phones work until their users change the password. The answers to their next tries come after the delays.
    assert_no_delay(imap, 0..phones);
    try_old_passwords(imap, phones, 0..0);

    let share = |round: usize| phones + (users - phones) * round / ROUNDS;
    for round in 0..ROUNDS {
        let begin = clock::now();
        try_old_passwords(imap, phones, share(round)..share(round + 1));
        thread::sleep(retry.saturating_sub(begin.elapsed()));
    }

    let checked = || ground.backends[0].count_read("guess");
    let begin = clock::now();
    let guess = |number| send(imap, 0, &format!("victim{number}"), "guess");
    let _guesses: Vec<Client> = (0..GUESSES).map(guess).collect();
    wait_until("the first guess is checked", || checked() > 0);
    assert!(
        !logs_in_at_once(imap, users),
        "a first login waits with the guesses"
    );
    try_old_passwords(imap, phones, 0..users);
    // In this order, so that a slow machine only adds time.
    let checked = checked();
    let elapsed = begin.elapsed();
    println!("{checked} of {GUESSES} guesses were checked in {elapsed:.0?}");
    // The short delays come again: the owners of the phones have logged in, which forgives the phones' failures.
    assert!(elapsed >= least_time_for(checked));
}
