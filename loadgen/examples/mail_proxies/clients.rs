//! Mail clients: log in, ask, and hang up.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use mio::{Events, Interest, Poll, Token};
use rustls::ClientConfig;
use socket2::SockRef;

use super::wire::{ANSWER, ASK, Connection, connect};

/// Logins under way at a time.
const TOGETHER: usize = 64;
/// Commands under way at a time. Each unread one takes a page of the kernel's TCP memory, which ends at some 100,000.
const MAX_COMMANDS: usize = 2000;
const EXCHANGES_OF_A_VISIT: usize = 3;
/// Without an event for this long the proxy has failed.
const SILENCE: Duration = Duration::from_secs(30);

enum Stage {
    /// Lines come until the login is done.
    Greeting(Vec<u8>),
    Login(Vec<u8>),
    Idle,
    /// Bytes of the answer are still to come.
    Asked(usize),
}

struct Session {
    connection: Connection,
    stage: Stage,
    user: usize,
}

/// All clients of a run.
pub struct Clients {
    poll: Poll,
    events: Events,
    to: SocketAddr,
    tls: Option<Arc<ClientConfig>>,
    sessions: BTreeMap<usize, Session>,
    next: usize,
    buffer: Vec<u8>,
    /// TLS sessions that were resumed.
    pub resumed: usize,
    /// nginx holds its greeting back until its TLS ticket is acknowledged, which the kernel would delay by 40 ms.
    pub acknowledges_at_once: bool,
}

impl Clients {
    pub fn new(to: SocketAddr, tls: Option<Arc<ClientConfig>>) -> io::Result<Clients> {
        Ok(Clients {
            poll: Poll::new()?,
            events: Events::with_capacity(1024),
            to,
            tls,
            sessions: BTreeMap::new(),
            next: 0,
            buffer: vec![0; 256 * 1024],
            resumed: 0,
            acknowledges_at_once: false,
        })
    }

    /// Has as many sessions as that, and no login under way.
    pub fn sessions(&mut self, count: usize) -> io::Result<()> {
        let mut under_way = 0;
        while self.sessions.len() < count || under_way > 0 {
            while self.sessions.len() < count && under_way < TOGETHER {
                self.connect()?;
                under_way += 1;
            }
            under_way -= self.turn()?.len();
        }
        Ok(())
    }

    /// Logs in and hangs up, `count` times.
    pub fn logins(&mut self, count: usize) -> io::Result<()> {
        let (mut begun, mut under_way) = (0, 0);
        while begun < count || under_way > 0 {
            while begun < count && under_way < TOGETHER {
                self.connect()?;
                begun += 1;
                under_way += 1;
            }
            for session in self.turn()? {
                self.sessions.remove(&session);
                under_way -= 1;
            }
        }
        Ok(())
    }

    /// As a webmail: logs in, makes a few exchanges and hangs up, `count` times. It ends all other sessions too.
    pub fn visits(&mut self, count: usize) -> io::Result<()> {
        for begun in (0..count).step_by(TOGETHER) {
            let visitors = TOGETHER.min(count - begun);
            self.sessions(visitors)?;
            self.ask(EXCHANGES_OF_A_VISIT * visitors, ASK, ANSWER)?;
            self.sessions.clear();
        }
        Ok(())
    }

    /// Makes `count` exchanges, so few at a time that a slow machine retransmits none.
    pub fn checks(&mut self, count: usize) -> io::Result<()> {
        self.ask_at_most(TOGETHER, count, ASK, ANSWER)
    }

    /// Makes one exchange. Consecutive numbers go through all sessions, provided that none has ended.
    pub fn exchange(&mut self, number: usize) -> io::Result<()> {
        let key = number.checked_rem(self.sessions.len());
        let session = key.and_then(|key| self.sessions.get_mut(&key));
        let session = session.ok_or_else(|| io::Error::other("an exchange needs a session"))?;
        session.stage = Stage::Asked(ANSWER);
        session.connection.send(ASK)?;
        while self.turn()?.is_empty() {}
        Ok(())
    }

    /// Asks `count` times in all, in each session once it has its answer.
    pub fn ask(&mut self, count: usize, question: &[u8], answer: usize) -> io::Result<()> {
        self.ask_at_most(MAX_COMMANDS, count, question, answer)
    }

