//! Backends: real Dovecots, and mocks that fail in ways of their own.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::thread;
use std::time::Duration;

use homing_kit::e2e::config::{Ports, login_mode, render};
use homing_kit::e2e::dovecot::{Dovecot, LoginMode, Version};
use homing_kit::e2e::process::{self, descendants};
use homing_kit::e2e::{Site, backend_address, status_field};
use homing_kit::wrong_password;

pub const PORTS: Ports = Ports::at(1000);

/// Else an address that fails often waits 15 s for the next answer.
const NO_PENALTY: &str = "\nauth_failure_delay = 0\nservice anvil {\n  unix_listener \
                          anvil-auth-penalty {\n    mode = 0\n  }\n}\n";

/// A Dovecot that lets any user in with the site's password. `more` is added to its configuration.
pub fn dovecot(site: &Site, number: usize, version: Version, more: &str) -> Dovecot {
    let address = backend_address(site, number);
    let name = format!("b{number}");
    let mail = site.path().join(format!("{name}.mail"));
    std::fs::create_dir_all(&mail).unwrap();
    // Users of this site's backends are nobody.
    let status = std::process::Command::new("chmod")
        .arg("0777")
        .arg(&mail)
        .status();
    assert!(status.unwrap().success());
    Dovecot::start(site, &name, version, |dovecot| {
        let mut values = dovecot.values();
        values.extend(PORTS.values());
        values.extend([
            ("ADDRESS", address.to_string()),
            ("MAIL", mail.display().to_string()),
            ("PASSWORD", site.password.clone()),
            ("RELAY_HOST", address.to_string()),
            ("RELAY_PORT", "25".to_owned()),
            ("DOVEADM_PASSWORD", "unused".to_owned()),
            ("TRUSTED", "127.0.0.0/8".to_owned()),
            ("HAPROXY", "no".to_owned()),
            ("LOGIN_MODE", login_mode(version, LoginMode::ManyPerProcess)),
        ]);
        let template = match version {
            Version::V23 => include_str!("../../kit/e2e/conf/backend-2.3.conf"),
            Version::V24 => include_str!("../../kit/e2e/conf/backend-2.4.conf"),
        };
        render(template, &values) + NO_PENALTY + more
    })
}

/// Stops all processes of a Dovecot, or has them go on: its kernel still takes connections.
pub fn freeze(dovecot: &Dovecot, frozen: bool) {
    let number = if frozen { libc::SIGSTOP } else { libc::SIGCONT };
    let master = dovecot.master();
    for _ in 0..2 {
        process::signal(master, number);
        for (pid, _) in descendants(master) {
            process::signal(pid, number);
        }
    }
    let state = status_field(master, "State:");
    assert_eq!(state[0] == "T", frozen, "{state:?}");
}

/// How a mock behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Mood {
    /// The backend answers every line with OK.
    Good = 0,
    /// The backend greets, and then says nothing.
    Wedged = 1,
    /// The backend refuses anyone who comes.
    Busy = 2,
    /// The backend greets later than a check waits.
    Late = 3,
}

/// More than the timeout of all checks that meet mocks.
const LATE: Duration = Duration::from_millis(1500);

/// An IMAP server that knows no mail.
pub struct Mock(Arc<AtomicU8>);

impl Mock {
    pub fn start(site: &Site, number: usize) -> Mock {
        let address = backend_address(site, number);
        let listener = TcpListener::bind((address, PORTS.imap)).unwrap();
        let mood = Arc::new(AtomicU8::new(Mood::Good as u8));
        let shared = Arc::clone(&mood);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let mood = Arc::clone(&shared);
                thread::spawn(move || serve(&stream, &mood));
            }
        });
        Mock(mood)
    }

    pub fn be(&self, mood: Mood) {
        self.0.store(mood as u8, Ordering::SeqCst);
    }
}

/// Until the client hangs up; errors are just that.
fn serve(mut stream: &TcpStream, mood: &AtomicU8) {
    let is = |it: Mood| mood.load(Ordering::SeqCst) == it as u8;
    if is(Mood::Busy) {
        let _ = stream.write_all(b"* BYE [UNAVAILABLE] Too many connections\r\n");
        return;
    }
    if is(Mood::Late) {
        thread::sleep(LATE);
    }
    let _ = stream.write_all(b"* OK ready\r\n");
    for line in BufReader::new(stream).lines() {
        let Ok(line) = line else { return };
        if is(Mood::Wedged) {
            continue;
        }
        let tag = line.split(' ').next().unwrap_or_default();
        let answer =
            wrong_password::imap_rejection(&line).unwrap_or_else(|| format!("{tag} OK done\r\n"));
        let _ = stream.write_all(answer.as_bytes());
    }
}
