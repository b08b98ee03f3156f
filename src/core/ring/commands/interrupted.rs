//! Commands that wait during an upgrade (docs/protocol/upgrade.md).
//!
//! The old process sets moves, flushes and graceful kicks aside, so that none begins a move which the new process would
//! not know of. The new process resumes them, or the old one does if the upgrade fails. Each keeps its ticket, and is
//! answered by the process that ends it. The log has the result too, since its operator may have gone.

use std::time::Duration;

use crate::ring::driver::{LocalProxy, Table};
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use crate::{Mono, UserHash};
use homing_wire::upgrade_state::{GracefulAction, WaitingCommand};

/// How often it is checked whether the commands can be resumed.
const PAUSE: Duration = Duration::from_millis(100);
/// A command whose time is over waits this long for the ring and for the sessions of the old process.
const PATIENCE: Duration = Duration::from_secs(10);
/// The drains and rebalances of other proxies wait this long for an upgrade.
const LONGEST_PAUSE: Duration = Duration::from_mins(1);

/// Where an upgrade stands, and the commands that it has interrupted.
#[derive(Debug, Default)]
pub(crate) struct InterruptedCommands {
    is_upgrading: bool,
    /// When the upgrade began or ended.
    since: Mono,
    set_aside: Vec<WaitingCommand>,
}

impl InterruptedCommands {
    /// Whether this process is about to hand over, or has taken over and not yet joined the ring.
    pub fn is_upgrading(&self) -> bool {
        self.is_upgrading
    }

    /// Whether the other proxies must begin no planned move, so that the upgrade finds a moment without any.
    pub fn pauses_other_proxies(&self, now: Mono) -> bool {
        self.is_upgrading && now < self.since + LONGEST_PAUSE
    }

    pub fn set_upgrading(&mut self, is_upgrading: bool, now: Mono) {
        self.is_upgrading = is_upgrading;
        self.since = now;
    }

    /// Takes the commands of the process before. They wait until the upgrade is over.
    pub fn restore(&mut self, commands: Vec<WaitingCommand>) {
        self.set_aside = commands;
        self.is_upgrading = true;
    }

    pub fn all(&self) -> &[WaitingCommand] {
        &self.set_aside
    }

    /// How many of the commands are flushes.
    pub fn flushes(&self) -> usize {
        let is_flush =
            |command: &&WaitingCommand| matches!(command.action, GracefulAction::Flush(..));
        self.set_aside.iter().filter(is_flush).count()
    }

    pub fn set_aside(&mut self, commands: Vec<WaitingCommand>) {
        self.set_aside.extend(commands);
    }

    /// Takes the next command that can be resumed now, and plans the next check for the others.
    pub fn take_next<T: Table>(
        &mut self,
        tier: &mut TierState,
        table: &mut T,
    ) -> Option<WaitingCommand> {
        tier.mesh.timers_mut().stop(Timer::InterruptedCommands);
        if self.is_upgrading || self.set_aside.is_empty() {
            return None;
        }
        let now = tier.now().mono;
        // A user seems quiet until the old process has listed its sessions, and the other proxies can be asked.
        let is_ready =
            tier.is_handshaked() && tier.ring_state().synced && table.proxy().knows_all_tasks();
        let is_overdue = |command: &WaitingCommand| {
            now >= (self.since + PATIENCE).max(Mono(command.until.unwrap_or(0)))
        };
        let Some(at) = self
            .set_aside
            .iter()
            .position(|command| is_ready || is_overdue(command))
        else {
            tier.mesh
                .timers_mut()
                .set(Timer::InterruptedCommands, now + PAUSE);
            return None;
        };
        Some(self.set_aside.remove(at))
    }

    /// Takes the next command, whether the ring is ready for it or not.
    pub fn take_first(&mut self) -> Option<WaitingCommand> {
        (!self.set_aside.is_empty()).then(|| self.set_aside.remove(0))
    }

    /// Takes the commands about a user.
    pub fn take_user(&mut self, user: UserHash) -> Vec<WaitingCommand> {
        let is_about = |command: &mut WaitingCommand| match command.action {
            GracefulAction::Move(hash, _) | GracefulAction::Kick(hash, _) => hash == user.0,
            GracefulAction::Flush(..) => false,
        };
        self.set_aside.extract_if(.., is_about).collect()
    }
}
