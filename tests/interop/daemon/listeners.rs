//! Upgrades that add, remove and change listeners. Needs root.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::Path;

use crate::process::rig::stage::{Ground, lone, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};

fn tcp(kind: &str, address: SocketAddr) -> String {
    format!("[[listener]]\ntype = \"{kind}\"\naddress = \"{address}\"\n")
}

fn lmtp(path: &Path, more: &str) -> String {
    format!("[[listener]]\ntype = \"lmtp\"\npath = {path:?}\n{more}\n")
}

fn configure(line: &Line, listeners: &[&str]) {
    fs::write(line.site.config(), line.site.text() + &listeners.concat()).unwrap();
}

fn is_refused(address: SocketAddr) -> bool {
    TcpStream::connect(address).is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused)
}

fn access(path: &Path) -> (u32, u32) {
    let meta = fs::metadata(path).unwrap();
    (meta.mode() & 0o777, meta.uid())
}

/// A process of `nobody` without a mail listener, and a backend.
fn start() -> (Line, Ground) {
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let backend = format!("\"{}\"", ground.network.address(11));
    let site = lone(Site::new())
        .set("cores", "2")
        .set("user", "\"nobody\"")
        .set("log_level", "\"info\"")
        .set("director_mail_servers", &backend)
        .set("imap_backend_port", "10143");
    fs::set_permissions(site.path(""), Permissions::from_mode(0o755)).unwrap();
    (Line::start(site), ground)
}

#[test]
fn upgrades_add_change_and_remove_listeners_that_only_root_can_make() {
    let (mut line, ground) = start();
    let at = |port: u16| SocketAddr::from((ground.network.address(1), port));
    let (first, second) = (tcp("imap", at(143)), tcp("imap", at(144)));
    let socket = line.site.path("lmtp");
    let owned = lmtp(&socket, "mode = \"0660\"\nowner = 8");
    configure(&line, &[&first, &owned]);
    line.upgrade();
    let mut ann = Client::log_in(at(143), "ann");
    assert_eq!(ann.ask("b NOOP"), "b OK done NOOP");
    assert_eq!(access(&socket), (0o660, 8));

    configure(&line, &[&lmtp(&socket, ""), &second]);
    line.upgrade();
    assert!(is_refused(at(143)));
    assert_eq!(ann.ask("c NOOP"), "c OK done NOOP");
    drop(ann);
    drop(TcpListener::bind(at(143)).expect("the port is free"));
    Client::log_in(at(144), "ben");
    assert_eq!(access(&socket), (0o600, 0));
    // The keeper and the new process agree on which listener is which.
    fs::remove_file(&socket).unwrap();
    wait_until("it is made again", || UnixStream::connect(&socket).is_ok());
    Client::log_in(at(144), "ben");

    configure(&line, &[&tcp("pop3", at(144)), &first]);
    line.upgrade();
    assert!(Client::connect(at(144)).1.starts_with("+OK"));
    Client::log_in(at(143), "ann");
    assert!(!socket.exists());

    // That of HTTP goes too, while the old process still accepts from it.
    let text = line.site.text();
    let (rest, _) = text.split_once("[[listener]]\ntype = \"http\"").unwrap();
    fs::write(line.site.config(), rest).unwrap();
    line.upgrade();
    assert!(is_refused(at(143)) && is_refused(at(144)));
    assert!(!line.site.path("http").exists());
    assert_eq!(order(&line.site, &["status"]).0, 0);
    let log = line.stop();
    assert!(!log.contains("ERROR"), "{log}");
}

#[test]
fn a_listener_that_cannot_be_made_refuses_the_upgrade_and_nothing_changes() {
    let (mut line, ground) = start();
    let at = |port: u16| SocketAddr::from((ground.network.address(1), port));
    let (first, second) = (tcp("imap", at(143)), tcp("imap", at(144)));
    configure(&line, &[&first]);
    line.upgrade();
    let socket = line.site.path("lmtp");
    let is_unchanged = || {
        wait_until("the new ones are gone", || {
            is_refused(at(144)) && !socket.exists()
        });
        Client::log_in(at(143), "ann");
    };
    let _other = TcpListener::bind(at(145)).unwrap();
    configure(&line, &[&second, &lmtp(&socket, ""), &tcp("imap", at(145))]);
    let why = line.upgrade_in_vain();
    assert!(why.contains(":145: Address already in use"), "{why}");
    assert!(why.contains("choose another port"), "{why}");
    is_unchanged();

    // Anybody could say there which port root is to bind.
    configure(&line, &[&second]);
    let open = |mode| fs::set_permissions(line.site.config(), Permissions::from_mode(mode));
    open(0o666).unwrap();
    let why = line.upgrade_in_vain();
    assert!(why.contains("only if root alone can change it"), "{why}");
    is_unchanged();
    line.stop();
}
