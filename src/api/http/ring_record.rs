//! What the ring did, for metrics and for the page: numbers since the start, and the last events.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::events::{self, Events};
use crate::command_line::command_line;
use crate::disabled::DisabledBackends;
use crate::last_command::{LastCommand, LastCommands};
use homing_core::log_limit::LogLimit;
use homing_core::ring::{Change, Event, Kick, Level};
use homing_core::{Mono, Wall};
use homing_wire::audit::{AuditEntry, Invocation};
use homing_wire::identity::MemberId;
use homing_wire::metrics::{Exposition, Kind};
use homing_wire::upgrade_state::StoredEvent;

/// Command lines whose further steps are recognized. Far fewer run at the same time.
const MAX_INVOCATIONS: usize = 64;

/// Numbers since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Moves that ended sessions.
    pub moves: u64,
    /// Flush scripts run.
    pub flush_scripts: u64,
    /// Kicks that were not part of a move, by whose sessions.
    pub kicks: BTreeMap<&'static str, u64>,
    /// Times that sessions could not be ended.
    pub not_ended: u64,
    /// Moves given up.
    pub move_timeouts: u64,
    /// Users that two proxies had placed differently.
    pub double_placements: u64,
    /// Times that the proxies began to disagree.
    pub desyncs: u64,
    /// What happened, by cause.
    pub events: BTreeMap<&'static str, u64>,
}

impl Counts {
    /// Writes each number as a counter.
    pub fn write_metrics(&self, out: &mut Exposition) {
        let help = "Times that the ring lost synchronisation.";
        out.counter("homing_ring_desyncs", help, self.desyncs);
        let help = "Users that two proxies had placed differently.";
        out.counter("homing_double_placements", help, self.double_placements);
        let help = "Users moved whose sessions were ended here.";
        out.counter("homing_moves", help, self.moves);
        let help = "Moves that timed out.";
        out.counter("homing_move_timeouts", help, self.move_timeouts);
        let help = "Flush scripts run.";
        out.counter("homing_flush_scripts", help, self.flush_scripts);
        let help = "Times that sessions of a user who was moved or kicked could not be ended.";
        out.counter("homing_sessions_not_ended", help, self.not_ended);
        let help = "Kicks that were not part of a move, by whose sessions.";
        out.family("homing_kicks", Kind::Counter, help);
        out.samples("of", self.kicks.clone());
        let help = "Ring events, by cause.";
        out.family("homing_ring_events", Kind::Counter, help);
        out.samples("cause", self.events.clone());
    }
}

/// The counts, the last events and the last commands of operators.
#[derive(Debug, Default)]
pub struct RingRecord {
    counts: Counts,
    /// Why sessions could not be ended the last time.
    unended: String,
    events: Events,
    /// The command lines that have their event, the most recently active last.
    invocations: VecDeque<Invocation>,
    last_commands: LastCommands,
    disabled: DisabledBackends,
    unreachable: BTreeMap<MemberId, Mono>,
    limits: BTreeMap<&'static str, LogLimit>,
}

impl RingRecord {
    /// Sessions end.
    pub fn kicked(&mut self, kick: &Kick, wall: Wall) {
        let of = match kick {
            Kick::Moved(_) => {
                self.counts.moves += 1;
                let text = |count| match count {
                    1 => "a user moves: its sessions end".to_owned(),
                    _ => "users move: their sessions end".to_owned(),
                };
                return self.events.grow(wall, "move", text);
            }
            Kick::Hash(..) => "hash",
            Kick::User(_) | Kick::AtDovecot(_) => "user",
            Kick::Alt(..) => "passdb_field",
            // The event of the move, or of the new locator, says it.
            Kick::Departing(_) | Kick::AtAddress { .. } => return,
        };
        *self.counts.kicks.entry(of).or_default() += 1;
    }

    /// A flush script is run.
    pub fn flushed(&mut self) {
        self.counts.flush_scripts += 1;
    }

    /// Sessions that should have ended go on: how many times more, and why the last time.
    pub fn not_ended(&mut self, more: u64, why: String) {
        self.counts.not_ended += more;
        self.unended = why;
    }

    /// How often sessions could not be ended, and why the last time.
    pub fn unended(&self) -> (u64, String) {
        (self.counts.not_ended, self.unended.clone())
    }

    /// Records a command that an operator has given this proxy, `me`.
    pub fn own_command(&mut self, entry: AuditEntry, me: MemberId, wall: Wall) {
        let command = LastCommand {
            entry,
            proxy: me,
            is_local: true,
            at: wall,
        };
        self.note_command(command);
    }

    fn note_command(&mut self, command: LastCommand) {
        let line = match &command.entry.invocation {
            Some(invocation) => self
                .note_step(invocation)
                .then(|| invocation.line().to_owned()),
            None => Some(command_line(&command.entry.command)),
        };
        if let Some(line) = line {
            self.events
                .add_command(command.at, format!("{}: {line}", command.operator()));
        }
        self.disabled.note(&command);
        self.last_commands.note(command);
    }

