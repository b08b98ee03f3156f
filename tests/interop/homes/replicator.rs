//! A pair of Dovecots 2.3 with their replicator, as the manual has it, fails over and back while mail arrives.

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use homing_kit::manual::block;
use homing_kit::tier::Tier;

use crate::interop::homes::standby::start_proxies;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{
    Dovecot, LoginMode, PATIENCE, Site, Version, backend_address, start_dovecot, wait_until,
    without_userdb_and_doveadm,
};

const USERS: [&str; 3] = ["ann", "ben", "cleo"];
/// Far more than the test needs.
const MAX_MAILS: usize = 3000;

fn start_backend(site: &Site, side: usize) -> Dovecot {
    let mail = site.path().join(format!("mail-{}", 11 + side));
    let users = site.path().join(format!("users-{side}"));
    let lines = USERS.map(|user| format!("{user}::65534:65534::{}/{user}.home\n", mail.display()));
    fs::write(&users, lines.concat()).expect("a file");
    let recipe = block("docs/guides/pairs.md", "dovecot-2.3", "mail_replica")
        .replace("10.2.0.32", &backend_address(site, 1 - side).to_string())
        .replace("SECRET", &site.password)
        .replace("vmail", "nobody");
    let userdb = format!(
        "userdb {{\ndriver = passwd-file\nargs = {}\n}}\n",
        users.display()
    );
    // dsync locks a user at the host whose name sorts first. With equal names, two runs at once wait for each other.
    let host_name =
        format!("import_environment = $import_environment DOVECOT_HOSTDOMAIN=side{side}\n");
    let edit =
        |template: &str| without_userdb_and_doveadm(template) + &userdb + &host_name + &recipe;
    start_dovecot(site, side, Version::V23, LoginMode::ManyPerProcess, edit)
}

/// Whether the mail of this number was accepted.
fn deliver(tier: &Tier<Dovecot>, number: usize) -> bool {
    let mut mta = PlainClient::connect(tier.lmtp(number % 2));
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
fn missing(tier: &Tier<Dovecot>, side: usize, count: usize) -> Vec<usize> {
    let inboxes = USERS.map(|user| {
        let mut imap = PlainClient::connect(tier.imap(1));
        imap.ask(&format!("a LOGIN {user} {}\r\n", tier.site.password), "a ");
        let said = imap.ask(
            "b ID NIL\r\nc EXAMINE INBOX\r\nd FETCH 1:* ENVELOPE\r\n",
            "d ",
        );
        assert!(
            said.contains(&format!("backend={}", tier.backend(side))),
            "{said}"
        );
        said
    });
    let is_missing =
        |number: &usize| !inboxes[number % USERS.len()].contains(&format!("mail-{number}."));
    (0..count).filter(is_missing).collect()
}

/// A process that was killed during a delivery leaves its dotlock, which may block the user for two minutes.
fn remove_stale_locks(site: &Site) {
    for user in USERS {
        let lock = site
            .path()
            .join(format!("mail-11/{user}/dovecot-uidlist.lock"));
        if lock.exists() {
            fs::remove_file(lock).expect("the lock is removed");
        }
    }
}

struct Ender<'a>(&'a AtomicBool);

impl Drop for Ender<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn a_pair_with_the_replicator_fails_over_and_back_and_loses_no_mail() {
    let mut tier = start_proxies(Tier::builder().backends(2, start_backend));
    // The thread of the MTA needs the tier while the backends are killed and started.
    let mut backends = std::mem::take(&mut tier.backends);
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
                accepted.fetch_add(deliver(&tier, accepted.load(Relaxed)).into(), Relaxed);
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
            tier.run(0, &["status"]).2.contains("has failed over")
        });
        more_mail();
        assert_eq!(missing(&tier, 1, replicated), [0; 0]);

        remove_stale_locks(&tier.site);
        backends[0].run();
        let steps = block("docs/guides/pairs.md", "bash", "doveadm sync");
        let [sync, failback] = Vec::from_iter(
            steps
                .lines()
                .map(|line| line.split(" #").next().expect("a command").trim()),
        )[..] else {
            panic!("the page has two steps: {steps}");
        };
        wait_until("the copies are merged", PATIENCE, || {
            let (said, status) = backends[0].doveadm(&Vec::from_iter(sync.split(' ').skip(1)));
            eprint!("{said}");
            status == Some(0)
        });
        wait_until("the failback succeeds", PATIENCE, || {
            tier.run(0, &Vec::from_iter(failback.split(' ').skip(1))).0 == 0
        });
        more_mail();
    });
    let count = accepted.load(Relaxed);
    wait_until("the primary has all mail", PATIENCE, || {
        missing(&tier, 0, count).is_empty()
    });
}