    fn ask_at_most(
        &mut self,
        at_a_time: usize,
        count: usize,
        question: &[u8],
        answer: usize,
    ) -> io::Result<()> {
        let mut left = count;
        let mut ready: VecDeque<usize> = self.sessions.keys().copied().collect();
        let mut under_way = 0;
        while left > 0 || under_way > 0 {
            while left > 0
                && under_way < at_a_time
                && let Some(key) = ready.pop_front()
            {
                let Some(session) = self.sessions.get_mut(&key) else {
                    continue;
                };
                session.stage = Stage::Asked(answer);
                session.connection.send(question)?;
                left -= 1;
                under_way += 1;
            }
            let answered = self.turn()?;
            under_way -= answered.len();
            ready.extend(answered);
        }
        Ok(())
    }

    fn connect(&mut self) -> io::Result<()> {
        let user = self.next;
        self.next += 1;
        let IpAddr::V4(to) = self.to.ip() else {
            return Err(io::Error::other("the proxy needs an IPv4 address"));
        };
        // Each address has its own ports, and stays far below the 50 logins at a time that Homing allows it.
        let [one, net, ..] = to.octets();
        let from = Ipv4Addr::new(
            one,
            net,
            10 + (user / 100_000 % 50) as u8,
            1 + (user % 16) as u8,
        );
        let mut stream = connect(from, self.to)?;
        let interest = Interest::READABLE | Interest::WRITABLE;
        self.poll
            .registry()
            .register(&mut stream, Token(user), interest)?;
        let session = Session {
            connection: Connection::new(stream, self.tls.as_ref(), user)?,
            stage: Stage::Greeting(Vec::new()),
            user,
        };
        self.sessions.insert(user, session);
        Ok(())
    }

    /// Waits, and returns the sessions whose login or answer has come.
    fn turn(&mut self) -> io::Result<Vec<usize>> {
        match self.poll.poll(&mut self.events, Some(SILENCE)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(Vec::new()),
            polled => polled?,
        }
        if self.events.is_empty() {
            return Err(io::Error::other("the proxy does not answer"));
        }
        let mut done = Vec::new();
        for event in &self.events {
            let key = event.token().0;
            let Some(session) = self.sessions.get_mut(&key) else {
                continue;
            };
            let was_idle = matches!(session.stage, Stage::Idle);
            if session.ready(&mut self.buffer)? && !was_idle {
                let wanted = self
                    .tls
                    .as_ref()
                    .map(|it| it.crypto_provider().kx_groups[0].name());
                let group = session.connection.group();
                if group != wanted {
                    return Err(io::Error::other(format!(
                        "the group is {group:?}, not {wanted:?}"
                    )));
                }
                let logged_in = session.connection.is_resumed();
                self.resumed += usize::from(logged_in);
                done.push(key);
            } else if self.acknowledges_at_once && matches!(session.stage, Stage::Greeting(_)) {
                SockRef::from(&session.connection.stream).set_tcp_quickack(true)?;
            }
        }
        Ok(done)
    }
}

impl Session {
    /// Reads what is there. True: nothing more is expected.
    fn ready(&mut self, buffer: &mut [u8]) -> io::Result<bool> {
        let mut login = false;
        let stage = &mut self.stage;
        let mut wrong = None;
        self.connection.read(buffer, |bytes| match stage {
            Stage::Greeting(line) => {
                line.extend_from_slice(bytes);
                if line.ends_with(b"\r\n") {
                    login = true;
                    *stage = Stage::Login(Vec::new());
                }
            }
            Stage::Login(line) => {
                line.extend_from_slice(bytes);
                let answer = line
                    .split(|byte| *byte == b'\n')
                    .find(|line| line.starts_with(b"a "));
                match answer {
                    Some(answer) if answer.starts_with(b"a OK") && line.ends_with(b"\r\n") => {
                        *stage = Stage::Idle;
                    }
                    Some(answer) if !answer.starts_with(b"a OK") => {
                        wrong = Some(String::from_utf8_lossy(answer).into_owned());
                    }
                    _ => {}
                }
            }
            Stage::Asked(left) if bytes.len() < *left => *left -= bytes.len(),
            Stage::Asked(left) if bytes.len() == *left => *stage = Stage::Idle,
            Stage::Idle if bytes.is_empty() => {}
            Stage::Asked(_) | Stage::Idle => {
                wrong = Some(String::from_utf8_lossy(bytes).into_owned());
            }
        })?;
        if let Some(wrong) = wrong {
            return Err(io::Error::other(format!(
                "user {}: not expected: {wrong}",
                self.user
            )));
        }
        if login {
            let line = format!("a LOGIN user{} secret\r\n", self.user);
            self.connection.send(line.as_bytes())?;
        }
        Ok(matches!(self.stage, Stage::Idle))
    }
}
