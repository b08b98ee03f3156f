//! Connections that say nothing.

use std::io::{ErrorKind, Read};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::process::rig::stage::{Ground, Stage, lone, open_to_all};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::PROGRAM;
use homing_kit::standalone::{Homing, Site, many_descriptors};

/// Places before the login in one thread, and some more.
const SILENT: usize = 4096 + 64;

pub fn connect_from(own: Ipv4Addr, to: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket
        .bind(&SocketAddr::from((own, 0)).into())
        .expect("an address");
    socket.connect(&to.into()).expect("Homing listens");
    socket.into()
}

/// Whether nothing but the greeting comes for a while.
pub fn is_open(mut stream: &TcpStream) -> bool {
    let limit = Some(Duration::from_millis(200));
    stream.set_read_timeout(limit).expect("a socket");
    let mut bytes = [0; 4096];
    for _ in 0..10 {
        match stream.read(&mut bytes) {
            Ok(0) => return false,
            Ok(_) => {}
            Err(error) => return error.kind() == ErrorKind::WouldBlock,
        }
    }
    false
}

#[test]
fn who_opens_many_connections_and_is_silent_keeps_nobody_out() {
    many_descriptors();
    let stage = Stage::start(|site| site.set("cores", "1"));
    let other = connect_from(Ipv4Addr::new(127, 0, 0, 2), stage.imap);
    let silent: Vec<TcpStream> = (0..SILENT)
        .map(|_| connect_from(Ipv4Addr::new(127, 0, 0, 3), stage.imap))
        .collect();
    let (mut reader, _) = Client::connect(stage.imap);
    assert!(reader.ask("a LOGIN ann secret").starts_with("a OK"));
    stage
        .homing
        .wait_said("too many connections before their login");

    assert!(is_open(&other), "older, and alone at its address");
    assert!(!is_open(&silent[0]), "the oldest of many");
    assert!(is_open(&silent[SILENT - 1]), "the youngest");
}

/// One that has descriptors for 24 clients.
pub fn start_small(site: Site, cores: usize) -> Homing {
    let site = lone(site)
        .set("cores", &cores.to_string())
        .set("client_limit", "16");
    start_with_descriptors(site, 560)
}

pub fn start_with_descriptors(site: Site, descriptors: usize) -> Homing {
    site.write();
    open_to_all(&site);
    let mut command = Command::new("prlimit");
    command.arg(format!("--nofile={descriptors}")).arg(PROGRAM);
    command.args(site.command().get_args());
    Homing::start(site, command)
}

#[test]
fn silent_connections_make_room_when_there_is_none_for_more_readers() {
    let mut ground = Ground::new(4, |at, address| Backend::start(address, OFFER, at));
    let site = std::mem::replace(&mut ground.site, Site::new());
    let homing = start_small(site, 2);
    homing.wait_said("up to 24 mail clients at a time, as LimitNOFILE= allows");
    let silent: Vec<TcpStream> = (0..48)
        .map(|_| connect_from(Ipv4Addr::new(127, 0, 0, 3), ground.imap))
        .collect();
    let mut readers = Vec::new();
    let refused = loop {
        let (mut reader, greeting) = Client::connect(ground.imap);
        if !greeting.starts_with("* OK") {
            break greeting;
        }
        let answer = reader.ask("a LOGIN ann secret");
        assert!(answer.starts_with("a OK"), "{}: {answer}", readers.len());
        readers.push(reader);
        assert!(readers.len() < 48, "there is a limit");
    };
    assert!(readers.len() >= 24, "only {}: {refused}", readers.len());
    assert!(refused.starts_with("* BYE"), "{refused}");
    assert!(!silent.iter().any(is_open), "all have made room");
    for reader in &mut readers {
        assert_eq!(reader.ask("b NOOP"), "b OK done NOOP");
    }
}
