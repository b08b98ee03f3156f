//! Ending sessions: what is said to the Dovecot whose login processes have them
//! (docs/protocol/kicks.md, what Homing sends).
//!
//! Commands go in ([`Input::Command`]), each is over once ([`Output::Over`]), whatever came of it: a move
//! must not hang because a session cannot be ended. Dovecot 2.3's ipc passes a command on to all
//! processes, and answers in order. Dovecot 2.4's anvil knows who has which session, and takes one
//! command at a time; processes that serve one connection each do not follow it, and are told
//! directly, by [`Output::Request`].
//!
//! | module | what it is about |
//! |---|---|
//! | `ipc` | a connection to Dovecot 2.3's ipc |
//! | `anvil` | a connection to Dovecot 2.4's anvil |
//! | `end_request` | a connection to one of its login processes |
//! | `masters` | sessions of master users, which 2.3 knows by another hash |
//! | `late` | users that may have sessions elsewhere a moment later |

use std::collections::VecDeque;

use super::ring::{Kick, Level};
use super::{Mono, UserHash, UserKey};
use crate::locators::Locators;
use homing_wire::identity::BackendId;
use homing_wire::line::Splitter;

mod anvil;
mod end_request;
mod ipc;
mod late;
mod masters;
#[cfg(test)]
mod tests;

use anvil::Anvil;
use ipc::Ipc;
use late::Late;

pub use end_request::{EndRequest, Progress};
pub use masters::Names;

/// Commands that may wait. Other proxies may order as many as they like; an operator moves a hundred
/// users at a time.
pub const WAITING_MAX: usize = 65_536;
/// How long an answer may take before the connection is given up, the default of `kick_timeout`: a move
/// has thirty seconds in all.
pub const REPLY_LIMIT: u64 = 10 * Mono::SECOND;
/// How long nothing is tried after the service was not there, or was another one.
pub const RETRY_PAUSE: u64 = Mono::SECOND;

/// From here on numbers are those of our own commands, as many as one dump of anvil's does for.
const OWN: u64 = u64::MAX - anvil::BATCH as u64;

/// One command, by a number below the highest ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KickId(pub u64);

/// A request to one login process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Who ends sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// Dovecot 2.3's ipc service.
    Ipc,
    /// Dovecot 2.4's anvil service.
    Anvil,
}

/// A session at a login process of 2.4, to be ended at its admin socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Name of the service: letters, digits, dashes and underscores.
    pub service: String,
    /// The process.
    pub pid: u32,
    /// Login name.
    pub user: Vec<u8>,
    /// Number of the session.
    pub guid: Vec<u8>,
}

/// An input of the state machine that ends sessions.
#[derive(Clone, Debug)]
pub enum Input<'a> {
    /// End these sessions.
    Command(KickId, Kick),
    /// A command that nobody waits for any more. If it was not carried out yet, it never is.
    Abort(KickId),
    /// [`Output::Connect`] has found this service.
    Connected(Service),
    /// The attempt to connect has found no service, and this is why.
    Unreachable(String),
    /// Bytes from the service.
    Received(&'a [u8]),
    /// The connection has ended.
    Ended,
    /// Where the user of [`Output::Find`] is; `None`: nowhere, or known under several tags.
    Found(Option<BackendId>),
    /// How many sessions a process has ended, or why it could not be asked ([`Output::Request`]).
    Answered(RequestId, Result<u32, String>),
    /// The time of [`Sessions::next_deadline`] has come, or any other time.
    Tick,
}

/// An action that the driver must carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Connect to the service; [`Input::Connected`] or [`Input::Unreachable`] is the answer.
    Connect,
    /// Send these bytes to the service.
    Send(Vec<u8>),
    /// Close the connection; [`Input::Ended`] is not to come.
    Close,
    /// Look where this user is; [`Input::Found`] is the answer, at once.
    Find(UserHash),
    /// Ask a process to end a session; [`Input::Answered`] is the answer.
    Request(RequestId, Target),
    /// The command was carried out, or cannot be. Not for one that was aborted.
    Over(KickId),
    /// For the log: how bad, a word for what it is about, and the line.
    Log(Level, &'static str, String),
}

