//! The control of the name server that the other tests use.

use std::net::Ipv4Addr;
use std::process::Command;

use homing_kit::name_server::{NameServer, Zone};
use homing_kit::networks::Network;

#[test]
fn a_program_gets_the_latest_records() {
    let network = Network::claim();
    let zone = |host| Zone::default().address("imap-0.test", network.address(host));
    let look_up = |server: &NameServer| {
        let mut getent = Command::new("getent");
        getent.args(["hosts", "imap-0.test"]);
        let output = server.resolving(&getent).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        text.split(' ').next().unwrap().parse::<Ipv4Addr>().ok()
    };
    let mut server = NameServer::start(network.address(53), &zone(1));
    assert_eq!(look_up(&server), Some(network.address(1)));
    server.serve(&zone(2));
    assert_eq!(look_up(&server), Some(network.address(2)));
    server.serve(&Zone::default());
    assert_eq!(look_up(&server), None);
}
