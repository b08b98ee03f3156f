//! The recordings of Dovecot's proxy (`tests/golden/mail/README.md`), faults of backends, and smuggling.
//!
//! | module | what it tests |
//! |---|---|
//! | `slow` | backends that take long for a message |
//! | `tolerance` | what a direct delivery would survive: rejected STARTTLS, long lines |

mod slow;
mod tolerance;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;

use super::body::{Decoder, Encoder};
use super::command::Sender;
use super::{BackendTimeout, Lmtp, Policy};
use crate::dialogue::backend::StartTls;
use crate::dovecot::passdb;
use crate::name::split_detail;
use crate::origin::Origin;
use crate::routed::{
    Action, Context, Dialogue, Event, HoldId, Peer, Place, RecipientRoom, Target, UpstreamFailure,
    UpstreamId,
};

/// Lines that choose the settings, anywhere in a script.
const OPTIONS: [&str; 4] = [
    "trusted",
    "no header",
    "timeout is configured",
    "TLS if offered",
];

/// A dialogue, and all its peers, who say and expect what a script has.
struct Replay {
    dialogue: Lmtp,
    context: Context,
    /// What each peer was sent, and has not read. `None`: the client.
    unread: BTreeMap<Option<UpstreamId>, Vec<u8>>,
    lookups: VecDeque<(HoldId, Vec<u8>)>,
    dialled: VecDeque<UpstreamId>,
    names: BTreeMap<String, UpstreamId>,
    spool: Vec<u8>,
    /// The spool's disk does not respond.
    hangs: bool,
    /// Holds that are not released.
    held: usize,
    duplicates: usize,
    /// What the settings say about TLS with backends.
    starttls: StartTls,
}

impl Replay {
    /// Panics at the first line that does not hold, or if the client was sent more.
    fn run(script: &str) {
        let policy = Policy {
            host: "proxy.example.org".to_owned(),
            max_size: 1000,
            max_recipients: 10,
            backend_timeout: match script.contains("\ntimeout is configured\n") {
                true => BackendTimeout::Configured(Duration::from_secs(125)),
                false => BackendTimeout::Default(Duration::from_secs(125)),
            },
            greeting: "Homing ready.".to_owned(),
            adds_received: !script.contains("no header"),
            reuses_connections: false,
            detail_delimiters: "+".to_owned(),
            offers_utf8: false,
        };
        let mut origin = Origin::sample();
        origin.local.set_port(24);
        origin.socket[1] = origin.local;
        let mut replay = Replay {
            dialogue: Lmtp::new(Arc::new(policy), script.contains("\ntrusted\n")),
            context: Context {
                now: Duration::ZERO,
                wall: 1_797_752_350,
                origin,
                recipient_room: RecipientRoom::Ample,
                actions: VecDeque::new(),
            },
            unread: BTreeMap::new(),
            lookups: VecDeque::new(),
            dialled: VecDeque::new(),
            names: BTreeMap::new(),
            spool: Vec::new(),
            hangs: false,
            held: 0,
            duplicates: 0,
            starttls: match script.contains("\nTLS if offered\n") {
                true => StartTls::IfOffered,
                false => StartTls::Never,
            },
        };
        replay.tell(Event::Begin);
        for line in script
            .lines()
            .skip(1)
            .filter(|it| !it.starts_with(['-', '#']))
        {
            replay.line(&line.trim_start_matches('+').replace("\\t", "\t"));
        }
        assert_eq!(
            String::from_utf8_lossy(&replay.unread[&None]),
            "",
            "{script}"
        );
    }

