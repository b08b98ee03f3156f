//! What was recorded of Dovecot 2.3 and 2.4 as proxies, replayed with Homing in their place:
//! `tests/golden/mail/README.md`.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::*;
use crate::check::{About, RouteTls};
use crate::dialogue::client::UnlistedMechanism;
use crate::dovecot::Client;
use crate::features::Features;
use crate::penalty::{Attempt, Penalties};
use crate::proxy_protocol::{self, Header};
use crate::sasl::Mechanism;

/// A session, and both of its peers, who say and expect what a recording has.
struct Replay<'a> {
    scenario: &'a str,
    /// The version of Dovecot's auth, and of the recording.
    version: &'static str,
    session: Session,
    now: Duration,
    /// What the client was sent, and has not read.
    to_client: Vec<u8>,
    /// What the backend was sent, and has not read.
    to_backend: Vec<u8>,
    /// What the session waits for, by the words of the recording.
    wants: BTreeSet<&'static str>,
    relays: bool,
    penalties: Penalties,
    /// The service that checks passwords, and the number of the last login there.
    auth: (Client, u32),
}

/// Versions of Dovecot, and what their auth says first.
const VERSIONS: [(&str, &str); 2] = [("2.3", "VERSION\t1\t2\n"), ("2.4", "VERSION\t1\t3\n")];
/// What auth offers, as far as the recordings need it.
const MECHANISMS: &str =
    "MECH\tPLAIN\tplaintext\nMECH\tXOAUTH2\tplaintext\nMECH\tOAUTHBEARER\tplaintext\nDONE\n";
/// What a recording may begin with, to say who the client is.
const READERS: [&str; 3] = ["exposed", "trusted", "balancer "];
/// Words that stand for a number of letters.
const LETTERS: [(&str, usize); 3] = [("1000x", 1000), ("8100x", 8100), ("LONG", 2 * MAX_COMMAND)];

impl<'a> Replay<'a> {
    fn new(
        scenario: &'a str,
        (version, hello): (&'static str, &str),
        protocol: Protocol,
        lines: &[&str],
    ) -> Replay<'a> {
        let exposed = lines[0] == "exposed";
        let implicit_tls = lines[0].starts_with("tls ");
        let header = header(lines[0]);
        let policy = Policy {
            protocol,
            offer: Arc::new(Offer {
                host: "proxy.example.org".into(),
                greeting: "Dovecot ready.".into(),
                keeps_client_id: false,
                mechanisms: vec![Mechanism::XOauth2, Mechanism::OauthBearer],
                unlisted: UnlistedMechanism::Unsupported,
                passwords: true,
                features: features(protocol),
                starttls: true,
            }),
            names: Rules::default(),
            is_checked: lines.iter().any(|line| line.starts_with("auth ")),
            login_timeout: Duration::from_secs(180),
            backend_timeout: Duration::from_secs(30),
            reconnects: 3,
            backend_wait: Duration::ZERO,
            closes_on_failure: false,
            skips_smtp_auth: false,
        };
        let port = match implicit_tls {
            true => protocol.tls_port().unwrap(),
            false => protocol.port(),
        };
        let local = SocketAddr::from(([192, 0, 2, 1], port));
        let origin = Origin {
            local,
            socket: [Origin::sample().client, local],
            ..Origin::sample()
        };
        let protection = Protection {
            tls: implicit_tls || header.tls,
            private: !exposed,
            is_trusted: lines[0] == "trusted",
        };
        let session = Session::new(Arc::new(policy), origin, protection, None, Duration::ZERO);
        let mut replay = Replay {
            scenario,
            version,
            session,
            now: Duration::ZERO,
            to_client: Vec::new(),
            to_backend: Vec::new(),
            wants: BTreeSet::from_iter(implicit_tls.then_some("tls")),
            relays: false,
            penalties: Penalties::new(100, 100),
            auth: (Client::new(1), 0),
        };
        let origin = Arc::make_mut(&mut replay.session.origin);
        (origin.client, origin.local) = header.addresses.unwrap_or((origin.client, origin.local));
        (origin.tls, origin.name) = (header.tls, header.name);
        let offered = format!("{hello}{MECHANISMS}");
        replay.auth.0.receive(offered.as_bytes()).unwrap();
        replay.settle();
        replay
    }

