//! Sessions that cannot move to another process end at a quiet moment when their process does.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use nix::sys::signal::Signal;

use crate::process::rig::stage::{Ground, Stage, lone, order};
use crate::process::tls::certificates::make;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};

/// With TLS, which keeps the session in its process here.
fn log_in(imap: std::net::SocketAddr, name: &str) -> Client {
    let mut client = Client::connect(imap).0.start_tls("imap.example").0;
    assert!(
        client
            .ask(&format!("a LOGIN {name} secret"))
            .starts_with("a OK")
    );
    client
}

/// One who is in the middle of a command.
fn busy(imap: std::net::SocketAddr, name: &str) -> Client {
    let mut client = log_in(imap, name);
    assert_eq!(client.ask("b NOOP"), "b OK done NOOP");
    client.send(b"c NO");
    client
}

fn show(site: &mut Site, live: &Path, name: &str) -> Vec<u8> {
    let dir = live.join(name);
    let made = make(live, name);
    site.change(
        "ssl_server_cert_file",
        &format!("{:?}", dir.join("fullchain.pem")),
    );
    site.change(
        "ssl_server_key_file",
        &format!("{:?}", dir.join("privkey.pem")),
    );
    site.write();
    made
}

fn seen(imap: std::net::SocketAddr) -> Vec<u8> {
    Client::connect(imap).0.start_tls("imap.example").1
}

/// A process that can be taken over from. `mode`: of the directory with its settings.
fn start(mode: u32) -> (Line, Ground) {
    let mut ground = Ground::new(4, |at, address| Backend::start(address, OFFER, at));
    let site = std::mem::replace(&mut ground.site, homing_kit::standalone::Site::new());
    let site = lone(site)
        .set("log_level", "\"info\"")
        .set("tls_records", "\"rustls\"");
    fs::set_permissions(site.path(""), Permissions::from_mode(mode)).unwrap();
    (Line::start(site), ground)
}

#[test]
fn an_upgrade_lets_each_reader_finish_and_serves_new_ones_at_once() {
    let (mut line, ground) = start(0o755);
    let live = tempfile::tempdir().unwrap();
    let certificate = show(&mut line.site, live.path(), "new.example");
    let mut quiet = log_in(ground.imap, "ann");
    let mut busy = busy(ground.imap, "ben");
    let (imap, is_done) = (ground.imap, Arc::new(AtomicBool::new(false)));
    let stop = Arc::clone(&is_done);
    let others = thread::spawn(move || {
        let mut greetings = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            greetings.push(Client::connect(imap).1);
        }
        greetings
    });
    let old = line.succeed();
    let mut new = Client::log_in(ground.imap, "cleo");
    assert!(seen(ground.imap) == certificate, "that of the new settings");
    assert_eq!(quiet.line(), "", "nothing was under way");
    assert_eq!(busy.say("OP"), "c OK done NOOP", "by the old process");
    assert_eq!(busy.line(), "");
    line.wait_end(old);
    is_done.store(true, Ordering::Relaxed);
    let greetings = others.join().expect("all connections were accepted");
    assert!(greetings.len() > 10, "{greetings:?}");
    let without = greetings.iter().filter(|it| !it.starts_with("* OK"));
    assert_eq!(without.count(), 0, "of {}", greetings.len());
    assert_eq!(new.ask("b NOOP"), "b OK done NOOP");
    let log = line.log();
    let ended = "Disconnected by proxy: Process shutting down";
    assert_eq!(log.matches(ended).count(), 2, "{log}");
}

/// An operator may be in a hurry.
#[test]
fn sessions_go_on_through_several_upgrades_and_a_stop() {
    let (mut line, ground) = start(0o755);
    let mut first = busy(ground.imap, "ann");
    let oldest = line.succeed();
    let mut second = busy(ground.imap, "ben");
    let old = line.succeed();
    let sessions = || order(&line.site, &["user", "sessions", "--local", "--json"]).1;
    wait_until("the last process knows both", || {
        sessions().matches("\"protocol\"").count() == 2
    });
    line.signal(Signal::SIGTERM);
    assert_eq!(first.say("OP"), "c OK done NOOP", "by the first process");
    assert_eq!(second.say("OP"), "c OK done NOOP", "by the second");
    for pid in [oldest, old] {
        line.wait_end(pid);
    }
}

/// New logins may have another backend.
#[test]
fn sessions_of_the_old_process_end_if_the_new_one_names_their_mailboxes_otherwise() {
    let (mut line, ground) = start(0o755);
    let [mut ann, mut ben] = ["ann", "ben@example.net"].map(|name| busy(ground.imap, name));
    line.site.change("auth_default_domain", "\"example.org\"");
    line.site.write();
    let old = line.succeed();
    assert_eq!(ann.line(), "", "ann@example.org");
    assert_eq!(ben.say("OP"), "c OK done NOOP", "the same as before");
    line.wait_end(old);
    let log = line.log();
    assert_eq!(
        log.matches("Disconnected by proxy: Kicked by admin")
            .count(),
        1,
        "{log}"
    );
}

