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

/// How many copies of each mail each user has, on all backends together. Panics if one is damaged.
pub fn copies(site: &Path) -> BTreeMap<(usize, String), usize> {
    let mut copies = BTreeMap::new();
    for user in (0..USERS).map(user) {
        let folders = BACKENDS.iter().flat_map(|backend| {
            ["new", "cur"].map(|part| site.join(format!("{backend}.mail/{user}/{part}")))
        });
        for file in folders.flat_map(fs::read_dir).flatten().flatten() {
            let text = fs::read_to_string(file.path()).expect("a message");
            let (mail, (_, found)) = (number(&text), text.split_once("\n\n").expect("a body"));
            assert!(found == body(mail), "{} is damaged", file.path().display());
            *copies.entry((mail, user.clone())).or_default() += 1;
        }
    }
    copies
}
