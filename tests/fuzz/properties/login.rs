//! A whole login of a client that sends anything, behind a load balancer that passes on any server name.
//!
//! The backend and the auth services are honest. They know which lines the proxy means to send, and panic at any other.

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use homing_mail::check::{About, Request, Verdict};
use homing_mail::dialogue::backend::StartTls;
use homing_mail::dialogue::client::UnlistedMechanism;
use homing_mail::dialogue::client::{Offer, Protection};
use homing_mail::dovecot::Client;
use homing_mail::features::Features;
use homing_mail::name::Rules;
use homing_mail::origin::{Hello, Origin};
use homing_mail::sasl::{Credentials, Mechanism};
use homing_mail::session::{Action, Claim, Destination, Policy, Session};
use homing_mail::{Protocol, nginx, proxy_protocol};

use super::SEPARATOR;
use super::allocations::within;

/// Memory for any input: up to 64 KiB of answers, in a vector that doubles.
const BASE_MEMORY: usize = 256 * 1024;
/// Memory for each byte of input: a password is copied, decoded, encoded and quoted.
const MEMORY_PER_BYTE: usize = 16;
const NOW: Duration = Duration::ZERO;

/// In which step the backend takes a line of which form, what it answers, and its next step.
type Rule = (u8, &'static str, &'static str, u8);
/// The step in which the backend takes no more lines.
const DONE: u8 = 9;

fn backend_script(protocol: Protocol) -> (&'static str, &'static [Rule]) {
    match protocol {
        Protocol::Imap => (
            "* OK [CAPABILITY IMAP4rev1 ID SASL-IR AUTH=PLAIN AUTH=XOAUTH2 AUTH=OAUTHBEARER AUTH=SCRAM-SHA-1 \
             AUTH=SCRAM-SHA-256] ready",
            &[
                (0, "I ID (%Q)", "I OK", 1),
                (1, "L LOGIN %q %q", "L OK", DONE),
                (1, "L AUTHENTICATE %w %w", "L OK", DONE),
            ],
        ),
        Protocol::Pop3 => (
            "+OK [XCLIENT] ready",
            &[
                (
                    0,
                    "CAPA",
                    "+OK\r\nUSER\r\nSASL PLAIN XOAUTH2 OAUTHBEARER SCRAM-SHA-1 SCRAM-SHA-256\r\n.",
                    4,
                ),
                (4, "XCLIENT %X", "+OK", 1),
                (1, "USER %t", "+OK", 2),
                (2, "PASS %t", "+OK", DONE),
                (1, "AUTH %w %w", "+OK", DONE),
                (1, "AUTH %w", "+ ", 3),
                (3, "%w", "+OK", DONE),
            ],
        ),
        Protocol::ManageSieve => (
            "\"SASL\" \"PLAIN XOAUTH2 OAUTHBEARER SCRAM-SHA-1 SCRAM-SHA-256\"\r\n\"XCLIENT\"\r\nOK",
            &[
                (0, "XCLIENT %X", "OK", 1),
                (1, "AUTHENTICATE %q %q", "OK", DONE),
                (1, "AUTHENTICATE %q {%w", "", 2),
                (2, "%w", "OK", DONE),
            ],
        ),
        Protocol::Submission => (
            "220 ready",
            &[
                (
                    0,
                    "EHLO proxy",
                    "250 XCLIENT HELO ADDR SESSION FORWARD LOGIN",
                    1,
                ),
                (1, "XCLIENT %X", "220 ready", 1),
                (1, "XCLIENT", "220 ready", 1),
                (
                    1,
                    "EHLO %w",
                    "250 AUTH PLAIN XOAUTH2 OAUTHBEARER SCRAM-SHA-1 SCRAM-SHA-256",
                    2,
                ),
                (2, "AUTH %w %w", "235 ok", DONE),
                (2, "AUTH %w", "334 ", 3),
                (3, "%w", "235 ok", DONE),
            ],
        ),
    }
}

/// Whether `line` has the form. `%w`: a word. `%t`: any text. `%q`: a quoted string. `%Q`: pairs of those. `%X`: the fields
/// of XCLIENT, each at most once.
fn has_form(line: &[u8], form: &[u8]) -> bool {
    let rest = match form {
        [] => return line.is_empty(),
        [b'%', b'w', ..] => {
            let length = line.iter().take_while(|it| it.is_ascii_graphic()).count();
            (length > 0).then(|| &line[length..])
        }
        [b'%', b't', ..] => Some(&[][..]),
        [b'%', b'q', ..] => behind_string(line),
        [b'%', b'Q', ..] => behind_pairs(line),
        [b'%', b'X', ..] => {
            let known = "ADDR PORT SESSION TTL CLIENT-TRANSPORT FORWARD HELO LOGIN";
            are_fields(line.split(|&byte| byte == b' '), b'=', known).then_some(&[][..])
        }
        [byte, form @ ..] => return line.first() == Some(byte) && has_form(&line[1..], form),
    };
    rest.is_some_and(|rest| has_form(rest, &form[2..]))
}

