//! A wildcard in a search domain must not take the place of a backend or a proxy whose name has vanished.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::thread::sleep;
use std::time::Duration;

use homing_kit::name_server::Zone;

use crate::interop::names::backend_rig::{IMAP, Proxy, SERVICE, World, backend, slowly};
use crate::interop::names::pods::{self, Cluster, wait_for_ring};

const SEARCH: &str = "pods.test wildcard.test";
/// The last part of the wildcard's address.
const STRANGER: u8 = 99;

fn only_wildcard(world: &World) -> Zone {
    Zone::default().wildcard("wildcard.test", world.site.address(STRANGER))
}

fn addresses(world: &World, hosts: &[u8]) -> String {
    let text = |&host| world.site.address(host).to_string();
    Vec::from_iter(hosts.iter().map(text)).join(" ")
}

/// Waits until the proxy has saved the full name of a short one.
fn wait_saved(world: &World, host: u8, short: &str) {
    let file = world.path(&format!("state-{host}/state.names"));
    let line = format!("{short} {short}.pods.test.\n");
    slowly(&line, || {
        fs::read_to_string(&file).is_ok_and(|text| text.contains(&line))
    });
}

#[test]
fn a_named_backend_that_has_vanished_is_not_searched_for() {
    let mut world = World::new();
    world.dns.search(SEARCH);
    let stranger = TcpListener::bind((world.site.address(STRANGER), IMAP)).unwrap();
    stranger.set_nonblocking(true).unwrap();
    let names = ["added", &backend(0), &backend(1), &backend(2), "listed"];
    let mut zone = only_wildcard(&world).service(SERVICE, &backend(0), IMAP);
    for (name, host) in names.iter().zip(11..) {
        let domain = if name.contains('.') { "" } else { ".pods.test" };
        zone = zone.address(&format!("{name}{domain}"), world.site.address(host));
    }
    world.dns.serve(&zone);
    let listed = format!("srv:{SERVICE}. name:{}. name:listed", backend(1));
    let start = |world: &World, host| {
        world.start(world.with_imap(world.ring_settings(host, &listed), host))
    };
    let [first, second] = [21, 22].map(|host| start(&world, host));
    first.wait_column("locator", &addresses(&world, &[12, 13, 15]));
    world.command(&first, &format!("backend add --force name:{}.", backend(2)));
    world.command(&first, "backend add --force name:added");
    let locators = addresses(&world, &[11, 12, 13, 14, 15]);
    for (proxy, host) in [(&first, 21), (&second, 22)] {
        proxy.wait_column("locator", &locators);
        wait_saved(&world, host, "added");
    }

    for proxy in [&first, &second] {
        proxy.wait_log("added is found as added.pods.test");
    }
    let seen = [&first, &second].map(|proxy| proxy.0.log().len());
    world.dns.serve(&only_wildcard(&world));
    let misses_all = |proxy: &Proxy, seen: usize| {
        for name in names {
            let line = format!("backend {name}: DNS has no address");
            slowly(&line, || proxy.0.log()[seen..].contains(&line));
        }
    };
    for (proxy, seen) in [&first, &second].into_iter().zip(seen) {
        misses_all(proxy, seen);
        assert_eq!(proxy.column("locator"), locators);
    }
    second.stop();
    misses_all(&start(&world, 22), 0);
    let connection = stranger.accept().map_err(|error| error.kind());
    assert_eq!(connection.err(), Some(ErrorKind::WouldBlock));
}

/// Returns when the proxy has been told that a name does not exist. Its log has only the first cause behind `line`, which
/// may be the name server's restart. The next lookup then comes within 5 s.
fn wait_for_denial(log: &str, line: &str) {
    if !log.contains(&format!("{line}the name does not exist")) {
        sleep(Duration::from_secs(7));
    }
}

#[test]
fn a_host_name_without_a_prefix_keeps_its_domain() {
    let mut world = World::new();
    world.dns.search(SEARCH);
    world.dns.serve(&only_wildcard(&world));
    let early = world.settings(21, "plain");
    early.write();
    let (status, output) = world.run(&early.command());
    assert!(
        status == 78 && output.contains("only a wildcard"),
        "{output}"
    );

    let zone = only_wildcard(&world).address("plain.pods.test", world.site.address(11));
    world.dns.serve(&zone);
    let settings = |world: &World| world.settings(21, "plain").set("resolve_interval", "'1 s'");
    let proxy = world.start(settings(&world));
    wait_saved(&world, 21, "plain");

    world.dns.serve(&only_wildcard(&world));
    let stays = "its backends stay as they are: ";
    proxy.wait_log(stays);
    wait_for_denial(&proxy.0.log(), stays);
    assert_eq!(proxy.column("address"), addresses(&world, &[11]));
    proxy.stop();
    let settings = settings(&world);
    settings.write();
    let (status, output) = world.run(&settings.command());
    assert!(status == 78 && output.contains("plain"), "{output}");
}

#[test]
fn a_proxy_whose_name_has_vanished_keeps_its_address() {
    let mut tier = Cluster::new(&[1, 2]);
    tier.dns.search(SEARCH);
    let wildcard = Zone::default().wildcard("wildcard.test", pods::address(STRANGER));
    let zone = (wildcard.clone())
        .address("proxy-1.pods.test", pods::address(11))
        .address(&pods::name(2), pods::address(12));
    tier.dns.serve(&zone);
    let listed = format!("'name:proxy-1 name:{}.'", pods::name(2));
    let pods = [1, 2].map(|number| {
        let site = tier.site(number).set("director_servers", &listed);
        tier.start_with(number, 10 + number, site.set("resolve_interval", "'1 s'"))
    });
    wait_for_ring(&pods.each_ref());

    tier.dns.serve(&wildcard);
    for (pod, kept) in pods.iter().zip([12, 11]) {
        let address = pods::address(kept);
        let keeps = format!("keeping {address}: ");
        pod.wait_log(&keeps);
        wait_for_denial(&pod.log(), &keeps);
        let redirected = format!("is at {}", pods::address(STRANGER));
        assert!(!pod.log().contains(&redirected));
    }
}
