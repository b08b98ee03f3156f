//! One thread's connection to Dovecot's `auth-userdb`, for the lookups of all its routed clients.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::path::PathBuf;

use homing_core::Mono;
use homing_mail::Secret;
use homing_mail::dovecot::passdb::{self, Found, HANDSHAKE};
use homing_mail::origin::Origin;
use homing_mail::routed::{HoldId, Unplaced};
use homing_net::driver::{Driver, Event, Sock};
use homing_net::io::UnixAddress;
use homing_wire::auth::MAX_LINE;
use homing_wire::line::Splitter;

use crate::worker::token::Token;

/// How long a lookup may take. Then the connection is given up, with all its lookups.
const TIMEOUT: u64 = 30 * Mono::SECOND;

/// What the passdb has said for a hold.
pub(super) struct Answer {
    pub client: usize,
    pub hold: HoldId,
    /// That of the lookup. The client's key may be another one's by now.
    pub number: u32,
    pub found: Result<Found, Unplaced>,
}

/// It connects with the first lookup, and again after a failure.
#[derive(Default)]
pub(super) struct Passdb {
    sock: Option<Sock>,
    path: PathBuf,
    splitter: Splitter,
    /// By their numbers: whose they are, and when they began.
    open: BTreeMap<u32, (usize, HoldId, Mono)>,
    last: u32,
    answers: VecDeque<Answer>,
}

impl Passdb {
    /// Asks for a user of a service. Returns the number of the lookup.
    pub fn ask(
        &mut self,
        address: &UnixAddress,
        (client, hold): (usize, HoldId),
        (user, service, origin): (&[u8], &str, &Origin),
        io: &mut dyn Driver,
        now: Mono,
    ) -> Result<u32, Unplaced> {
        self.last = self.last.checked_add(1).unwrap_or(1);
        let line = passdb::request(self.last, user, service, origin)?;
        if self.path != address.path() {
            self.lost("a reload has changed auth_userdb_path", io);
            self.path = address.path().into();
        }
        let sock = match self.sock {
            Some(sock) => sock,
            None => {
                let sock = address
                    .connect()
                    .and_then(|fd| io.adopt(fd, Token::Passdb.into()));
                let sock =
                    sock.map_err(|error| self.failure(&format!("cannot connect: {error}")))?;
                io.send(sock, Secret::new(HANDSHAKE.to_vec()));
                io.read(sock);
                *self.sock.insert(sock)
            }
        };
        io.send(sock, line);
        self.open.insert(self.last, (client, hold, now));
        Ok(self.last)
    }

    pub fn happened(&mut self, event: &Event, io: &mut dyn Driver) {
        match (event, self.sock) {
            (Event::Received(_), Some(sock)) => {
                let fed = self.splitter.feed(io.received(), MAX_LINE, |line| {
                    if let Some((number, found)) = passdb::answer(line)
                        && let Some((client, hold, _)) = self.open.remove(&number)
                    {
                        self.answers.push_back(Answer {
                            client,
                            hold,
                            number,
                            found,
                        });
                    }
                });
                match fed {
                    Ok(()) => io.read(sock),
                    Err(error) => self.lost(&error.to_string(), io),
                }
            }
            (Event::WriteClosed(_) | Event::Ended(..), _) => self.lost("connection closed", io),
            _ => {}
        }
    }

    pub fn tick(&mut self, io: &mut dyn Driver, now: Mono) {
        if self
            .open
            .values()
            .next()
            .is_some_and(|(_, _, since)| now.since(*since) >= TIMEOUT)
        {
            self.lost("it does not answer", io);
        }
    }

    pub fn has_answers(&self) -> bool {
        !self.answers.is_empty()
    }

    pub fn next_answer(&mut self) -> Option<Answer> {
        self.answers.pop_front()
    }

    fn failure(&self, why: &str) -> Unplaced {
        Unplaced::Failed(format!("Dovecot's auth at {}: {why}", self.path.display()))
    }

    fn lost(&mut self, why: &str, io: &mut dyn Driver) {
        self.sock.take().into_iter().for_each(|sock| io.close(sock));
        self.splitter = Splitter::default();
        for (number, (client, hold, _)) in take(&mut self.open) {
            let found = Err(self.failure(why));
            self.answers.push_back(Answer {
                client,
                hold,
                number,
                found,
            });
        }
    }
}
