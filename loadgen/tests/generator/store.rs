//! A fake mail store with LMTP, submission and IMAP, a thread for each connection, and faults on request.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;

/// What the store does with its fifth mail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    None,
    Drop,
    Double,
    /// It saves the mail for [`OTHER_USER`] too.
    Misdeliver,
    /// It tells no session of any mail. A session would find a single silent one while it fetches the one before.
    KeepQuiet,
    /// It saves the mail, and closes the connection without a reply.
    HangUp,
    Defer,
}

const FAULTY_MAIL: usize = 5;
const OTHER_USER: &str = "other@example.org";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mail {
    pub uid: usize,
    pub text: String,
    pub is_deleted: bool,
}

#[derive(Default)]
pub struct State {
    pub mailboxes: BTreeMap<String, Vec<Mail>>,
    /// The envelope sender and the login of each mail.
    pub senders: Vec<(String, bool)>,
    /// The user and the port of each IMAP login.
    pub logins: Vec<(String, u16)>,
    pub selects: usize,
    idling: Vec<(String, TcpStream)>,
    last_uid: usize,
}

impl State {
    pub fn save(&mut self, user: &str, text: &str) {
        self.last_uid += 1;
        self.mailboxes
            .entry(user.to_owned())
            .or_default()
            .push(Mail {
                uid: self.last_uid,
                text: text.to_owned(),
                is_deleted: false,
            });
    }

    fn announce(&mut self, user: &str) {
        let line = format!("* {} EXISTS\r\n", self.mailboxes[user].len());
        for (_, stream) in self.idling.iter_mut().filter(|(name, _)| name == user) {
            // A session that has gone needs no notice.
            let _ = stream.write_all(line.as_bytes());
        }
    }
}

#[derive(Clone)]
pub struct Store {
    pub state: Arc<Mutex<State>>,
    fault: Fault,
}

impl Store {
    pub fn new(fault: Fault) -> Self {
        Self {
            state: Arc::default(),
            fault,
        }
    }

