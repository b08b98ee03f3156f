//! One thread's connection to Dovecot's `auth-userdb`, for the lookups of all its routed clients.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::time::Duration;

use homing_core::Mono;
use homing_mail::Secret;
use homing_mail::dovecot::passdb::{self, Found, HANDSHAKE};
use homing_mail::origin::Origin;
use homing_mail::routed::{HoldId, Unplaced};
use homing_os::clock::nanos;
use homing_os::driver::{Driver, Event, Sock};
use homing_os::io::UnixAddress;
use homing_wire::auth::MAX_LINE;
use homing_wire::line::Splitter;

use crate::auth::reconnect::{ConnectAttempt, Reconnect};
use crate::token::Token;

/// How long a lookup may take. Then the connection is given up, with all its lookups.
const TIMEOUT: Duration = Duration::from_secs(30);

/// What a hold asks the passdb.
pub(super) struct PassdbQuestion<'a> {
    /// The key of the hold's client.
    pub client: usize,
    pub hold: HoldId,
    pub user: &'a [u8],
    /// The service, by Dovecot's name for it.
    pub service: &'a str,
    pub origin: &'a Origin,
}

/// What the passdb has said for a hold.
pub(super) struct PassdbAnswer {
    pub client: usize,
    pub hold: HoldId,
    /// The number of the lookup. The client's key may be another one's by now.
    pub number: u32,
    pub found: Result<Found, Unplaced>,
}

/// A lookup without an answer.
struct OpenLookup {
    client: usize,
    hold: HoldId,
    since: Mono,
}

impl OpenLookup {
    fn answer(self, number: u32, found: Result<Found, Unplaced>) -> PassdbAnswer {
        PassdbAnswer {
            client: self.client,
            hold: self.hold,
            number,
            found,
        }
    }
}

/// Connects with the first lookup, and again after a failure. Lookups wait for a restart of auth as logins do.
#[derive(Default)]
pub(super) struct Passdb {
    /// The address of the passdb's socket. `None`: there has been no lookup yet.
    address: Option<UnixAddress>,
    sock: Option<Sock>,
    reconnect: Reconnect,
    /// The requests of open lookups that wait for a connection.
    unsent: Vec<Secret>,
    splitter: Splitter,
    /// The open lookups, by their numbers.
    open: BTreeMap<u32, OpenLookup>,
    last_number: u32,
    answers: VecDeque<PassdbAnswer>,
}

impl Passdb {
    /// Begins a lookup at `address`, and returns its number. [`Passdb::next_answer`] gives the result.
    pub fn ask(
        &mut self,
        address: &UnixAddress,
        question: &PassdbQuestion<'_>,
        io: &mut dyn Driver,
        now: Mono,
    ) -> Result<u32, Unplaced> {
        let number = self.last_number.checked_add(1).unwrap_or(1);
        self.last_number = number;
        let line = passdb::request(number, question.user, question.service, question.origin)?;
        if self.address.as_ref().map(UnixAddress::path) != Some(address.path()) {
            self.fail("a reload has changed auth_userdb_path", io);
            self.address = Some(address.clone());
            self.reconnect = Reconnect::default();
        }
        let lookup = OpenLookup {
            client: question.client,
            hold: question.hold,
            since: now,
        };
        self.open.insert(number, lookup);
        match self.sock {
            Some(sock) => io.send(sock, line),
            None => {
                self.unsent.push(line);
                self.reconnect.begin_wait(now);
                self.connect(io, now);
            }
        }
        Ok(number)
    }

    /// Handles an event of the socket with [`Token::Passdb`].
    pub fn handle_event(&mut self, event: &Event, io: &mut dyn Driver) {
        match (event, self.sock) {
            (Event::Received(_), Some(sock)) => {
                let fed = self.splitter.feed(io.received(), MAX_LINE, |line| {
                    if let Some((number, found)) = passdb::answer(line)
                        && let Some(lookup) = self.open.remove(&number)
                    {
                        self.answers.push_back(lookup.answer(number, found));
                    }
                });
                match fed {
                    Ok(()) => io.read(sock),
                    Err(error) => self.fail(&error.to_string(), io),
                }
            }
            (Event::WriteClosed(_) | Event::Ended(..), _) => self.fail("connection closed", io),
            _ => {}
        }
    }

    /// Connects again for the lookups that wait, and gives up a connection that does not answer.
    pub fn tick(&mut self, io: &mut dyn Driver, now: Mono) {
        if !self.unsent.is_empty() {
            self.connect(io, now);
        }
        let oldest = self.open.values().next();
        if oldest.is_some_and(|lookup| now.since(lookup.since) >= nanos(TIMEOUT)) {
            self.fail("it does not respond", io);
        }
    }

    pub fn has_answers(&self) -> bool {
        !self.answers.is_empty()
    }

    pub fn next_answer(&mut self) -> Option<PassdbAnswer> {
        self.answers.pop_front()
    }

    fn connect(&mut self, io: &mut dyn Driver, now: Mono) {
        let Some(address) = &self.address else {
            return;
        };
        match self
            .reconnect
            .attempt(address, Token::Passdb.into(), io, now)
        {
            ConnectAttempt::Connected(sock) => {
                self.sock = Some(sock);
                io.send(sock, Secret::new(HANDSHAKE.to_vec()));
                for line in take(&mut self.unsent) {
                    io.send(sock, line);
                }
            }
            ConnectAttempt::Pending => {}
            ConnectAttempt::Failed(why) => self.fail(&why, io),
        }
    }

    /// Closes the connection, and fails all open lookups. Later ones wait for another connection.
    fn fail(&mut self, why: &str, io: &mut dyn Driver) {
        let Some(address) = &self.address else {
            return;
        };
        if let Some(sock) = self.sock.take() {
            io.close(sock);
        }
        self.splitter = Splitter::default();
        self.unsent.clear();
        self.reconnect.end_wait();
        let why = format!("Dovecot's auth at {}: {why}", address.path().display());
        for (number, lookup) in take(&mut self.open) {
            let failure = Unplaced::Failed(why.clone());
            self.answers.push_back(lookup.answer(number, Err(failure)));
        }
    }
}
