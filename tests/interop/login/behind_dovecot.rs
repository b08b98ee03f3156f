//! Homing's own mail proxy behind that of a Dovecot.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use socket2::{Domain, Socket, Type};

use crate::interop::login::mail_auth::{Talk, homing};
use crate::interop::login::mail_proxy::BY_DEFAULT;
use crate::interop::rig::cases::{ALL_23, ALL_24};
use homing_kit::e2e::{
    BACKENDS, Case, DirectorPlacement, DirectorTier, DirectorTierSpec, HOMING, PATIENCE, User,
    wait_until,
};

/// Dovecot connects from this address. The mail client has another one.
const TRUST: &str = "login_trusted_networks = \"127.0.0.1\"\n";

#[test]
fn a_dovecot_in_front_names_its_clients_23() {
    names_its_clients(ALL_23);
}

#[test]
fn a_dovecot_in_front_names_its_clients_24() {
    names_its_clients(ALL_24);
}

fn names_its_clients(case: Case) {
    let tier = DirectorTier::start(&DirectorTierSpec {
        director_settings: format!("{TRUST}{BY_DEFAULT}").leak(),
        ..DirectorTierSpec::new(
            case.homing(DirectorPlacement::SystemdLike),
            vec![User::proxied("ann")],
        )
    });
    send_ann_to_homing(&tier);
    let (reader, dovecot) = (tier.site.address(41), tier.site.address(21));
    let mut talk = Talk::over(connect_from(reader, (dovecot, 10143).into()), "imap");
    let answer = talk.ask(&format!("a LOGIN ann {}", tier.site.password));
    assert!(answer.starts_with("a OK"), "{answer}");

    let who = format!("user=<ann>, method=PLAIN, rip={reader}, lip={dovecot}, ");
    tier.director.wait_log(&who);
    let session = session_of_ann(&tier);
    assert_eq!(session["client"], reader.to_string(), "{session}");
    let backend = session["backend"].as_str().expect("an address");
    let name = BACKENDS[tier.backend_number(backend)];
    talk.ask("b SELECT INBOX");
    talk.ask("c FETCH 1 BODY.PEEK[HEADER]");
    wait_until("the message of this backend", PATIENCE, || {
        talk.line() == format!("X-Backend: {name}")
    });
}

/// Dovecot's passdb names Homing's own listener, and no backend.
fn send_ann_to_homing(tier: &DirectorTier) {
    let (host, port) = homing(tier, "imap");
    let password = &tier.site.password;
    let line = format!("ann:{password}::::::proxy=y host={host} port={port}\n");
    fs::write(tier.site.path().join("users/imap"), line).expect("a passwd-file");
    // Auth looks at the file once a second. After a reload an old login process could take the client, and shut down.
    std::thread::sleep(Duration::from_millis(1100));
}

fn connect_from(own: Ipv4Addr, to: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    let own = SocketAddr::from((own, 0));
    socket.bind(&own.into()).expect("an address");
    socket.connect(&to.into()).expect("Dovecot listens");
    socket.into()
}

/// The only session that Homing itself has.
fn session_of_ann(tier: &DirectorTier) -> Value {
    let mut command = Command::new(HOMING);
    command.args(["user", "sessions", "--local", "ann", "--json", "-a"]);
    let output = command.arg(tier.director.admin_socket()).output();
    let output = output.expect("homing");
    let sessions: Vec<Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(sessions.len(), 1, "{output:?}");
    sessions[0].clone()
}
