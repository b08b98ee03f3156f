//! An LMTP client that sends anything, before backends that end a message at the least sign of a dot.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use homing_mail::check::Route;
use homing_mail::dialogue::backend::StartTls;
use homing_mail::lmtp::{BackendTimeout, IdleSession, Lmtp, Policy};
use homing_mail::routed::{
    Action, Context, Dialogue, Event, HoldId, Outcome, Peer, Place, Target, UpstreamFailure,
    UpstreamId,
};

use super::SEPARATOR;
use super::allocations::within;
use super::requests::context;

/// Reads commands, and panics at one that it must never get.
#[derive(Default)]
struct Backend {
    has_chunking: bool,
    has_xclient: bool,
    unread: Vec<u8>,
    /// LHLO has come, on this connection.
    is_greeted: bool,
    /// MAIL has come, in this transaction.
    has_sender: bool,
    recipients: usize,
    /// Within a message: the bytes of its chunk, or `None` behind DATA.
    message: Option<Option<usize>>,
    has_message: bool,
    /// The backend has said what it was not asked, so the proxy may be ahead of it.
    has_lied: bool,
}

impl Backend {
    /// The answer to the next whole line or chunk.
    fn next_answer(&mut self) -> Option<String> {
        let length = match self.message {
            Some(Some(size)) => (self.unread.len() >= size).then_some(size)?,
            _ => self.unread.iter().position(|&byte| byte == b'\n')? + 1,
        };
        let mut line = Vec::from_iter(self.unread.drain(..length));
        if let Some(chunk) = self.message {
            line.retain(|&byte| byte != b'\r');
            self.has_message = chunk.is_some() || line == b".\n";
            self.message.take_if(|_| self.has_message);
            return Some("250 Saved\r\n".repeat(self.recipients * usize::from(self.has_message)));
        }
        let line = String::from_utf8_lossy(&line).into_owned();
        assert!(
            !line.trim_end_matches("\r\n").contains(['\r', '\n', '\0']),
            "{line:?}"
        );

        let words: Vec<&str> = line.split([' ', '\r']).collect();
        Some(
match (words[0], self.has_sender, self.has_message) {
("LHLO", false, _) => {
self.is_greeted = true;
match (self.has_chunking, self.has_xclient) {
(true, true) => "250-b\r\n250-CHUNKING\r\n250-XCLIENT ADDR HELO\r\n250-XRCPTFORWARD\r\n250 PIPELINING\r\n",
(true, false) => "250-b\r\n250-CHUNKING\r\n250 PIPELINING\r\n",
(false, true) => "250-b\r\n250-XCLIENT ADDR HELO\r\n250 PIPELINING\r\n",
(false, false) => "250 OK\r\n",
}
}
("XCLIENT", false, _) if self.has_xclient => "220 b\r\n",
("MAIL", false, _) if self.is_greeted => {
self.has_sender = true;
"250 OK\r\n"
}
("QUIT", ..) => "250 OK\r\n",
                ("RCPT", _, false) if line.contains("<x") => "550 No\r\n",
                ("RCPT", _, false) => {
                    self.recipients += 1;
                    "250 OK\r\n"
                }
                ("BDAT", _, false) => {
                    self.message = Some(Some(words[1].parse().expect("a size")));
                    ""
                }
                ("DATA", _, false) => {
                    self.message = Some(None);
                    "354 OK\r\n"
                }
                _ if self.has_lied => "500 What\r\n",
                _ => panic!("{line:?}"),
            }
            .to_owned(),
        )
    }
}

struct Shell {
    dialogue: Lmtp,
    context: Context,
    /// Each hold with the last byte of its backend's address.
    holds: BTreeMap<HoldId, u8>,
    backends: BTreeMap<UpstreamId, (u8, Backend)>,
    /// The idle connection to each backend.
    idle: BTreeMap<u8, (IdleSession, Backend)>,
    /// What backends have said, and the proxy has not read.
    answers: VecDeque<(UpstreamId, String)>,
    spool: Vec<u8>,
    /// Backends answer only in the next step.
    is_slow: bool,
    /// Recipients whom backends have told 250, and those whom the proxy has.
    saved: [usize; 2],
}

impl Shell {
    fn tell(&mut self, event: Event<'_>) {
        self.dialogue.handle(event, &mut self.context);
    }

    fn settle(&mut self) {
        loop {
            if let Some(action) = self.context.actions.pop_front() {
                self.act(action);
            } else if let Some((id, text)) =
                (!self.is_slow).then(|| self.answers.pop_front()).flatten()
            {
                self.tell(Event::Received(Peer::Upstream(id), text.as_bytes()));
            } else {
                return;
            }
        }
    }

