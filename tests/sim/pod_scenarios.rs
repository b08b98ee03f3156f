//! Named backends in rings without other faults: who may change a locator, and how long that takes.

use std::net::IpAddr;

use homing_core::availability::of_locators;
use homing_core::ring::{Request, TierCommand};

use crate::options::{Options, SECOND};
use crate::pods::{Resolver, backend};
use crate::rng::Rng;
use crate::size::calm_options;
use crate::upgrades::Transferred;
use crate::world::World;

/// The addresses of the first two pods.
const FIRST: [IpAddr; 2] = [address(1), address(2)];
const ELSEWHERE: IpAddr = address(99);

const fn address(last: u8) -> IpAddr {
    IpAddr::V4(std::net::Ipv4Addr::new(10, 1, 0, last))
}

/// Proxies that have found two pods.
fn calm(proxies: usize, fencing: bool) -> World {
    let options = Options {
        fencing,
        has_pods: true,
        backends: 2,
        users: 10,
        ..calm_options(proxies)
    };
    let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false);
    world.start_pods();
    world.pass_with_lookups(60 * SECOND);
    world.assert_all_dial(0, Some(FIRST[0]));
    world
}

impl World {
    #[track_caller]
    fn assert_all_dial(&self, number: usize, address: Option<IpAddr>) {
        assert_eq!(self.violation, None);
        for n in 0..self.options.proxies {
            assert_eq!(self.dialled_address(n, backend(number)), address, "[{n}]");
        }
    }

    /// Makes the given proxies keep the answers of a moment ago.
    fn freeze_resolvers(&mut self, proxies: &[usize]) {
        for &n in proxies {
            self.pods
                .resolvers
                .insert(n, Resolver::Frozen(self.now - 1));
        }
    }

    /// The first backend gets a pod at [`ELSEWHERE`], and its old one runs on.
    fn replace_first_pod(&mut self) {
        self.end_pod(0, 3600 * SECOND);
        self.start_pod(0, ELSEWHERE, 0);
    }

    fn objections(&self, n: usize) -> Vec<String> {
        let snapshot = &self.nodes[n].process.as_ref().unwrap().table.snapshot;
        let all = of_locators(snapshot).into_iter();
        all.map(|objection| objection.text).collect()
    }
}

#[test]
fn one_current_answer_swaps_two_backends_and_a_stale_majority_does_not_undo_that() {
    let mut world = calm(3, false);
    for user in 0..world.users.len() {
        world.login(2, 0, user);
    }
    world.pass(SECOND);
    let homes = |world: &World| {
        Vec::from_iter((0..world.users.len()).map(|user| world.known_at(1, user).unwrap().0))
    };
    let before = homes(&world);
    world.freeze_resolvers(&[1, 2]);
    world.swap_pods(0, 1);
    world.pass_with_lookups(10 * SECOND);
    assert!(world.sessions.is_empty());
    for _ in 0..100 {
        world.assert_all_dial(0, Some(FIRST[1]));
        world.assert_all_dial(1, Some(FIRST[0]));
        world.pass_with_lookups(2 * SECOND);
    }
    assert_eq!(homes(&world), before);
}

#[test]
fn a_backend_loses_its_address_to_another_and_is_not_dialled_until_it_has_a_new_one() {
    let mut world = calm(2, false);
    world.freeze_resolvers(&[1]);
    world.end_pod(0, 0);
    world.pass_with_lookups(10 * SECOND);
    world.assert_all_dial(0, Some(FIRST[0]));
    world.end_pod(1, 0);
    world.start_pod(1, FIRST[0], 0);
    world.pass_with_lookups(60 * SECOND);
    world.assert_all_dial(0, None);
    world.assert_all_dial(1, Some(FIRST[0]));
    assert!(world.objections(1)[0].contains("no address is known for imap-0.mail.test"));
    world.start_pod(0, ELSEWHERE, 0);
    world.pass_with_lookups(6 * SECOND);
    world.assert_all_dial(0, Some(ELSEWHERE));
    assert_eq!(world.objections(1), [""; 0]);
}