    /// Does what the session wants, but for what the recording decides.
    fn settle(&mut self) {
        loop {
            self.to_client.append(self.session.client_out());
            if let Some(out) = self.session.backend_out() {
                self.to_backend.append(out);
            }
            let Some(action) = self.session.next_action() else {
                return;
            };
            match action {
                // The driver closes a connection that has clear text behind the command.
                Action::ClientTls(behind) => {
                    let next = if behind.is_empty() { "tls" } else { "close" };
                    self.wants.insert(next);
                }
                Action::Authenticate(request) => self.ask_auth(&request),
                Action::Place(_) => {
                    let place = Destination {
                        address: "10.0.0.9:143".parse().unwrap(),
                        starttls: self.route_tls().starttls(StartTls::IfOffered),
                    };
                    self.session.placed(Some(place), self.now);
                }
                Action::Dial(_) => {
                    self.wants.insert("dial");
                }
                Action::BackendTls => {
                    self.wants.insert("  tls");
                }
                Action::HangUp => {}
                Action::Claim(..) => self.session.claimed(Claim::Granted, self.now),
                Action::Delay(client) => {
                    let attempt = Attempt {
                        network: client,
                        user: None,
                        password: None,
                    };
                    let delay = self.penalties.refused(&attempt, self.now, false);
                    let delay = delay.unwrap_or(Penalties::least());
                    self.session.delayed(delay, self.now);
                }
                Action::Relay(behind) => {
                    self.relays = true;
                    self.to_backend.extend_from_slice(&behind);
                }
                Action::Close => {
                    self.wants.insert("close");
                }
            }
        }
    }

    fn ask_auth(&mut self, request: &Request) {
        let Request::Begin(credentials, _) = request else {
            panic!("{}: {request:?}", self.scenario);
        };
        let about = About {
            protocol: self.session.policy.protocol,
            origin: self.session.shared_origin(),
        };
        self.auth.0.out().clear();
        self.auth.1 = self.auth.0.begin(&about, credentials);
        self.wants.insert("auth");
    }

    /// The service has been asked this, with blanks between the fields.
    fn read_auth(&mut self, expected: &str) {
        let asked = String::from_utf8(self.auth.0.out().to_vec()).unwrap();
        let asked = asked.trim_end().replace('\t', " ");
        assert_eq!(asked, expected, "{}: auth reads", self.scenario);
    }

    /// The service answers, with blanks between the fields. In 2.3 a flag has no `=`.
    fn hear_auth(&mut self, answer: &str) {
        self.take("auth");
        let (word, fields) = answer.split_once(' ').unwrap();
        let mut line = format!("{word}\t{}", self.auth.1);
        for field in fields.split(' ') {
            let flag = field.strip_suffix('=').filter(|name| !name.contains('='));
            let flag = flag.filter(|_| self.version == "2.3");
            line = line + "\t" + flag.unwrap_or(field);
        }
        line.push('\n');
        self.auth.0.receive(line.as_bytes()).unwrap();
        let (_, verdict) = self.auth.0.next_verdict().unwrap();
        self.session.authenticated(verdict, "", self.now);
    }

    /// The client sends a line. As from a socket, a long one comes in parts.
    fn hear_client(&mut self, text: &str) {
        for part in spelled(text).chunks(4096) {
            self.session.from_client(part, self.now);
        }
    }

    fn route_tls(&self) -> RouteTls {
        let route = self.session.route();
        route.map_or(RouteTls::Usual, |route| route.tls)
    }