    /// Opens a port for `lmtp`, `submission` or `imap` until the test ends, and returns it as a target.
    pub fn listen(&self, kind: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, store) = (listener.local_addr().unwrap(), self.clone());
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let (stream, store) = (stream.unwrap(), store.clone());
                stream.set_nodelay(true).unwrap();
                // The generator has gone: not this side's concern.
                std::thread::spawn(move || match kind {
                    "imap" => drop(store.imap(&stream, address)),
                    _ => drop(store.smtp(&stream, kind == "lmtp")),
                });
            }
        });
        format!("--target {kind}:{address}")
    }

    /// Only LMTP offers pipelining.
    fn smtp(&self, mut stream: &TcpStream, is_lmtp: bool) -> io::Result<()> {
        let mut lines = BufReader::new(stream).lines();
        let (mut sender, mut recipients, mut is_logged_in) = (String::new(), Vec::new(), false);
        stream.write_all(b"220 ready\r\n")?;
        while let Some(line) = lines.next().transpose()? {
            let address = || line.split(['<', '>']).nth(1).unwrap().to_owned();
            let mut reply = "250 OK\r\n".to_owned();
            match &line[..4] {
                "LHLO" if is_lmtp => reply = "250-store\r\n250 PIPELINING\r\n".to_owned(),
                "EHLO" if !is_lmtp => {}
                "AUTH" => (is_logged_in, reply) = (true, "235 OK\r\n".to_owned()),
                "MAIL" => sender = address(),
                "RCPT" if address().starts_with("unknown") => {
                    reply = "550 5.1.1 No such user\r\n".to_owned()
                }
                "RCPT" => recipients.push(address()),
                "DATA" => {
                    stream.write_all(b"354 go\r\n")?;
                    let text = lines
                        .by_ref()
                        .map_while(Result::ok)
                        .take_while(|line| line != ".");
                    let text: String = text.map(|line| line + "\r\n").collect();
                    reply = self
                        .deliver((sender.clone(), is_logged_in), &recipients, &text)?
                        .to_owned();
                    reply = reply.repeat(if is_lmtp { recipients.len() } else { 1 });
                    recipients.clear();
                }
                "QUIT" => return Ok(()),
                _ => panic!("{line}"),
            }
            stream.write_all(reply.as_bytes())?;
        }
        Ok(())
    }

    fn deliver(
        &self,
        sender: (String, bool),
        recipients: &[String],
        text: &str,
    ) -> io::Result<&'static str> {
        let mut state = self.state.lock();
        state.senders.push(sender);
        let fault = if state.senders.len() == FAULTY_MAIL {
            self.fault
        } else {
            Fault::None
        };
        for user in recipients {
            let users = match fault {
                Fault::Defer => return Ok("451 4.3.0 Later\r\n"),
                Fault::Drop => vec![],
                Fault::Double => vec![user.as_str(); 2],
                Fault::Misdeliver => vec![user, OTHER_USER],
                _ => vec![user.as_str()],
            };
            for user in users {
                state.save(user, text);
                state.announce(user);
            }
        }
        match fault {
            Fault::HangUp => Err(io::ErrorKind::ConnectionAborted.into()),
            _ => Ok("250 Saved\r\n"),
        }
    }

    fn imap(&self, mut stream: &TcpStream, address: SocketAddr) -> io::Result<()> {
        let (mut user, mut idle_tag, mut known) = (String::new(), String::new(), 0);
        let peer = stream.peer_addr()?;
        stream.write_all(b"* OK ready\r\n")?;
        for line in BufReader::new(stream).lines() {
            let line = line?;
            let words: Vec<_> = line.split(' ').collect();
            let state = &mut *self.state.lock();
            let (mut reply, mut tag) = (String::new(), words[0]);
            let mailbox = state.mailboxes.entry(user.clone()).or_default();
            let is_among =
                |mail: &Mail, uids: &str| uids.split(',').any(|uid| uid == mail.uid.to_string());
            match words[1..] {
                ["LOGIN", name, _] => {
                    name.trim_matches('"').clone_into(&mut user);
                    state.logins.push((user.clone(), address.port()));
                }
                [verb @ ("EXAMINE" | "SELECT"), "INBOX"] => {
                    state.selects += usize::from(verb == "SELECT");
                    known = mailbox.len();
                    let next = state.last_uid + 1;
                    reply = format!(
                        "* {known} EXISTS\r\n* OK [UIDVALIDITY 1]\r\n* OK [UIDNEXT {next}]\r\n"
                    );
                }
                ["IDLE"] if self.fault == Fault::KeepQuiet => {
                    tag.clone_into(&mut idle_tag);
                    stream.write_all(b"+ idling\r\n")?;
                    continue;
                }
                ["IDLE"] => {
                    tag.clone_into(&mut idle_tag);
                    let news = format!("* {} EXISTS\r\n", mailbox.len());
                    let news = if mailbox.len() > known {
                        news.as_str()
                    } else {
                        ""
                    };
                    stream.write_all(format!("+ idling\r\n{news}").as_bytes())?;
                    state.idling.push((user.clone(), stream.try_clone()?));
                    continue;
                }
                [] => {
                    state
                        .idling
                        .retain(|(_, other)| other.peer_addr().ok() != Some(peer));
                    tag = &idle_tag;
                }
                [
                    "UID",
                    "FETCH",
                    range,
                    "(BODY.PEEK[HEADER.FIELDS",
                    "(X-Loadgen)])",
                ] => {
                    known = mailbox.len();
                    reply = marks(mailbox, range.trim_end_matches(":*").parse().unwrap());
                }
                ["UID", "STORE", uids, "+FLAGS.SILENT", "(\\Deleted)"] => {
                    for mail in mailbox {
                        mail.is_deleted |= is_among(mail, uids);
                    }
                }
                ["UID", "EXPUNGE", uids] => {
                    mailbox.retain(|mail| !(mail.is_deleted && is_among(mail, uids)))
                }
                ["LOGOUT"] => return stream.write_all(format!("* BYE\r\n{tag} OK\r\n").as_bytes()),
                _ => panic!("{line}"),
            }
            stream.write_all(format!("{reply}{tag} OK\r\n").as_bytes())?;
        }
        Ok(())
    }
}

/// The answer to a `UID FETCH` of the marks from this UID on.
fn marks(mailbox: &[Mail], first: usize) -> String {
    let mut reply = format!("* {} EXISTS\r\n", mailbox.len());
    for (sequence, mail) in (1..).zip(mailbox).filter(|(_, mail)| mail.uid >= first) {
        let mut header = mail.text.lines().take_while(|line| !line.is_empty());
        let mark = header.find(|line| line.starts_with("X-Loadgen:"));
        let fields = mark.map_or("\r\n".to_owned(), |mark| format!("{mark}\r\n\r\n"));
        let (uid, length) = (mail.uid, fields.len());
        reply += &format!(
            "* {sequence} FETCH (UID {uid} BODY[HEADER.FIELDS (X-LOADGEN)] {{{length}}}\r\n{fields})\r\n"
        );
    }
    reply
}
