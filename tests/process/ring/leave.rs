//! An operator takes a proxy out of its tier, and brings it back.

use std::fs::{self, Permissions};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

use crate::process::rig::stage::{Stage, lone, open_to_all, order};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::peer::host;
use homing_kit::standalone::{EchoAuth, Peer, wait_until};

fn give(stage: &Stage, words: &[&str]) {
    assert_eq!(order(&stage.homing.site, words), (0, String::new()));
}

fn accepts(stage: &Stage) -> Vec<String> {
    stage.metrics("homing_mail_accepts ")
}

#[test]
fn a_proxy_that_leaves_lets_each_reader_finish_and_can_join_again() {
    let stage = Stage::start(lone);
    assert_eq!(accepts(&stage), ["homing_mail_accepts 1.0"]);
    let mut quiet = Client::log_in(stage.imap, "ann");
    let mut busy = Client::log_in(stage.imap, "ben");
    busy.send_raw(b"b NO");
    let (mut late, _) = Client::connect(stage.imap);
    give(&stage, &["leave", "--gentle", "8 s"]);
    wait_until("load balancers are refused", || {
        TcpStream::connect(stage.imap).is_err()
    });
    assert_eq!(accepts(&stage), ["homing_mail_accepts 0.0"]);
    assert!(late.ask("a LOGIN cleo secret").starts_with("a OK"));
    assert_eq!(quiet.line(), "", "nothing was under way");
    assert_eq!(busy.say("OP"), "b OK done NOOP");
    assert_eq!(busy.line(), "");
    assert_eq!(late.line(), "");

    give(&stage, &["leave"]);
    give(&stage, &["proxy", "resume"]);
    assert_eq!(accepts(&stage), ["homing_mail_accepts 1.0"]);
    let mut back = Client::log_in(stage.imap, "ann");
    assert_eq!(back.ask("b NOOP"), "b OK done NOOP");
    give(&stage, &["proxy", "resume"]);
    drop(Client::log_in(stage.imap, "ben"));
}

#[test]
fn sessions_go_on_unless_they_are_given_a_time() {
    let stage = Stage::start(lone);
    let mut stuck = Client::log_in(stage.imap, "ann");
    let refuses = || TcpStream::connect(stage.imap).is_err();
    for _ in 0..20 {
        give(&stage, &["leave"]);
        give(&stage, &["proxy", "resume"]);
        assert!(
            Client::log_in(stage.imap, "ben")
                .ask("b NOOP")
                .starts_with("b OK")
        );
    }
    give(&stage, &["leave"]);
    wait_until("readers are refused", refuses);
    assert_eq!(stuck.ask("b NOOP"), "b OK done NOOP");
    stuck.send_raw(b"c NO");
    give(&stage, &["leave", "--gentle", "1"]);
    assert_eq!(stuck.line(), "", "the time is over");
    assert!(refuses());
}

#[test]
fn login_processes_of_dovecot_are_answered_by_a_proxy_that_has_left() {
    let stage = Stage::start(|site| {
        open_to_all(&site);
        let (auth, login) = (site.path("auth-login"), site.path("login-socket"));
        EchoAuth::spawn(&auth, false);
        fs::set_permissions(&auth, Permissions::from_mode(0o777)).unwrap();
        lone(site).append(&format!(
            "[[listener]]\ntype = \"login\"\npath = {login:?}\n"
        ))
    });
    let ask = |process: &mut Peer| {
        let reply = process.ask(1, "user=ann|proxy");
        host(&reply).expect("a backend").to_owned()
    };
    let mut early = Peer::login(&stage.homing.login());
    let home = ask(&mut early);
    give(&stage, &["leave"]);
    wait_until("readers are refused", || {
        TcpStream::connect(stage.imap).is_err()
    });
    assert_eq!(ask(&mut early), home);
    assert_eq!(ask(&mut Peer::login(&stage.homing.login())), home);
}