    fn tell(&mut self, event: Event<'_>) {
        self.dialogue.handle(event, &mut self.context);
        while let Some(action) = self.context.actions.pop_front() {
            let mut events = Vec::new();
            match action {
                Action::Send(Peer::Client, bytes) => {
                    self.unread.entry(None).or_default().extend(bytes)
                }
                Action::Send(Peer::Upstream(id), bytes) => {
                    self.unread.entry(Some(id)).or_default().extend(bytes)
                }
                Action::Hold(id, wanted) => {
                    self.held += 1;
                    self.lookups
                        .push_back((id, split_detail(&wanted.user, "+").0));
                }
                Action::Release(..) => self.held -= 1,
                Action::Dial(id, _) => self.dialled.push_back(id),
                Action::Keep(id) => events.push(Event::Kept(id)),
                Action::Store(bytes) => self.spool.extend(bytes),
                Action::Seal if !self.hangs => events.push(Event::Sealed(Ok(()))),
                Action::Replay(id) => {
                    events = vec![
                        Event::Piece(id, self.spool.clone()),
                        Event::Replayed(id, Ok(())),
                    ]
                }
                Action::CountDuplicate => self.duplicates += 1,
                Action::Discard => self.spool.clear(),
                _ => {}
            }
            events
                .into_iter()
                .for_each(|it| self.dialogue.handle(it, &mut self.context));
        }
    }

    fn line(&mut self, line: &str) {
        let (peer, rest) = match line.strip_prefix("  ").and_then(|it| it.split_once(' ')) {
            Some((name, "dial")) => {
                let id = self.dialled.pop_front().expect(line);
                self.names.insert(name.to_owned(), id);
                return;
            }
            Some((name, rest)) => (Some(self.names[name]), rest),
            None => (None, line),
        };
        let (word, text) = rest.split_once(' ').unwrap_or((rest, ""));
        match (peer, word) {
            (None, ">") => self.tell(Event::Received(
                Peer::Client,
                format!("{text}\r\n").as_bytes(),
            )),
            (Some(id), "<") => {
                self.tell(Event::Received(Peer::Upstream(id), reply(text).as_bytes()))
            }
            (None, "<") => self.expect(peer, &reply(text)),
            (Some(_), ">") => self.expect(peer, &format!("{text}\r\n")),
            (Some(id), "tls") => self.tell(Event::Secured(Peer::Upstream(id))),
            (Some(id), "close") => self.tell(Event::Finished(Peer::Upstream(id))),
            (Some(id), "refused") => {
                self.tell(Event::Failed(id, UpstreamFailure::Connect(String::new())))
            }
            (None, "close") => self.tell(Event::Finished(Peer::Client)),
            (None, "hang") => self.hangs = true,
            (None, "held") => assert_eq!(self.held.to_string(), text),
            (None, "wait") => {
                self.context.now += Duration::from_secs(text.parse().expect(line));
                self.tell(Event::Tick);
            }
            (None, "auth") => self.auth(text),
            (None, "timeout") if text.is_empty() => {
                self.context.now = self.dialogue.deadline().expect("a deadline");
                self.tell(Event::Tick);
            }
            (_, "silence") => assert_eq!(self.unread[&peer], b""),
            (None, "duplicates") => assert_eq!(self.duplicates.to_string(), text),
            (None, "sealed") => self.tell(Event::Sealed(Ok(()))),
            (None, "stop") => self.tell(Event::Stop),
            _ => assert!(line.is_empty() || OPTIONS.contains(&line), "{line}"),
        }
    }

    fn expect(&mut self, peer: Option<UpstreamId>, expected: &str) {
        let unread = self.unread.entry(peer).or_default();
        let text = String::from_utf8_lossy(unread).into_owned();
        let mut expected = expected.to_owned();
        if expected.starts_with("BDAT SIZE") {
            let chunk = text.split_once("\r\n").map_or("", |it| it.1);
            expected = expected.replace(
                "SIZE",
                &chunk.trim_end_matches("QUIT\r\n").len().to_string(),
            );
        }
        assert!(
            text.starts_with(&expected),
            "{text:?} instead of {expected:?}"
        );
        unread.drain(..expected.len());
    }