#[derive(Debug)]
enum ServiceConnection {
    /// Nobody is connected.
    Down,
    /// [`Output::Connect`] is not answered yet.
    Connecting,
    /// Connected to Dovecot 2.3.
    Ipc(Ipc),
    /// Connected to Dovecot 2.4.
    Anvil(Anvil),
}

/// A command that has been sent.
#[derive(Debug)]
struct Sent {
    id: KickId,
    kick: Kick,
    /// An answer must have come by then.
    until: Mono,
    /// Nobody waits for it any more.
    aborted: bool,
}

/// Figures since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of commands to end sessions.
    pub commands: u64,
    /// Commands that could not be carried out, or not completely.
    pub failed: u64,
    /// Sessions ended, as far as the services say: ipc only reports one process.
    pub ended: u64,
}

/// What the links share.
#[derive(Debug, Default)]
struct SharedKickState {
    waiting: VecDeque<(KickId, Kick)>,
    outputs: Vec<Output>,
    counts: Counts,
    last_request: u64,
    late: Late,
    /// How long an answer may take, nanoseconds.
    reply_limit: u64,
    /// Where there are master users.
    names: Option<Names>,
    /// Dovecot knows a backend only by the address that it was told.
    locators: Locators,
}

/// The state machine that ends sessions at Dovecot. See the module's page.
#[derive(Debug)]
pub struct Sessions {
    link: ServiceConnection,
    lines: Splitter,
    common: SharedKickState,
    /// Nothing is tried before.
    retry: Option<Mono>,
}

impl Sessions {
    /// A new state machine. `reply_limit`: `kick_timeout`, in nanoseconds.
    pub fn new(reply_limit: u64) -> Sessions {
        Sessions {
            link: ServiceConnection::Down,
            lines: Splitter::default(),
            common: SharedKickState {
                reply_limit,
                ..SharedKickState::default()
            },
            retry: None,
        }
    }

    /// Has sessions of master users ended with those of the user, also at login processes of 2.3.
    pub fn with_names(mut self, names: Option<Names>) -> Sessions {
        self.common.names = names;
        self
    }

    /// Another `kick_timeout`, for what is sent from now on.
    pub fn set_reply_limit(&mut self, reply_limit: u64) {
        self.common.reply_limit = reply_limit;
    }

    /// Takes the present locators, by which a kick names the backend that it spares.
    pub fn set_locators(&mut self, locators: Locators) {
        self.common.locators = locators;
    }

    /// Handles one input.
    pub fn handle(&mut self, input: Input<'_>, now: Mono) {
        match input {
            Input::Command(id, kick) => self.command(id, kick, now),
            Input::Abort(id) => self.abort(id),
            Input::Connected(service) => self.connected(service, now),
            Input::Unreachable(why) => {
                self.link = ServiceConnection::Down;
                self.pause(&why, now);
            }
            Input::Received(bytes) => self.received(bytes, now),
            Input::Ended => self.ended(now),
            Input::Found(home) => self.found(home, now),
            Input::Answered(id, result) => {
                if let ServiceConnection::Anvil(anvil) = &mut self.link {
                    anvil.answered(id, result, &mut self.common);
                }
            }
            Input::Tick => self.tick(now),
        }
        self.go_on(now);
    }

