//! A query that fails takes no address from a backend, also where the C library reports no failure.

use std::net::{IpAddr, Ipv6Addr};

use homing_kit::name_server::Zone;

use crate::interop::names::backend_rig::{World, backend};

#[test]
fn an_outage_is_no_missing_name_where_another_source_follows_dns() {
    let mut world = World::new();
    // For the C library this is like RHEL's `files dns myhostname`.
    world.dns.set_sources("dns files");
    world.serve(&[(0, 11)]);
    let proxy = world.start(world.settings(21, &format!("name:{}", backend(0))));
    proxy.wait_column("locator", &world.site.address(11).to_string());

    world.dns.stop();
    proxy.wait_log("DNS lookup failed: no name server has responded");
    assert!(!proxy.0.log().contains("DNS has no address"));
    world.serve(&[]);
    proxy.wait_log("DNS has no address for it");
    proxy.stop();
}

#[test]
fn a_backend_keeps_its_address_while_the_query_for_that_family_fails() {
    let mut world = World::new();
    let name = backend(0);
    let ipv4 = IpAddr::from(world.site.address(11));
    let only_ipv6 = || Zone::default().address(&name, Ipv6Addr::LOCALHOST);
    world.dns.serve(&Zone::default().address(&name, ipv4));
    let proxy = world.start(world.settings(21, &format!("name:{name}")));
    proxy.wait_column("locator", &ipv4.to_string());

    world.dns.serve(&only_ipv6().failing(&name));
    proxy.wait_log("DNS lookup failed for IPv4, so it keeps those addresses");
    world.dns.serve(&only_ipv6().address(&name, ipv4));
    proxy.wait_log("DNS responds for IPv4 again");
    assert_eq!(proxy.column("locator"), ipv4.to_string());
    assert!(!proxy.0.log().contains("accepts logins at ::1"));

    world.dns.serve(&only_ipv6());
    proxy.wait_log("accepts logins at ::1");
    proxy.stop();
}
