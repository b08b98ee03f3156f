//! A pair of Dovecots 2.3 with their replicator, as the manual has it, fails over and back while mail arrives.

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use homing_kit::manual::block;

use crate::interop::homes::standby::start_proxy;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::config::{Ports, login_mode, render};
use homing_kit::e2e::{
    Dovecot, HOMING, LoginMode, PATIENCE, Site, Version, backend_address, make_mail_dir, wait_until,
};

const USERS: [&str; 3] = ["ann", "ben", "cleo"];
/// Far more than the test needs.
const MAX_MAILS: usize = 3000;

fn start_backend(site: &Site, side: usize) -> Dovecot {
    let mail = site.path().join(format!("mail-{side}"));
    make_mail_dir(&mail);
    let users = site.path().join(format!("users-{side}"));
    let lines = USERS.map(|user| format!("{user}::65534:65534::{}/{user}.home\n", mail.display()));
    fs::write(&users, lines.concat()).expect("a file");
    let template = include_str!("../../kit/e2e/conf/backend-2.3.conf");
    let template = template
        .split_once("\nuserdb")
        .expect("a userdb at the end")
        .0;
    let recipe = block("docs/rules/pairs.md", "dovecot-2.3", "mail_replica")
        .replace("10.2.0.32", &backend_address(site, 1 - side).to_string())
        .replace("SECRET", &site.password)
        .replace("vmail", "nobody");
    let ports = Ports {
        doveadm: 0,
        ..Ports::at(10_000)
    };
    Dovecot::start(site, &format!("dovecot-{side}"), Version::V23, |dovecot| {
        let mut values = dovecot.values();
        values.extend(ports.values());
        values.extend([
            ("ADDRESS", backend_address(site, side).to_string()),
            ("MAIL", mail.display().to_string()),
            ("TRUSTED", "127.0.0.0/8".to_owned()),
            ("HAPROXY", "no".to_owned()),
            ("PASSWORD", site.password.clone()),
            ("DOVEADM_PASSWORD", String::new()),
            ("RELAY_HOST", "127.0.0.1".to_owned()),
            ("RELAY_PORT", "1".to_owned()),
            (
                "LOGIN_MODE",
                login_mode(Version::V23, LoginMode::ManyPerProcess),
            ),
        ]);
        let userdb = format!(
            "userdb {{\ndriver = passwd-file\nargs = {}\n}}\n",
            users.display()
        );
        format!("{}\n{userdb}{recipe}", render(template, &values))
    })
}

/// Whether the mail of this number was accepted.
fn deliver(site: &Site, number: usize) -> bool {
    let mut mta = PlainClient::connect((site.address(1 + (number % 2) as u8), 1024));
    mta.ask("LHLO mta.example\r\nMAIL FROM:<>\r\n", "250 2.1.0");
    let user = USERS[number % USERS.len()];
    mta.ask(&format!("RCPT TO:<{user}>\r\n"), "")
        .starts_with("250")
        && mta.ask("DATA\r\n", "").starts_with("354")
        && mta
            .ask(
                &format!("Subject: mail-{number}.\r\n\r\nHello.\r\n.\r\n"),
                "",
            )
            .starts_with("250")
}

/// The mails below `count` that a user does not find through a proxy, which must lead to this side.
fn missing(site: &Site, side: usize, count: usize) -> Vec<usize> {
    let inboxes = USERS.map(|user| {
        let mut imap = PlainClient::connect((site.address(2), 1143));
        imap.ask(&format!("a LOGIN {user} {}\r\n", site.password), "a ");
        let said = imap.ask(
            "b ID NIL\r\nc EXAMINE INBOX\r\nd FETCH 1:* ENVELOPE\r\n",
            "d ",
        );
        assert!(
            said.contains(&format!("backend={}", backend_address(site, side))),
            "{said}"
        );
        said
    });
    let is_missing =
        |number: &usize| !inboxes[number % USERS.len()].contains(&format!("mail-{number}."));
    (0..count).filter(is_missing).collect()
}

struct Ender<'a>(&'a AtomicBool);

impl Drop for Ender<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn a_pair_with_the_replicator_fails_over_and_back_and_loses_no_mail() {
    let site = Site::new();
    let mut backends = [0, 1].map(|side| start_backend(&site, side));
    let proxies = [1, 2].map(|host| start_proxy(&site, host));
    let homing = |words: &[&str]| {
        let output = Command::new(HOMING)
            .args(words)
            .arg("-a")
            .arg(proxies[0].site.path("admin"))
            .output();
        let output = output.expect("it runs");
        (
            output.status.success(),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
    };
    let (accepted, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let more_mail = || {
        let before = accepted.load(Relaxed);
        wait_until("mail is delivered", PATIENCE, || {
            accepted.load(Relaxed) >= before + 6
        });
        before + 6
    };
    thread::scope(|scope| {
        let _ender = Ender(&is_over);
        // As an MTA, it repeats a mail until it is accepted.
        scope.spawn(|| {
            for _ in (0..MAX_MAILS).take_while(|_| !is_over.load(Relaxed)) {
                accepted.fetch_add(deliver(&site, accepted.load(Relaxed)).into(), Relaxed);
                thread::sleep(Duration::from_millis(200));
            }
        });
        let replicated = more_mail();
        wait_until("the standby has the mail", PATIENCE, || {
            let subjects = USERS.map(|user| {
                backends[1]
                    .doveadm(&["fetch", "-u", user, "hdr.subject", "all"])
                    .0
            });
            (0..replicated).all(|number| subjects.concat().contains(&format!("mail-{number}.")))
        });
        backends[0].kill();
        wait_until("the tag fails over", PATIENCE, || {
            homing(&["status"]).1.contains("has failed over")
        });
        more_mail();
        assert_eq!(missing(&site, 1, replicated), [0; 0]);

        backends[0].run();
        let steps = block("docs/rules/pairs.md", "bash", "doveadm sync");
        let [sync, failback] = Vec::from_iter(
            steps
                .lines()
                .map(|line| line.split(" #").next().expect("a command").trim()),
        )[..] else {
            panic!("the page has two steps: {steps}");
        };
        wait_until("the copies are merged", PATIENCE, || {
            backends[0]
                .doveadm(&Vec::from_iter(sync.split(' ').skip(1)))
                .1
                == Some(0)
        });
        wait_until("the failback succeeds", PATIENCE, || {
            homing(&Vec::from_iter(failback.split(' ').skip(1))).0
        });
        more_mail();
    });
    let count = accepted.load(Relaxed);
    wait_until("the primary has all mail", PATIENCE, || {
        missing(&site, 0, count).is_empty()
    });
}
