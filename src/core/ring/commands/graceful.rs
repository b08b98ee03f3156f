//! Graceful commands (docs/protocol/ring-extensions.md, graceful commands). A user's sessions end together when all of
//! them are silent, or when the command's time is nearly over. Until then the user stays, and new logins go there too.

use std::time::Duration;

use super::grace::GracePeriod;
use crate::ring::driver::{Graceful, Request, Ticket, TierCommand};
use crate::{Mono, UserHash};
use homing_wire::upgrade_state::{GracefulAction, WaitingCommand};

/// How often the users who wait are checked for silence.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a command waits until it is known whether all proxies understand QUIET.
const PROOF_LIMIT: Duration = Duration::from_secs(10);

/// A graceful command about one user.
#[derive(Debug)]
pub(crate) struct GracefulCommand {
    pub ticket: Ticket,
    pub request: Request,
    pub user: UserHash,
    pub grace: GracePeriod,
}

impl GracefulCommand {
    /// The command as an upgrade carries it over. `None`: no section can carry this kind.
    fn to_waiting(&self) -> Option<WaitingCommand> {
        let (Request::Command(command) | Request::KickNoWait(command)) = &self.request else {
            return None;
        };
        let action = match command {
            TierCommand::Move(user, backend) => GracefulAction::Move(user.0, *backend),
            TierCommand::KickUser(name) => GracefulAction::Kick(self.user.0, name.clone()),
            _ => return None,
        };
        Some(WaitingCommand {
            ticket: self.ticket.0,
            action,
            until: Some(self.grace.until().0),
            wait_left: Duration::ZERO,
            pace: None,
        })
    }
}

/// A command that is not accepted until a QUIET has come round the ring.
#[derive(Debug)]
struct Unproven {
    ticket: Ticket,
    command: Graceful,
    until: Mono,
}

/// The graceful commands that wait at this proxy.
#[derive(Debug, Default)]
pub(crate) struct GracefulCommands {
    unproven: Vec<Unproven>,
    waiting: Vec<GracefulCommand>,
    /// When the users of `waiting` are checked next.
    next_check: Option<Mono>,
}

impl GracefulCommands {
    pub fn count(&self) -> usize {
        self.unproven.len() + self.waiting.len()
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        let unproven = self.unproven.iter().map(|command| command.until);
        let waiting = self.waiting.iter().map(|command| command.grace.until());
        let check = self.next_check.filter(|_| !self.waiting.is_empty());
        unproven.chain(waiting).chain(check).min()
    }

    pub fn add_unproven(&mut self, ticket: Ticket, command: &Graceful, now: Mono) {
        self.unproven.push(Unproven {
            ticket,
            command: command.clone(),
            until: now + PROOF_LIMIT,
        });
    }

    pub fn has_unproven(&self) -> bool {
        !self.unproven.is_empty()
    }

    /// Takes all commands that are not accepted yet.
    pub fn take_unproven(&mut self) -> Vec<(Ticket, Graceful)> {
        let all = self.unproven.drain(..);
        all.map(|unproven| (unproven.ticket, unproven.command))
            .collect()
    }

    /// Gives up the commands that are not accepted yet, and whose wait for that ends by `time`.
    pub fn drop_unproven(&mut self, time: Mono) -> impl Iterator<Item = Ticket> {
        let overdue = self
            .unproven
            .extract_if(.., move |unproven| unproven.until <= time);
        overdue.map(|unproven| unproven.ticket)
    }

    /// A command begins to wait. Its user is checked at once.
    pub fn add(&mut self, command: GracefulCommand, now: Mono) {
        self.waiting.push(command);
        self.next_check = Some(now);
    }

    pub fn get(&self, ticket: Ticket) -> Option<&GracefulCommand> {
        self.waiting.iter().find(|command| command.ticket == ticket)
    }

    /// Takes a command whose user is quiet.
    pub fn take(&mut self, ticket: Ticket) -> Option<GracefulCommand> {
        let at = self
            .waiting
            .iter()
            .position(|command| command.ticket == ticket)?;
        Some(self.waiting.swap_remove(at))
    }

    /// Forgets a command that is carried out by other means.
    pub fn forget(&mut self, ticket: Ticket) {
        self.waiting.retain(|command| command.ticket != ticket);
    }

    /// Gives up the commands about a user.
    pub fn drop_user(&mut self, user: UserHash) -> impl Iterator<Item = Ticket> {
        let dropped = self
            .waiting
            .extract_if(.., move |command| command.user == user);
        dropped.map(|command| command.ticket)
    }

    /// Takes the commands whose time is over.
    pub fn take_due(&mut self, now: Mono) -> Vec<GracefulCommand> {
        self.waiting
            .extract_if(.., |command| command.grace.is_over(now))
            .collect()
    }

    /// Returns the commands whose users must be checked now, and plans the next check.
    pub fn check(&mut self, now: Mono) -> &[GracefulCommand] {
        let changes = self
            .waiting
            .iter()
            .filter_map(|command| command.grace.next_change(now));
        self.next_check = changes.chain([now + PAUSE]).min();
        &self.waiting
    }

    /// The time of all commands is over.
    pub fn hurry(&mut self, now: Mono) {
        for command in &mut self.waiting {
            command.grace = GracePeriod::new(now, now);
        }
    }

    /// Takes the commands that an upgrade can carry over.
    pub fn take_for_upgrade(&mut self) -> Vec<WaitingCommand> {
        let taken = self
            .waiting
            .extract_if(.., |command| command.to_waiting().is_some());
        taken.filter_map(|command| command.to_waiting()).collect()
    }
}
