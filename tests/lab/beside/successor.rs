//! Today's program in the place of the released one.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use crate::e2e::dovecot::HOMING;
use crate::line::Line;
use crate::released;
use crate::rig::peer::host;
use crate::rig::{EchoAuth, Homing, Peer, Site, wait_until};

const USERS: u32 = 50;

/// Puts a program where another one was, as a package manager does.
pub fn put(program: &str, at: &Path) {
    let new = at.with_extension("new");
    std::fs::copy(program, &new).unwrap();
    std::fs::set_permissions(&new, PermissionsExt::from_mode(0o755)).unwrap();
    std::fs::rename(new, at).unwrap();
}

/// The backend of each user.
fn places(login: &Path) -> Vec<String> {
    let mut client = Peer::login(login);
    let ask = |user| {
        let reply = client.ask(user, &format!("user=user{user}|proxy"));
        host(&reply).unwrap_or_else(|| panic!("{reply}")).to_owned()
    };
    (1..=USERS).map(ask).collect()
}

/// Has a user moved away from home and a backend taken down, so that nothing is where it would be without memory.
fn give_commands(program: &Path, socket: &Path, home: &str) -> String {
    let others = ["10.2.0.1", "10.2.0.2"];
    let other = others.into_iter().find(|it| *it != home).unwrap();
    for words in [["move", "user1", other].as_slice(), &["down", "10.2.0.4"]] {
        let done = Command::new(program)
            .args(words)
            .arg("-a")
            .arg(socket)
            .status();
        assert!(done.unwrap().success(), "{words:?}");
    }
    other.to_owned()
}

fn site() -> Site {
    let site = Site::new();
    let (admin, state) = (site.path("admin-socket"), site.path("state"));
    site.set("kick_service", "\"none\"")
        .set("director_user_kick_delay", "\"0\"")
        .set("state_path", &format!("{state:?}"))
        .append(&format!(
            "[[listener]]\ntype = \"admin\"\npath = {admin:?}\n"
        ))
}

#[test]
fn it_takes_over_and_no_login_fails() {
    let site = site();
    let (program, socket) = (site.path("homing"), site.path("admin-socket"));
    put(&released(), &program);
    let mut command = Command::new(&program);
    command.arg("run").arg("--config").arg(site.config());
    EchoAuth::spawn(&site.path("auth-login"), false);
    let mut line = Line::start_with(site, command);
    let mut homes = places(&line.login());
    homes[0] = give_commands(&program, &socket, &homes[0]);
    wait_until("she has moved", || places(&line.login()) == homes);
    // One request is half written, and connections are made all the time.
    let mut half = Peer::login(&line.login());
    half.send("AUTH\t1\tPLAIN\tservi");
    let (enough, rounds) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(AtomicUsize::new(0)),
    );
    let (told, counted, login, expected) = (
        Arc::clone(&enough),
        Arc::clone(&rounds),
        line.login(),
        homes.clone(),
    );
    let logins = thread::spawn(move || {
        while !told.load(Ordering::SeqCst) {
            assert_eq!(places(&login), expected);
            counted.fetch_add(1, Ordering::SeqCst);
        }
    });
    let go_on = || {
        let seen = rounds.load(Ordering::SeqCst);
        wait_until("logins go on", || {
            assert!(!logins.is_finished(), "a login has failed");
            rounds.load(Ordering::SeqCst) > seen + 1
        });
    };
    go_on();
    put(HOMING, &program);
    line.upgrade();
    go_on();
    let runs = std::fs::read(format!("/proc/{}/exe", line.main())).unwrap();
    assert!(
        runs == std::fs::read(HOMING).unwrap(),
        "today's program runs"
    );
    half.send("ce=imap\tsay=user=user1|proxy\n");
    assert_eq!(host(&half.line()), Some(&*homes[0]));
    enough.store(true, Ordering::SeqCst);
    logins.join().unwrap();
    // It knows what was commanded, and anyone who takes over from it does as well.
    assert_eq!(places(&line.login()), homes);
    line.upgrade();
    assert_eq!(places(&line.login()), homes);
    line.stop();
}

#[test]
fn it_starts_with_the_state_of_the_released() {
    let site = site();
    let (program, socket) = (site.path("homing"), site.path("admin-socket"));
    put(&released(), &program);
    let mut command = Command::new(&program);
    command.arg("run").arg("--config").arg(site.config());
    EchoAuth::spawn(&site.path("auth-login"), false);
    site.write();
    let mut homing = Homing::start(site, command);
    let mut homes = places(&homing.login());
    homes[0] = give_commands(&program, &socket, &homes[0]);
    wait_until("she has moved", || places(&homing.login()) == homes);
    homing.signal(nix::sys::signal::Signal::SIGTERM);
    homing.wait_said(" stopped");
    // As today's program.
    homing.start_again();
    assert_eq!(places(&homing.login()), homes);
    let hosts = crate::e2e::admin::rows(&socket, "HOST-LIST");
    let down: Vec<_> = hosts
        .iter()
        .filter(|row| row[4] == "D")
        .map(|row| &row[0])
        .collect();
    assert_eq!(down, ["10.2.0.4"]);
    homing.stop();
}
