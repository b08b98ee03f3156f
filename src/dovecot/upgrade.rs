//! Connections from one process to the next (docs/protocol/upgrade.md): shown as they are, and taken up.
//!
//! Showing changes nothing, so that a process that has shown its connections in vain serves them on.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use homing_mail::Secret;

use super::homes::Home;
use super::login_process::{Greeting, LoginConnection, Next, Role, Upstream, send_cancels};
use super::lookups::{LogAbout, MINOR_WITH_USER_FIELDS, Waiting};
use super::{ConnId, Relay};
use homing_core::ip_text::{ip_text, parse_lenient};
use homing_core::lookup::{Local, Socket, question, write_failure};
use homing_core::parking::Parked;
use homing_core::{DelayReason, Mono};
use homing_os::process_channel::{Channel, ChannelError, Frame};
use homing_settings::Config;
use homing_settings::bound_listener::Gate;
use homing_wire::auth::{Reply, parse_reply};
use homing_wire::upgrade::{self as wire, End, Fault, Kind, Unfinished};

/// The roles, by their numbers in an upgrade. Only ever added to.
const ROLES: [Role; 6] = [
    Role::Relay(Socket::Login),
    Role::Relay(Socket::Userdb),
    Role::Authreply(Greeting::Awaited),
    Role::Authreply(Greeting::Accepted),
    Role::Authreply(Greeting::Refused),
    Role::Notify,
];

/// A connection on its way into this process, with its lookups that wait. Known to be whole.
#[derive(Debug)]
pub struct TransferredRelay {
    role: Role,
    relay: Secret,
    client: OwnedFd,
    auth: Option<OwnedFd>,
    parked: Vec<Secret>,
}

impl TransferredRelay {
    /// Restores a connection from the frame of a relay.
    ///
    /// # Errors
    /// The other process did not send what this one knows.
    pub fn new(mut frame: Frame) -> Result<TransferredRelay, Fault> {
        let damaged = Fault::Damaged(Kind::Relay);
        let shown: wire::Relay<'_> = wire::decode(Kind::Relay, &frame.payload)?;
        let role = *ROLES.get(usize::from(shown.role)).ok_or(damaged)?;
        let dialled = shown.dialled;
        let client = frame.descriptors.pop_front().ok_or(damaged)?;
        let auth = frame.descriptors.pop_front();
        if auth.is_some() != dialled || !frame.descriptors.is_empty() {
            return Err(damaged);
        }
        Ok(TransferredRelay {
            role,
            relay: frame.payload,
            client,
            auth,
            parked: Vec::new(),
        })
    }

    /// One of its lookups that wait, in order of arrival.
    ///
    /// # Errors
    /// As [`TransferredRelay::new`].
    pub fn park(&mut self, frame: Frame) -> Result<(), Fault> {
        wire::decode::<wire::Parked<'_>>(Kind::Parked, &frame.payload)?;
        self.parked.push(frame.payload);
        Ok(())
    }

    /// Whether its listener's `allow`, which the upgrade may have changed, has the client. Such a connection has no
    /// login and no end, so its client would keep its access for good.
    pub fn is_allowed(&self, config: &Config) -> bool {
        let client = self.client.as_fd();
        Gate::of_connection(config, client).admit(client).is_ok()
    }

    /// Whether it reads keep-alives.
    pub fn is_notify(&self) -> bool {
        self.role == Role::Notify
    }

    /// Whether it reads keep-alives from this very FIFO.
    pub fn is_fifo(&self, fifo: &OwnedFd) -> bool {
        let stat = |fd: &OwnedFd| nix::sys::stat::fstat(fd);
        self.is_notify()
            && matches!((stat(&self.client), stat(fifo)),
                (Ok(a), Ok(b)) if (a.st_dev, a.st_ino) == (b.st_dev, b.st_ino))
    }
}

impl Relay {
    /// Shows all connections to the process that is to take them over.
    ///
    /// # Errors
    /// It does not listen any more.
    pub fn show(&self, channel: &mut Channel) -> Result<End, ChannelError> {
        let mut end = End::default();
        for (_, conn) in &self.conns {
            self.show_conn(conn, channel)?;
            end.relays += 1;
            for &place in &conn.parked {
                if let Some(parked) = self.cx.parking.get(place) {
                    channel.send(Kind::Parked, &wire::encode(&shown(parked)), &[])?;
                    end.parked += 1;
                }
            }
        }
        Ok(end)
    }

    fn show_conn(&self, conn: &LoginConnection, channel: &mut Channel) -> Result<(), ChannelError> {
        let role = ROLES.iter().position(|&role| role == conn.role);
        let (auth, to_auth) = match &conn.upstream {
            Upstream::Open(auth) => (Some(*auth), self.io.unsent(*auth)),
            Upstream::Dialling { said, .. } => (None, said.clone()),
            Upstream::None => (None, Secret::default()),
        };
        let relay = wire::Relay {
            role: role
                .and_then(|role| u8::try_from(role).ok())
                .unwrap_or(u8::MAX),
            dialled: auth.is_some(),
            to_client: &self.io.unsent(conn.client),
            to_auth: &to_auth,
            asked: conn.requests.unfinished(),
            open: conn.requests.open().collect(),
            replies: Unfinished {
                bytes: conn.replies.unfinished(),
                skipping: conn.replies.is_skipping(),
            },
            auth_minor: conn.auth_minor,
            cancels: conn.cancels.clone(),
            cancelled: conn.cancelled.iter().copied().collect(),
        };
        let mut descriptors = vec![self.io.fd(conn.client)];
        descriptors.extend(auth.map(|auth| self.io.fd(auth)));
        channel.send(Kind::Relay, &wire::encode(&relay), &descriptors)
    }