    /// What to do, in this order.
    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.common.outputs)
    }

    /// When [`Input::Tick`] is due.
    pub fn next_deadline(&self) -> Option<Mono> {
        let late = self.common.late.next().filter(|_| self.is_idle());
        let late = late.map(|at| self.retry.map_or(at, |retry| at.max(retry)));
        self.link_deadline().into_iter().chain(late).min()
    }

    /// When the connection is of no more use.
    fn link_deadline(&self) -> Option<Mono> {
        match &self.link {
            ServiceConnection::Down | ServiceConnection::Connecting => None,
            ServiceConnection::Ipc(ipc) => ipc.deadline(),
            ServiceConnection::Anvil(anvil) => anvil.deadline(),
        }
    }

    /// Figures since the start.
    pub fn counts(&self) -> Counts {
        self.common.counts
    }

    fn command(&mut self, id: KickId, kick: Kick, now: Mono) {
        self.common.counts.commands += 1;
        match &kick {
            Kick::Moved(key) => self.common.late.begin(key.hash, now),
            Kick::Hash(hash, _) if id.0 < OWN => self.common.late.begin(*hash, now),
            Kick::Departing(_)
            | Kick::Hash(..)
            | Kick::User(_)
            | Kick::AtDovecot(_)
            | Kick::Alt(..)
            | Kick::AtAddress { .. } => {}
        }
        if self.retry.is_some_and(|retry| now < retry) {
            // Why was said a moment ago.
            return self.common.fail(id);
        }
        if self.common.waiting.len() >= WAITING_MAX {
            return self
                .common
                .give_up(id, &kick, "too many commands are waiting");
        }
        self.common.waiting.push_back((id, kick));
    }

    fn abort(&mut self, id: KickId) {
        self.common.waiting.retain(|(waiting, _)| *waiting != id);
        match &mut self.link {
            ServiceConnection::Down | ServiceConnection::Connecting => {}
            ServiceConnection::Ipc(ipc) => ipc.abort(id),
            ServiceConnection::Anvil(anvil) => anvil.abort(id),
        }
    }

    fn connected(&mut self, service: Service, now: Mono) {
        self.retry = None;
        self.lines = Splitter::default();
        self.link = match service {
            Service::Ipc => ServiceConnection::Ipc(Ipc::default()),
            Service::Anvil => ServiceConnection::Anvil(Anvil::new(now, &mut self.common)),
        };
    }

    fn received(&mut self, bytes: &[u8], now: Mono) {
        let (link, common) = (&mut self.link, &mut self.common);
        let limit = match link {
            ServiceConnection::Ipc(_) => homing_wire::ipc::MAX_LINE,
            _ => homing_wire::anvil::MAX_LINE,
        };
        let mut fault = None;
        let cut = self.lines.feed(bytes, limit, |line| {
            if fault.is_some() {
                return;
            }
            let read = match link {
                ServiceConnection::Down | ServiceConnection::Connecting => Ok(()),
                ServiceConnection::Ipc(ipc) => ipc.line(line, common),
                ServiceConnection::Anvil(anvil) => anvil.line(line, common),
            };
            fault = read.err();
        });
        let fault = fault.or(cut.err().map(|error| error.to_string()));
        if let Some(fault) = fault {
            self.drop_link(&fault, now);
        }
    }

    fn tick(&mut self, now: Mono) {
        if self.link_deadline().is_some_and(|at| at <= now) {
            self.drop_link("no response", now);
        }
    }

    /// Ends a connection that is of no more use.
    fn drop_link(&mut self, why: &str, now: Mono) {
        self.common.outputs.push(Output::Close);
        self.lost(why);
        self.pause(why, now);
    }

    fn ended(&mut self, now: Mono) {
        let why = "the connection has ended";
        // Commands that wait are sent on a new one; but not for ever, if nobody ever answers.
        let is_new = matches!(&self.link, ServiceConnection::Anvil(anvil) if anvil.is_new());
        self.lost(why);
        if is_new {
            self.pause(why, now);
        }
    }

    fn pause(&mut self, why: &str, now: Mono) {
        self.retry = Some(now.after(RETRY_PAUSE));
        self.common.give_up_waiting(why);
    }

    fn lost(&mut self, why: &str) {
        let sent = match std::mem::replace(&mut self.link, ServiceConnection::Down) {
            ServiceConnection::Down | ServiceConnection::Connecting => Vec::new(),
            ServiceConnection::Ipc(ipc) => ipc.unanswered(),
            ServiceConnection::Anvil(anvil) => anvil.unanswered(),
        };
        for Sent { id, kick, .. } in sent.into_iter().filter(|sent| !sent.aborted) {
            self.common.give_up(id, &kick, why);
        }
    }

    /// Nothing is sent, and nothing waits.
    fn is_idle(&self) -> bool {
        let sent = match &self.link {
            ServiceConnection::Down => false,
            ServiceConnection::Connecting => true,
            ServiceConnection::Ipc(ipc) => ipc.is_busy(),
            ServiceConnection::Anvil(anvil) => anvil.is_busy(),
        };
        !sent && self.common.waiting.is_empty() && self.common.late.busy == 0
    }

    /// Has users looked after when there is nothing else to be done.
    fn look_after(&mut self, now: Mono) {
        if !self.is_idle() || self.retry.is_some_and(|retry| now < retry) {
            return;
        }
        // Anvil reports all sessions each time, for however many users.
        let most = match &self.link {
            ServiceConnection::Anvil(_) => anvil::BATCH,
            _ => 1,
        };
        let late = &mut self.common.late;
        while late.busy < most
            && let Some(user) = late.take(now)
        {
            late.busy += 1;
            late.asked.push_back(user);
            self.common.outputs.push(Output::Find(user));
        }
    }

    /// Nothing is ordered before all are found, so that one dump does for them.
    fn found(&mut self, home: Option<BackendId>, now: Mono) {
        let late = &mut self.common.late;
        let Some(user) = late.asked.pop_front() else {
            return;
        };
        match home {
            Some(home) => late.found.push(Kick::Hash(user, home)),
            None => late.busy -= 1,
        }
        if late.asked.is_empty() {
            for (id, kick) in (OWN..).zip(std::mem::take(&mut late.found)) {
                self.command(KickId(id), kick, now);
            }
        }
    }

    /// Sends what may be sent.
    fn go_on(&mut self, now: Mono) {
        self.look_after(now);
        match &mut self.link {
            ServiceConnection::Down if !self.common.waiting.is_empty() => {
                self.link = ServiceConnection::Connecting;
                self.common.outputs.push(Output::Connect);
            }
            ServiceConnection::Down | ServiceConnection::Connecting => {}
            ServiceConnection::Ipc(ipc) => ipc.go_on(now, &mut self.common),
            ServiceConnection::Anvil(anvil) => anvil.go_on(now, &mut self.common),
        }
    }
}

