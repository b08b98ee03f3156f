//! A connection to Dovecot's auth, for all logins of one thread.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use homing_mail::check::{About, Verdict};
use homing_mail::dovecot::Client;
use homing_mail::sasl::Credentials;

use super::{Ticket, Verdicts, ended, number};
use crate::auth::reconnect::{ConnectAttempt, Reconnect};
use homing_core::Mono;
use homing_os::clock;
use homing_os::driver::{Driver, Event, Sock};
use homing_os::io::UnixAddress;
use homing_os::random::seed;

/// The timeout for all that auth says first, as in Dovecot.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(30);
/// A connection that nobody needs is closed then, as in Dovecot.
const IDLE: u64 = 60 * Mono::SECOND;

/// One thread's connection to Dovecot's `auth-login`.
pub(super) struct AuthConnection {
    address: UnixAddress,
    owner: u32,
    sock: Option<Sock>,
    client: Client,
    tickets: BTreeMap<u32, Ticket>,
    /// Answers that do not come from auth.
    own: Vec<(Ticket, Verdict)>,
    reconnect: Reconnect,
    used: Mono,
    is_over: bool,
}

impl AuthConnection {
    /// One that is dialled with the first question.
    pub fn new(address: UnixAddress, owner: u32) -> AuthConnection {
        AuthConnection {
            address,
            owner,
            sock: None,
            client: client(),
            tickets: BTreeMap::new(),
            own: Vec::new(),
            reconnect: Reconnect::default(),
            used: Mono(0),
            is_over: false,
        }
    }

    pub fn is_to(&self, address: &UnixAddress) -> bool {
        self.address.path() == address.path()
    }

    /// Whether nobody has needed it for long.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    pub fn begin(
        &mut self,
        ticket: Ticket,
        about: &About,
        credentials: &Credentials,
        io: &mut dyn Driver,
        now: Mono,
    ) {
        let id = self.client.begin(about, credentials);
        self.tickets.insert(id, ticket);
        self.used = now;
        if self.sock.is_none() {
            self.reconnect.begin_wait(now);
            self.dial(io, now);
        }
        self.flush(io);
    }

    /// Connects if necessary, to be ready for the next request.
    pub fn connect(&mut self, io: &mut dyn Driver, now: Mono) {
        self.used = now;
        if self.sock.is_none() {
            self.dial(io, now);
        }
    }

    /// The timestamp for a greeting of POP3: see [`Client::timestamp`].
    pub fn timestamp(&self, host: &str) -> Option<String> {
        self.sock?;
        let nonce = u128::from(seed()) << 64 | u128::from(seed());
        let time = clock::real().0;
        self.client.timestamp(time, nonce.to_ne_bytes(), host)
    }

    pub fn answer(&mut self, ticket: Ticket, message: &[u8], io: &mut dyn Driver) {
        if let Some(id) = self.id(ticket) {
            self.client.answer(id, message);
            self.flush(io);
        }
    }

    pub fn withdraw(&mut self, ticket: Ticket, io: &mut dyn Driver) {
        if let Some(id) = self.id(ticket) {
            self.tickets.remove(&id);
            self.client.withdraw(id);
            self.flush(io);
        }
    }

    pub fn happened(&mut self, event: Event, io: &mut dyn Driver, now: Mono) {
        match event {
            Event::Received(_) => {
                let taken = self.client.receive(io.received());
                if let Err(why) = taken {
                    return self.lost(&why, io);
                }
                self.used = now;
                self.flush(io);
                if let Some(sock) = self.sock {
                    io.read(sock);
                }
            }
            Event::WriteClosed(_) | Event::Ended(..) => self.lost(&ended(&event), io),
            _ => {}
        }
    }

    pub fn tick(&mut self, io: &mut dyn Driver, now: Mono) {
        if self.sock.is_none() && !self.tickets.is_empty() {
            self.dial(io, now);
        } else if self.sock.is_some()
            && !self.client.is_ready()
            && self.reconnect.since_attempt(now) >= HANDSHAKE_LIMIT
        {
            self.lost("it does not list its capabilities", io);
        }
        let is_idle = self.tickets.is_empty() && self.own.is_empty();
        self.is_over = is_idle && now.since(self.used) >= IDLE;
    }

    /// Gives all answers that have come.
    pub fn tell(&mut self, verdicts: &mut Verdicts) {
        verdicts.extend(self.own.drain(..));
        while let Some((id, verdict)) = self.client.next_verdict() {
            let ticket = match verdict {
                Verdict::Challenge(_) => self.tickets.get(&id).copied(),
                _ => self.tickets.remove(&id),
            };
            verdicts.extend(ticket.map(|ticket| (ticket, verdict)));
        }
    }

    pub fn hang_up(&mut self, io: &mut dyn Driver) {
        if let Some(sock) = self.sock.take() {
            io.close(sock);
        }
    }

    fn id(&self, ticket: Ticket) -> Option<u32> {
        let mut all = self.tickets.iter();
        all.find(|(_, it)| **it == ticket).map(|(id, _)| *id)
    }

    fn dial(&mut self, io: &mut dyn Driver, now: Mono) {
        match self.reconnect.attempt(&self.address, self.owner, io, now) {
            ConnectAttempt::Connected(sock) => {
                self.sock = Some(sock);
                self.flush(io);
            }
            ConnectAttempt::Pending => {}
            ConnectAttempt::Failed(why) => self.fail(&why),
        }
    }

    fn flush(&mut self, io: &mut dyn Driver) {
        if let Some(sock) = self.sock {
            io.send(sock, take(self.client.out()));
        }
    }

    fn lost(&mut self, why: &str, io: &mut dyn Driver) {
        self.hang_up(io);
        self.fail(why);
    }

    /// All who wait hear that there is no answer. The next ones wait for another connection.
    fn fail(&mut self, why: &str) {
        // What auth has answered before counts.
        let mut verdicts = Verdicts::new();
        self.tell(&mut verdicts);
        self.own.extend(verdicts);
        self.client = client();
        self.reconnect.end_wait();
        let path = self.address.path().display();
        let verdict = Verdict::Failed(format!("Dovecot's auth at {path}: {why}"));
        let tickets = take(&mut self.tickets);
        let failed = tickets.into_values().map(|it| (it, verdict.clone()));
        self.own.extend(failed);
    }
}

/// Nothing of what waits.
impl std::fmt::Debug for AuthConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AuthConnection({})", self.address.path().display())
    }
}

fn client() -> Client {
    Client::new(number())
}