    /// Serves a connection from where the other process has left it.
    pub fn restore_relay(&mut self, transferred: TransferredRelay) {
        let Ok(shown) = wire::decode::<wire::Relay<'_>>(Kind::Relay, &transferred.relay) else {
            unreachable!("looked at when it came");
        };
        let Some(id) = self.next_id() else {
            return;
        };
        let mut conn = match self.watch(transferred.role, transferred.client, id) {
            Ok(conn) => conn,
            Err(error) => return unwatched(&error),
        };
        self.io
            .send(conn.client, Secret::new(shown.to_client.to_vec()));
        let said = Secret::new(shown.to_auth.to_vec());
        if let Some(fd) = transferred.auth {
            match self.io.adopt(fd, id.owner(true)) {
                Ok(auth) => {
                    self.io.send(auth, said);
                    conn.upstream = Upstream::Open(auth);
                }
                Err(error) => {
                    self.io.close(conn.client);
                    return unwatched(&error);
                }
            }
        } else if !said.is_empty() {
            // Auth did not answer there. It is dialled at the end of this turn.
            let (since, next) = (self.cx.now, self.cx.now);
            conn.upstream = Upstream::Dialling { since, next, said };
            self.cx.dials.insert((next, id), ());
        }
        conn.requests.resume(shown.asked, &shown.open);
        conn.replies
            .resume(shown.replies.bytes, shown.replies.skipping);
        conn.auth_minor = shown.auth_minor;
        conn.cancels = shown.cancels;
        conn.cancelled = VecDeque::from(shown.cancelled);
        send_cancels(&mut conn, &mut *self.io);
        self.conns.insert(conn);
        for parked in &transferred.parked {
            self.park_again(id, parked);
        }
        self.go_on(id, Next::Open);
    }

    /// A lookup waits on, and is tried here before anything else. The question is read from the line again: tags and
    /// settings may have other numbers here.
    fn park_again(&mut self, id: ConnId, payload: &[u8]) {
        let Ok(shown) = wire::decode::<wire::Parked<'_>>(Kind::Parked, payload) else {
            unreachable!("looked at when it came");
        };
        let Relay { conns, io, cx, .. } = self;
        let Some(conn) = conns.get_mut(id.key as usize) else {
            return;
        };
        let socket = conn.socket();
        let local = || Local {
            ip: parse_lenient(&shown.local_ip),
            port: Some(shown.local_port).filter(|&port| port > 0),
            ..Local::default()
        };
        let question = match parse_reply(shown.line, socket == Socket::Userdb) {
            Reply::Found(found) => question(&found, socket, local, &cx.snapshot, &mut cx.names),
            _ => None,
        };
        // It was decided already whether the reply or the request counts.
        let question = question.map(|question| question.at(local()));
        let Some(question) = question else {
            // It did ask, by the rules of the program that parked it.
            let mut out = Secret::default();
            write_failure(shown.line, &mut out);
            return io.send(conn.client, out);
        };
        let waiting = Waiting {
            id,
            socket,
            line: Secret::new(shown.line.to_vec()),
            add_hash: socket == Socket::Login && conn.auth_minor >= MINOR_WITH_USER_FIELDS,
            about: LogAbout::with_session(shown.line, socket, shown.session),
            question,
            home: Home::Unasked,
        };
        let parked = Parked {
            // The first try says what is true here.
            reason: DelayReason::NotHandshaked,
            since: Mono(shown.since),
            deadline: Mono(shown.deadline),
            key: waiting.question.key(&cx.snapshot),
            bytes: waiting.line.len(),
            lookup: waiting,
        };
        match cx.parking.park(parked) {
            Ok(place) => {
                conn.parked.push_back(place);
                cx.said_waits = true;
                cx.waits.set(true);
                cx.parking.wake_one(place);
            }
            Err(full) => {
                let mut out = Secret::default();
                write_failure(&full.lookup.line, &mut out);
                io.send(conn.client, out);
            }
        }
    }
}

fn unwatched(error: &io::Error) {
    tracing::error!("cannot watch a connection, closing it: {error}");
}

fn shown(parked: &Parked<Waiting>) -> wire::Parked<'_> {
    let lookup = &parked.lookup;
    let local = lookup.question.local();
    wire::Parked {
        line: &lookup.line,
        local_ip: local.ip.map(ip_text).unwrap_or_default(),
        local_port: local.port.unwrap_or(0),
        session: lookup.about.session.clone(),
        since: parked.since.0,
        deadline: parked.deadline.0,
    }
}
