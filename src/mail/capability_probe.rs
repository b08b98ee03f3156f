//! What a backend offers, before anybody logs in there.

use crate::Protocol;
use crate::features::Features;
use crate::input::Input;
use crate::managesieve::{Status, capability, status};
use crate::sasl::Mechanism;
use crate::submission::Reply;
use crate::text::shown;

/// Most bytes that a backend may say of itself.
const MAX_TALK: usize = 64 * 1024;
/// Only Dovecot 2.4 lists them in this order; before it ID is answered in the same way to all.
const ORDER_OF_24: &[u8] = b" ENABLE IDLE SASL-IR";

/// Whether a backend takes a reader's address from this proxy. Else all readers share the proxy's address there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Trust {
    /// It does.
    Yes,
    /// It does not.
    No,
    /// It does not show it.
    #[default]
    Unknown,
}

impl Trust {
    /// As in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Trust::Yes => "yes",
            Trust::No => "no",
            Trust::Unknown => "unknown",
        }
    }
}

/// What has been found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offered {
    /// Once TLS has begun, if it can.
    pub mechanisms: Vec<Mechanism>,
    /// What else readers are told before their login.
    pub features: Features,
    /// Whether TLS can begin after the greeting.
    pub starttls: bool,
    /// Of this proxy.
    pub trust: Trust,
    /// It says that it is Dovecot: one that trusts a proxy shows it to POP3 readers.
    pub is_dovecot: bool,
}

/// What to do.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Begin TLS once all output is sent; then [`CapabilityProbe::secured`].
    StartTls,
    /// Close once all output is sent.
    Done(Offered),
    /// Close: it does not speak as it should.
    Failed(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Greeting,
    /// POP3: the first line of the answer to CAPA.
    Answer,
    List,
    StartTls,
    /// IMAP: the answer to ID.
    Id,
    Over,
}

/// The dialogue.
#[derive(Debug)]
pub struct CapabilityProbe {
    protocol: Protocol,
    stage: Stage,
    input: Input,
    read: usize,
    out: Vec<u8>,
    found: Offered,
    has_id: bool,
    /// It would say in its answer to ID that it trusts us.
    would_say: bool,
    is_secure: bool,
    /// It can bind logins to TLS. Then it takes readers that know how, but see no such offer, for attacked ones.
    is_binding: bool,
}

impl CapabilityProbe {
    /// Waits for the greeting.
    pub fn new(protocol: Protocol) -> CapabilityProbe {
        CapabilityProbe {
            protocol,
            stage: Stage::Greeting,
            input: Input::default(),
            read: 0,
            out: Vec::new(),
            found: Offered::default(),
            has_id: false,
            would_say: false,
            is_secure: false,
            is_binding: false,
        }
    }

    /// Takes what the backend has sent. `None`: more must come.
    pub fn receive(&mut self, bytes: &[u8]) -> Option<Step> {
        self.read += bytes.len();
        self.input.push(bytes);
        while self.stage != Stage::Over {
            if self.read > MAX_TALK {
                return self.fail("it never stops talking".into());
            }
            let line = self.input.take_line()?;
            let step = match self.protocol {
                Protocol::Imap => self.imap(&line),
                Protocol::Pop3 => self.pop3(&line),
                Protocol::ManageSieve => self.managesieve(&line),
                Protocol::Submission => self.submission(&line),
            };
            if step.is_some() {
                return step;
            }
        }
        None
    }

    /// TLS has begun after [`Step::StartTls`].
    pub fn secured(&mut self) {
        // What came before it counts for nothing.
        self.input.take_all();
        self.found.mechanisms.clear();
        self.found.features = Features::default();
        self.is_binding = false;
        self.is_secure = true;
        self.ask();
    }

