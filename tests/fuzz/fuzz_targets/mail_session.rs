//! A session of the mail proxy. Its client, its backend, placement and an auth service say anything at any time, as
//! far as the driver lets them.
//!
//! Output is bounded, and so is input that waits. Nothing of the backend's mail reaches the client before the login is
//! accepted, and nothing of the client's reaches the backend. Every session ends in time.

#![no_main]

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use homing_fuzz::{Script, auth, origin};
use homing_mail::check::{About, Verdict};
use homing_mail::dialogue::backend::StartTls;
use homing_mail::dialogue::client::UnlistedMechanism;
use homing_mail::dialogue::client::{MAX_COMMAND, Offer, Protection};
use homing_mail::features::Features;
use homing_mail::log::BackendFailureKind;
use homing_mail::name::Rules;
use homing_mail::sasl::Mechanism;
use homing_mail::session::{Action, Claim, Destination, Policy, Session};
use homing_mail::{Protocol, nginx};
use libfuzzer_sys::fuzz_target;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(180);
/// Most bytes for the client at a time. A command has a few hundred bytes of answer.
const MOST_FOR_READER: usize = 128 * MAX_COMMAND;
/// Most bytes for the backend at a time: a login, and where it comes from.
const MOST_FOR_BACKEND: usize = 8 * MAX_COMMAND;
/// Stands in mail alone. No other text of the input has its first byte.
const MAIL_OF_READER: &[u8] = b"\xfdmail of the reader";
const MAIL_OF_BACKEND: &[u8] = b"\xfemail of the backend";
/// How often one side may go on and on. More of it shows nothing new, and takes long.
const FLOODS: u8 = 3;

// Input: a protocol and choices in one byte each. Then events with a byte 255 between them: a letter, and what is said.
fuzz_target!(|data: &[u8]| {
    let mut script = Script(data);
    let protocol = Protocol::ALL[script.below(Protocol::ALL.len())];
    let mut scene = Scene::new(protocol, script.byte().unwrap_or(0));
    for event in script.0.split(|&byte| byte == 255) {
        if let Some((&kind, said)) = event.split_first() {
            scene.happens(kind, said);
        }
        if scene.is_over {
            return;
        }
    }
    scene.ends_in_time();
});

/// The connection to the backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BackendProgress {
    None,
    Dialled,
    Open,
    /// TLS begins.
    Securing,
    /// The login is accepted, and placement is asked. What the backend says waits in its socket.
    Claiming,
}

/// A session, and what its driver knows.
struct Scene {
    session: Session,
    protocol: Protocol,
    now: Duration,
    /// All of the client's words, or all since TLS has begun.
    said: Vec<u8>,
    /// TLS with the client begins.
    is_securing: bool,
    link: BackendProgress,
    /// The backend's last line is not whole.
    is_cut: bool,
    is_granted: bool,
    is_over: bool,
    floods: u8,
}

impl Scene {
    fn new(protocol: Protocol, choices: u8) -> Scene {
        let has = |bit: u8| choices & (1 << bit) != 0;
        let (auth, is_checked) = (auth(), has(0));
        let policy = Policy {
            protocol,
            offer: Arc::new(Offer {
                host: "proxy".into(),
                greeting: "ready".into(),
                keeps_client_id: false,
                mechanisms: match is_checked {
                    true => auth.mechanisms().split_off(1),
                    false => Mechanism::ALL[2..].to_vec(),
                },
                unlisted: UnlistedMechanism::Unsupported,
                passwords: true,
                features: Features::usual(protocol),
                starttls: has(1),
            }),
            names: Rules::default(),
            is_checked,
            login_timeout: LOGIN_TIMEOUT,
            backend_timeout: Duration::from_secs(30),
            reconnects: 3,
            backend_wait: Duration::ZERO,
            closes_on_failure: has(4),
            skips_smtp_auth: false,
        };
        let protection = Protection {
            tls: false,
            private: !has(2),
            is_trusted: has(3),
        };
        let timestamp = auth.timestamp(1, [7; 16], "proxy");
        let origin = origin(if has(5) { 0 } else { 6 });
        let policy = Arc::new(policy);
        Scene {
            session: Session::new(policy, origin, protection, timestamp, Duration::ZERO),
            protocol,
            now: Duration::ZERO,
            said: Vec::new(),
            is_securing: false,
            link: BackendProgress::None,
            is_cut: false,
            is_granted: false,
            is_over: false,
            floods: FLOODS,
        }
    }