    fn auth(&mut self, text: &str) {
        let numbered = |line: &str| {
            (line.to_owned() + " ")
                .replacen(' ', " 1 ", 1)
                .trim_end()
                .replace(' ', "\t")
        };
        if let Some(request) = text.strip_prefix("< ") {
            let line =
                passdb::request(1, &self.lookups[0].1, "lmtp", &self.context.origin).unwrap();
            let fields =
                |line: &str| BTreeSet::from_iter(line.split_whitespace().map(str::to_owned));
            return assert_eq!(
                fields(&String::from_utf8_lossy(&line)),
                fields(&numbered(request))
            );
        }
        let (hold, user) = self.lookups.pop_front().expect("a lookup");
        let place = passdb::answer(numbered(text).as_bytes())
            .expect("an answer")
            .1
            .map(|found| Place {
                target: Target {
                    address: ([10, 0, 0, 9], found.route.port.unwrap_or(24)).into(),
                    starttls: found.route.tls.starttls(self.starttls),
                    route: found.route,
                    tag: None,
                },
                user: Some(found.user).filter(|it| !it.is_empty() && *it != user),
                forward: found.forward,
                timeout: found.timeout,
                is_unproven: false,
            });
        self.tell(Event::Placed(hold, place));
    }
}

/// The lines of a reply, between which `text` has `|`.
fn reply(text: &str) -> String {
    let mut lines: Vec<&str> = text.get(4..).unwrap_or_default().split('|').collect();
    let (code, last) = (&text[..3], lines.pop().unwrap_or_default());
    String::from_iter(lines.iter().map(|it| format!("{code}-{it}\r\n")))
        + &format!("{code} {last}\r\n")
}

#[test]
fn homing_says_what_dovecots_proxy_has_said() {
    let recordings = include_str!("../../../../tests/golden/mail/lmtp.txt");
    let all: Vec<&str> = recordings.split("== ").skip(1).collect();
    assert_eq!(all.len(), 12);
    all.into_iter().for_each(Replay::run);
}

/// A transaction whose backend `b` has been sent MAIL and the RCPT of ann. `rest`: what follows.
fn asked(rcpt: &str, rest: &str) {
    Replay::run(&format!(
        "\nno header\n< 220 proxy.example.org Homing ready.\n> MAIL FROM:<>\n< 250 2.1.0 OK\n> RCPT TO:{rcpt}\n\
         auth PASS proxy\n  b dial\n  b < 220 b\n  b > LHLO proxy.example.org\n  b < 250 b|PIPELINING\n\
         \x20 b > MAIL FROM:<>\n  b > RCPT TO:{rcpt}\n{rest}"
    ));
}

#[test]
fn a_mistake_in_a_configuration_is_temporary() {
    for (answers, expected) in [
        (
            "530 5.7.0 Authenticate\n  b < 503 No MAIL",
            "451 4.3.5 <ann> Authenticate",
        ),
        ("250 OK\n  b < 554 5.4.6 Looping", "451 4.3.5 <ann> Looping"),
        ("250 OK\n  b < 550 5.3.5 Wrong", "451 4.3.5 <ann> Wrong"),
        (
            "250 OK\n  b < 221 Bye",
            "451 4.4.0 <ann> Proxy failed (bad reply, session=SID)",
        ),
        (
            "250 OK\n  b < 421 Bye",
            "451 4.4.0 <ann> Proxy failed (bad reply, session=SID)",
        ),
        (
            "452 4.3.1 No space\n  b < 503 No MAIL",
            "452 4.3.1 <ann> No space",
        ),
        (
            "250 OK\n  b < 550 <ann> No|such user",
            "550 5.0.0 <ann> No such user",
        ),
    ] {
        asked("<ann>", &format!("  b < {answers}\n< {expected}"));
    }
    for answer in [
        "PASS user=ben",
        "PASS proxy port=x",
        "PASS proxy host=a.b",
        "FAIL reason=x",
    ] {
        let failure = "451 4.3.0 <ben> Temporary user lookup failure";
        asked(
            "<ann>",
            &format!(
                "  b < 250 OK\n  b < 250 OK\n< 250 2.1.5 OK\n> RCPT TO:<ben>\nauth {answer}\n< {failure}"
            ),
        );
    }
    Replay::run(
        "\n< 220 proxy.example.org Homing ready.\n> EHLO mta\n< 421 4.3.5 proxy.example.org This is an LMTP server: use LHLO",
    );
}

