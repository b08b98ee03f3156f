//! Bugs that are put in on purpose, to see whether the simulator finds them. Those with a year were
//! found in proxies in the field; each is made by the driver or on the wire, so the machine itself
//! has no switch for them.

use std::collections::BTreeSet;

use homing_core::moves::State;
use homing_core::ring::{Input, Now};
use homing_wire::ring::MemberId;

use crate::node::Process;
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Nobody is told about users.
    UsersUntold,
    /// A proxy that joins is not told about the users that are there, and what it asks is not heard.
    JoinerUntold,
    /// Sessions on the losing backend of a conflict live on (2014).
    NoConflictKick,
    /// A restarted proxy's list wins over the ring's: who is complete is said the wrong way round (2010).
    JoinerWins,
    /// Idle connections are not probed (2010).
    NoPings,
    /// A SYNC that does not come home is not sent again (2012).
    SyncOnce,
    /// A proxy in the wrong place is not told where to go (2012).
    NoConnect,
    /// Proxies farther away do not learn about a restart (2012).
    ProxiesUntold,
    /// Who begins a move again while others end it is not told that they are through (2016).
    KillsUntold,
    /// In a ring of two a confirmation does not go back by the other connection (2014).
    WeakUnreturned,
    /// SYNC does not say which backends its proxy has (2015).
    HashUnsaid,
    /// USER-KILLED overtakes USER-MOVE (2017).
    MoveLate,
    /// Notes for which the queue has no room are gone.
    NotesForgotten,
    /// Lookups are not woken when their user may go on.
    NoWakes,
    /// Slots of removed backends are given away before the table was swept.
    NoSweep,
    /// A proxy serves for longer than its lease.
    LeaseOutlived,
    /// A half goes on sweeping by its clock.
    HalfExpiresUser,
    /// A half carries out a move.
    HalfMovesUser,
    /// A roll call that has overtaken the user table counts like any other.
    ReverseCallConfirms,
    /// A joining proxy says DONE before it has the table.
    DoneAtOnce,
    /// Every proxy says that it began alone, so no clock counts as that of a ring.
    RingClockUnknown,
    /// A saved time in the future is only limited to now, and no state file says that clocks differed.
    SavedTimesTrusted,
    /// `backend enable` leaves the mark of a failover as it is.
    EnableUnheard,
    /// A backend counts as full without any session.
    SessionsAssumed,
    /// A proxy that hears no votes is elected all the same.
    LeaderWithoutQuorum,
    /// A proxy does not save its placement rules, so a file whose reload was refused wins after a power cut.
    RulesUnsaved,
    /// A `standby` setting is not compared while that backend is down.
    DownStandbyUntold,
    /// A backend that refuses connections is fenced at once.
    RestartFenced,
    /// A check votes whose own account is rejected.
    RejectionVotes,
    /// A check counts as passed although its backend alone rejects it.
    RejectionPasses,
    /// One missed probe counts like a check that is down.
    MissedProbeIsOutage,
    /// A greeting at another port excuses a close at the login, although sessions hang.
    GreetingExcusesClose,
    /// A full backend does not count for the floor.
    FullUncounted,
    /// A shared failure also discards the probes that pass.
    PassesDiscarded,
    /// No user is moved while the vote on any backend is tied.
    TieBlocksFlush,
}

/// What a bug has to know of the process that writes.
#[derive(Debug, Default)]
pub struct Before {
    /// Users, by hash, that were moving and whose sessions had ended everywhere.
    through: BTreeSet<u32>,
    /// The proxy's last SYNC.
    sync: Vec<u8>,
}

impl Before {
    /// Records a process's state before an input.
    pub fn look(process: &mut Process, now: Now) {
        let keys: Vec<_> = process.flags.keys().copied().collect();
        let mut through = BTreeSet::new();
        for key in keys {
            let found = process.ring.whereabouts(key, now, &mut process.table);
            let state = found.moving.map(|(moving, _)| moving.state);
            if matches!(state, Some(State::Flushing | State::Delay)) {
                through.insert(key.hash.0);
            }
        }
        process.before.through = through;
    }

    /// A SYNC of its own that says what the one before has said: the time apart.
    fn repeats(&mut self, line: &[u8]) -> bool {
        let fields: Vec<&[u8]> = line.split(|byte| *byte == b'\t').collect();
        let said = [&fields[..4.min(fields.len())], &fields[fields.len() - 1..]].concat();
        let said = said.join(&b'\t');
        let same = self.sync == said;
        self.sync = said;
        same
    }
}

