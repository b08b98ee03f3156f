//! Graceful commands in an upgrade (docs/protocol/takeover.md).
//!
//! The old process sets them aside, so that none begins a move which the new process would not know of. Their operators
//! are told then that they go on unattended. That holds in both cases: the new process resumes them, or the old one
//! does if the upgrade fails. The log has their results.

use std::collections::BTreeMap;
use std::mem::take;

use super::gentle::Waiting;
use super::{Event, GracePeriod, Order, OrderError, Request, RequestError, Ring, Table, Ticket};
use crate::ip_text::ip_text;
use crate::{Mono, UserHash};
use homing_wire::carry_over::{GracefulAction, GracefulCommand};

/// How often it is checked whether the commands can be resumed.
const PAUSE: u64 = Mono::SECOND / 10;
/// A command whose time is over waits this long for the ring and for the sessions of the old process.
const PATIENCE: u64 = 10 * Mono::SECOND;
/// Above the tickets of operators, and below those of host names and health.
const FIRST_TICKET: u64 = 1 << 62;

/// The graceful commands that no operator waits for.
#[derive(Debug, Default)]
pub(super) struct Carried {
    is_upgrading: bool,
    set_aside: Vec<GracefulCommand>,
    /// When the upgrade was over.
    since: Mono,
    /// When `set_aside` is checked next.
    pub look: Option<Mono>,
    /// The resumed commands, in the words of the log.
    resumed: BTreeMap<Ticket, String>,
    tickets: u64,
}

impl Carried {
    pub fn len(&self) -> usize {
        self.set_aside.len()
    }
}

fn action(waiting: &Waiting) -> Option<GracefulAction> {
    let (Request::Order(order) | Request::KickNoWait(order)) = &waiting.request else {
        return None;
    };
    match order {
        Order::Move(user, backend) => Some(GracefulAction::Move(user.0, *backend)),
        Order::KickUser(name) => Some(GracefulAction::Kick(waiting.user.0, name.clone())),
        _ => None,
    }
}

fn words(action: &GracefulAction) -> String {
    match action {
        GracefulAction::Move(user, to) => format!("move of user {user} to {}", ip_text(*to)),
        GracefulAction::Kick(_, name) => format!("kick of {}", name.escape_ascii()),
        GracefulAction::Flush(backends, _) => match backends[..] {
            [one] => format!("flush of {}", ip_text(one)),
            _ => format!("flush of {} backends", backends.len()),
        },
    }
}

impl Ring {
    /// The commands that are set aside for the next process.
    pub fn graceful_commands(&self) -> &[GracefulCommand] {
        &self.gentle.carried.set_aside
    }

    /// Takes the commands of the process before, and whether its proxy had left the tier. The commands wait for
    /// [`super::Input::Upgrading`].
    pub fn inherit_commands(&mut self, commands: Vec<GracefulCommand>, has_left: bool) {
        self.gentle.carried.set_aside = commands;
        self.gentle.carried.is_upgrading = true;
        self.set_has_left(has_left);
    }

    pub(super) fn set_upgrading(&mut self, is_upgrading: bool) {
        let carried = &mut self.gentle.carried;
        (carried.is_upgrading, carried.since) = (is_upgrading, self.now.mono);
    }

    /// Sets commands aside during an upgrade, and resumes them after it.
    pub(super) fn carry_commands<T: Table>(&mut self, table: &T) {
        let (now, carried) = (self.now.mono, &mut self.gentle.carried);
        carried.look = None;
        if carried.is_upgrading {
            return self.set_commands_aside();
        }
        if carried.set_aside.is_empty() {
            return;
        }
        let (patience, commands) = (carried.since.after(PATIENCE), take(&mut carried.set_aside));
        // A user seems quiet until the old process has listed its sessions, and the other directors can be asked.
        let is_ready =
            self.standing.handshaked && self.standing().synced && table.knows_all_tasks();
        for command in commands {
            if is_ready || now >= patience.max(Mono(command.until)) {
                self.resume_command(command);
            } else {
                self.gentle.carried.set_aside.push(command);
                self.gentle.carried.look = Some(now.after(PAUSE));
            }
        }
    }

    /// The process stops: what is still set aside is due at once.
    pub(super) fn hurry_carried(&mut self) {
        if !self.gentle.carried.is_upgrading {
            let commands = take(&mut self.gentle.carried.set_aside);
            commands.into_iter().for_each(|it| self.resume_command(it));
        }
    }

    /// A later command about this user counts instead.
    pub(super) fn overtake_carried(&mut self, user: UserHash) {
        let is_about = |it: &mut GracefulCommand| match it.action {
            GracefulAction::Move(hash, _) | GracefulAction::Kick(hash, _) => hash == user.0,
            GracefulAction::Flush(..) => false,
        };
        let overtaken = self.gentle.carried.set_aside.extract_if(.., is_about);
        for command in overtaken.collect::<Vec<_>>() {
            let why = Some(OrderError::Overtaken.to_string());
            self.say(Event::Unattended(words(&command.action), why));
        }
    }

    /// Logs the result if the ticket belongs to a resumed command. Returns whether it does.
    pub(super) fn log_unattended(&mut self, ticket: Ticket, error: Option<&RequestError>) -> bool {
        let Some(words) = self.gentle.carried.resumed.remove(&ticket) else {
            return false;
        };
        self.say(Event::Unattended(words, error.map(ToString::to_string)));
        true
    }

    fn set_commands_aside(&mut self) {
        let mut commands = self.take_graceful_flushes();
        self.gentle.waiting.retain(|it| {
            let command = action(it).map(|action| (it.ticket, action, it.grace.until()));
            let stays = command.is_none();
            commands.extend(command);
            stays
        });
        for (ticket, action, Mono(until)) in commands {
            let carried = &mut self.gentle.carried;
            carried.set_aside.push(GracefulCommand { action, until });
            if carried.resumed.remove(&ticket).is_none() {
                self.answer(ticket, Err(OrderError::GoesOn.into()));
            }
        }
    }

    fn resume_command(&mut self, GracefulCommand { action, until }: GracefulCommand) {
        let (carried, until) = (&mut self.gentle.carried, Mono(until));
        carried.tickets += 1;
        let ticket = Ticket(FIRST_TICKET + carried.tickets);
        carried.resumed.insert(ticket, words(&action));
        let (user, order) = match action {
            GracefulAction::Move(user, to) => (user, Order::Move(UserHash(user), to)),
            GracefulAction::Kick(user, name) => (user, Order::KickUser(name)),
            GracefulAction::Flush(backends, max) => {
                if let Err(error) = self.reset_backends(ticket, backends.into(), max, Some(until)) {
                    self.answer(ticket, Err(error));
                }
                return;
            }
        };
        self.gentle.waiting.push(Waiting {
            ticket,
            request: Request::Order(order),
            user: UserHash(user),
            grace: GracePeriod::new(self.now.mono, until),
        });
        self.gentle.look = Some(self.now.mono);
    }
}