#[test]
fn a_backend_that_refuses_orcpt_is_asked_without_it() {
    let rest = "  b < 250 OK\n  b < 501 5.5.4 Unrecognized parameters\n  b > RCPT TO:<ann>\n  b < 250 OK\n< 250 2.1.5 OK";
    asked("<ann> ORCPT=rfc822;a", rest);
}

#[test]
fn a_silent_backend_costs_a_transaction_one_timeout() {
    let failed =
        |name, id| format!("< 451 4.4.0 <{name}> Proxy failed (timed out, session={id})\n");
    let second = "> RCPT TO:<ben>\nauth PASS proxy\n";
    asked(
        "<ann>",
        &format!(
            "timeout\n{}{second}{}",
            failed("ann", "SID"),
            failed("ben", "SID:R2")
        ),
    );
}

#[test]
fn answers_that_have_come_outlast_their_connection() {
    asked(
        "<ann>",
        "> RCPT TO:<ben>\nauth PASS proxy\n  b < 250 OK\n  b < 250 OK\n  b < 250 OK\n< 250 2.1.5 OK\n< 250 2.1.5 OK\n\
         > DATA\n< 354 OK\n> .\n  b < 354 OK\n  b < 250 OK\n  b close\n< 250 2.0.0 <ann> SID Saved\n\
         < 451 4.4.0 <ben> Proxy failed (connection lost, session=SID:R2)",
    );
}

#[test]
fn a_250_before_the_message_is_no_delivery() {
    asked(
        "<ann>",
        "  b < 250 OK\n  b < 250 OK\n< 250 2.1.5 OK\n> DATA\n< 354 OK\n  b < 250 Saved\n> .\n\
         < 451 4.4.0 <ann> Proxy failed (bad reply, session=SID)",
    );
}

/// A transaction whose backend `b` has accepted ann and ben, and whose client is to send the message.
fn accepted(rest: &str) {
    asked(
        "<ann>",
        &format!(
            "> RCPT TO:<ben>\nauth PASS proxy\n  b > RCPT TO:<ben>\n  b < 250 OK\n  b < 250 OK\n  b < 250 OK\n\
             < 250 2.1.5 OK\n< 250 2.1.5 OK\n> DATA\n< 354 OK\n{rest}"
        ),
    );
}

/// From there until the backend has the message.
const SENT: &str = "> .\n  b > DATA\n  b < 354 OK\n  b > .";

fn both_fail(why: &str) -> String {
    format!(
        "< 451 4.4.0 <ann> Proxy failed ({why}, session=SID)\n< 451 4.4.0 <ben> Proxy failed ({why}, session=SID:R2)"
    )
}

#[test]
fn only_250_is_a_delivery_and_quit_waits_for_all_answers() {
    for code in ["220", "221", "251"] {
        accepted(&format!(
            "{SENT}\n  b < 554 5.6.0 No\n< 554 5.6.0 <ann> No\n  b silence\n  b < {code} Bye\n\
             < 451 4.4.0 <ben> Proxy failed (bad reply, session=SID:R2)"
        ));
    }
}

#[test]
fn a_backend_that_may_still_write_keeps_its_places_beyond_timeout_and_client() {
    let failed = both_fail("timed out");
    for end in ["  b < 250 OK\nheld 1\n  b < 250 OK", "  b close", "timeout"] {
        accepted(&format!(
            "{SENT}\ntimeout\n{failed}\n> QUIT\n< 221 2.0.0 Bye\nwait 500\nheld 2\n{end}\nheld 0"
        ));
    }
}

#[test]
fn all_answers_of_a_backend_share_a_configured_timeout() {
    accepted(&format!(
        "timeout is configured\n{SENT}\nwait 100\n  b < 250 OK\n< 250 2.0.0 <ann> SID Saved\nwait 25\n\
         < 451 4.4.0 <ben> Proxy failed (timed out, session=SID:R2)"
    ));
}

