//! With `director_fencing`, nothing reaches a user's old backend after the first login at the new one.

use std::thread::{self, sleep};
use std::time::Duration;

use super::client::Client;
use super::dead_connections::{lose_nothing_in_a_stall, user_timeout};
use super::judge::Login;
use super::rig::{CLIENTS, Health, PROXIES, Rig, Spec, imap, next_backend};
use crate::interop::chaos::network::address;
use homing_kit::e2e::clock::wait_for;
use homing_kit::e2e::{PATIENCE, now, wait_until};

/// The lease of a proxy.
const LEASE: Duration = Duration::from_secs(20);
/// How long the kernel of a proxy with fencing retransmits to a backend.
const SEND_LIMIT: Duration = Duration::from_secs(10);

/// Moves a user at proxy 0, and returns the first session at the new backend.
fn move_away(rig: &Rig, login: &Login) -> Client {
    let new = next_backend(login.backend);
    wait_until("the move is taken", PATIENCE, || {
        rig.try_overruling(0, &format!("move {} {}", login.user, address(new)))
            .is_ok
    });
    let client = wait_for("a login after the move", 2 * PATIENCE, || {
        let mut client = Client::connect(imap(0)).unwrap();
        client.log_in(&login.user).ok().map(|()| client)
    });
    assert_eq!(rig.judge.logins(&login.user).pop().unwrap().backend, new);
    client
}

#[test]
fn a_proxy_that_is_cut_off_stops_serving_before_its_users_are_moved() {
    let rig = Rig::start(Spec::FENCED);
    let (mut busy, login) = rig.log_in(2, "ann");
    let (mut idle, _) = rig.log_in(2, "bob");
    let (mut majority, _) = rig.log_in(1, "bob");
    rig.cut(2, &[0, 1]);
    let cut = now();
    let commands = thread::spawn(move || {
        for _ in (0..2400).take_while(|_| busy.ask("NOOP").is_ok()) {
            sleep(Duration::from_millis(50));
        }
    });
    move_away(&rig, &login);
    assert!(cut.elapsed() > LEASE, "moved after {:?}", cut.elapsed());
    idle.expect_end(PATIENCE);
    commands.join().unwrap();
    let refusal = Client::connect(imap(2)).unwrap().log_in("bob").unwrap_err();
    assert!(
        refusal.to_string().starts_with("a NO [UNAVAILABLE]"),
        "{refusal}"
    );
    let said = rig.try_command(2, &format!("ring remove {}", address(0)));
    assert!(!said.is_ok && said.stderr.contains("majority"), "{said:?}");
    majority.ask("NOOP").unwrap();
    rig.heal();
    rig.wait_synced(&PROXIES);
    assert_eq!(rig.log_in(2, "ann").1.backend, next_backend(login.backend));
    rig.judge.assert_nothing_late();
}

#[test]
fn neither_a_paused_proxy_nor_its_kernel_delivers_after_the_move() {
    let rig = Rig::start(Spec::FENCED);
    let (mut in_kernel, first) = rig.log_in(2, "ann");
    let (mut unread, second) = rig.log_in(2, "ann");
    rig.cut(2, &[first.backend]);
    in_kernel.send_append(100).unwrap();
    rig.wait_unacknowledged(2, &first);
    rig.pause(2);
    unread.send_append(100).unwrap();
    move_away(&rig, &first);
    assert_eq!(rig.queues(2, &first), None);
    rig.heal();
    rig.resume(2);
    for (mut client, login) in [(in_kernel, first), (unread, second)] {
        client.expect_end(PATIENCE);
        assert_eq!(rig.wait_closed(&login), [""; 0]);
    }
}

/// The stall is longer than the kernel's limit for unacknowledged data.
#[test]
fn a_backend_that_is_only_slow_loses_no_session() {
    let spec = Spec {
        health: Health::Off,
        ..Spec::FENCED
    };
    lose_nothing_in_a_stall(spec, Duration::from_secs(25));
}

#[test]
fn an_upgrade_that_turns_fencing_on_limits_the_retransmissions_of_its_sessions() {
    let rig = Rig::start(Spec::RING);
    let (mut client, login) = rig.log_in(0, "ann");
    rig.configure(0, Spec::FENCED);
    rig.upgrade(0, || {});
    client.ask("NOOP").unwrap();
    assert_eq!(user_timeout(rig.pid(0), login.via), Some(SEND_LIMIT));
}

#[test]
fn a_witness_keeps_one_proxy_of_two_in_service() {
    let rig = Rig::start(Spec {
        has_witness: true,
        ..Spec::FENCED
    });
    let (mut staying, _) = rig.log_in(0, "bob");
    let (_lost, login) = rig.log_in(1, "ann");
    rig.cut(1, &[0, 2, CLIENTS]);
    let cut = now();
    move_away(&rig, &login);
    assert!(cut.elapsed() > LEASE, "moved after {:?}", cut.elapsed());
    staying.ask("NOOP").unwrap();
    rig.log_in(0, "newcomer");
}
