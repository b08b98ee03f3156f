//! Commands that wait during an upgrade (docs/protocol/takeover.md).
//!
//! The old process sets moves, flushes and graceful kicks aside, so that none begins a move which the new process would
//! not know of. The new process resumes them, or the old one does if the upgrade fails. Each keeps its ticket, and is
//! answered by the process that ends it. The log has the result too, since its operator may have gone.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use super::gentle::Waiting;
use super::{Event, GracePeriod, Order, OrderError, Request, RequestError, Ring, Table, Ticket};
use crate::ip_text::ip_text;
use crate::{Mono, UserHash};
use homing_wire::carry_over::{GracefulAction, RingKnowledge, WaitingCommand};

/// How often it is checked whether the commands can be resumed.
const PAUSE: u64 = Mono::SECOND / 10;
/// A command whose time is over waits this long for the ring and for the sessions of the old process.
const PATIENCE: u64 = 10 * Mono::SECOND;
/// A resumed move may wait at least this long, so that a lost question can be repeated.
const SHORTEST_WAIT: Duration = Duration::from_secs(5);

/// Where an upgrade stands, and the commands that it has interrupted.
#[derive(Debug, Default)]
pub(super) struct Carried {
    is_upgrading: bool,
    /// What the process before knew of the others, until [`super::Input::Start`] uses it.
    pub knowledge: Option<RingKnowledge>,
    set_aside: Vec<WaitingCommand>,
    /// When the upgrade was over.
    since: Mono,
    /// When `set_aside` is checked next.
    pub look: Option<Mono>,
    /// The resumed commands, in the words of the log.
    resumed: BTreeMap<Ticket, String>,
}

impl Carried {
    pub fn len(&self) -> usize {
        self.set_aside.len()
    }

    /// How many of the commands that are set aside are flushes.
    pub fn flushes(&self) -> usize {
        let actions = self.set_aside.iter().map(|command| &command.action);
        actions
            .filter(|action| matches!(action, GracefulAction::Flush(..)))
            .count()
    }

    /// Whether this process is about to hand over, or has taken over and not yet joined the ring.
    pub fn is_upgrading(&self) -> bool {
        self.is_upgrading
    }
}

/// `None`: no section can carry this kind of graceful command.
fn graceful_command(waiting: &Waiting) -> Option<WaitingCommand> {
    let (Request::Order(order) | Request::KickNoWait(order)) = &waiting.request else {
        return None;
    };
    let action = match order {
        Order::Move(user, backend) => GracefulAction::Move(user.0, *backend),
        Order::KickUser(name) => GracefulAction::Kick(waiting.user.0, name.clone()),
        _ => return None,
    };
    Some(WaitingCommand {
        ticket: waiting.ticket.0,
        action,
        until: Some(waiting.grace.until().0),
        wait_left: Duration::ZERO,
    })
}

fn words(command: &WaitingCommand) -> String {
    let what = match &command.action {
        GracefulAction::Move(user, to) => format!("move of user {user} to {}", ip_text(*to)),
        GracefulAction::Kick(_, name) => format!("kick of {}", name.escape_ascii()),
        GracefulAction::Flush(backends, _) => match backends[..] {
            [one] => format!("flush of {}", ip_text(one)),
            _ => format!("flush of {} backends", backends.len()),
        },
    };
    match command.until {
        Some(_) => format!("graceful {what}"),
        None => what,
    }
}

impl Ring {
    /// The commands that are set aside for the next process.
    pub fn waiting_commands(&self) -> &[WaitingCommand] {
        &self.gentle.carried.set_aside
    }

    /// Takes the commands of the process before, and whether its proxy had left the tier. Before any input. The commands
    /// wait for [`super::Input::Upgrading`].
    pub fn inherit_commands(&mut self, commands: Vec<WaitingCommand>, has_left: bool) {
        self.gentle.carried.set_aside = commands;
        self.gentle.carried.is_upgrading = true;
        self.set_has_left(has_left);
        // Neighbours may connect, and send roll calls, before the old process has said which leases it has granted.
        self.presume_leases();
    }

