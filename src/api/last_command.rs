//! Who changed a backend last: `homing health` names that operator.

use std::collections::BTreeMap;

use homing_core::Wall;
use homing_wire::identity::BackendId;

/// Backends whose last order is remembered. A tier has some hundred; one with more forgets the oldest order.
const KEPT_MAX: usize = 4096;

/// Orders that change whether a backend serves, and with which weight.
const CHANGES: [&str; 8] = [
    "HOST-SET",
    "HOST-UPDATE",
    "HOST-UP",
    "HOST-DOWN",
    "HOMING-DRAIN",
    "HOMING-DRAIN-CANCEL",
    "HOMING-HEALTH-HOLD",
    "HOMING-HEALTH-RELEASE",
];

/// An operator's command for a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastCommand {
    /// The line of the admin protocol, with blanks instead of tabs.
    pub order: String,
    /// Who gave it, in the words of the log.
    pub by: String,
    /// The same in the words of events: `root at 10.1.0.3`.
    pub operator: String,
    /// When this proxy heard about it.
    pub at: Wall,
}

/// The last command that has changed each backend, for a bounded number of backends.
#[derive(Clone, Debug, Default)]
pub struct LastCommands(BTreeMap<BackendId, LastCommand>);

impl LastCommands {
    /// An operator has given a command, in the form of the log: who, a colon, and the command.
    pub fn note(&mut self, text: &str, operator: &str, at: Wall) {
        let Some((by, order)) = text.rsplit_once(": ") else {
            return;
        };
        let mut words = order.split(' ').peekable();
        // Behind the time of a graceful one comes the order itself.
        if words.next_if_eq(&"HOMING-GENTLY").is_some() {
            words.next();
        }
        let is_change = words.next().is_some_and(|word| CHANGES.contains(&word));
        let Some(backend) = words.next().and_then(|word| word.parse().ok()) else {
            return;
        };
        if !is_change {
            return;
        }
        if self.0.len() >= KEPT_MAX && !self.0.contains_key(&backend) {
            let oldest = self.0.iter().min_by_key(|(_, order)| order.at);
            if let Some(oldest) = oldest.map(|(&backend, _)| backend) {
                self.0.remove(&oldest);
            }
        }
        let order = LastCommand {
            order: order.to_owned(),
            by: by.to_owned(),
            operator: operator.to_owned(),
            at,
        };
        self.0.insert(backend, order);
    }

    /// The backends whose last command has begun a drain, each with its operator.
    pub fn drains(&self) -> impl Iterator<Item = (BackendId, &str)> {
        let drains = self
            .0
            .iter()
            .filter(|(_, last)| last.order.contains("HOMING-DRAIN "));
        drains.map(|(&backend, last)| (backend, last.operator.as_str()))
    }

    /// The last order for this backend.
    pub fn of(&self, backend: BackendId) -> Option<&LastCommand> {
        self.0.get(&backend)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_change_of_a_backend_is_known_with_its_operator() {
        let mut orders = LastCommands::default();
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
            orders.note(line, "ann", Wall(at as u64));
        }
        let last = orders.of(ip(1)).expect("it was changed");
        assert_eq!(
            (last.order.as_str(), last.by.as_str(), last.at),
            ("HOST-DOWN 10.0.0.1", "10.9.0.1:4711", Wall(1))
        );
        assert_eq!(orders.of(ip(2)), None);
    }

    #[test]
    fn orders_for_invented_backends_push_out_the_oldest_ones() {
        let mut orders = LastCommands::default();
        for number in 0..KEPT_MAX as u32 + 2 {
            let ip = std::net::Ipv4Addr::from(0x0a00_0000 + number);
            orders.note(
                &format!("ann: HOST-UP {ip}"),
                "ann",
                Wall(u64::from(number)),
            );
        }
        assert_eq!(orders.0.len(), KEPT_MAX);
        assert_eq!(orders.of([10, 0, 0, 1].into()), None);
        assert!(orders.of([10, 0, 0, 2].into()).is_some());
    }
}
