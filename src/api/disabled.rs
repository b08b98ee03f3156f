//! Who has disabled each backend. The ring's list of backends has no operators, so each proxy notes the commands that
//! it hears, and keeps them in a file of its own.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::last_command::{KEPT_MAX, LastCommand};
use homing_core::Wall;
use homing_wire::admin::Command;
use homing_wire::identity::BackendId;

/// The first line of the file. A JSON object follows, with a [`Disabled`] for each backend.
const HEAD: &str = "homing disabled backends 1\n";
/// How many seconds after its command a backend may go down. A command waits up to a minute for the ring.
const MAX_DELAY: u64 = 70;

/// An operator's command that has taken a backend down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Disabled {
    /// The operator, in the words of events: `root at 10.1.0.3`.
    pub by: String,
    /// When the command was given, seconds since 1970.
    pub at: u64,
}

/// The commands that have taken backends down, for a bounded number of backends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DisabledBackends(BTreeMap<BackendId, Disabled>);

impl DisabledBackends {
    /// Remembers a command that takes a backend down, until one brings it up.
    pub fn note(&mut self, command: &LastCommand) {
        match command.entry.command.action() {
            Some(Command::HostDown(backend)) => {
                let (by, at) = (command.operator(), command.at.0);
                self.insert(*backend, Disabled { by, at });
            }
            Some(Command::HostUp(backend)) => drop(self.0.remove(backend)),
            _ => {}
        }
    }

    /// Adds what an earlier process has saved. The commands that this one has heard are newer.
    pub fn inherit(&mut self, saved: DisabledBackends) {
        for (backend, disabled) in std::mem::replace(self, saved).0 {
            self.insert(backend, disabled);
        }
    }

    fn insert(&mut self, backend: BackendId, disabled: Disabled) {
        if self.0.len() >= KEPT_MAX && !self.0.contains_key(&backend) {
            let oldest = self.0.iter().min_by_key(|(_, kept)| kept.at);
            if let Some((&oldest, _)) = oldest {
                self.0.remove(&oldest);
            }
        }
        self.0.insert(backend, disabled);
    }

    /// The command for a backend that is down since this date. An older command does not count: the backend has been
    /// up after it, as while this proxy was stopped.
    pub fn of(&self, backend: BackendId, down_since: Wall) -> Option<&Disabled> {
        let disabled = self.0.get(&backend)?;
        (down_since.0 <= disabled.at.saturating_add(MAX_DELAY)).then_some(disabled)
    }

    /// The content of the file.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn encode(&self) -> serde_json::Result<String> {
        Ok(format!("{HEAD}{}\n", serde_json::to_string(&self.0)?))
    }

    /// Reverses [`DisabledBackends::encode`]. `None`: the file is damaged, or of a later format.
    pub fn decode(text: &str) -> Option<DisabledBackends> {
        let backends = serde_json::from_str(text.strip_prefix(HEAD)?);
        backends.ok().map(DisabledBackends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_wire::audit::AuditEntry;
    use homing_wire::identity::MemberId;

    const GOLDEN: &str = include_str!("../../tests/golden/state/state.disabled");

    /// The commands come a second apart, from `first` on.
    fn after(first: u64, lines: &[&str]) -> DisabledBackends {
        let mut backends = DisabledBackends::default();
        for (at, line) in (first..).zip(lines) {
            backends.note(&LastCommand {
                entry: AuditEntry::decode(line),
                proxy: MemberId::new([10, 1, 0, 3].into(), 9090),
                is_local: false,
                at: Wall(at),
            });
        }
        backends
    }

    fn operator(backends: &DisabledBackends, last: u8, down_since: u64) -> Option<&str> {
        let disabled = backends.of([10, 2, 0, last].into(), Wall(down_since))?;
        Some(&disabled.by)
    }

    #[test]
    fn the_operator_outlasts_other_changes_but_not_a_time_in_service() {
        let lines = [
            "pid 7 uid 1000 (ann): HOST-DOWN 10.2.0.11",
            "pid 8 uid 0 (root): HOST-SET 10.2.0.11 50",
            "pid 7 uid 1000 (ann): HOST-DOWN 10.2.0.12",
            "pid 8 uid 0 (root): HOST-UP 10.2.0.12",
        ];
        let backends = after(1000, &lines);
        assert_eq!(operator(&backends, 11, 1060), Some("ann at 10.1.0.3"));
        assert_eq!(operator(&backends, 11, 2000), None);
        assert_eq!(operator(&backends, 12, 1003), None);
    }

    #[test]
    fn the_first_format_opens_whole_and_yields_to_newer_commands() {
        let lines = [
            "pid 7 uid 1000 (ann): HOST-DOWN 10.2.0.11",
            "http token deploy at 10.9.0.1:4711: HOST-DOWN 10.2.0.12",
            "pid 8 uid 0 (root): HOST-DOWN fd00::13",
        ];
        let saved = after(1_800_000_000, &lines);
        assert_eq!(saved.encode().unwrap(), GOLDEN);
        assert_eq!(DisabledBackends::decode(GOLDEN).as_ref(), Some(&saved));
        for damaged in ["", &GOLDEN[..GOLDEN.len() - 2], &GOLDEN[1..]] {
            assert_eq!(DisabledBackends::decode(damaged), None);
        }
        let mut heard = after(1_800_000_009, &["pid 9 uid 1 (bob): HOST-DOWN 10.2.0.11"]);
        heard.inherit(saved);
        assert_eq!(operator(&heard, 11, 0), Some("bob at 10.1.0.3"));
        assert_eq!(operator(&heard, 12, 0), Some("token deploy at 10.1.0.3"));
    }
}
