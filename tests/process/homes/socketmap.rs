//! `user_map` as a socketmap: the client alone, and in a proxy.

use std::io::{Read, Write};
use std::os::unix::net::UnixListener;
use std::sync::{Arc, mpsc};

use homing_cluster::user_map::UserMapLoader;
use homing_core::snapshot::RingState;
use homing_kit::socketmap::{Behaviour, SocketmapServer};
use homing_kit::user_table::snapshot_builder;
use homing_settings::{SharedConfig, Sockets, network::SystemNetwork};
use homing_user_table::UserTable;

use crate::process::homes::user_map::{check, home, tagged};
use crate::process::rig::stage::http;
use homing_kit::standalone::SOON;

/// The map of a proxy that has the tags `old` and `New`.
struct Asker(Arc<UserTable>);

impl Asker {
    fn new(table: &str) -> Asker {
        let site = homing_kit::standalone::Site::new().set("user_map", &format!("{table:?}"));
        site.write();
        let loaded =
            homing_settings::load_with(&site.config(), &SystemNetwork, &Sockets::FromSettings);
        let mut backends =
            snapshot_builder(&[([10, 0, 0, 1].into(), "old"), ([10, 0, 0, 2].into(), "New")]);
        let snapshot = Arc::new(backends.snapshot(RingState::alone()));
        let config = SharedConfig::new(loaded.unwrap().settings);
        let user_table = Arc::new(UserTable::new(snapshot, config, 1).unwrap());
        UserMapLoader::new(
            Arc::clone(&user_table),
            Arc::new(homing::proxy::registry::Registry::default()),
        )
        .start(None)
        .unwrap();
        Asker(user_table)
    }

    /// The answer will be the tag, `none`, or the failure.
    fn begin(&self, name: &str) -> mpsc::Receiver<String> {
        let (sender, receiver) = mpsc::channel();
        let done = move |found: homing_user_table::homes::MapResult| {
            let _ = sender.send(match found {
                Ok(Some(tag)) => String::from_utf8(tag.into()).unwrap(),
                Ok(None) => "none".to_owned(),
                Err(failure) => failure.to_string(),
            });
        };
        self.0
            .homes
            .map()
            .unwrap()
            .ask(name.as_bytes(), Box::new(done));
        receiver
    }

    fn ask(&self, name: &str) -> String {
        self.begin(name).recv_timeout(SOON).unwrap()
    }
}

#[test]
fn only_notfound_leads_to_the_domain_and_the_star() {
    let server = SocketmapServer::start(&[("ann@x", "new"), ("@x", "old"), ("a b,4:ok@y", "old")]);
    let asker = Asker::new(&server.table());
    for (name, found, asked) in [
        ("Ann@X", "New", &["ann@x"][..]),
        ("ben@x", "old", &["ben@x", "@x"]),
        ("ben@y", "none", &["ben@y", "@y", "*"]),
        ("a b,4:OK@y", "old", &["a b,4:ok@y"]),
        ("ann@x\0y", "none", &[]),
    ] {
        assert_eq!(asker.ask(name), found);
        assert_eq!(server.take_asked(), asked);
    }
    for (reply, failure) in [
        ("TEMP no database", "it responds with TEMP no database"),
        ("TIMEOUT ", "it responds with TIMEOUT"),
        ("PERM no\nmap", "it responds with PERM no?map"),
        ("OK olt", "no backend has the tag 'olt'"),
        ("OK ", "no backend has the tag ''"),
    ] {
        server.set_reply("cem@x", reply);
        let said = asker.ask("cem@x");
        assert!(
            said.starts_with(&server.table()) && said.contains(failure),
            "{said}"
        );
        assert_eq!(server.take_asked(), ["cem@x"]);
    }
    for (behaviour, failure) in [
        (
            Behaviour::Sends("6:OK old,6:OK old,"),
            "not one socketmap reply",
        ),
        (Behaviour::Sends("200 old\n"), "not one socketmap reply"),
        (Behaviour::Closes, "closed the connection"),
    ] {
        server.behave(behaviour);
        assert!(asker.ask("ann@x").contains(failure), "{failure}");
    }
    server.behave(Behaviour::Answers);
    assert_eq!(asker.ask("ann@x"), "New");
}