    fn happens(&mut self, kind: u8, said: &[u8]) {
        let now = self.now;
        let number = said.first().map_or(0, |byte| byte % 16);
        let text = said.to_vec();
        let text: Vec<u8> = text.into_iter().map(|byte| byte.min(0xfc)).collect();
        match kind {
            b'r' => self.reader_says(&text),
            b'R' => self.reader_sends_mail(),
            b'b' => self.backend_says(&text),
            b'B' => self.backend_accepts(number),
            b'f' | b'F' => self.flood(kind == b'f', &text),
            b's' if take(&mut self.is_securing) => {
                self.said.clear();
                self.session.client_secured(Some("mail".into()), None, now);
            }
            b'S' if self.link == BackendProgress::Securing => {
                self.link = BackendProgress::Open;
                self.session.backend_secured();
            }
            b'a' | b'n' => {
                if let Some(verdict) = self.verdict(kind == b'n', &text) {
                    self.session.authenticated(verdict, "proxy:1", now);
                }
            }
            b'p' => self
                .session
                .placed((number > 0).then(|| place(number)), now),
            b'c' if self.link == BackendProgress::Dialled => {
                self.link = BackendProgress::Open;
                match number {
                    0 => self.session.connected(),
                    _ => self.session.backend_secured(),
                }
            }
            b'm' if self.link == BackendProgress::Claiming => {
                self.is_granted = number == 0;
                self.session.claimed(claim(number), now);
            }
            b'd' => self
                .session
                .delayed(Duration::from_secs(number.into()), now),
            b't' => {
                self.now += Duration::from_secs(number.into());
                self.session.tick(self.now);
            }
            b'L' => self.session.client_finished(now),
            b'l' => self.session.client_lost(now),
            b'x' if self.link != BackendProgress::None => {
                self.link = BackendProgress::None;
                self.session
                    .backend_failed("lost".into(), BackendFailureKind::Connection, now);
            }
            b'X' if self.link == BackendProgress::Securing => {
                self.session.backend_distrusted("expired".into(), now);
            }
            b'e' => self.session.dismiss(now),
            _ => {}
        }
        self.carry_out();
    }

    fn reader_says(&mut self, text: &[u8]) {
        if !self.is_over && !self.is_securing && self.session.wants_client() {
            self.said.extend_from_slice(text);
            self.session.from_client(text, self.now);
            self.carry_out();
        }
    }

    /// A line that can belong to no login. Behind the size of a literal it could.
    fn reader_sends_mail(&mut self) {
        if !self.said.contains(&b'{') {
            let is_cut = self.said.last().is_some_and(|&last| last != b'\n');
            let end: &[u8] = if is_cut { b"\r\n" } else { b"" };
            self.reader_says(&[end, b"x NOOP ", MAIL_OF_READER, b"\r\n"].concat());
        }
    }

    fn backend_says(&mut self, text: &[u8]) {
        if !self.is_over && self.link == BackendProgress::Open {
            self.is_cut = text.last().map_or(self.is_cut, |&last| last != b'\n');
            self.session.from_backend(text, self.now);
            self.carry_out();
        }
    }

    /// A good answer, with words that the client may have after the login alone.
    fn backend_accepts(&mut self, number: u8) {
        let good: &[u8] = match self.protocol {
            Protocol::Imap if number > 0 => b"* OK ",
            Protocol::Imap => b"L OK ",
            Protocol::Pop3 => b"+OK ",
            Protocol::ManageSieve => b"OK ",
            Protocol::Submission => b"235 ",
        };
        let end: &[u8] = if self.is_cut { b"\r\n" } else { b"" };
        self.backend_says(
            &[
                end,
                good,
                MAIL_OF_BACKEND,
                b"\r\n",
                MAIL_OF_BACKEND,
                b"\r\n",
            ]
            .concat(),
        );
    }