#[test]
fn an_upgrade_to_a_certificate_that_a_start_would_refuse_is_given_up() {
    let (mut line, ground) = start(0o755);
    let live = line.site.path("live");
    let good = show(&mut line.site, &live, "good.example");
    line.upgrade();
    make(&live, "other.example");
    for (key, file, fault) in [
        (
            "ssl_server_key_file",
            "other.example/privkey.pem",
            "privkey.pem",
        ),
        ("ssl_server_cert_file", "missing.pem", "missing.pem"),
    ] {
        line.site.change(key, &format!("{:?}", live.join(file)));
        line.site.write();
        let why = line.upgrade_in_vain();
        assert!(why.contains(key) && why.contains(fault), "{why}");
        assert_eq!(seen(ground.imap), good);
    }
    let renewed = show(&mut line.site, &live, "renewed.example");
    line.upgrade();
    assert_eq!(seen(ground.imap), renewed);
}

#[test]
fn a_stop_waits_for_what_is_under_way_and_no_longer_than_it_may() {
    let stage = Stage::start(|site| lone(site).set("shutdown_timeout", "\"4 s\""));
    let mut done = busy(stage.imap, "ann");
    let mut stuck = busy(stage.imap, "ben");
    stage.homing.signal(Signal::SIGTERM);
    stage
        .homing
        .wait_said("stopping: mail clients have 4 s at most");
    let connect = || std::net::TcpStream::connect(stage.imap);
    wait_until("new readers are refused", || connect().is_err());
    assert_eq!(done.say("OP"), "c OK done NOOP");
    assert_eq!(stuck.line(), "", "the time is over");
    stage.homing.wait_said("stopped");
}

#[cfg(feature = "interop")]
mod interop {
    use std::os::unix::fs::symlink;
    use std::process::Command;

    use super::*;
    use homing_kit::standalone::homing::PROGRAM;
    use serde_json::Value;

    #[test]
    fn who_moves_after_an_upgrade_loses_the_session_of_the_old_process() {
        // Anybody could say there which files root is to read.
        let (mut line, ground) = start(0o777);
        let live = tempfile::tempdir().unwrap();
        let certificate = show(&mut line.site, live.path(), "new.example");
        let [mut ann, mut ben, mut cleo] =
            ["ann", "ben", "cleo"].map(|name| busy(ground.imap, name));
        let old = line.succeed();
        assert!(seen(ground.imap) != certificate);
        wait_until("the log names the file", || {
            line.log().contains("new.example/fullchain.pem with ")
        });
        let sessions = || -> Vec<Value> {
            let (status, said) = order(&line.site, &["user", "sessions", "--local", "--json"]);
            assert_eq!(status, 0, "{said}");
            serde_json::from_str(&said).unwrap_or_else(|error| panic!("{error}: {said}"))
        };
        wait_until("the new process knows all", || sessions().len() == 3);
        let all = sessions();
        let of_ann = all.iter().find(|it| it["user"] == "ann").expect("ann's");
        let homes = (11..15).map(|host| ground.network.address(host).to_string());
        let target = homes
            .into_iter()
            .find(|it| of_ann["backend"] != *it.as_str());
        let (status, said) = order(
            &line.site,
            &["move", "ann", &target.expect("four backends")],
        );
        assert_eq!(status, 0, "{said}");
        assert_eq!(ann.line(), "", "moved");
        let (status, said) = order(&line.site, &["kick", "ben"]);
        assert_eq!(status, 0, "{said}");
        assert_eq!(ben.line(), "", "kicked");
        wait_until("the new process has logged both causes", || {
            let has = |what| {
                line.log()
                    .contains(&format!("old process (cause: {what} by pid"))
            };
            has("move") && has("kick")
        });
        wait_until("one is left", || sessions().len() == 1);
        assert_eq!(cleo.say("OP"), "c OK done NOOP", "nobody has touched her");
        line.wait_end(old);
        wait_until("none is left", || sessions().is_empty());
    }

    #[test]
    fn an_upgrade_starts_the_release_that_a_symbolic_link_names_now() {
        let site = Site::new();
        let releases = ["first", "second"].map(|name| site.path(name));
        for release in &releases {
            fs::copy(PROGRAM, release).unwrap();
        }
        let link = site.path("homing");
        symlink(&releases[0], &link).unwrap();
        let mut command = Command::new(&link);
        command.arg("run").arg("--config").arg(site.config());
        let mut line = Line::start_with(site.set("log_level", "\"info\""), command);
        for release in releases.iter().rev() {
            fs::remove_file(&link).unwrap();
            symlink(release, &link).unwrap();
            line.upgrade();
            let running = fs::read_link(format!("/proc/{}/exe", line.main()));
            assert_eq!(running.unwrap(), *release);
            let named = format!("the new program is {}, version ", release.display());
            wait_until(&named, || line.log().contains(&named));
        }
    }
}
