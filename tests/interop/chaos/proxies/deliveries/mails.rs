//! The numbered mails: what each contains, who sends them, and which of them the backends have on disk.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use super::super::client::Client;
use homing_kit::e2e::BACKENDS;

/// Enough to have several on each backend, and few enough for deliveries to meet in one mailbox.
pub const USERS: usize = 24;

pub fn user(number: usize) -> String {
    format!("user{}@example.org", number % USERS)
}

/// Each fifth mail has three.
pub fn recipients(mail: usize) -> Vec<String> {
    let count = if mail.is_multiple_of(5) { 3 } else { 1 };
    (0..count).map(|at| user(mail + 7 * at)).collect()
}

/// A mail's body, with lines that begin with a dot. Each 50th is too large for a proxy's memory.
fn body(mail: usize) -> String {
    let lines = if mail.is_multiple_of(50) { 5000 } else { 20 };
    let line = |at| format!("{mail:035}{at:035}\n");
    (0..lines).map(line).collect::<String>() + ".\n..\n. The end.\n"
}

/// The number of a message.
pub fn number(message: &str) -> usize {
    let subject = message.lines().find_map(|it| it.strip_prefix("Subject: "));
    subject.expect("a subject").parse().expect("a number")
}

/// An SMTP session with an MTA.
pub struct Sender(Client);

impl Sender {
    pub fn connect(mta: SocketAddr) -> Sender {
        let mut sender = Sender(Client::connect(mta).expect("the MTA"));
        sender.expect("220 ");
        sender.say("HELO sender.example.net", "250 ");
        sender
    }

    /// Returns when the MTA has queued it.
    pub fn send(&mut self, mail: usize) {
        self.say("MAIL FROM:<sender@example.net>", "250 ");
        for recipient in recipients(mail) {
            self.say(&format!("RCPT TO:<{recipient}>"), "250 ");
        }
        self.say("DATA", "354 ");
        let text = format!("Subject: {mail}\n\n{}", body(mail));
        let text = text.replace("\n.", "\n..").replace('\n', "\r\n");
        self.say(&(text + "."), "250 ");
    }

    fn say(&mut self, line: &str, code: &str) {
        self.0.send_line(line).expect("the MTA reads");
        self.expect(code);
    }

    fn expect(&mut self, code: &str) {
        let reply = self.0.line().expect("the MTA answers");
        assert!(reply.starts_with(code), "{reply}");
    }
}

/// One copy of a mail on a backend's disk.
#[derive(Debug)]
pub struct Stored {
    pub mail: usize,
    pub user: String,
    pub backend: usize,
    /// The transaction's name in the backend's log.
    pub session: String,
}

impl Stored {
    /// Dovecot numbers a connection's transactions from the second on.
    pub fn came_by_reuse(&self) -> bool {
        self.session
            .rsplit_once(':')
            .is_some_and(|(_, last)| last.starts_with('T'))
    }
}

/// The session in the backend's Received header. Panics unless that header names the mail's own MTA and transaction.
fn own_session(header: &str) -> String {
    let hops = Vec::from_iter(header.split("\nReceived: ").skip(1));
    let [backend, proxy, mta] = hops[..] else {
        panic!("{header}")
    };
    let between = |hop: &str, start: &str, end: char| {
        let (_, rest) = hop.split_once(start).expect(header);
        rest.split_once(end).expect(header).0.to_owned()
    };
    for hop in [backend, proxy] {
        assert_eq!(
            between(hop, "([", ']'),
            between(mta, "(mta-", ')'),
            "{header}"
        );
    }
    let session = between(backend, "\tid ", '\n');
    assert!(
        session.starts_with(&(between(proxy, "\tid ", '\n') + ":P")),
        "{header}"
    );
    session
}

/// The copies on all backends. Panics if one is damaged, or names another mail's client.
pub fn stored(site: &Path) -> Vec<Stored> {
    let mut stored = Vec::new();
    for (backend, name) in BACKENDS.iter().enumerate() {
        for user in (0..USERS).map(user) {
            let folders =
                ["new", "cur"].map(|part| site.join(format!("{name}.mail/{user}/{part}")));
            for file in folders.iter().flat_map(fs::read_dir).flatten().flatten() {
                let text = fs::read_to_string(file.path()).expect("a message");
                let mail = number(&text);
                let (header, found) = text.split_once("\n\n").expect("a body");
                assert!(found == body(mail), "{} is damaged", file.path().display());
                stored.push(Stored {
                    mail,
                    user: user.clone(),
                    backend,
                    session: own_session(header),
                });
            }
        }
    }
    stored
}

/// How many copies of each mail each user has, on all backends together.
pub fn copies(stored: &[Stored]) -> BTreeMap<(usize, String), usize> {
    let mut copies = BTreeMap::new();
    for copy in stored {
        *copies.entry((copy.mail, copy.user.clone())).or_default() += 1;
    }
    copies
}
