//! Whichever member of a mixed ring is given the commands, Homing or Dovecot, all members do the same.
//!
//! Between two commands the ring settles. With two Dovecots in it that is needed: they undo changes of a backend that
//! come while others still have theirs under way (docs/protocol/ring.md, changes in a row).

use std::time::Duration;

use crate::interop::ring::rig::{Change, Ring, RingSpec, backend};
use homing_kit::e2e::wait_until;

for_each_ring!(
    every_order_at_every_member_reaches_all,
    super::orders,
    [hdd "HDD", dhd "DHD", hhd "HHD", dhh "DHH"]
);

const USERS: usize = 120;
/// A line goes round the ring at once; a busy machine takes longer.
const LIMIT: Duration = Duration::from_secs(60);

fn orders(members: &'static str) {
    let mut ring = Ring::start(RingSpec::of(members));
    ring.add_users("user", USERS);
    ring.agree();
    for number in 0..members.len() {
        ring.order_at(number);
        backends_change(&mut ring);
        users_move(&mut ring, number);
        users_are_kicked(&ring, members, number);
        users_are_flushed(&mut ring);
        ring.check_logs(&[]);
    }
}

/// Adds, updates, takes down, brings up and removes backends.
fn backends_change(ring: &mut Ring) {
    for change in [
        Change::Add(backend(200), 50),
        Change::Update(backend(1), 30),
        Change::Update(backend(1), 100),
        Change::Down(backend(2)),
        Change::Up(backend(2)),
        // Some of the new users are there by now.
        Change::Remove(backend(200)),
    ] {
        ring.change(change);
        ring.agree();
    }
}

/// A user of each backend goes to the next.
fn users_move(ring: &mut Ring, number: usize) {
    // Another one each time: a proxy takes no second command for a user that is being moved.
    let moves: Vec<_> = (1..=6)
        .map(|from| {
            let users = ring.users_of(backend(from));
            let name = users.get(number).expect("enough users").clone();
            (name, backend(from % 6 + 1))
        })
        .collect();
    for (name, to) in moves {
        ring.move_user(&name, to);
    }
    // The logins in there wait until the moves are over.
    ring.agree();
}

/// Kicked users stay where they are, and every member is told their names. What it then does at its login
/// processes is what the end-to-end tests look at.
fn users_are_kicked(ring: &Ring, members: &str, number: usize) {
    let users = ring.users_of(backend(1));
    let name = users.get(number).expect("enough users");
    ring.doveadm(&["kick", name]);
    for (at, letter) in members.chars().enumerate() {
        if letter == 'D' && at != number {
            // Between them is who gave the command.
            let is_kick = |line: &str| line.contains("input: USER-KICK\t") && line.ends_with(name);
            wait_until("a Dovecot hears of the kick", LIMIT, || {
                ring.debug_of(at).lines().any(is_kick)
            });
        }
    }
    ring.settle();
}

/// Users of a backend that takes no new ones leave it, a backend's users are forgotten and come back where
/// they were, and in the end everybody is where new users go.
fn users_are_flushed(ring: &mut Ring) {
    ring.change(Change::Update(backend(3), 0));
    ring.agree();
    ring.flush(Some(backend(3)));
    ring.agree();
    assert_eq!(ring.users_of(backend(3)), Vec::<String>::new());
    ring.change(Change::Update(backend(3), 100));
    ring.agree();
    ring.forget(backend(4));
    ring.agree();
    ring.flush(None);
    ring.agree();
    assert_eq!(ring.users_away(), Vec::<String>::new());
}

/// Only a Homing knows whether something is under way in a session. The command names who does not.
#[test]
fn a_graceful_move_is_refused_beside_a_dovecot() {
    let mut ring = Ring::start(RingSpec::of("HD"));
    let name = ring.add_users("user", 1).remove(0);
    let old = ring.backend_of(&name);
    let new = if old == backend(1) {
        backend(2)
    } else {
        backend(1)
    };
    let to = new.to_string();
    let (said, status) = ring.try_homing_at(0, &["user", "move", "--within", "1 min", &name, &to]);
    assert_eq!(status, Some(75), "{said}");
    let dovecot = ring.addresses()[1];
    let why = format!("proxy {dovecot}:9090 cannot say which sessions are quiet");
    assert!(said.contains(&why), "{said}");
    // The user is where it was, for both.
    ring.agree();
    ring.homing_at(0, &["move", &name, &to]);
    ring.expect_user(&name, new);
    ring.agree();
    ring.check_logs(&[]);
}

/// Dovecot's director would close the connection for a line that it does not know.
#[test]
fn a_query_of_the_ring_names_a_dovecot_and_leaves_it_alone() {
    let mut ring = Ring::start(RingSpec::of("HHD"));
    let (said, status) = ring.try_homing_at(0, &["why", "--ring"]);
    assert_eq!(status, Some(75), "{said}");
    let dovecot = ring.addresses()[2];
    let why = format!("no response from {dovecot}:9090: it is Dovecot's director");
    assert!(said.contains(&why), "{said}");
    assert_eq!(said.matches("no response").count(), 1, "{said}");
    for words in [
        &["user", "suspend", "ann"][..],
        &["user", "migrate", "ann", "new", "--run", "true"],
    ] {
        let (said, status) = ring.try_homing_at(0, words);
        assert_eq!(status, Some(75), "{said}");
        let why = format!("proxy {dovecot}:9090 is Dovecot's director");
        assert!(said.contains(&why), "{said}");
    }
    ring.agree();
    ring.check_logs(&[]);
}