    fn dial(&mut self, id: UpstreamId, host: u8) {
        let backend = Backend {
            has_chunking: host.is_multiple_of(2),
            has_xclient: host >= 2,
            ..Backend::default()
        };
        self.backends.insert(id, (host, backend));
        self.answers.push_back((id, "220 b\r\n".to_owned()));
        self.tell(Event::Connected(id));
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Send(Peer::Upstream(id), bytes) => {
                if let Some((_, backend)) = self.backends.get_mut(&id) {
                    backend.unread.extend(bytes);
                    while let Some(answer) = backend.next_answer() {
                        self.saved[0] += answer.matches("Saved").count();
                        self.answers.push_back((id, answer));
                    }
                }
            }
            Action::Hold(id, wanted) => {
                let host = wanted.user.first().map_or(0, |it| it % 4);
                self.holds.insert(id, host);
                let (address, route) = (([192, 0, 2, host], 24).into(), Route::default());
                let target = Target {
                    address,
                    starttls: StartTls::Never,
                    route,
                    tag: None,
                };
                let place = Place {
                    target,
                    user: None,
                    forward: Vec::new(),
                    timeout: None,
                    is_unproven: false,
                };
                self.tell(Event::Placed(id, Ok(place)));
            }
            Action::Dial(id, hold) => self.dial(id, self.holds[&hold]),
            Action::Reuse(id, hold, fields) => {
                let host = self.holds[&hold];
                match self.idle.remove(&host) {
                    Some((session, backend)) if session.suits(fields) => {
                        self.backends.insert(id, (host, backend));
                        self.tell(Event::Reused(id, session));
                    }
                    _ => self.dial(id, host),
                }
            }
            Action::Redial(id, _) => {
                if let Some((host, backend)) = self.backends.remove(&id) {
                    assert!(
                        backend.message.is_none() && !backend.has_message,
                        "a message is repeated"
                    );
                    self.answers.retain(|(from, _)| *from != id);
                    self.dial(id, host);
                }
            }
            Action::Cache(id, session) => {
                if let Some((host, mut backend)) = self.backends.remove(&id) {
                    assert!(
                        backend.has_message || backend.has_lied,
                        "a transaction is open"
                    );
                    backend.has_sender = false;
                    backend.has_message = false;
                    backend.recipients = 0;
                    self.idle.insert(host, (session, backend));
                }
            }
            Action::Keep(id) => self.tell(Event::Kept(id)),
            Action::Release(id, outcome, _) => {
                self.holds.remove(&id).expect("released once");
                self.saved[1] += usize::from(outcome == Outcome::Ok);
                assert!(self.saved[1] <= self.saved[0], "a 250 is made up");
            }
            Action::Part(id) | Action::Close(Peer::Upstream(id)) => drop(self.backends.remove(&id)),
            Action::Store(bytes) => self.spool.extend(bytes),
            Action::Seal => self.tell(Event::Sealed(Ok(()))),
            Action::Replay(id) => {
                for piece in self.spool.clone().chunks(7) {
                    self.tell(Event::Piece(id, piece.to_vec()));
                }
                self.tell(Event::Replayed(id, Ok(())));
            }
            Action::Discard => self.spool.clear(),
            Action::StartTls(peer, _) => self.tell(Event::Secured(peer)),
            _ => {}
        }
    }

    fn step(&mut self, step: &[u8]) {
        let first = self
            .backends
            .iter()
            .next()
            .map(|(id, (host, _))| (*id, *host));
        match (step, first) {
            ([b'c', bytes @ ..], _) => self.tell(Event::Received(Peer::Client, bytes)),
            ([b's', ..], _) => self.is_slow = !self.is_slow,
            ([b'b', bytes @ ..], Some((id, _))) => {
                self.backends
                    .values_mut()
                    .take(1)
                    .for_each(|it| it.1.has_lied = true);
                // Each line may pass for a 250, or make a later one pass for it.
                self.saved[0] += 2 * bytes.len();
                self.tell(Event::Received(Peer::Upstream(id), bytes));
            }
            ([b'f', ..], Some((id, _))) => self.tell(Event::Finished(Peer::Upstream(id))),
            ([b'v', ..], Some((id, host))) => {
                self.backends.remove(&id);
                for (hold, _) in self.holds.clone().into_iter().filter(|it| it.1 == host) {
                    self.tell(Event::Revoked(hold, "moved"));
                }
                self.tell(Event::Failed(id, UpstreamFailure::Aborted("moved")));
            }
            ([b't', ..], _) => {
                self.context.now = self.dialogue.deadline().unwrap_or(self.context.now);
                self.tell(Event::Tick);
            }
            ([b'r', ..], _) => self.tell(Event::Retire),
            ([b'l', ..], _) => self.tell(Event::ClientLost),
            _ => {}
        }
        self.settle();
    }
}

/// `script`: steps, each named by its first byte. Returns whether a message was delivered.
pub fn lmtp(script: &[u8]) -> bool {
    let policy = Policy {
        host: "proxy".to_owned(),
        max_size: 2000,
        max_recipients: 8,
        backend_timeout: match script.len() % 2 {
            0 => BackendTimeout::Default(Duration::from_secs(9)),
            _ => BackendTimeout::Configured(Duration::from_secs(9)),
        },
        greeting: "Homing ready.".to_owned(),
        adds_received: true,
        reuses_connections: script.len() % 8 < 6,
        detail_delimiters: "+".to_owned(),
        offers_utf8: true,
    };
    within(500_000 + 64 * script.len(), || {
        let mut shell = Shell {
            dialogue: Lmtp::new(Arc::new(policy), true),
            context: context(),
            holds: BTreeMap::new(),
            backends: BTreeMap::new(),
            idle: BTreeMap::new(),
            answers: VecDeque::new(),
            spool: Vec::new(),
            is_slow: false,
            saved: [0; 2],
        };
        shell.tell(Event::Begin);
        script
            .split(|&byte| byte == SEPARATOR)
            .for_each(|step| shell.step(step));
        shell.step(b"l");
        // A backend that has lied may owe an answer for ever. Each of its deliveries has a deadline of its own.
        (0..4 + 2 * shell.backends.len()).for_each(|_| shell.step(b"t"));
        assert!(shell.holds.is_empty() && shell.backends.is_empty() && shell.spool.is_empty());
        shell.saved[1] > 0
    })
}