fn behind_string(line: &[u8]) -> Option<&[u8]> {
    let mut rest = line.strip_prefix(b"\"")?;
    loop {
        rest = match rest {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', b'"' | b'\\', rest @ ..] => rest,
            [] | [b'\\', ..] => return None,
            [_, rest @ ..] => rest,
        };
    }
}

fn behind_pairs(mut line: &[u8]) -> Option<&[u8]> {
    loop {
        let rest = behind_string(behind_string(line)?.strip_prefix(b" ")?)?;
        match rest.strip_prefix(b" ") {
            Some(next) => line = next,
            None => return Some(rest),
        }
    }
}

/// Whether all fields have one of the `known` names before their `sign`, and no two the same.
fn are_fields<'a>(mut fields: impl Iterator<Item = &'a [u8]>, sign: u8, known: &str) -> bool {
    let mut unused: Vec<&str> = known.split(' ').collect();
    fields.all(|field| {
        let name = field.split(|&byte| byte == sign).next().unwrap_or_default();
        let at = unused.iter().position(|it| it.as_bytes() == name);
        at.map(|at| unused.swap_remove(at)).is_some()
    })
}

/// The lines of `bytes`, without their ends. Panics at a CR, LF or NUL anywhere else.
fn lines<'a>(bytes: &'a [u8], end: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    bytes
        .split_inclusive(|&byte| byte == b'\n')
        .map(move |line| {
            let text = line
                .strip_suffix(end)
                .filter(|it| !it.contains(&b'\r') && !it.contains(&0));
            text.unwrap_or_else(|| panic!("no line: {}", line.escape_ascii()))
        })
}

fn ask_dovecot(about: &About, credentials: &Credentials) -> Verdict {
    let mut client = Client::new(7);
    client.receive(b"MECH\tPLAIN\nDONE\n").expect("a greeting");
    client.out().clear();
    client.begin(about, credentials);
    let known = "AUTH 1 PLAIN service final-resp-ok secured session lip rip lport rport real_lip real_rip real_lport \
                 real_rport local_name forward_fields resp";
    for (number, line) in lines(client.out(), b"\n").enumerate() {
        let is_meant = number == 0 && are_fields(line.split(|&byte| byte == b'\t'), b'=', known);
        assert!(is_meant, "auth reads {}", line.escape_ascii());
    }
    let answer = b"OK\t1\tproxy\tpass=secret\n";
    client.receive(answer).expect("an answer");
    client.next_verdict().expect("a verdict").1
}

fn ask_nginx(about: &About, credentials: &Credentials) -> Verdict {
    let server = nginx::Server {
        host: "auth",
        path: "/",
        headers: b"",
        escapes_utf8: false,
    };
    let request = nginx::request(server, about, credentials, 1).expect("a password");
    let headers = request.strip_prefix(b"GET / HTTP/1.0\r\n");
    let headers = headers.and_then(|it| it.strip_suffix(b"\r\n"));
    let known = "Host Auth-Method Auth-User Auth-Pass Auth-Protocol Auth-Login-Attempt Client-IP Client-Host \
                 Client-Port Auth-SMTP-Helo Auth-SSL";
    let is_meant = headers.is_some_and(|it| are_fields(lines(it, b"\r\n"), b':', known));
    assert!(is_meant, "the auth server reads {}", request.escape_ascii());
    let answer = b"HTTP/1.0 200 OK\r\nAuth-Status: OK\r\n\r\n";
    nginx::read(answer, credentials, about.protocol).expect("a verdict")
}

