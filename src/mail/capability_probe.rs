//! What a backend offers, before anybody logs in there.

use crate::backend_dialogue::{
    Awaited, BackendDialogue, Capabilities, DialogueError, Inquiry, Progress, Purpose, Response,
    Step,
};
use crate::dialogue::backend::StartTls;
use crate::features::Features;
use crate::sasl::{Mechanism, loggable_name};
use crate::text::split_word;
use crate::{Protocol, Secret};

/// Whether a backend takes a client's address from this proxy. Else all clients share the proxy's address there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Trust {
    /// The backend takes a client's address from this proxy.
    Yes,
    /// The backend does not take a client's address from this proxy.
    No,
    /// The backend does not show whether it trusts this proxy.
    #[default]
    Unknown,
}

impl Trust {
    /// The label in metrics.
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
    /// The names of the backend's other mechanisms, which do not work through the proxy.
    pub other_mechanisms: Vec<Box<str>>,
    /// What else clients are told before their login.
    pub features: Features,
    /// Whether TLS can begin after the greeting.
    pub starttls: bool,
    /// Whether the backend trusts this proxy.
    pub trust: Trust,
    /// The backend says that it is Dovecot: one that trusts a proxy shows it to POP3 clients.
    pub is_dovecot: bool,
}

/// A command whose response shows whether a backend trusts this proxy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TrustQuery {
    /// The command is sent only to a backend that offers this capability.
    pub capability: &'static str,
    pub command: &'static str,
    /// Judges one line of the response, and notes what it shows.
    pub parse: fn(&[u8], &Capabilities, &mut Offered) -> Response,
}

/// Asks a backend what it offers, after STARTTLS if it has that.
#[derive(Debug)]
pub struct CapabilityProbe {
    protocol: Protocol,
    backend: BackendDialogue,
    offered: Offered,
    /// One of its lists has the capability of the [`TrustQuery`].
    takes_query: bool,
}

impl CapabilityProbe {
    /// Waits for the greeting.
    pub fn new(protocol: Protocol) -> CapabilityProbe {
        CapabilityProbe {
            protocol,
            backend: BackendDialogue::new(
                protocol.syntax(),
                Purpose::CapabilityProbe,
                StartTls::IfOffered,
            ),
            offered: Offered::default(),
            takes_query: false,
        }
    }

    /// Evaluates the final list. Returns whether that was all; if not, the protocol's [`TrustQuery`] is sent.
    fn listed(&mut self) -> bool {
        let (list, syntax) = (&self.backend.capabilities, self.backend.syntax);
        self.offered.starttls = self.backend.is_secured();
        self.offered.mechanisms = list.mechanisms(syntax.mechanism_prefixes);
        let usable = &self.offered.mechanisms;
        self.offered.other_mechanisms = (list.mechanism_names(syntax.mechanism_prefixes))
            .filter(|name| Mechanism::of(name).is_none_or(|known| !usable.contains(&known)))
            .filter_map(loggable_name)
            .collect();
        for (name, value) in list.entries().map(split_word) {
            self.offered
                .features
                .note(self.protocol, name, value.unwrap_or_default());
        }
        // Servers that are older than CAPA have UIDL and TOP too. Without UIDL clients fetch all mail again.
        if self.protocol == Protocol::Pop3 && !list.is_listed {
            self.offered.features = Features::usual(self.protocol);
        }
        let Some(query) = &syntax.trust_query else {
            self.offered.is_dovecot = list.greets_as_dovecot;
            if list.has_offered_xclient {
                self.offered.trust = Trust::Yes;
            } else if list.greets_as_dovecot {
                self.offered.trust = Trust::No;
            }
            return true;
        };
        if self.takes_query {
            self.backend.say(&[query.command.as_bytes()]);
        }
        !self.takes_query
    }

    /// Takes a line of the response to the [`TrustQuery`]. Returns whether it is the last.
    fn trust_line(&mut self, line: Secret) -> Result<bool, DialogueError> {
        let query = self.backend.syntax.trust_query.as_ref();
        let parse =
            |it: &TrustQuery| (it.parse)(&line, &self.backend.capabilities, &mut self.offered);
        match query.map_or(Response::Unexpected, parse) {
            Response::Ok => Ok(true),
            Response::Pending => Ok(false),
            response => Err(DialogueError::Response {
                awaited: Awaited::Capabilities,
                response,
                line,
            }),
        }
    }
}

