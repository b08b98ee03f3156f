//! A proxy that starts before its name server or its address, and servers whose names move.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::channel;
use std::thread;

use homing_kit::base64::base64;
use homing_kit::clock::{PATIENCE, wait_until};
use homing_kit::name_server::Zone;
use homing_kit::standalone::line::Line;

use crate::interop::names::backend_rig::{IMAP, Proxy, SERVICE, World, backend};

const WAITS: &str = "the start waits for the network: ";

#[test]
fn a_start_waits_for_dns_once_and_then_uses_the_saved_addresses() {
    let mut world = World::new();
    let [first, second] = [11, 12].map(|host| world.site.address(host));
    let backends = format!("{first} imap.test");
    world.dns.stop();
    let settings = world.settings(21, &backends);
    let command = world.dns.resolving(&settings.command());
    let proxy = Proxy(Line::begin(settings, command));
    let told = proxy.0.hear("STATUS=waits for the network: ");
    assert!(told.contains("imap.test"), "{told}");
    // With one of the two backends it would place users wrongly.
    assert!(!proxy.0.login().exists());
    let (status, said) = world.try_command(&proxy, "status");
    assert_eq!(status, 75, "{said}");
    assert!(said.contains("waits for the network"), "{said}");
    assert!(said.contains("imap.test"), "{said}");

    world
        .dns
        .serve(&Zone::default().address("imap.test", second));
    proxy.wait_log("ready: ");
    proxy.wait_column("address", &format!("{first} {second}"));
    let saved = world.path("state-21/state.hosts");
    wait_until("the saved addresses", PATIENCE, || saved.exists());
    proxy.stop();

    world.dns.stop();
    let proxy = world.start(world.settings(21, &backends));
    assert!(!proxy.0.log().contains(WAITS));
    proxy.wait_column("address", &format!("{first} {second}"));
    proxy.stop();
}

#[test]
fn a_first_start_waits_for_an_srv_set_that_completes_its_tag() {
    let mut world = World::new();
    world.dns.stop();
    let settings = world.settings(21, &format!("10.2.0.1 srv:{SERVICE}"));
    let command = world.dns.resolving(&settings.command());
    let proxy = Proxy(Line::begin(settings, command));
    let told = proxy.0.hear("STATUS=waits for the network: ");
    assert!(told.contains(SERVICE), "{told}");
    world.serve(&[(0, 11)]);
    proxy.wait_log("ready: ");
    proxy.wait_column("address", &format!("10.2.0.1 {}", backend(0)));
    proxy.stop();
}

#[test]
fn a_name_that_does_not_exist_ends_the_start() {
    let world = World::new();
    let settings = world.settings(21, "imap.test");
    settings.write();
    let (status, said) = world.run(&settings.command());
    assert!(status == 78 && said.contains("imap.test"), "{said}");
}

#[test]
fn a_start_waits_for_the_address_of_a_listener() {
    let world = World::new();
    let floating =
        "[[listener]]\ntype = 'login'\naddress = '192.0.2.1:4555'\nallow = '192.0.2.0/24'\n";
    let settings = world.settings(21, "10.2.0.1").append(floating);
    let run = settings.command();
    let mut command = Command::new("unshare");
    // Without any interface the kernel lets every address be bound.
    command.args([
        "--net",
        "sh",
        "-c",
        "ip link set lo up && exec \"$@\"",
        "sh",
    ]);
    command.arg(run.get_program()).args(run.get_args());
    let proxy = Proxy(Line::begin(settings, command));
    proxy.wait_log(WAITS);
    let (status, said) = world.try_command(&proxy, "status");
    assert!(status == 75 && said.contains("192.0.2.1:4555"), "{said}");

    let mut add = Command::new("nsenter");
    add.args(["--net", "--target", &proxy.0.main().to_string(), "sh", "-c"]);
    add.arg("ip address add 192.0.2.1 dev lo");
    assert!(add.status().unwrap().success());
    proxy.wait_log("listening on 192.0.2.1:4555");
    proxy.wait_log("ready: ");
    world.command(&proxy, "status");
    proxy.stop();
}

/// Whether the connection serves ann's login. Homing's checks connect too, but name no user.
fn is_login(mut stream: TcpStream, is_relay: bool) -> io::Result<bool> {
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut buffer = [0; 4096];
    if is_relay {
        stream.write_all(b"220 relay\r\n")?;
        if stream.read(&mut buffer)? == 0 {
            return Ok(false);
        }
        stream.write_all(b"250-relay\r\n250 AUTH PLAIN\r\n")?;
    }
    let length = stream.read(&mut buffer)?;
    let sign = if is_relay { "AUTH PLAIN" } else { " ann" };
    Ok(String::from_utf8_lossy(&buffer[..length]).contains(sign))
}

#[test]
fn the_auth_server_the_socketmap_and_a_relay_are_followed_to_new_addresses() {
    const SERVER_PORT: u16 = 10080;
    const SUBMISSION: u16 = 10587;
    let mut world = World::new();
    let [old, new] = [11, 12].map(|host| world.site.address(host));
    world
        .dns
        .serve(&Zone::default().address("server.test", old));

    let settings = |host| {
        let settings = world.settings(host, &old.to_string());
        (world.with_imap(settings, host)).set("resolve_interval", "'1 s'")
    };
    let auth = format!("'http://server.test:{SERVER_PORT}/auth'");
    let socketmap = format!("'socketmap:inet:server.test:{SERVER_PORT}:homes'");
    let relay = format!(
        "[[listener]]\ntype = 'submission'\naddress = '{}:{SUBMISSION}'\nbackends = 'server.test:{SERVER_PORT}'\n",
        world.site.address(23)
    );
    let imap = "a LOGIN ann secret\r\n".to_owned();
    let plain = base64(b"\0ann\0secret");
    let submission = format!("EHLO client.test\r\nAUTH PLAIN {plain}\r\n");
    let cases = [
        (settings(21).set("mail_auth", &auth), (21, IMAP), &imap),
        (settings(22).set("user_map", &socketmap), (22, IMAP), &imap),
        (settings(23).append(&relay), (23, SUBMISSION), &submission),
    ];
    let cases = cases.map(|(settings, place, login)| (world.start(settings), place, login));

    world
        .dns
        .serve(&Zone::default().address("server.test", new));
    for (proxy, (host, port), login) in cases {
        proxy.wait_log(&format!("server.test is at {new}"));
        let server = TcpListener::bind((new, SERVER_PORT)).unwrap();
        server.set_nonblocking(true).unwrap();
        let mut client = TcpStream::connect((world.site.address(host), port)).unwrap();
        client.write_all(login.as_bytes()).unwrap();
        let what = format!("proxy {host} at the new address");
        let (sender, results) = channel::<bool>();
        wait_until(&what, PATIENCE, || {
            if let Ok((stream, _)) = server.accept() {
                let sender = sender.clone();
                thread::spawn(move || {
                    sender.send(is_login(stream, port == SUBMISSION).unwrap_or(false))
                });
            }
            results.try_recv() == Ok(true)
        });
        drop((client, server));
        proxy.stop();
    }
}