/// Where a client comes from whose load balancer has sent this server name. `None`: the header is refused.
fn origin(name: &[u8]) -> Option<Origin> {
    let [client, local] = [([192, 0, 2, 7], 51322).into(), ([192, 0, 2, 1], 143).into()];
    let mut header = proxy_protocol::write(Some((client, local)));
    let length = u16::try_from(name.len()).ok()?;
    header[14..16].copy_from_slice(&length.checked_add(15)?.to_be_bytes());
    header.extend([&[2][..], &length.to_be_bytes(), name].concat());
    Some(Origin {
        client,
        local,
        socket: [client, local],
        proxy_header: None,
        session: "SID".into(),
        ttl: 6,
        tls: true,
        is_private: true,
        suite: None,
        certificate: Default::default(),
        name: proxy_protocol::read(&header).ok()??.0.name,
        hello: Hello::default(),
        forward: Vec::new(),
    })
}

fn policy(protocol: Protocol, is_checked: bool) -> Policy {
    Policy {
        protocol,
        offer: Arc::new(Offer {
            host: "proxy".into(),
            greeting: "ready".into(),
            keeps_client_id: false,
            mechanisms: match is_checked {
                true => Vec::new(),
                false => Mechanism::ALL[2..].to_vec(),
            },
            unlisted: UnlistedMechanism::Unsupported,
            passwords: true,
            features: Features::usual(protocol),
            starttls: false,
        }),
        names: Rules::default(),
        is_checked,
        login_timeout: Duration::from_secs(180),
        backend_timeout: Duration::from_secs(30),
        reconnects: 0,
        backend_wait: Duration::ZERO,
        closes_on_failure: false,
        skips_smtp_auth: false,
    }
}

type AuthService = fn(&About, &Credentials) -> Verdict;

struct Login {
    session: Session,
    protocol: Protocol,
    auth: Option<AuthService>,
    step: u8,
}

impl Login {
    /// Lets the others answer until the client has the word again. `Some`: the login is over, with or without success.
    fn settle(&mut self) -> Option<bool> {
        let (greeting, rules) = backend_script(self.protocol);
        loop {
            self.session.client_out().clear();
            let sent = self.session.backend_out().map(take).unwrap_or_default();
            for line in lines(&sent, b"\r\n") {
                let fits = |it: &&Rule| it.0 == self.step && has_form(line, it.1.as_bytes());
                let Some(&(_, _, answer, next)) = rules.iter().find(fits) else {
                    panic!("the backend reads {}", line.escape_ascii());
                };
                self.step = next;
                self.backend_says(answer);
            }
            match self.session.next_action() {
                Some(Action::Authenticate(Request::Begin(credentials, _))) => {
                    let about = About {
                        protocol: self.protocol,
                        origin: self.session.shared_origin(),
                    };
                    let verdict = self.auth.expect("a service")(&about, &credentials);
                    self.session.authenticated(verdict, "", NOW);
                }
                Some(Action::Place(_)) => {
                    let place = Destination {
                        address: ([10, 0, 0, 1], 143).into(),
                        starttls: StartTls::Never,
                    };
                    self.session.placed(Some(place), NOW);
                }
                Some(Action::Dial(_)) => {
                    self.step = 0;
                    self.session.connected();
                    self.backend_says(greeting);
                }
                Some(Action::Claim(..)) => self.session.claimed(Claim::Granted, NOW),
                Some(Action::Relay(_)) => return Some(true),
                Some(Action::Close) => return Some(false),
                None if sent.is_empty() => return None,
                _ => {}
            }
        }
    }

    fn backend_says(&mut self, line: &str) {
        if !line.is_empty() {
            let line = format!("{line}\r\n");
            self.session.from_backend(line.as_bytes(), NOW);
        }
    }
}

/// Input: a protocol and choices in one byte each, then a server name and the pieces that the client sends. Returns
/// whether the client has logged in.
pub fn whole_login(data: &[u8]) -> bool {
    let [protocol, choices, text @ ..] = data else {
        return false;
    };
    let protocol = Protocol::ALL[usize::from(*protocol) % Protocol::ALL.len()];
    let services: [Option<AuthService>; 4] = [None, None, Some(ask_dovecot), Some(ask_nginx)];
    let auth = services[usize::from(choices & 3)];
    let protection = Protection {
        tls: true,
        private: true,
        is_trusted: choices & 4 != 0,
    };
    let mut pieces = text.split(|&byte| byte == SEPARATOR);
    within(BASE_MEMORY + MEMORY_PER_BYTE * data.len(), || {
        let origin = origin(pieces.next()?)?;
        let policy = Arc::new(policy(protocol, auth.is_some()));
        let mut login = Login {
            session: Session::new(policy, origin, protection, None, NOW),
            protocol,
            auth,
            step: 0,
        };
        pieces.find_map(|piece| {
            login.session.from_client(piece, NOW);
            login.settle()
        })
    })
    .unwrap_or(false)
}