    /// Bytes for the backend; the driver empties it.
    pub fn out(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    /// A probe sends fixed commands only.
    fn say(&mut self, line: &'static str) {
        self.out.extend_from_slice(line.as_bytes());
        self.out.extend_from_slice(b"\r\n");
    }

    fn fail(&mut self, why: String) -> Option<Step> {
        self.stage = Stage::Over;
        Some(Step::Failed(why))
    }

    fn ask(&mut self) {
        match self.protocol {
            Protocol::Imap => {
                self.say("C CAPABILITY");
                self.stage = Stage::List;
            }
            Protocol::Pop3 => {
                self.say("CAPA");
                self.stage = Stage::Answer;
            }
            // It speaks first.
            Protocol::ManageSieve => self.stage = Stage::List,
            Protocol::Submission => {
                self.say("EHLO homing.invalid");
                self.stage = Stage::List;
            }
        }
    }

    /// The list is whole.
    fn listed(&mut self) -> Option<Step> {
        if self.found.starttls && !self.is_secure {
            self.say(match self.protocol {
                Protocol::Imap => "S STARTTLS",
                Protocol::Pop3 => "STLS",
                Protocol::ManageSieve | Protocol::Submission => "STARTTLS",
            });
            self.stage = Stage::StartTls;
            return None;
        }
        if self.has_id {
            self.say("I ID (\"name\" \"Homing\")");
            self.stage = Stage::Id;
            return None;
        }
        self.finish()
    }

    fn finish(&mut self) -> Option<Step> {
        self.say(match self.protocol {
            Protocol::Imap => "Q LOGOUT",
            Protocol::Pop3 | Protocol::Submission => "QUIT",
            Protocol::ManageSieve => "LOGOUT",
        });
        self.stage = Stage::Over;
        if self.is_binding {
            self.found.mechanisms.retain(|it| !it.is_proof());
        }
        Some(Step::Done(std::mem::take(&mut self.found)))
    }

    fn add(&mut self, mechanism: &[u8]) {
        self.is_binding |= mechanism.to_ascii_uppercase().ends_with(b"-PLUS");
        let known = Mechanism::of(mechanism);
        if let Some(known) = known.filter(|known| !self.found.mechanisms.contains(known)) {
            self.found.mechanisms.push(known);
        }
    }

    fn imap(&mut self, line: &[u8]) -> Option<Step> {
        let words: Vec<&[u8]> = line.split(|&byte| byte == b' ').collect();
        match (self.stage, words.as_slice()) {
            (Stage::Greeting, [b"*", b"OK", ..]) => self.ask(),
            (Stage::List, [b"*", name, list @ ..]) if name.eq_ignore_ascii_case(b"CAPABILITY") => {
                self.would_say = memchr::memmem::find(line, ORDER_OF_24).is_some();
                for word in list {
                    let word = word.to_ascii_uppercase();
                    self.found.starttls |= word == b"STARTTLS";
                    self.has_id |= word == b"ID";
                    if let Some(mechanism) = word.strip_prefix(b"AUTH=") {
                        self.add(mechanism);
                    }
                }
            }
            (Stage::List, [b"C", ..]) => return self.listed(),
            (Stage::StartTls, [b"S", b"OK", ..]) => return Some(Step::StartTls),
            (Stage::Id, [b"I", b"OK", words @ ..]) => {
                self.found.trust = match words {
                    [b"Trusted", ..] => Trust::Yes,
                    _ if self.would_say && self.found.is_dovecot => Trust::No,
                    _ => Trust::Unknown,
                };
                return self.finish();
            }
            (Stage::Id, [b"I", ..]) => return self.finish(),
            (Stage::Id, [b"*", b"ID", ..]) => self.found.is_dovecot = is_dovecot(line),
            (Stage::List | Stage::StartTls | Stage::Id, [b"*", ..]) => {}
            _ => return self.fail(shown(line)),
        }
        None
    }

    fn pop3(&mut self, line: &[u8]) -> Option<Step> {
        let is_ok = line.starts_with(b"+OK");
        match self.stage {
            Stage::Greeting if is_ok => {
                self.found.is_dovecot = is_dovecot(line);
                self.found.trust = match line.starts_with(b"+OK [XCLIENT]") {
                    true => Trust::Yes,
                    false if self.found.is_dovecot => Trust::No,
                    false => Trust::Unknown,
                };
                self.ask();
            }
            Stage::Answer if is_ok => self.stage = Stage::List,
            // It knows no list, and so no mechanisms.
            Stage::Answer => return self.listed(),
            Stage::List if line == b"." => return self.listed(),
            Stage::List => {
                let line = line.to_ascii_uppercase();
                self.found.starttls |= line.trim_ascii_end() == b"STLS";
                if let Some(list) = line.strip_prefix(b"SASL ") {
                    list.split(|&byte| byte == b' ')
                        .for_each(|mechanism| self.add(mechanism));
                }
            }
            Stage::StartTls if is_ok => return Some(Step::StartTls),
            _ => return self.fail(shown(line)),
        }
        None
    }
}

impl CapabilityProbe {
    fn managesieve(&mut self, line: &[u8]) -> Option<Step> {
        match (self.stage, status(line)) {
            (Stage::Greeting | Stage::List, None) => {
                let Some((name, value)) = capability(line) else {
                    return self.fail(shown(line));
                };
                self.found.is_dovecot |= is_dovecot(&value);
                self.found.features.note(self.protocol, &name, &value);
                match name.as_slice() {
                    b"SASL" => value
                        .split(|&byte| byte == b' ')
                        .for_each(|mechanism| self.add(mechanism)),
                    b"STARTTLS" => self.found.starttls = true,
                    b"XCLIENT" => self.found.trust = Trust::Yes,
                    _ => {}
                }
            }
            (Stage::Greeting | Stage::List, Some((Status::Ok, words))) => {
                self.found.is_dovecot |= is_dovecot(words);
                if self.found.trust == Trust::Unknown && self.found.is_dovecot {
                    self.found.trust = Trust::No;
                }
                return self.listed();
            }
            (Stage::StartTls, Some((Status::Ok, _))) => return Some(Step::StartTls),
            _ => return self.fail(shown(line)),
        }
        None
    }
}

impl CapabilityProbe {
    fn submission(&mut self, line: &[u8]) -> Option<Step> {
        let Some(reply) = Reply::of(line) else {
            return self.fail(shown(line));
        };
        if self.stage == Stage::Greeting {
            self.found.is_dovecot |= is_dovecot(line);
        }
        match (self.stage, reply.code) {
            (Stage::List, b"250") => {
                self.extension(reply.text);
                return reply.is_last.then(|| self.listed()).flatten();
            }
            _ if !reply.is_last => {}
            (Stage::Greeting, b"220") => {
                if self.found.is_dovecot {
                    self.found.trust = Trust::No;
                }
                self.ask();
            }
            (Stage::StartTls, b"220") => return Some(Step::StartTls),
            _ => return self.fail(shown(line)),
        }
        None
    }

