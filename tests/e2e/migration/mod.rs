//! Users migrate from Dovecot 2.3 to 2.4 by the recipe (docs/homes.md) while Postfix delivers and clients read.
//!
//! `homing migrate` and a proxy are killed on the way. Clients and the backends' disks are the judges.

mod tier;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use crate::plain_client::PlainClient;
use crate::rig::clock::wait_for;
use crate::rig::{HOMING, PATIENCE, wait_until};
use tier::{NEW, OLD, SEEDS, Tier, uid_validity};

/// Two names with one user hash. The first is migrated, and the second stays.
const TWINS: [&str; 2] = ["twin44400@example.org", "twin109333@example.org"];
/// Between two visits of one client, and between two mails.
const PAUSE: Duration = Duration::from_millis(100);
/// For a quarter of the users, on a busy machine.
const STAGE_LIMIT: Duration = Duration::from_secs(180);

/// Subjects by UID.
type Inbox = BTreeMap<u32, String>;

/// The users, and what has happened to them.
struct Traffic {
    users: Vec<String>,
    password: String,
    proxies: [SocketAddr; 2],
    runs: std::path::PathBuf,
    /// By user: all that any client has seen.
    seen: Vec<Mutex<Inbox>>,
    /// The user and the subject of each mail that Postfix has accepted.
    sent: Mutex<Vec<(usize, String)>>,
    refused_logins: AtomicUsize,
    is_over: AtomicBool,
}

/// Ends the traffic, also when the test fails.
struct Ender<'a>(&'a Traffic);

impl Drop for Ender<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Relaxed);
    }
}

/// Sends an IMAP command; all up to its tagged response. The connection may end at any time.
fn command(stream: &mut BufReader<TcpStream>, text: &str) -> io::Result<String> {
    stream
        .get_mut()
        .write_all(format!("a {text}\r\n").as_bytes())?;
    let mut said = String::new();
    loop {
        let start = said.len();
        if stream.read_line(&mut said)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if said[start..].starts_with("a ") {
            return Ok(said);
        }
    }
}

fn is_ok(said: &str) -> bool {
    said.lines().last().is_some_and(|it| it.starts_with("a OK"))
}