    /// One line of the recording.
    fn step(&mut self, line: &str) {
        if let Some(text) = line.strip_prefix("> ") {
            match self.relays {
                true => self.to_backend.extend(spelled(text)),
                false => self.hear_client(text),
            }
        } else if let Some(request) = line.strip_prefix("auth < ") {
            self.read_auth(request);
        } else if let Some(answer) = line.strip_prefix("auth ") {
            self.hear_auth(answer);
        } else if let Some(text) = line.strip_prefix("  < ") {
            let quirks = self.session.grant().map(|grant| grant.quirks);
            if quirks.is_some_and(|quirks| quirks.is_stepwise) {
                self.all_is_read();
            }
            match self.relays {
                true => self.to_client.extend(spelled(text)),
                false => self.session.from_backend(&spelled(text), self.now),
            }
        } else if let Some(text) = line.strip_prefix("< ") {
            read(self.scenario, "the reader", &mut self.to_client, text);
        } else if let Some(text) = line.strip_prefix("  > ") {
            read(self.scenario, "the backend", &mut self.to_backend, text);
        } else if let Some(name) = line.strip_prefix("tls ") {
            self.take("tls");
            self.session
                .client_secured(Some(name.into()), None, self.now);
        } else if let Some(second) = line.strip_prefix('@') {
            self.wait(Duration::from_secs(second.parse().unwrap()));
        } else {
            self.happen(line);
        }
        self.settle();
    }

    /// Something that is no text.
    fn happen(&mut self, event: &str) {
        match event {
            "close" => self.take("close"),
            "  dial" => {
                self.take("dial");
                match self.route_tls() {
                    RouteTls::Implicit => _ = self.wants.insert("  tls"),
                    _ => self.session.connected(),
                }
            }
            "  refused" => {
                self.take("dial");
                self.lose("refused");
            }
            "  close" => self.lose("closed"),
            "  tls" => {
                self.take("  tls");
                self.session.backend_secured();
            }
            "  distrusted" => {
                self.take("  tls");
                let why = "distrusted".into();
                self.session.backend_distrusted(why, self.now);
            }
            _ => panic!("{}: unknown line {event:?}", self.scenario),
        }
    }

    fn lose(&mut self, why: &str) {
        let trouble = BackendFailureKind::Connection;
        self.session.backend_failed(why.into(), trouble, self.now);
    }

    fn take(&mut self, wanted: &str) {
        let scenario = self.scenario;
        assert!(
            self.wants.remove(wanted),
            "{scenario}: Homing does not want {wanted:?}"
        );
    }

    /// Nothing may be left of what was said, or wanted, before that time.
    fn wait(&mut self, until: Duration) {
        self.all_is_read();
        while let Some(at) = self.session.deadline().filter(|at| *at <= until) {
            self.now = at;
            self.session.tick(at);
            self.settle();
            if at < until {
                self.all_is_read();
            }
        }
        self.now = until;
    }

    fn all_is_read(&self) {
        let left = (
            self.to_client.escape_ascii().to_string(),
            self.to_backend.escape_ascii().to_string(),
            &self.wants,
        );
        let nothing = (String::new(), String::new(), &BTreeSet::new());
        assert_eq!(left, nothing, "{} at {:?}", self.scenario, self.now);
    }
}

/// What a load balancer says, if the recording begins with that.
fn header(line: &str) -> Header {
    let header = line.strip_prefix("balancer ").map(spelled);
    let read = header.map(|it| proxy_protocol::read(&it).unwrap().unwrap().0);
    read.unwrap_or_default()
}

