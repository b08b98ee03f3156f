//! A ring of the released program, today's, and Dovecot's director.

use std::net::{Ipv4Addr, TcpListener};

use crate::e2e::dovecot::HOMING;
use crate::e2e::{PATIENCE, Site, StubAuth, wait_until};
use crate::member::{Member, Ring};
use crate::released;

const USERS: usize = 60;
/// Where backends are checked.
const PORT: u16 = 1143;

/// Backends that are only a port each.
fn listen(backends: &[Ipv4Addr]) -> Vec<TcpListener> {
    let listeners = backends
        .iter()
        .map(|&it| TcpListener::bind((it, PORT)).unwrap());
    listeners.collect()
}

fn names() -> Vec<String> {
    (0..USERS).map(|number| format!("user{number}")).collect()
}

/// Logs some users in at a member; where they are.
fn log_in(member: &Member, names: &[String]) -> Vec<String> {
    let users: Vec<_> = names.iter().map(|name| (name.as_bytes(), "")).collect();
    let hosts = StubAuth::ask(&member.login, &users).into_iter();
    hosts.map(|host| host.expect("a backend")).collect()
}

/// All have the same backends and users, in the lists and for those who log in.
#[track_caller]
fn agree(members: &[Member], what: &str) -> Vec<String> {
    wait_until(what, PATIENCE, || {
        let same =
            |it: &Member| (it.hosts(), it.users()) == (members[0].hosts(), members[0].users());
        members[0].users().len() == USERS && members.iter().all(same)
    });
    let all: Vec<_> = members.iter().map(|it| log_in(it, &names())).collect();
    assert!(all.iter().all(|hosts| *hosts == all[0]), "{what}: {all:?}");
    all[0].clone()
}

#[test]
fn released_todays_and_dovecots_directors_agree() {
    let site = Site::new();
    let ring = Ring {
        proxies: (41..=43).map(|host| site.address(host)).collect(),
        backends: (11..=14).map(|host| site.address(host)).collect(),
        auth: site.path().join("auth"),
        port: PORT,
        site: &site,
    };
    StubAuth::start(&ring.auth);
    let mut listeners = listen(&ring.backends);
    let mut members = vec![
        Member::homing(&ring, &released(), ring.proxies[0]),
        Member::homing(&ring, HOMING, ring.proxies[1]),
        Member::dovecot(&ring, ring.proxies[2]),
    ];
    wait_until("the ring is synced", PATIENCE, || {
        let rows = |it: &Member| crate::e2e::admin::rows(&it.admin, "DIRECTOR-LIST");
        let is_synced = |it: &Member| {
            let is_self = |row: &&Vec<String>| row[2] == "self" && row[4] == "ring synced";
            let rows = rows(it);
            rows.iter().any(|row| is_self(&row)) && rows.len() >= 3
        };
        members.iter().all(is_synced)
    });
    for (number, names) in names().chunks(USERS / 3).enumerate() {
        log_in(&members[number], names);
    }
    let mut homes = agree(&members, "all know who has logged in where");
    // Each gives commands in its turn; all follow.
    for (number, name) in names()[..9].iter().enumerate() {
        let home = &homes[number];
        let other = ring
            .backends
            .iter()
            .map(ToString::to_string)
            .find(|it| it != home)
            .unwrap();
        let said = members[number % 3].order(&format!("USER-MOVE\t{name}\t{other}"));
        assert_eq!(said, "OK", "{name}");
        homes[number] = other;
    }
    assert_eq!(agree(&members, "all know of the moves"), homes);
    for (number, order) in ["HOST-SET\t@\t50", "HOST-DOWN\t@", "HOST-UPDATE\t@\t70"]
        .iter()
        .enumerate()
    {
        let backend = ring.backends[number].to_string();
        assert_eq!(members[number].order(&order.replace('@', &backend)), "OK");
        agree(&members, order);
    }
    assert_eq!(
        members[0].order(&format!("HOST-UP\t{}", ring.backends[1])),
        "OK"
    );
    agree(&members, "it is up again");
    vote(&ring, &mut members, &mut listeners);
}

/// The last backend fails. Both Homings count both votes, and decide when no Dovecot is left that has none.
fn vote(ring: &Ring<'_>, members: &mut Vec<Member>, listeners: &mut Vec<TcpListener>) {
    let backend = ring.backends[3];
    let is_down = |it: &Member| it.hosts()[&backend.to_string()][2] == "D";
    drop(listeners.pop());
    for homing in &members[..2] {
        wait_until("both votes are counted", PATIENCE, || {
            let (failed, reason) = homing.votes(backend);
            failed == "2" && reason.contains("has no vote")
        });
        assert!(!is_down(homing));
    }
    members.pop().expect("the Dovecot").stop();
    // A roll call must first show that the other two are a majority.
    wait_until("it is removed", PATIENCE, || {
        members[1].order(&format!("DIRECTOR-REMOVE\t{}", ring.proxies[2])) == "OK"
    });
    wait_until("both take it down", PATIENCE, || {
        members.iter().all(is_down)
    });
    listeners.extend(listen(&[backend]));
    wait_until("both bring it back", PATIENCE, || {
        !members.iter().any(is_down)
    });
}
