//! Hosts that lack what a connection to a backend needs, each in a network namespace.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;

use socket2::{Domain, Socket, Type};

use crate::process::rig::stage::{Ground, lone, open_to_all, order};
use homing_kit::child;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::wait_until;

fn ground() -> Ground {
    Ground::new(1, |at, address| Backend::start(address, OFFER, at))
}

/// The client's port is outside the range that the proxy has.
fn log_in(number: u8, to: SocketAddr) -> (Client, String) {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    let from = SocketAddr::from((Ipv4Addr::new(127, 3, 0, number), 10_000));
    socket.bind(&from.into()).unwrap();
    socket.connect(&to.into()).unwrap();
    let (mut client, _) = Client::over(TcpStream::from(socket));
    let reply = client.ask(&format!("a LOGIN user{number} secret"));
    (client, reply)
}

#[test]
fn exhausted_source_ports_are_the_proxys_fault_and_no_login_waits_for_the_backend() {
    if !child::is_inside() {
        return child::pass_in_own_network();
    }
    let ground = ground();
    let site = lone(ground.site).set("login_plain_networks", "\"127.0.0.0/8\"");
    open_to_all(&site);
    let proxy = site.start();
    fs::write("/proc/sys/net/ipv4/ip_local_port_range", "40000 40003").unwrap();
    let mut sessions = Vec::new();
    let refused = (1..=5).find(|&number| {
        let (client, reply) = log_in(number, ground.imap);
        sessions.push(client);
        !reply.starts_with("a OK")
    });
    let user = format!("user{}", refused.expect("four ports serve five sessions"));
    assert!(sessions[0].ask("b NOOP").starts_with("b OK"));
    let (_, failure) = order(&proxy.site, &["user", "show", &user, "--json"]);
    assert!(failure.contains("had no source port"), "{failure}");
    assert!(!failure.contains("mail_backend_wait"), "{failure}");
    let (_, status) = order(&proxy.site, &["status", "--check", "--json"]);
    assert!(status.contains("are exhausted"), "{status}");
    assert!(!status.contains("backend_unreachable"), "{status}");
}

#[test]
fn a_backend_of_a_family_that_is_switched_off_fails_the_check_and_pages_and_gets_no_vote() {
    if !child::is_inside() {
        return child::pass_in_own_network();
    }
    let switch_off = |value| fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", value).unwrap();
    let ground = ground();
    let backends = format!("\"{} 2001:db8::11\"", ground.network.address(11));
    let site = lone(ground.site)
        .set("director_mail_servers", &backends)
        .append("[[health_check]]\nprotocol = 'imap'\nport = 10143\ninterval = '1 s'\nfall = 1\n");
    site.write();
    open_to_all(&site);
    let check = || {
        let mut command = Command::new(PROGRAM);
        command.args(["check", "-c"]).arg(site.config());
        run(command)
    };
    // A missing route is left to the health checks.
    assert_eq!(check().0, 0);
    switch_off("1");
    let (status, _, errors) = check();
    assert!(
        status == 78 && errors.contains("IPv6 switched off"),
        "{errors}"
    );

    let proxy = site.start();
    proxy.wait_said("2001:db8::11 cannot be checked");
    let (status, verdict) = order(&proxy.site, &["status", "--check"]);
    assert!(
        status == 2 && verdict.contains("IPv6 is switched off"),
        "{verdict}"
    );
    assert!(!proxy.log().contains("fails check"));
    assert_eq!(order(&proxy.site, &["reload"]).0, 0);
    switch_off("0");
    wait_until("the warning is gone", || {
        !order(&proxy.site, &["status", "--check", "--json"])
            .1
            .contains("IPv6")
    });
}