#[test]
fn thousands_of_lookups_share_a_few_connections_which_the_server_may_close() {
    let server = SocketmapServer::start(&[("@x", "old"), ("*", "new")]);
    let asker = Asker::new(&server.table());
    // A lookup's timeout includes its wait in the queue, so that stays short.
    for _ in 0..15 {
        let begin = |it: usize| asker.begin(&format!("u{it}@{}", ["x", "y"][it % 2]));
        for (at, answer) in Vec::from_iter((0..200).map(begin)).iter().enumerate() {
            assert_eq!(answer.recv_timeout(SOON).unwrap(), ["old", "New"][at % 2]);
        }
        assert!((1..=16).contains(&server.close_connections()));
    }
}

#[test]
fn lookups_fail_at_once_while_a_server_hangs_and_succeed_when_it_is_back() {
    let server = SocketmapServer::start(&[("*", "old")]);
    let asker = Asker::new(&server.table());
    server.behave(Behaviour::Hangs);
    let waiting = Vec::from_iter((0..17_000).map(|_| asker.begin("ann")));
    assert!(
        waiting[16_999]
            .try_recv()
            .unwrap()
            .ends_with("too many lookups wait for it")
    );
    assert!(
        waiting[0]
            .recv_timeout(SOON)
            .unwrap()
            .ends_with("no response within 5 s")
    );
    waiting[1..16_999]
        .iter()
        .for_each(|it| assert_ne!(it.recv_timeout(SOON).unwrap(), "old"));

    server.take_asked();
    let probe = asker.begin("ben");
    assert!(
        asker
            .begin("cem")
            .try_recv()
            .unwrap()
            .ends_with("no response within 5 s")
    );
    homing_kit::standalone::wait_until("one lookup tries", || {
        server.take_asked().contains(&"ben".to_owned())
    });
    server.behave(Behaviour::Answers);
    server.close_connections();
    probe.recv_timeout(SOON).unwrap();
    assert_eq!(asker.ask("ann"), "old");
    let all = Vec::from_iter((0..50).map(|_| asker.begin("ann")));
    all.iter()
        .for_each(|it| assert_eq!(it.recv_timeout(SOON).unwrap(), "old"));
}

#[test]
fn a_unix_socket_may_come_later_and_answer_in_pieces() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("map");
    let asker = Asker::new(&format!("socketmap:unix:{}:homes", path.display()));
    assert!(asker.ask("ann").contains("cannot connect"));
    let listener = UnixListener::bind(&path).unwrap();
    let answer = asker.begin("ann");
    let (mut stream, mut request) = (listener.accept().unwrap().0, [0; 12]);
    stream.read_exact(&mut request).unwrap();
    assert_eq!(&request, b"9:homes ann,");
    b"6:OK old,"
        .chunks(1)
        .for_each(|it| stream.write_all(it).unwrap());
    assert_eq!(answer.recv_timeout(SOON).unwrap(), "old");
}

#[test]
fn a_proxy_asks_at_each_login_and_counts_failures() {
    let server = SocketmapServer::start(&[("ann", "new"), ("*", "old")]);
    let (site, ground) = tagged();
    let site = site.set("user_map", &format!("{:?}", server.table()));
    let (code, said) = check(&site, &[]);
    assert!(code == 0 && said.contains("homes responds"), "{said}");
    server.behave(Behaviour::Replies("PERM no such map"));
    let (code, said) = check(&site, &[]);
    assert!(
        code == 78 && said.contains("it responds with PERM no such map"),
        "{said}"
    );
    assert_eq!(check(&site, &["--can-start"]).0, 0);

    let homing = site.start();
    let answer = home(&ground, "ann");
    assert!(answer.starts_with("a NO [UNAVAILABLE]"), "{answer}");
    assert!(http(&homing.site, "/metrics").contains("\nhoming_user_map_failures_total 1"));
    server.behave(Behaviour::Answers);
    assert_eq!([home(&ground, "ann"), home(&ground, "ben")], ["new", "old"]);
}

#[cfg(feature = "interop")]
mod interop {
    use std::process::Command;

    use super::*;

    /// The control of the server that the other tests ask.
    #[test]
    fn postfix_reads_the_same_from_the_test_server() {
        let server = SocketmapServer::start(&[("ann@x", "new")]);
        let mut postmap = Command::new("/usr/sbin/postmap");
        let config = tempfile::tempdir().unwrap();
        let main = std::fs::File::create(config.path().join("main.cf")).unwrap();
        // It waits for a file that has just changed.
        main.set_modified(std::time::UNIX_EPOCH).unwrap();
        let found = postmap
            .arg("-c")
            .arg(config.path())
            .args(["-q", "ann@x", &server.table()])
            .output()
            .unwrap();
        assert_eq!(found.stdout, b"new\n", "{found:?}");
    }
}
