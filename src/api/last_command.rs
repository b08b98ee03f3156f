//! Who changed a backend last: `homing backend health` names that operator.

use std::collections::BTreeMap;

use homing_core::Wall;
use homing_wire::admin::Command;
use homing_wire::audit::AuditEntry;
use homing_wire::identity::{BackendId, MemberId};

/// Backends whose last command is remembered. A tier has some hundred; one with more forgets the oldest command.
pub(crate) const KEPT_MAX: usize = 4096;

/// An operator's command at some proxy of the tier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastCommand {
    /// The command and its sender.
    pub entry: AuditEntry,
    /// The proxy that has received the command.
    pub proxy: MemberId,
    /// Whether `proxy` is this one.
    pub is_local: bool,
    /// When this proxy heard about the command.
    pub at: Wall,
}

impl LastCommand {
    /// The sender in the words of the log, behind the proxy if that is another one.
    pub fn sender(&self) -> String {
        let client = &self.entry.client;
        match self.is_local {
            true => client.to_string(),
            false => format!("at proxy {}: {client}", self.proxy),
        }
    }

    /// The sender in the words of events: `root at 10.1.0.3`.
    pub fn operator(&self) -> String {
        self.entry.client.operator_at(self.proxy)
    }

    /// The backend whose state or weight the command changes. A weight that comes with a name or a tag does not count.
    fn backend(&self) -> Option<BackendId> {
        match self.entry.command.action()? {
            Command::HostSet(weight) | Command::HostUpdate(weight) => {
                (weight.name.is_none() && weight.tag.is_none()).then_some(weight.backend)
            }
            Command::HostUp(backend)
            | Command::HostDown(backend)
            | Command::DrainBegin { backend, .. }
            | Command::DrainCancel(backend)
            | Command::HealthHold(backend)
            | Command::HealthRelease(backend) => Some(*backend),
            _ => None,
        }
    }
}

/// The last command that has changed each backend, for a bounded number of backends.
#[derive(Clone, Debug, Default)]
pub struct LastCommands(BTreeMap<BackendId, LastCommand>);

impl LastCommands {
    /// Remembers a command if it changes a backend.
    pub fn note(&mut self, command: LastCommand) {
        let Some(backend) = command.backend() else {
            return;
        };
        if self.0.len() >= KEPT_MAX && !self.0.contains_key(&backend) {
            let oldest = self.0.iter().min_by_key(|(_, last)| last.at);
            if let Some(oldest) = oldest.map(|(&backend, _)| backend) {
                self.0.remove(&oldest);
            }
        }
        self.0.insert(backend, command);
    }

    /// The backends whose last command has begun a drain, each with its operator.
    pub fn drains(&self) -> impl Iterator<Item = (BackendId, String)> {
        self.0
            .values()
            .filter_map(|last| match last.entry.command.action()? {
                Command::DrainBegin { backend, .. } => Some((*backend, last.operator())),
                _ => None,
            })
    }

    /// The last command that has changed this backend.
    pub fn of(&self, backend: BackendId) -> Option<&LastCommand> {
        self.0.get(&backend)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(text: &str, at: u64) -> LastCommand {
        LastCommand {
            entry: AuditEntry::decode(text),
            proxy: MemberId::new([10, 1, 0, 3].into(), 9090),
            is_local: false,
            at: Wall(at),
        }
    }

    #[test]
    fn the_last_change_of_a_backend_is_known_with_its_operator() {
        let mut commands = LastCommands::default();
        let ip = |last: u8| BackendId::from([10, 0, 0, last]);
        let lines = [
            "pid 7 uid 1000 (ann): HOST-SET 10.0.0.1 50",
            "10.9.0.1:4711: HOST-DOWN 10.0.0.1",
            // These change no backend.
            "pid 8 uid 0 (root): HOST-FLUSH 10.0.0.1",
            "pid 8 uid 0 (root): USER-MOVE HOST-UP 10.0.0.1",
            "pid 8 uid 0 (root): HOST-DOWN",
        ];
        for (at, line) in lines.iter().enumerate() {
            commands.note(command(line, at as u64));
        }
        let last = commands.of(ip(1)).expect("it was changed");
        assert_eq!(*last, command(lines[1], 1));
        assert_eq!(last.sender(), "at proxy 10.1.0.3:9090: 10.9.0.1:4711");
        assert_eq!(commands.of(ip(2)), None);
    }

    #[test]
    fn commands_for_invented_backends_push_out_the_oldest_ones() {
        let mut commands = LastCommands::default();
        for number in 0..KEPT_MAX as u32 + 2 {
            let ip = std::net::Ipv4Addr::from(0x0a00_0000 + number);
            commands.note(command(&format!("ann: HOST-UP {ip}"), number.into()));
        }
        assert_eq!(commands.0.len(), KEPT_MAX);
        assert_eq!(commands.of([10, 0, 0, 1].into()), None);
        assert!(commands.of([10, 0, 0, 2].into()).is_some());
    }
}
