//! Many clients log in at the same moment, each from its own address. One that fails tries again.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token};

use super::wire::{Connection, connect, own_address, wait};

/// How long a client waits after a failure.
const RETRY: Duration = Duration::from_secs(1);
/// The storm ends after this time, also if clients are still outside: twice the target.
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// What a storm came to.
#[derive(Debug, Default, serde::Serialize)]
pub struct Outcome {
    /// Seconds until all clients had a session, or until the time limit.
    seconds: f64,
    logged_in: usize,
    /// Attempts that were closed or refused before the client had sent its password.
    failed_before_password: usize,
    /// Attempts that were closed or refused after the client had sent its password. A session that ends counts too.
    failed_after_password: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Greeting,
    PasswordSent,
    LoggedIn,
}

struct Attempt {
    connection: Connection,
    stage: Stage,
    received: Vec<u8>,
}

impl Attempt {
    fn begin(poll: &Poll, to: SocketAddr, user: usize) -> io::Result<Attempt> {
        let mut stream = connect(own_address(to, user)?, to)?;
        poll.registry()
            .register(&mut stream, Token(user), Interest::READABLE)?;
        Ok(Attempt {
            connection: Connection::new(stream, None, user)?,
            stage: Stage::Greeting,
            received: Vec::new(),
        })
    }

    /// Reads and answers. An error ends the attempt.
    fn advance(&mut self, user: usize) -> io::Result<()> {
        let received = &mut self.received;
        self.connection
            .read(&mut [0; 1024], |bytes| received.extend_from_slice(bytes))?;
        while let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.received.drain(..=end).collect();
            match self.stage {
                Stage::Greeting if line.starts_with(b"* OK") => {
                    let login = format!("a LOGIN user{user} secret\r\n");
                    self.connection.send(login.as_bytes())?;
                    self.stage = Stage::PasswordSent;
                }
                Stage::PasswordSent if line.starts_with(b"a OK") => self.stage = Stage::LoggedIn,
                Stage::PasswordSent if line.starts_with(b"* ") => {}
                _ => return Err(io::Error::other("refused")),
            }
        }
        Ok(())
    }
}

/// Runs until `count` clients have a session at the same time, or until the time limit.
pub fn run(to: SocketAddr, count: usize) -> io::Result<Outcome> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1024));
    let start = Instant::now();
    let end = start + TIME_LIMIT;
    let mut attempts: Vec<Option<Attempt>> = (0..count).map(|_| None).collect();
    let mut due: VecDeque<_> = (0..count).map(|user| (start, user)).collect();
    let mut outcome = Outcome::default();
    while outcome.logged_in < count && Instant::now() < end {
        let now = Instant::now();
        for (_, user) in due.drain(..due.partition_point(|(at, _)| *at <= now)) {
            attempts[user] = Some(Attempt::begin(&poll, to, user)?);
        }
        let until = due.front().map_or(end, |(at, _)| end.min(*at));
        wait(&mut poll, &mut events, Some(until))?;
        for user in events.iter().map(|event| event.token().0) {
            let Some(attempt) = &mut attempts[user] else {
                continue;
            };
            outcome.logged_in -= usize::from(attempt.stage == Stage::LoggedIn);
            match (attempt.advance(user), attempt.stage) {
                (Ok(()), stage) => {
                    outcome.logged_in += usize::from(stage == Stage::LoggedIn);
                    continue;
                }
                (Err(_), Stage::Greeting) => outcome.failed_before_password += 1,
                (Err(_), _) => outcome.failed_after_password += 1,
            }
            attempts[user] = None;
            due.push_back((Instant::now() + RETRY, user));
        }
    }
    outcome.seconds = start.elapsed().as_secs_f64();
    Ok(outcome)
}