/// What the proxy that was recorded was set to offer.
fn features(protocol: Protocol) -> Features {
    let mut features = Features::usual(protocol);
    if protocol == Protocol::Imap {
        return features;
    }
    for (name, value) in [
        ("8BITMIME", ""),
        ("BURL", "imap"),
        ("CHUNKING", ""),
        ("SIZE", ""),
    ] {
        features.note(protocol, name.as_bytes(), value.as_bytes());
    }
    features.note(protocol, b"IMPLEMENTATION", b"Dovecot Pigeonhole");
    features.note(protocol, b"NOTIFY", b"mailto");
    features
}

/// The bytes of a line. `\x0a` in it stands for a byte, and the words of [`LETTERS`] for many.
fn spelled(text: &str) -> Vec<u8> {
    let text = LETTERS.iter().fold(text.to_owned(), |text, (word, count)| {
        text.replace(word, &"x".repeat(*count))
    });
    let mut parts = text.split("\\x");
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    bytes.extend_from_slice(b"\r\n");
    bytes
}

/// Takes one line out of what somebody was sent.
fn read(scenario: &str, who: &str, sent: &mut Vec<u8>, expected: &str) {
    let end = memchr::memmem::find(sent, b"\r\n").map_or(sent.len(), |at| at + 2);
    let line: Vec<u8> = sent.drain(..end).collect();
    let [line, expected] = [line, spelled(expected)].map(|it| it.escape_ascii().to_string());
    assert_eq!(line, expected, "{scenario}: {who} reads");
}

/// A line without the version in front of it. `None`: it is not about this one.
fn of_version<'l>(line: &'l str, version: &str) -> Option<&'l str> {
    match line.split_once(' ') {
        Some((tag, rest)) if VERSIONS.iter().any(|it| it.0 == tag) => {
            (tag == version).then_some(rest)
        }
        _ => Some(line),
    }
}

fn replay_all(protocol: Protocol, recordings: &str) {
    let mut count = 0;
    for recording in recordings.split("\n=== ").skip(1) {
        let (scenario, text) = recording.split_once('\n').unwrap();
        for version in VERSIONS {
            let lines = text.lines().filter(|line| !line.is_empty());
            let lines = lines.filter_map(|line| of_version(line, version.0));
            let (notes, lines): (Vec<&str>, Vec<&str>) =
                lines.partition(|line| line.starts_with(['-', '#']));
            let has_reason = notes.iter().any(|line| line.starts_with('#'));
            assert!(
                notes.is_empty() || has_reason,
                "{scenario}: why does Homing differ?"
            );
            // What begins with `-` was Dovecot's alone, what begins with `+` is Homing's.
            let lines: Vec<&str> = lines
                .into_iter()
                .map(|line| line.strip_prefix('+').unwrap_or(line))
                .collect();
            let scenario = format!("{scenario} of {}", version.0);
            // Homing cannot follow this version at all.
            if lines.is_empty() {
                continue;
            }
            let mut replay = Replay::new(&scenario, version, protocol, &lines);
            let says_who = |line: &&&str| READERS.iter().any(|begin| line.starts_with(begin));
            for line in lines.iter().skip_while(says_who) {
                replay.step(line);
            }
            replay.all_is_read();
        }
        count += 1;
    }
    assert!(count > 10, "{count} recordings");
}

#[test]
fn imap_is_spoken_as_dovecot_speaks_it() {
    let recordings = include_str!("../../../tests/golden/mail/imap.txt");
    replay_all(Protocol::Imap, recordings);
}

#[test]
fn pop3_is_spoken_as_dovecot_speaks_it() {
    let recordings = include_str!("../../../tests/golden/mail/pop3.txt");
    replay_all(Protocol::Pop3, recordings);
}

#[test]
fn managesieve_is_spoken_as_dovecot_speaks_it() {
    let recordings = include_str!("../../../tests/golden/mail/managesieve.txt");
    replay_all(Protocol::ManageSieve, recordings);
}

#[test]
fn submission_is_spoken_as_dovecot_speaks_it() {
    let recordings = include_str!("../../../tests/golden/mail/submission.txt");
    replay_all(Protocol::Submission, recordings);
}