impl Bug {
    /// What becomes of the lines that a proxy writes; `two`: the ring has no more.
    pub fn rewrite(
        self,
        bytes: &[u8],
        (writer, two): (MemberId, bool),
        before: &mut Before,
    ) -> Vec<u8> {
        let mut kept = Vec::with_capacity(bytes.len());
        let mut late = Vec::new();
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            let word = word(line);
            let own = is_by(writer, line);
            let dropped = match self {
                Bug::SyncOnce => word == b"SYNC" && own && before.repeats(line),
                Bug::KillsUntold => {
                    let through = hash(line).is_some_and(|hash| before.through.contains(&hash));
                    let says_so = word == b"USER-KILLED-EVERYWHERE" && own;
                    through && (says_so || word == b"USER-KILLED")
                }
                Bug::WeakUnreturned => word == b"USER-WEAK" && !own && two,
                _ => self.drops(word),
            };
            if dropped {
                continue;
            }
            match self {
                Bug::JoinerWins if line == b"HOST-HAND-START\t1\n" => {
                    kept.extend_from_slice(b"HOST-HAND-START\t0\n");
                }
                Bug::JoinerWins if line == b"HOST-HAND-START\t0\n" => {
                    kept.extend_from_slice(b"HOST-HAND-START\t1\n");
                }
                Bug::RingClockUnknown if word == b"VERSION" => {
                    kept.extend_from_slice(line.trim_ascii_end());
                    kept.extend_from_slice(b"\talone\n");
                }
                Bug::HashUnsaid if word == b"SYNC" => {
                    let hash = line.iter().rposition(|byte| *byte == b'\t').unwrap_or(0);
                    kept.extend_from_slice(&line[..hash]);
                    kept.extend_from_slice(b"\t0\n");
                }
                Bug::DownStandbyUntold if word == b"RULES" => {
                    kept.extend_from_slice(without_ineffective_standby(line).as_bytes());
                }
                Bug::MoveLate if word == b"USER-MOVE" => late.extend_from_slice(line),
                _ => kept.extend_from_slice(line),
            }
        }
        kept.extend_from_slice(&late);
        kept
    }

    pub fn looks_before(self) -> bool {
        self == Bug::KillsUntold
    }

    fn drops(self, word: &[u8]) -> bool {
        match self {
            Bug::UsersUntold => [b"USER".as_slice(), b"USERS", b"U", b"UU"].contains(&word),
            Bug::JoinerUntold => [b"U".as_slice(), b"UU", b"ASK"].contains(&word),
            Bug::NoConflictKick => word == b"USER-KICK-HASH",
            Bug::NoPings => word == b"PING",
            Bug::NoConnect => word == b"CONNECT",
            Bug::ProxiesUntold => word == b"DIRECTOR",
            _ => false,
        }
    }
}

impl World {
    /// Hands a proxy its own reverse roll calls as if they had come round the ring in order.
    pub fn mistake_reverse_calls(&mut self, n: usize, bytes: &[u8]) {
        const REVERSE_FLAGS: &str = "\t6144\t";
        let links = self.nodes[n]
            .process
            .iter()
            .flat_map(|process| &process.links);
        let accepted = Vec::from_iter(
            links
                .filter(|(_, (_, side))| *side == 1)
                .map(|(conn, _)| *conn),
        );
        for line in String::from_utf8_lossy(bytes).split_inclusive('\n') {
            if line.contains(REVERSE_FLAGS) && is_by(self.nodes[n].id, line.as_bytes()) {
                let in_order = line.replace(REVERSE_FLAGS, "\t2048\t");
                for &conn in &accepted {
                    self.feed(n, Input::Received(conn, in_order.as_bytes()));
                }
            }
        }
    }
}

/// Renames the rule `standby` if no backend is idle by it, which the effect 0 says.
fn without_ineffective_standby(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    match line.split_once("\tstandby\t") {
        Some((head, rule)) if rule.split('\t').nth(1) == Some("0") => {
            format!("{head}\tunknown\t{rule}")
        }
        _ => line.into_owned(),
    }
}

fn word(line: &[u8]) -> &[u8] {
    let end = line.iter().position(|byte| b"\t\n".contains(byte));
    &line[..end.unwrap_or(line.len())]
}

/// The user that a line about the end of sessions names last.
fn hash(line: &[u8]) -> Option<u32> {
    let field = line.trim_ascii_end().rsplit(|byte| *byte == b'\t').next()?;
    std::str::from_utf8(field).ok()?.parse().ok()
}

/// Whether a line's origin is this proxy.
fn is_by(writer: MemberId, line: &[u8]) -> bool {
    line.split(|byte| *byte == b'\t').nth(1) == Some(writer.wire_form().ip().to_string().as_bytes())
        && line.split(|byte| *byte == b'\t').nth(2)
            == Some(writer.wire_form().port().to_string().as_bytes())
}