    fn extension(&mut self, text: &[u8]) {
        let end = memchr::memchr(b' ', text).unwrap_or(text.len());
        let (name, words) = (text[..end].to_ascii_uppercase(), text[end..].trim_ascii());
        self.found.features.note(self.protocol, &name, words);
        match name.as_slice() {
            b"AUTH" => words
                .split(|&byte| byte == b' ')
                .for_each(|mechanism| self.add(mechanism)),
            b"STARTTLS" => self.found.starttls = true,
            b"XCLIENT" => self.found.trust = Trust::Yes,
            _ => {}
        }
    }
}

fn is_dovecot(line: &[u8]) -> bool {
    memchr::memmem::find(line, b"Dovecot").is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(probe: &mut CapabilityProbe) -> String {
        String::from_utf8(std::mem::take(probe.out())).unwrap()
    }

    #[test]
    fn imap_tells_more_under_tls() {
        let mut probe = CapabilityProbe::new(Protocol::Imap);
        assert_eq!(
            probe.receive(b"* OK [CAPABILITY IMAP4rev1] ready\r\n"),
            None
        );
        assert_eq!(said(&mut probe), "C CAPABILITY\r\n");
        let list = b"* CAPABILITY IMAP4rev1 STARTTLS LOGINDISABLED AUTH=PLAIN\r\nC OK\r\n";
        assert_eq!(probe.receive(list), None);
        assert_eq!(said(&mut probe), "S STARTTLS\r\n");
        assert_eq!(probe.receive(b"S OK begin\r\n"), Some(Step::StartTls));
        probe.secured();
        assert_eq!(said(&mut probe), "C CAPABILITY\r\n");
        let list = b"* CAPABILITY IMAP4rev1 AUTH=xoauth2 AUTH=SCRAM-SHA-1\r\nC OK\r\n";
        let offered = Offered {
            mechanisms: vec![Mechanism::XOauth2, Mechanism::ScramSha1],
            starttls: true,
            ..Offered::default()
        };
        assert_eq!(probe.receive(list), Some(Step::Done(offered)));
        assert_eq!(said(&mut probe), "Q LOGOUT\r\n");
        assert_eq!(probe.receive(b"* BYE\r\n"), None);
    }

    #[test]
    fn who_binds_logins_to_tls_is_sent_no_proofs() {
        let offered = |list: &str| {
            let mut probe = CapabilityProbe::new(Protocol::Pop3);
            let list = format!("+OK ready\r\n+OK\r\nSASL {list}\r\n.\r\n");
            match probe.receive(list.as_bytes()) {
                Some(Step::Done(offered)) => offered.mechanisms,
                other => panic!("{other:?}"),
            }
        };
        let both = [Mechanism::ScramSha1, Mechanism::ScramSha256];
        assert_eq!(offered("SCRAM-SHA-1 SCRAM-SHA-256"), both);
        let bound = offered("SCRAM-SHA-1 SCRAM-SHA-256 SCRAM-SHA-256-PLUS PLAIN");
        assert_eq!(bound, [Mechanism::Plain]);
    }

    #[test]
    fn pop3_has_a_list_or_none() {
        let mut probe = CapabilityProbe::new(Protocol::Pop3);
        assert_eq!(probe.receive(b"+OK ready\r\n"), None);
        assert_eq!(said(&mut probe), "CAPA\r\n");
        let list = b"+OK\r\nUIDL\r\nSASL PLAIN OAUTHBEARER\r\n.\r\n";
        let offered = Offered {
            mechanisms: vec![Mechanism::Plain, Mechanism::OauthBearer],
            ..Offered::default()
        };
        assert_eq!(probe.receive(list), Some(Step::Done(offered)));
        let mut old = CapabilityProbe::new(Protocol::Pop3);
        old.receive(b"+OK ready\r\n");
        let nothing = Step::Done(Offered::default());
        assert_eq!(old.receive(b"-ERR what\r\n"), Some(nothing));
    }

    #[test]
    fn managesieve_greets_with_its_list_and_again_under_tls() {
        let mut probe = CapabilityProbe::new(Protocol::ManageSieve);
        let list = "\"SIEVE\" \"fileinto regex\"\r\n\"SASL\" \"\"\r\n\"STARTTLS\"\r\nOK\r\n";
        assert_eq!(probe.receive(list.as_bytes()), None);
        assert_eq!(said(&mut probe), "STARTTLS\r\n");
        assert_eq!(probe.receive(b"OK\r\n"), Some(Step::StartTls));
        probe.secured();
        let list = b"\"SIEVE\" \"fileinto\"\r\n\"SASL\" \"PLAIN\"\r\n\"XCLIENT\"\r\nOK\r\n";
        let Some(Step::Done(offered)) = probe.receive(list) else {
            panic!("it has said all");
        };
        assert_eq!(said(&mut probe), "LOGOUT\r\n");
        assert_eq!(offered.features.get("SIEVE").unwrap(), "fileinto");
        assert_eq!(offered.mechanisms, [Mechanism::Plain]);
        assert!(offered.starttls && offered.trust == Trust::Yes);
    }

    #[test]
    fn submission_answers_ehlo_before_and_under_tls() {
        let mut probe = CapabilityProbe::new(Protocol::Submission);
        assert_eq!(probe.receive(b"220 me Dovecot ready.\r\n"), None);
        assert_eq!(said(&mut probe), "EHLO homing.invalid\r\n");
        let list = b"250-me\r\n250-SIZE 5\r\n250 STARTTLS\r\n";
        assert_eq!(probe.receive(list), None);
        assert_eq!(said(&mut probe), "STARTTLS\r\n");
        assert_eq!(probe.receive(b"220 go\r\n"), Some(Step::StartTls));
        probe.secured();
        assert_eq!(said(&mut probe), "EHLO homing.invalid\r\n");
        let list = b"250-me\r\n250-DSN\r\n250 AUTH PLAIN XOAUTH2\r\n";
        let Some(Step::Done(offered)) = probe.receive(list) else {
            panic!("it has said all");
        };
        assert_eq!(said(&mut probe), "QUIT\r\n");
        assert_eq!(offered.features.lines(), ["DSN"]);
        assert_eq!(offered.mechanisms, [Mechanism::Plain, Mechanism::XOauth2]);
        assert!(offered.is_dovecot && offered.trust == Trust::No);
    }

    /// What an IMAP server says of itself by its answers to ID.
    fn by_id(list: &str, answers: &str) -> (Trust, bool) {
        let mut probe = CapabilityProbe::new(Protocol::Imap);
        let list = format!("* OK ready\r\n* CAPABILITY IMAP4rev1 {list}\r\nC OK\r\n");
        probe.receive(list.as_bytes());
        assert!(said(&mut probe).ends_with("I ID (\"name\" \"Homing\")\r\n"));
        match probe.receive(answers.as_bytes()) {
            Some(Step::Done(offered)) => (offered.trust, offered.is_dovecot),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn trust_is_known_only_where_it_shows() {
        let old = "SASL-IR LOGIN-REFERRALS ID ENABLE IDLE LITERAL+";
        let new = "LOGIN-REFERRALS ID ENABLE IDLE SASL-IR LITERAL+";
        let dovecot = "* ID (\"name\" \"Dovecot\")\r\n";
        let trusted = format!("{dovecot}I OK Trusted ID completed.\r\n");
        assert_eq!(by_id(new, &trusted), (Trust::Yes, true));
        let silent = format!("{dovecot}I OK ID completed.\r\n");
        assert_eq!(by_id(new, &silent), (Trust::No, true));
        assert_eq!(by_id(old, &silent), (Trust::Unknown, true));
        assert_eq!(by_id(new, "* ID NIL\r\nI OK\r\n"), (Trust::Unknown, false));
        for (greeting, trust) in [
            ("+OK [XCLIENT] ready.", Trust::Yes),
            ("+OK Dovecot ready.", Trust::No),
            ("+OK ready.", Trust::Unknown),
        ] {
            let mut probe = CapabilityProbe::new(Protocol::Pop3);
            let step = probe.receive(format!("{greeting}\r\n-ERR no list\r\n").as_bytes());
            let Some(Step::Done(offered)) = step else {
                panic!("{step:?}");
            };
            assert_eq!(offered.trust, trust, "{greeting}");
        }
    }

    #[test]
    fn what_is_no_mail_server_fails() {
        for (protocol, text) in [
            (Protocol::Imap, &b"220 smtp\r\n"[..]),
            (Protocol::Pop3, b"* OK imap\r\n"),
            (Protocol::Imap, &[b'x'; MAX_TALK + 1]),
        ] {
            let step = CapabilityProbe::new(protocol).receive(text);
            assert!(matches!(step, Some(Step::Failed(_))), "{step:?}");
        }
    }
}
