//! Clients that read and a sender that writes, mostly for the users who are being migrated. Each read is judged at once.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::rig::{Mailboxes, RUN_LIMIT, SEEDS, uid_validity};
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{PATIENCE, PostfixInstance, wait_until};

/// Between two visits of one client, and between two mails.
const PAUSE: Duration = Duration::from_millis(200);

/// Subjects by UID.
pub type Inbox = BTreeMap<u32, String>;

/// A mail that Postfix has accepted.
#[derive(Clone)]
pub struct Mail {
    /// The number of the user.
    pub recipient: usize,
    pub subject: String,
    pub queue_id: String,
}

/// The users, and what has happened to them.
pub struct Traffic {
    pub users: Vec<String>,
    password: String,
    proxies: [SocketAddr; 3],
    /// The user whose migration comes next.
    pub turn: AtomicUsize,
    /// By user: all that any client has seen.
    seen: Vec<Mutex<Inbox>>,
    /// The sender holds the lock while it submits a mail.
    sent: Mutex<Vec<Mail>>,
    pub refused_logins: AtomicUsize,
    is_over: AtomicBool,
}

/// Ends the traffic, also when the test fails.
pub struct Ender<'a>(pub &'a Traffic);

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
    pub fn new(users: Vec<String>, tier: &Mailboxes) -> Traffic {
        let seeds = || Mutex::new(SEEDS.map(|uid| (uid, format!("seed-{uid}"))).into());
        Traffic {
            seen: users.iter().map(|_| seeds()).collect(),
            users,
            password: tier.site.password.clone(),
            proxies: tier.imap(),
            turn: AtomicUsize::new(0),
            sent: Mutex::default(),
            refused_logins: AtomicUsize::new(0),
            is_over: AtomicBool::new(false),
        }
    }

    /// A user whose migration has just been, is in progress, or comes next.
    fn busy_user(&self, visit: usize) -> usize {
        (self.turn.load(Relaxed) + visit % 7).saturating_sub(2) % self.users.len()
    }

    /// Reads a user's INBOX, which must have all that was ever seen in it. An error is a temporary failure.
    pub fn visit(&self, proxy: usize, number: usize) -> io::Result<Inbox> {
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

    /// Visits the first user of a list of suspensions. Returns whether there is one, and the visit has succeeded.
    pub fn visit_suspended(&self, list: &str) -> bool {
        let number = self.users.iter().position(|user| list.contains(user));
        number.is_some_and(|number| self.visit(2, number).is_ok())
    }

    pub fn read(&self, proxy: usize) {
        for turn in (0..).take_while(|_| !self.is_over.load(Relaxed)) {
            // What is seen is judged there.
            let _ = self.visit(proxy, self.busy_user(turn * 5 + proxy));
            thread::sleep(PAUSE);
        }
    }

    pub fn deliver(&self, postfix: SocketAddr) {
        let mut smtp = PlainClient::connect(postfix);
        smtp.ask("HELO client.example.org\r\n", "250");
        for turn in (0..).take_while(|_| !self.is_over.load(Relaxed)) {
            let (recipient, subject) = (self.busy_user(turn * 3), format!("mail-{turn}"));
            let mut sent = self.sent.lock();
            let mut said = String::new();
            for (line, code) in [
                ("MAIL FROM:<sender@example.org>".to_owned(), "250"),
                (format!("RCPT TO:<{}>", self.users[recipient]), "250"),
                ("DATA".to_owned(), "354"),
                (format!("Subject: {subject}\r\n\r\nHello.\r\n."), "250"),
            ] {
                said = smtp.ask(&format!("{line}\r\n"), "");
                assert!(said.starts_with(code), "{line}: {said}");
            }
            let (_, queue_id) = said.split_once("queued as ").expect("a queue id");
            sent.push(Mail {
                recipient,
                subject,
                queue_id: queue_id.trim().to_owned(),
            });
            drop(sent);
            thread::sleep(PAUSE);
        }
    }

    /// Waits until Postfix has delivered all mails, and returns them. The sender waits until the result is dropped.
    pub fn delivered(&self, postfix: &PostfixInstance) -> MutexGuard<'_, Vec<Mail>> {
        let sent = self.sent.lock();
        wait_until("Postfix has delivered all", RUN_LIMIT, || {
            postfix.log().matches("status=sent").count() >= sent.len()
        });
        sent
    }
}