impl Traffic {
    /// The users whose commands have begun, in that order.
    fn runs(&self) -> Vec<String> {
        let text = fs::read_to_string(&self.runs).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// A user whose turn has just been, is now, or comes next; now and then the twin that stays.
    fn busy_user(&self, turn: usize) -> usize {
        match turn % 17 {
            16 => self.users.len() - 1,
            near => (self.runs().len() + near).saturating_sub(11) % self.users.len(),
        }
    }

    /// Reads a user's INBOX, which must have all that was ever seen in it. An error is a temporary failure.
    fn visit(&self, proxy: usize, number: usize) -> io::Result<Inbox> {
        let (user, before) = (&self.users[number], self.seen[number].lock().clone());
        let stream = TcpStream::connect(self.proxies[proxy])?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let stream = &mut BufReader::new(stream);
        let said = command(stream, &format!("LOGIN {user} {}", self.password))?;
        if !is_ok(&said) {
            assert!(said.contains("[UNAVAILABLE]"), "{user}: {said}");
            self.refused_logins.fetch_add(1, Relaxed);
            return Err(io::Error::other(said));
        }
        let said = command(stream, "EXAMINE INBOX")?;
        let validity = format!("[UIDVALIDITY {}]", uid_validity(number));
        assert!(said.contains(&validity), "{user}: {said}");
        let said = command(stream, "UID FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]")?;
        let message = |part: &str| {
            let uid = part.split(' ').next()?.parse().ok()?;
            let subject = part.split_once("Subject: ")?.1.lines().next()?;
            Some((uid, subject.to_owned()))
        };
        let inbox: Inbox = said.split("(UID ").skip(1).filter_map(message).collect();
        let has_all = before.iter().all(|(uid, it)| inbox.get(uid) == Some(it));
        assert!(has_all, "{user} had {before:?}, and has {inbox:?}");
        self.seen[number].lock().extend(inbox.clone());
        Ok(inbox)
    }

    fn read(&self, proxy: usize) {
        for turn in (0..).take_while(|_| !self.is_over.load(Relaxed)) {
            // What is seen is judged there.
            let _ = self.visit(proxy, self.busy_user(turn * 5 + proxy));
            thread::sleep(PAUSE);
        }
    }

    fn deliver(&self, postfix: SocketAddr) {
        let mut smtp = PlainClient::connect(postfix);
        smtp.ask("HELO client.example.org\r\n", "250");
        for turn in (0..).take_while(|_| !self.is_over.load(Relaxed)) {
            let (number, subject) = (self.busy_user(turn * 3), format!("mail-{turn}"));
            for (line, code) in [
                ("MAIL FROM:<sender@example.org>".to_owned(), "250"),
                (format!("RCPT TO:<{}>", self.users[number]), "250"),
                ("DATA".to_owned(), "354"),
                (format!("Subject: {subject}\r\n\r\nHello.\r\n."), "250"),
            ] {
                let said = smtp.ask(&format!("{line}\r\n"), "");
                assert!(said.starts_with(code), "{line}: {said}");
            }
            self.sent.lock().push((number, subject));
            thread::sleep(PAUSE);
        }
    }
}

/// `count` users, the first twin among them, and at last the twin that stays.
fn names(count: usize) -> Vec<String> {
    let mut users: Vec<_> = (1..count)
        .map(|it| format!("user{it}@example.org"))
        .collect();
    users.insert(2, TWINS[0].to_owned());
    users.push(TWINS[1].to_owned());
    users
}

fn hash(user: &str) -> Vec<u8> {
    let output = Command::new(HOMING).args(["map", "-u", user]).output();
    output.expect("homing").stdout
}

/// Runs the migration to its end; the last line that it prints.
fn finish(tier: &Tier, name: &str, mut migrate: std::process::Child) -> String {
    let status = wait_for(name, 2 * STAGE_LIMIT, || {
        migrate.try_wait().expect("a child")
    });
    let said = fs::read_to_string(tier.path(&format!("{name}.log"))).expect("its log");
    assert!(status.success(), "{status}: {said}");
    said.lines().last().expect("a summary").to_owned()
}

fn migrate_with_kills(tier: &mut Tier, traffic: &Traffic, count: usize) {
    let reach = |runs: usize| {
        wait_until("users migrate", STAGE_LIMIT, || {
            traffic.runs().len() >= runs
        })
    };
    let mut twin = PlainClient::connect(tier.imap()[1]);
    let said = twin.ask(
        &format!("a LOGIN {} {}\r\n", TWINS[1], traffic.password),
        "a ",
    );
    assert!(is_ok(&said), "{said}");

    finish(tier, "one", tier.migrate_one("one", &traffic.users[0]));

    let mut first = tier.migrate("first");
    reach(count / 4);
    first.kill().expect("it runs");
    first.wait().expect("a child");

    let second = tier.migrate("second");
    reach(count * 3 / 5);
    // The one that `migrate` talks to, and that Postfix prefers.
    tier.proxies[0].start_again();
    finish(tier, "second", second);

    let summary = finish(tier, "third", tier.migrate("third"));
    assert_eq!(summary, format!("{count} users: {count} skipped"));
    assert!(
        is_ok(&twin.ask("a NOOP\r\n", "a ")),
        "the twin keeps the session"
    );
}

/// Every mail is at its user's home, on one disk, and clients find it there.
fn judge_mail(tier: &Tier, traffic: &Traffic) {
    let sent = traffic.sent.lock().clone();
    wait_until("Postfix has delivered all", STAGE_LIMIT, || {
        tier.postfix.log().matches("status=sent").count() >= sent.len()
    });
    assert!(!tier.postfix.log().contains("status=bounced"));
    for (number, user) in traffic.users.iter().enumerate() {
        let inbox = traffic.visit(number % 2, number);
        let inbox = inbox.unwrap_or_else(|error| panic!("{user}: {error}"));
        let mut read: Vec<String> = inbox.into_values().collect();
        read.sort();
        let own = sent
            .iter()
            .filter(|it| it.0 == number)
            .map(|it| it.1.clone());
        for subject in own.chain(tier.on_disk(OLD, user)) {
            assert!(read.contains(&subject), "{user} has lost {subject}");
        }
        let mut copies = NEW.map(|host| tier.on_disk(host, user)).to_vec();
        copies.retain(|it| !it.is_empty());
        match user == TWINS[1] {
            true => assert!(copies.is_empty() && tier.on_disk(OLD, user) == read),
            false => assert_eq!(copies, [read], "{user}"),
        }
    }
}

#[test]
fn users_migrate_to_dovecot_24_under_load_and_lose_nothing() {
    let count = match std::env::var_os("HOMING_FULL_SIZE") {
        Some(_) => 200,
        None => 40,
    };
    assert!(hash(TWINS[0]).len() > 1 && hash(TWINS[0]) == hash(TWINS[1]));
    let users = names(count);
    let mut tier = Tier::start(&users);
    fs::write(tier.path("users.csv"), users[..count].join("\r\n")).expect("a list");
    let seeds = || Mutex::new(SEEDS.map(|uid| (uid, format!("seed-{uid}"))).into());
    let traffic = &Traffic {
        seen: users.iter().map(|_| seeds()).collect(),
        users,
        password: tier.site.password.clone(),
        proxies: tier.imap(),
        runs: tier.path("runs"),
        sent: Mutex::default(),
        refused_logins: AtomicUsize::new(0),
        is_over: AtomicBool::new(false),
    };
    let postfix = tier.smtp();
    thread::scope(|scope| {
        let _ender = Ender(traffic);
        for proxy in [0, 1] {
            scope.spawn(move || traffic.read(proxy));
        }
        scope.spawn(move || traffic.deliver(postfix));
        migrate_with_kills(&mut tier, traffic, count);
    });
    judge_mail(&tier, traffic);

    let (mut runs, mut listed) = (traffic.runs(), traffic.users[..count].to_vec());
    runs.sort();
    listed.sort();
    assert_eq!(runs, listed, "one command for each user");
    let deferred = tier.postfix.log().matches(" said: 451 ").count();
    let refused = traffic.refused_logins.load(Relaxed);
    let mails = traffic.sent.lock().len();
    println!("{count} users, {mails} mails, {deferred} replies 451, {refused} refused logins");
    assert!(
        deferred > 0 && refused > 0,
        "the traffic has met suspended users"
    );
}