    pub(super) fn set_upgrading(&mut self, is_upgrading: bool) {
        self.gentle.carried.is_upgrading = is_upgrading;
        self.gentle.carried.since = self.now.mono;
    }

    /// Sets commands aside during an upgrade, and resumes them after it. Every input, before any of them has a turn.
    pub(super) fn carry_commands<T: Table>(&mut self, table: &T) {
        let now = self.now.mono;
        let carried = &mut self.gentle.carried;
        carried.look = None;
        if carried.is_upgrading {
            return self.set_commands_aside();
        }
        if carried.set_aside.is_empty() {
            return;
        }
        let patience = carried.since.after(PATIENCE);
        let commands = take(&mut carried.set_aside);
        // A user seems quiet until the old process has listed its sessions, and the other directors can be asked.
        let is_ready =
            self.standing.handshaked && self.standing().synced && table.knows_all_tasks();
        for command in commands {
            if is_ready || now >= patience.max(Mono(command.until.unwrap_or(0))) {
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
            for command in take(&mut self.gentle.carried.set_aside) {
                self.resume_command(command);
            }
        }
    }

    /// A later command about this user counts instead.
    pub(super) fn overtake_carried(&mut self, user: UserHash) {
        let is_about = |command: &mut WaitingCommand| match command.action {
            GracefulAction::Move(hash, _) | GracefulAction::Kick(hash, _) => hash == user.0,
            GracefulAction::Flush(..) => false,
        };
        let overtaken = self.gentle.carried.set_aside.extract_if(.., is_about);
        for command in overtaken.collect::<Vec<_>>() {
            let ticket = self.note_resumed(&command);
            self.answer(ticket, Err(OrderError::Overtaken.into()));
        }
    }

    /// Logs the result if the ticket belongs to a resumed command.
    pub(super) fn log_resumed(&mut self, ticket: Ticket, error: Option<&RequestError>) {
        if let Some(words) = self.gentle.carried.resumed.remove(&ticket) {
            self.say(Event::Unattended(words, error.map(ToString::to_string)));
        }
    }

    fn note_resumed(&mut self, command: &WaitingCommand) -> Ticket {
        let ticket = Ticket(command.ticket);
        self.gentle.carried.resumed.insert(ticket, words(command));
        ticket
    }

    fn set_commands_aside(&mut self) {
        let mut commands = self.take_flushes();
        commands.extend(self.take_planned_moves());
        self.gentle.waiting.retain(|waiting| {
            let command = graceful_command(waiting);
            let stays = command.is_none();
            commands.extend(command);
            stays
        });
        self.gentle.carried.set_aside.extend(commands);
    }

    fn resume_command(&mut self, command: WaitingCommand) {
        let now = self.now.mono;
        let ticket = self.note_resumed(&command);
        let until = command.until.map(Mono);
        let (user, order) = match command.action {
            GracefulAction::Flush(backends, max) => {
                if let Err(error) = self.reset_backends(ticket, backends.into(), max, until) {
                    self.answer(ticket, Err(error));
                }
                return;
            }
            GracefulAction::Move(user, to) if until.is_none() => {
                let wait = command.wait_left.max(SHORTEST_WAIT).as_nanos();
                let until = now.after(u64::try_from(wait).unwrap_or(u64::MAX));
                return self.plan_move_until(ticket, UserHash(user), to, until);
            }
            GracefulAction::Move(user, to) => (user, Order::Move(UserHash(user), to)),
            GracefulAction::Kick(user, name) => (user, Order::KickUser(name)),
        };
        self.gentle.waiting.push(Waiting {
            ticket,
            request: Request::Order(order),
            user: UserHash(user),
            grace: GracePeriod::new(now, until.unwrap_or(now)),
        });
        self.gentle.look = Some(now);
    }
}