impl Inquiry for CapabilityProbe {
    type Answer = Offered;

    fn receive(&mut self, bytes: &[u8]) -> Result<Progress<Offered>, DialogueError> {
        self.backend.input.push(bytes);
        while let Some(step) = self.backend.next_step()? {
            let is_done = match step {
                Step::Listed => {
                    let query = self.backend.syntax.trust_query.as_ref();
                    self.takes_query |=
                        query.is_some_and(|it| self.backend.capabilities.has(it.capability));
                    false
                }
                Step::StartTls => return Ok(Progress::StartTls),
                Step::Ready => self.listed(),
                Step::Line(line) => self.trust_line(line)?,
            };
            if is_done {
                self.backend.log_out();
                return Ok(Progress::Done(std::mem::take(&mut self.offered)));
            }
        }
        Ok(Progress::Pending)
    }

    fn dialogue(&mut self) -> Option<&mut BackendDialogue> {
        Some(&mut self.backend)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(probe: &mut CapabilityProbe) -> String {
        String::from_utf8(probe.take_output().to_vec()).unwrap()
    }

    #[test]
    fn imap_tells_more_under_tls() {
        let mut probe = CapabilityProbe::new(Protocol::Imap);
        assert_eq!(
            probe.receive(b"* OK [CAPABILITY IMAP4rev1] ready\r\n"),
            Ok(Progress::Pending)
        );
        assert_eq!(said(&mut probe), "C CAPABILITY\r\n");
        let list = b"* CAPABILITY IMAP4rev1 STARTTLS LOGINDISABLED AUTH=PLAIN\r\nC OK\r\n";
        assert_eq!(probe.receive(list), Ok(Progress::Pending));
        assert_eq!(said(&mut probe), "S STARTTLS\r\n");
        assert_eq!(probe.receive(b"S OK begin\r\n"), Ok(Progress::StartTls));
        probe.secured();
        assert_eq!(said(&mut probe), "C CAPABILITY\r\n");
        let list = b"* CAPABILITY IMAP4rev1 AUTH=xoauth2 AUTH=SCRAM-SHA-1\r\nC OK\r\n";
        let offered = Offered {
            mechanisms: vec![Mechanism::XOauth2, Mechanism::ScramSha1],
            starttls: true,
            features: Features::of(Protocol::Imap, &[("IMAP4rev1", "")]),
            ..Offered::default()
        };
        assert_eq!(probe.receive(list), Ok(Progress::Done(offered)));
        assert_eq!(said(&mut probe), "Q LOGOUT\r\n");
    }

    #[test]
    fn who_binds_logins_to_tls_is_sent_no_proofs() {
        let offered = |list: &str| {
            let mut probe = CapabilityProbe::new(Protocol::Pop3);
            let list = format!("+OK ready\r\n+OK\r\nSASL {list}\r\n.\r\n");
            match probe.receive(list.as_bytes()) {
                Ok(Progress::Done(offered)) => offered.mechanisms,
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
        assert_eq!(probe.receive(b"+OK ready\r\n"), Ok(Progress::Pending));
        assert_eq!(said(&mut probe), "CAPA\r\n");
        let list = b"+OK\r\nUIDL\r\nSASL PLAIN OAUTHBEARER\r\n.\r\n";
        let offered = Offered {
            mechanisms: vec![Mechanism::Plain, Mechanism::OauthBearer],
            features: Features::of(Protocol::Pop3, &[("UIDL", "")]),
            ..Offered::default()
        };
        assert_eq!(probe.receive(list), Ok(Progress::Done(offered)));
        let mut old = CapabilityProbe::new(Protocol::Pop3);
        old.receive(b"+OK ready\r\n").unwrap();
        let usual = Offered {
            features: Features::usual(Protocol::Pop3),
            ..Offered::default()
        };
        assert!(usual.features.has("UIDL") && usual.features.has("TOP"));
        assert_eq!(old.receive(b"-ERR what\r\n"), Ok(Progress::Done(usual)));
    }

    #[test]
    fn managesieve_greets_with_its_list_and_again_under_tls() {
        let mut probe = CapabilityProbe::new(Protocol::ManageSieve);
        let list = "\"SIEVE\" \"fileinto regex\"\r\n\"SASL\" \"\"\r\n\"STARTTLS\"\r\nOK\r\n";
        assert_eq!(probe.receive(list.as_bytes()), Ok(Progress::Pending));
        assert_eq!(said(&mut probe), "STARTTLS\r\n");
        assert_eq!(probe.receive(b"OK\r\n"), Ok(Progress::StartTls));
        probe.secured();
        let list = b"\"SIEVE\" \"fileinto\"\r\n\"SASL\" \"PLAIN\"\r\n\"XCLIENT\"\r\nOK\r\n";
        let Ok(Progress::Done(offered)) = probe.receive(list) else {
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
        assert_eq!(
            probe.receive(b"220 me Dovecot ready.\r\n"),
            Ok(Progress::Pending)
        );
        assert_eq!(said(&mut probe), "EHLO homing.invalid\r\n");
        let list = b"250-me\r\n250-SIZE 5\r\n250 STARTTLS\r\n";
        assert_eq!(probe.receive(list), Ok(Progress::Pending));
        assert_eq!(said(&mut probe), "STARTTLS\r\n");
        assert_eq!(probe.receive(b"220 go\r\n"), Ok(Progress::StartTls));
        probe.secured();
        assert_eq!(said(&mut probe), "EHLO homing.invalid\r\n");
        let list = b"250-me\r\n250-DSN\r\n250 AUTH PLAIN XOAUTH2\r\n";
        let Ok(Progress::Done(offered)) = probe.receive(list) else {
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
        probe.receive(list.as_bytes()).unwrap();
        assert!(said(&mut probe).ends_with("I ID (\"name\" \"Homing\")\r\n"));
        match probe.receive(answers.as_bytes()) {
            Ok(Progress::Done(offered)) => (offered.trust, offered.is_dovecot),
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
            let Ok(Progress::Done(offered)) = step else {
                panic!("{step:?}");
            };
            assert_eq!(offered.trust, trust, "{greeting}");
        }
    }

    /// What a probe finds in these responses. TLS begins whenever it asks for it.
    fn found(protocol: Protocol, responses: &[&str]) -> Offered {
        let mut probe = CapabilityProbe::new(protocol);
        for response in responses {
            match probe.receive(response.as_bytes()).unwrap() {
                Progress::Pending => {}
                Progress::StartTls => probe.secured(),
                Progress::Done(offered) => return offered,
            }
        }
        panic!("it waits after {responses:?}");
    }

    #[test]
    fn clear_text_behind_the_answer_to_starttls_is_dropped() {
        let injected = "+OK go\r\n+OK\r\nSASL XOAUTH2\r\n.\r\n";
        let responses = [
            "+OK\r\n+OK\r\nSTLS\r\n.\r\n",
            injected,
            "+OK\r\nSASL PLAIN\r\n.\r\n",
        ];
        let offered = found(Protocol::Pop3, &responses);
        assert!(offered.starttls);
        assert_eq!(offered.mechanisms, [Mechanism::Plain]);
    }

    #[test]
    fn a_list_may_be_longer_than_a_line_of_a_login() {
        let list = format!("\"SIEVE\" \"{}\"\r\nOK\r\n", "fileinto ".repeat(2000));
        let offered = found(Protocol::ManageSieve, &[&list[..10_000], &list[10_000..]]);
        assert!(offered.features.get("SIEVE").is_some());
    }

    #[test]
    fn xclient_counts_before_tls_too_and_in_pop3_only_in_the_greeting() {
        let smtp = [
            "220 me\r\n250-XCLIENT ADDR\r\n250 STARTTLS\r\n",
            "220 go\r\n",
            "250 me\r\n",
        ];
        assert_eq!(found(Protocol::Submission, &smtp).trust, Trust::Yes);
        let pop3 = ["+OK Dovecot ready.\r\n+OK\r\nXCLIENT\r\n.\r\n"];
        assert_eq!(found(Protocol::Pop3, &pop3).trust, Trust::No);
    }

    #[test]
    fn what_is_no_mail_server_fails() {
        for (protocol, text) in [
            (Protocol::Imap, &b"220 smtp\r\n"[..]),
            (Protocol::Pop3, b"* OK imap\r\n"),
            (
                Protocol::Imap,
                &[b'x'; crate::backend_dialogue::MAX_DIALOGUE + 1],
            ),
        ] {
            let step = CapabilityProbe::new(protocol).receive(text);
            assert!(step.is_err(), "{step:?}");
        }
    }
}
