//! Proxies that vanish without a word, with the settings that operators have: new users log in, and commands are
//! taken, within seconds.

use std::thread;
use std::time::Duration;

use crate::interop::chaos::login::Door;
use crate::interop::chaos::network::PROXIES;
use crate::interop::chaos::tier::{Proxies, ask, backend};

/// `lookup_timeout` and some more: a login that takes so long has failed.
const ANSWER_LIMIT: Duration = Duration::from_secs(40);

/// New names log in at the others from the moment in which `gone` vanish, until a command has gone round that was
/// given two seconds later, when nobody can have noticed.
#[track_caller]
fn serve_without(gone: &[usize]) {
    let tier = Proxies::start_with(&[]);
    for &at in gone {
        tier.network.change(at, |way| way.is_cut = true);
    }
    let (socket, ip) = (tier.admin(0), backend(1));
    let order = thread::spawn(move || {
        thread::sleep(Duration::from_secs(2));
        ask(&socket, &format!("HOST-UPDATE\t{ip}\t50")).expect("an answer")
    });
    let living = (0..PROXIES).filter(|at| !gone.contains(at));
    let mut doors: Vec<Door> = living
        .map(|at| Door::open_for(&tier.login(at), ANSWER_LIMIT).expect("a director"))
        .collect();
    for number in 0.. {
        let count = doors.len();
        let name = format!("new{number}");
        let backend = doors[number % count].log_in(&name);
        assert!(matches!(backend, Ok(Some(_))), "{name}: {backend:?}");
        if order.is_finished() {
            break;
        }
        thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(order.join().expect("an order"), "OK");
}

#[test]
fn an_order_after_a_proxy_has_vanished_fails_no_login() {
    serve_without(&[3]);
}

#[test]
fn two_neighbours_that_vanish_at_once_fail_no_login() {
    serve_without(&[2, 3]);
}