impl SharedKickState {
    fn log(&mut self, level: Level, cause: &'static str, text: String) {
        self.outputs.push(Output::Log(level, cause, text));
    }

    fn next_request(&mut self) -> RequestId {
        self.last_request += 1;
        RequestId(self.last_request)
    }

    fn over(&mut self, id: KickId) {
        match id.0 >= OWN {
            true => self.late.busy -= 1,
            false => self.outputs.push(Output::Over(id)),
        }
    }

    fn fail(&mut self, id: KickId) {
        self.counts.failed += 1;
        self.over(id);
    }

    fn give_up(&mut self, id: KickId, kick: &Kick, why: &str) {
        self.complain(kick, why);
        self.fail(id);
    }

    fn complain(&mut self, kick: &Kick, why: &str) {
        let text = format!("sessions of {} could not be ended: {why}", whose(kick));
        self.log(Level::Error, "kick", text);
    }

    fn give_up_waiting(&mut self, why: &str) {
        for (id, kick) in std::mem::take(&mut self.waiting) {
            self.give_up(id, &kick, why);
        }
    }
}

/// Whose sessions, for the log.
fn whose(kick: &Kick) -> String {
    let text = |name: &[u8]| String::from_utf8_lossy(name).escape_debug().to_string();
    match kick {
        Kick::Moved(UserKey { hash, .. }) | Kick::Departing(hash) => {
            format!("user hash {}", hash.0)
        }
        Kick::Hash(hash, except) => format!("user hash {} on other backends than {except}", hash.0),
        Kick::User(name) | Kick::AtDovecot(name) => format!("user {}", text(name)),
        Kick::Alt(field, value) => format!("users with {}={}", text(field), text(value)),
        Kick::AtAddress { name, address } => {
            format!("users of {} at {address}", text(name.as_bytes()))
        }
    }
}