    /// One side goes on and on. Nobody keeps all of that.
    fn flood(&mut self, is_reader: bool, text: &[u8]) {
        if self.floods == 0 {
            return;
        }
        self.floods -= 1;
        let text = if text.is_empty() { b"x" } else { text };
        let much = text.repeat(4096 / text.len() + 1);
        for _ in 0..40 {
            match is_reader {
                true => self.reader_says(&much),
                false => self.backend_says(&much),
            }
        }
        let is_read = is_reader && !self.is_securing && self.session.wants_client();
        assert!(self.is_over || !is_read || text.contains(&b'\n'));
        assert!(self.is_over || is_reader || self.link != BackendProgress::Open);
    }

    /// What a service answers with these words.
    fn verdict(&self, is_nginx: bool, answer: &[u8]) -> Option<Verdict> {
        let asked = self.session.credentials()?;
        if is_nginx {
            return nginx::read(answer, asked, self.protocol);
        }
        let about = About {
            protocol: self.protocol,
            origin: self.session.shared_origin(),
        };
        let mut client = auth();
        client.begin(&about, asked);
        client.receive(answer).ok()?;
        client.next_verdict().map(|(_, verdict)| verdict)
    }

    /// Does what the session wants, as its driver would.
    fn carry_out(&mut self) {
        let mut is_relay = false;
        while let Some(action) = self.session.next_action() {
            match action {
                Action::ClientTls(behind) => {
                    assert!(self.said.ends_with(&behind));
                    self.is_securing = true;
                    self.is_over |= !behind.is_empty();
                }
                Action::Dial(_) => {
                    assert_eq!(self.link, BackendProgress::None, "one backend at a time");
                    self.link = BackendProgress::Dialled;
                    self.is_cut = false;
                }
                Action::BackendTls => self.link = BackendProgress::Securing,
                Action::HangUp => self.link = BackendProgress::None,
                Action::Claim(..) => self.link = BackendProgress::Claiming,
                Action::Relay(behind) => {
                    assert!(self.is_granted && self.link == BackendProgress::Claiming);
                    assert!(self.said.ends_with(&behind));
                    is_relay = true;
                }
                Action::Close => self.is_over = true,
                Action::Authenticate(_) | Action::Place(_) | Action::Delay(_) => {}
            }
        }
        let said = take(self.session.client_out());
        assert!(said.len() <= MOST_FOR_READER);
        assert!(is_relay || !has(&said, MAIL_OF_BACKEND));
        if let Some(said) = self.session.backend_out() {
            assert!(said.len() <= MOST_FOR_BACKEND);
            assert!(!has(said, MAIL_OF_READER));
            said.clear();
        }
        for event in self.session.take_events() {
            let line = event.line(self.session.credentials(), self.session.origin());
            assert!(!line.contains(['\r', '\n']), "{line:?}");
        }
        self.is_over |= is_relay;
    }

    /// Logins that wait in what was read are answered one by one.
    fn ends_in_time(&mut self) {
        self.now += LOGIN_TIMEOUT;
        for _ in 0..MAX_COMMAND {
            self.session.tick(self.now);
            self.carry_out();
            if self.is_over {
                return;
            }
        }
        panic!("a login without end: {:?}", self.session);
    }
}

fn place(number: u8) -> Destination {
    Destination {
        address: ([10, 0, 0, number], 143).into(),
        starttls: match number % 3 {
            0 => StartTls::Required,
            1 => StartTls::Never,
            _ => StartTls::IfOffered,
        },
    }
}

fn claim(number: u8) -> Claim {
    match number {
        0 => Claim::Granted,
        1 => Claim::Moving,
        2 => Claim::Refused,
        3 => Claim::Full(3),
        _ => Claim::Elsewhere(place(number)),
    }
}

fn has(text: &[u8], mail: &[u8]) -> bool {
    text.windows(mail.len()).any(|part| part == mail)
}