#[test]
fn two_names_of_one_address_do_not_take_it_from_each_other() {
    let mut world = calm(2, false);
    world.end_pod(1, 0);
    world.start_pod(1, FIRST[0], 0);
    world.pass_with_lookups(400 * SECOND);
    world.assert_all_dial(0, Some(FIRST[0]));
    world.assert_all_dial(1, Some(FIRST[1]));
}

#[test]
fn a_proxy_that_returns_with_an_old_file_and_stale_answers_follows_the_ring() {
    let mut world = calm(2, false);
    world.freeze_resolvers(&[1]);
    world.stop(1, false);
    world.replace_first_pod();
    world.pass_with_lookups(60 * SECOND);
    world.isolate(1);
    world.boot(1);
    world.pass_with_lookups(60 * SECOND);
    assert_eq!(world.dialled_address(1, backend(0)), Some(FIRST[0]));
    world.blocked.clear();
    world.pass_with_lookups(90 * SECOND);
    world.assert_all_dial(0, Some(ELSEWHERE));
}

#[test]
fn after_a_start_a_stored_address_is_dialled_only_if_dns_gives_it_or_is_down() {
    for proxies in [1, 3] {
        let mut world = calm(proxies, false);
        let files = world.records_files();
        world.restart_all(&files);
        world.end_pod(0, 0);
        world.pass_with_lookups(60 * SECOND);
        world.assert_all_dial(0, None);
        world.assert_all_dial(1, Some(FIRST[1]));

        world.restart_all(&files);
        let silent = (0..proxies).map(|n| (n, Resolver::Silent));
        world.pods.resolvers.extend(silent);
        world.pass_with_lookups(24 * SECOND);
        world.assert_all_dial(1, None);
        world.pass_with_lookups(20 * SECOND);
        world.assert_all_dial(1, Some(FIRST[1]));
    }
}

#[test]
fn a_change_waits_for_the_lease_of_a_proxy_that_is_cut_off_also_at_one_that_restarts() {
    let mut world = calm(5, true);
    world.isolate(4);
    world.replace_first_pod();
    world.pass_with_lookups(14 * SECOND);
    assert!(world.objections(0)[0].contains("logins at imap-0.mail.test wait"));
    assert_eq!(world.dialled_address(0, backend(1)), Some(FIRST[1]));
    world.stop(1, false);
    world.boot(1);
    assert!(world.upgrade(2, Transferred::Whole));
    world.pass_with_lookups(12 * SECOND);
    for n in 0..4 {
        assert_eq!(world.dialled_address(n, backend(0)), None, "[{n}]");
    }
    world.pass_with_lookups(30 * SECOND);
    for n in 0..4 {
        assert_eq!(
            world.dialled_address(n, backend(0)),
            Some(ELSEWHERE),
            "[{n}]"
        );
    }
}

#[test]
fn an_upgrade_keeps_the_locators_without_a_file_or_dns() {
    let mut world = calm(1, false);
    world.login(0, 0, 0);
    world.pods.resolvers.insert(0, Resolver::Silent);
    world.nodes[0].records_file = None;
    assert!(world.upgrade(0, Transferred::Whole));
    world.assert_all_dial(0, Some(FIRST[0]));
    let table = &world.nodes[0].process.as_ref().unwrap().table;
    assert!(table.ending.is_empty(), "no session ends");
}

#[test]
fn a_removed_backend_loses_its_address() {
    let mut world = calm(3, false);
    world.ask(0, &Request::Command(TierCommand::Remove(backend(0))));
    world.pass_with_lookups(10 * SECOND);
    world.assert_all_dial(0, None);
    world.assert_all_dial(1, Some(FIRST[1]));
}

#[test]
fn dovecots_director_is_named_and_the_others_follow_a_change() {
    let mut world = calm(3, false);
    world.stop(2, false);
    world.options.old = Some((2, 9));
    world.boot(2);
    world.pods.resolvers.insert(2, Resolver::Silent);
    world.pass_with_lookups(20 * SECOND);
    world.replace_first_pod();
    world.pass_with_lookups(10 * SECOND);
    for n in 0..2 {
        assert!(world.objections(n)[0].contains("proxy 192.0.2.3:9090 cannot dial named backends"));
        assert_eq!(world.dialled_address(n, backend(0)), Some(ELSEWHERE));
    }
}