#[test]
fn a_client_that_closes_ends_deliveries_that_lack_the_message() {
    let failed = both_fail("aborted");
    accepted(&format!(
        "> .\n  b > DATA\nclose\n{failed}\n  b < 354 OK\n  b silence\nheld 0"
    ));
    accepted(&format!("hang\n> .\nclose\n{failed}\n  b silence\nheld 0"));
}

#[test]
fn a_disk_that_hangs_defers_the_message() {
    accepted(
        "hang\n> .\ntimeout\n< 452 4.3.1 <ann> Insufficient system storage\n\
         < 452 4.3.1 <ben> Insufficient system storage\n  b > QUIT\nheld 0",
    );
}

#[test]
fn a_backend_without_smtputf8_defers_only_those_who_need_it() {
    Replay::run(
        "\n< 220 proxy.example.org Homing ready.\n> MAIL FROM:<> SMTPUTF8\n< 250 2.1.0 OK\n> RCPT TO:<jürgen>\n\
         auth PASS proxy\n  b dial\n  b < 220 b\n  b < 250 b\n  b < 250 OK\n\
         < 451 4.4.0 <jürgen> Proxy failed (no SMTPUTF8, session=SID)\n\
         > RCPT TO:<ann>\nauth PASS proxy\n  b < 250 OK\n< 250 2.1.5 OK",
    );
}

#[test]
fn a_malformed_sender_passes_if_it_is_one_word() {
    for address in [
        "a\\b@c",
        "a\"b@c",
        "@c",
        "a<b>@c",
        "\"a b\"@c",
        "\"a> b\"@c<d",
    ] {
        let sender = Sender::parse(format!("FROM:<{address}> SIZE=1").as_bytes()).expect(address);
        assert_eq!(
            (&sender.address[..], sender.size),
            (address.as_bytes(), Some(1))
        );
    }
    for address in ["a b@c", "a\"b c", "a\\\rb", "a\0b"] {
        assert!(Sender::parse(format!("FROM:<{address}>").as_bytes()).is_err());
    }
}

/// Bytes of which smuggling is made, in pieces.
fn pieces() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let byte = prop::sample::select(b"..\r\r\n\nx".to_vec());
    prop::collection::vec(prop::collection::vec(byte, 0..6), 0..12)
}

/// CR before each LF that has none.
fn with_cr(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\n', "\r\n")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn only_crlf_dot_crlf_ends_a_message_at_any_split(mut pieces in pieces()) {
        pieces.push(b"\r\n.\r\n".to_vec());
        let sent = format!("\r\n{}", String::from_utf8(pieces.concat()).unwrap());
        let end = sent.find("\r\n.\r\n").unwrap() + 2;
        let (mut decoder, mut message, mut used) = (Decoder::default(), Vec::new(), 2);
        for piece in &pieces {
            let end = decoder.data(piece, &mut message);
            used += end.unwrap_or(piece.len());
            if end.is_some() {
                break;
            }
        }
        prop_assert_eq!(used, end + 3);
        prop_assert_eq!(String::from_utf8(message).unwrap(), &with_cr(&sent[..end].replace("\r\n.", "\r\n"))[2..]);
    }

    #[test]
    fn no_reading_of_line_ends_finds_an_early_dot_at_any_split(pieces in pieces()) {
        let (mut decoder, mut encoder, mut sent) = (Decoder::default(), Encoder::default(), Vec::new());
        for piece in &pieces {
            let mut stored = Vec::new();
            decoder.chunk(piece, &mut stored);
            sent.extend(encoder.piece(stored));
        }
        sent.extend(encoder.end());
        let sent = String::from_utf8(sent).unwrap();
        let lines: Vec<&str> = sent.split_terminator("\r\n").collect();
        prop_assert!(!lines.concat().contains(['\r', '\n']));
        prop_assert_eq!(lines.iter().position(|it| *it == "."), Some(lines.len() - 1));
        let got = lines[..lines.len() - 1].iter().map(|it| it.strip_prefix('.').unwrap_or(it));
        let meant = String::from_utf8(pieces.concat()).unwrap().replace("\r\n", "\n").replace('\r', "\n");
        prop_assert_eq!(Vec::from_iter(got), Vec::from_iter(meant.lines()));
    }
}