    /// Returns whether the step is the first one of its command line.
    fn note_step(&mut self, invocation: &Invocation) -> bool {
        let is_first = !self.invocations.contains(invocation);
        self.invocations.retain(|known| known != invocation);
        if self.invocations.len() == MAX_INVOCATIONS {
            self.invocations.pop_front();
        }
        self.invocations.push_back(invocation.clone());
        is_first
    }

    /// Continues the events of the process before an upgrade. The counters begin afresh.
    pub fn inherit(&mut self, events: Vec<StoredEvent>) {
        self.events.inherit(events);
    }

    /// Notes which proxies are not heard now. Call it every second.
    pub fn note_unreachable(&mut self, missing: &BTreeSet<MemberId>, now: Mono) {
        self.unreachable.retain(|proxy, _| missing.contains(proxy));
        for &proxy in missing {
            self.unreachable.entry(proxy).or_insert(now);
        }
    }

    /// The proxies that are not heard, and since when.
    pub fn unreachable(&self) -> &BTreeMap<MemberId, Mono> {
        &self.unreachable
    }

    /// What operators have changed last.
    pub fn last_commands(&self) -> LastCommands {
        self.last_commands.clone()
    }

    /// Who has disabled which backend.
    pub fn disabled(&self) -> &DisabledBackends {
        &self.disabled
    }

    /// As [`DisabledBackends::inherit`].
    pub fn inherit_disabled(&mut self, saved: DisabledBackends) {
        self.disabled.inherit(saved);
    }

    /// Something happened in the ring.
    pub fn happened(&mut self, event: &Event, wall: Wall, mono: Mono) {
        let counts = &mut self.counts;
        *counts.events.entry(word(event.cause())).or_default() += 1;
        match event {
            Event::MoveTimedOut(..) => counts.move_timeouts += 1,
            Event::TwoBackends { .. } => counts.double_placements += 1,
            Event::NotSynced => counts.desyncs += 1,
            _ => {}
        }
        if let Event::Audit(proxy, entry) = event {
            let command = LastCommand {
                entry: AuditEntry::clone(entry),
                proxy: *proxy,
                is_local: false,
                at: wall,
            };
            return self.note_command(command);
        }
        // Changes of backends are seen in the snapshot, no matter who made them.
        if !matches!(
            event,
            Event::Ordered(Change::Weight { .. } | Change::UpDown { .. })
        ) {
            let text = event.to_string();
            self.say(event.level(), event.cause(), &text, wall, mono);
        }
    }

    /// A line of the log that is for the page too.
    pub fn say(&mut self, level: Level, cause: &'static str, text: &str, wall: Wall, mono: Mono) {
        let level = match level {
            // The page is not for people who look for a mistake in the program.
            Level::Debug => return,
            Level::Info => "info",
            Level::Warning => "warning",
            Level::Error => "error",
        };
        self.add(wall, mono, level, cause, text.to_owned());
    }

    /// Something happened elsewhere; a flood of one cause does not hide the others.
    pub fn add(
        &mut self,
        wall: Wall,
        mono: Mono,
        level: &'static str,
        cause: &'static str,
        text: String,
    ) {
        if self.limits.entry(cause).or_default().allow(mono).is_some() {
            self.events.add(wall, level, cause, text);
        }
    }

    /// The numbers as they are now.
    pub fn counts(&self) -> Counts {
        self.counts.clone()
    }

    /// The last events with a higher number, and the number of the last one.
    pub fn events(&self, after: u64) -> (Vec<events::Event>, u64) {
        (self.events.after(after), self.events.last())
    }
}

/// A label's value has no blank.
fn word(cause: &'static str) -> &'static str {
    match cause {
        "two backends" => "two_backends",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_core::ring::Asker;
    use homing_core::{TagId, UserHash, UserKey};

    #[test]
    fn everything_is_counted_and_a_flood_leaves_room_for_others() {
        let mut record = RingRecord::default();
        let (wall, mono) = (Wall(5), Mono(1));
        let key = UserKey {
            tag: TagId(0),
            hash: UserHash(7),
        };
        for _ in 0..1000 {
            record.kicked(&Kick::Moved(key), wall);
        }
        record.kicked(&Kick::User(b"ann".to_vec()), wall);
        record.happened(&Event::NotSynced, wall, mono);
        record.happened(&Event::Synced(9), wall, mono);
        let change = Change::UpDown {
            backend: [10, 0, 0, 1].into(),
            down: true,
            weight: 1,
            since: wall,
            by: Asker::Operator,
        };
        record.happened(&Event::Ordered(change), wall, mono);
        let counts = record.counts();
        assert_eq!((counts.moves, counts.desyncs), (1000, 1));
        assert_eq!(counts.kicks, BTreeMap::from([("user", 1)]));
        assert_eq!(counts.events["sync"], 2);
        assert_eq!(counts.events["updown"], 1);
        let (events, last) = record.events(0);
        let causes: Vec<_> = events.iter().map(|event| event.cause.as_str()).collect();
        assert_eq!(causes, ["move", "sync", "sync"]);
        assert_eq!(
            (events[0].text.as_str(), events[0].count),
            ("users move: their sessions end", 1000)
        );
        assert_eq!(last, 1002);
    }
}
