//! Asks those who check passwords, for one thread. Answers come later, each with the ticket of its question.
//!
//! | module | who is asked |
//! |---|---|
//! | `link` | Dovecot's auth, over one connection |
//! | `call` | an auth server over HTTP, by a connection for each question |

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use homing_mail::check::{About, Request, Verdict};
use homing_mail::sasl::Credentials;
use slab::Slab;

use crate::auth::password_check::PasswordCheck;
use crate::config::Service;
use crate::token::Token;
use homing_core::Mono;
use homing_os::driver::{Driver, Event};
use homing_os::io::UnixAddress;
use homing_os::random::seed;

mod call;
mod link;

use self::call::Call;
use self::link::AuthConnection;

/// Numbers of processes are below.
const LEAST_NUMBER: u32 = 1 << 30;

/// A question of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ticket {
    /// What the thread calls the connection.
    pub conn: usize,
    number: u64,
}

/// A connection to a service that checks passwords.
enum Peer {
    Link(Box<AuthConnection>),
    Call(Call),
}

impl Peer {
    fn link_to(&self, address: &UnixAddress) -> Option<&AuthConnection> {
        match self {
            Peer::Link(link) if link.is_to(address) => Some(link),
            _ => None,
        }
    }
}

type Verdicts = VecDeque<(Ticket, Verdict)>;

/// The password checks of one mail thread.
#[derive(Default)]
pub(crate) struct Checks {
    peers: Slab<Peer>,
    /// The peer that each open request went to.
    open: HashMap<u64, usize>,
    verdicts: Verdicts,
    next: u64,
}

impl Checks {
    /// Asks whether a login is right.
    pub fn begin(
        &mut self,
        conn: usize,
        (service, about): (&Arc<Service>, &About),
        (credentials, attempt): (&Arc<Credentials>, u32),
        io: &mut dyn Driver,
        now: Mono,
    ) -> Ticket {
        self.next += 1;
        let number = self.next;
        let ticket = Ticket { conn, number };
        let peer = match &service.password_check {
            PasswordCheck::Backend => {
                let why = "nobody checks passwords but the backend".to_owned();
                self.verdicts.push_back((ticket, Verdict::Failed(why)));
                return ticket;
            }
            PasswordCheck::Dovecot(address) => {
                let (key, link) = self.link(address);
                link.begin(ticket, about, credentials, io, now);
                key
            }
            PasswordCheck::Server(server) => {
                let entry = self.peers.vacant_entry();
                let key = entry.key();
                let question = (Arc::clone(credentials), attempt);
                let to = (Arc::clone(service), Arc::clone(server));
                let call = Call::new(ticket, to, about, question, Token::Auth(key).into());
                entry.insert(Peer::Call(call));
                if let Peer::Call(call) = &mut self.peers[key] {
                    call.dial(io, now);
                }
                key
            }
        };
        self.open.insert(number, peer);
        self.settle(peer, io);
        ticket
    }

    /// Keeps what greetings need ready: called each second for each listener.
    pub fn prepare(&mut self, service: &Service, io: &mut dyn Driver, now: Mono) {
        if let Some(address) = service.apop() {
            self.link(address).1.connect(io, now);
        }
    }

    /// The timestamp for a greeting of POP3 whose clients may use APOP.
    pub fn timestamp(&self, service: &Service) -> Option<String> {
        let address = service.apop()?;
        let link = self
            .peers
            .iter()
            .find_map(|(_, peer)| peer.link_to(address));
        link?.timestamp(&service.policy.offer.host)
    }

    /// The connection to Dovecot's auth there.
    fn link(&mut self, address: &UnixAddress) -> (usize, &mut AuthConnection) {
        let known = self.peers.iter();
        let mut known = known.filter(|(_, peer)| peer.link_to(address).is_some());
        let key = known.next().map(|(key, _)| key).unwrap_or_else(|| {
            let entry = self.peers.vacant_entry();
            let key = entry.key();
            let link = AuthConnection::new(address.clone(), Token::Auth(key).into());
            entry.insert(Peer::Link(Box::new(link)));
            key
        });
        match &mut self.peers[key] {
            Peer::Link(link) => (key, link),
            Peer::Call(_) => unreachable!("it was found, or made, as a link"),
        }
    }

    /// Goes on with a question, or takes it back.
    pub fn go_on(&mut self, ticket: Ticket, request: &Request, io: &mut dyn Driver) {
        let Some(&key) = self.open.get(&ticket.number) else {
            return;
        };
        match (&mut self.peers[key], request) {
            (Peer::Link(link), Request::Answer(message)) => link.answer(ticket, message, io),
            (Peer::Link(link), _) => {
                link.withdraw(ticket, io);
                self.open.remove(&ticket.number);
            }
            (Peer::Call(call), _) => {
                call.hang_up(io);
                self.peers.remove(key);
                self.open.remove(&ticket.number);
            }
        }
    }

    /// Something happened to a socket that belongs here.
    pub fn happened(&mut self, key: usize, event: Event, io: &mut dyn Driver, now: Mono) {
        match self.peers.get_mut(key) {
            Some(Peer::Link(link)) => link.happened(event, io, now),
            Some(Peer::Call(call)) => call.happened(event, io, now),
            None => return,
        }
        self.settle(key, io);
    }

    /// Handles the timeouts of all peers.
    pub fn tick(&mut self, io: &mut dyn Driver, now: Mono) {
        let keys: Vec<usize> = self.peers.iter().map(|(key, _)| key).collect();
        for key in keys {
            match &mut self.peers[key] {
                Peer::Link(link) => link.tick(io, now),
                Peer::Call(call) => call.tick(io, now),
            }
            self.settle(key, io);
        }
    }

    /// The next answer.
    pub fn next_verdict(&mut self) -> Option<(Ticket, Verdict)> {
        self.verdicts.pop_front()
    }

    /// Takes what a peer has to tell, and forgets it if that was all.
    fn settle(&mut self, key: usize, io: &mut dyn Driver) {
        let before = self.verdicts.len();
        let is_over = match &mut self.peers[key] {
            Peer::Link(link) => {
                link.tell(&mut self.verdicts);
                link.is_over()
            }
            Peer::Call(call) => {
                self.verdicts.extend(call.take());
                call.is_over()
            }
        };
        for (ticket, verdict) in self.verdicts.range(before..) {
            if !matches!(verdict, Verdict::Challenge(_)) {
                self.open.remove(&ticket.number);
            }
        }
        if is_over {
            match self.peers.remove(key) {
                Peer::Link(mut link) => link.hang_up(io),
                Peer::Call(mut call) => call.hang_up(io),
            }
        }
    }
}

/// A request number for a connection to Dovecot's auth, which takes each number once at a time.
pub(crate) fn number() -> u32 {
    LEAST_NUMBER | seed() as u32 >> 2
}

/// Why a connection ended, in words.
fn ended(event: &Event) -> String {
    match event {
        Event::Ended(_, Some(error)) => error.to_string(),
        _ => "connection closed".to_owned(),
    }
}
