//! A director that the others may have given up joins the ring again (docs/protocol/ring.md, a director that stood
//! still).
//!
//! It has stood still, or its lease has expired. Either way the others may have moved users without it. It keeps what it
//! knows as if that had been read from the state file, so everything that a complete ring says counts more.

use super::event::Level;
use super::{Event, Notice, Recall, Ring, Table};
use crate::Mono;
use crate::state::SavedBackend;
use crate::users::{SHARDS, Shard};
use homing_wire::ring::Stamps;

/// Neighbours give a silent director up 6 s after their PING at the earliest. It must have stopped by then.
const STALL: u64 = 5 * Mono::SECOND;
/// The driver may sleep for a second, so a shorter limit would find stalls that are none.
const SHORTEST_STALL: u64 = 2 * Mono::SECOND;
/// Most users that are announced at once after a stall because the ring did not know them: half a megabyte. The rest
/// are announced when they are refreshed.
const MAX_UNKNOWN: usize = 65_536;

/// How long this director's proxy may relay and log users in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// For ever: no other director counts on this one.
    Always,
    /// The driver feeds [`super::Input::Stalled`] if `stall` nanoseconds pass between two of its turns.
    Watched {
        /// The proxy may go on for so long from the beginning of the driver's turn.
        stall: u64,
        /// It must wait instead: the director is catching up.
        is_paused: bool,
    },
    /// With fencing: until the lease expires. `None`: there is none.
    Leased(Option<Mono>),
}

impl Ring {
    /// What the proxy may do. The driver asks at the end of each turn.
    pub fn permission(&self) -> Permission {
        if let Some(lease) = &self.lease {
            return Permission::Leased(lease.until(self.standing.handshaked));
        }
        if self.standing.synced && self.left.is_none() && self.right.is_none() {
            return Permission::Always;
        }
        let given_up = self.limits.ping_idle.saturating_sub(Mono::SECOND);
        Permission::Watched {
            stall: given_up.clamp(SHORTEST_STALL, STALL),
            is_paused: self.is_rejoining,
        }
    }

    /// With fencing the lease decides: the others move nobody while it lasts.
    pub(super) fn stalled<T: Table>(&mut self, time: u64, table: &mut T) {
        let has_met_nobody = !self.standing.handshaked && self.conns.map.is_empty();
        if matches!(self.permission(), Permission::Watched { .. }) && !has_met_nobody {
            self.say(Event::Notice(Notice::Stalled(time / Mono::SECOND)));
            self.rejoin("Stood still, joining again", table);
        }
    }

    /// What waits in the connections is old, and the handshakes on them spoke for a complete ring. So all are closed.
    pub(super) fn rejoin<T: Table>(&mut self, why: &str, table: &mut T) {
        for id in self.conns.ids(|_| true) {
            self.close(id, why, Level::Debug);
        }
        self.next_round();
        self.become_unsynced();
        self.standing.handshaked = false;
        self.is_rejoining = true;
        self.stale = true;
        self.recall = Recall::NotYet;
        self.started = self.now.wall;
        (self.begun_alone, self.missed_flush) = (None, None);
        self.members.begin_grace(self.now.mono);
        self.members.begin_search();
        let gone = self.director.backends().gone().collect();
        self.recall_backends(self.saved_backends(), gone);
        self.close_pairs();
        self.release_all_moves(table);
        self.remember_users(table);
    }

    fn saved_backends(&self) -> Vec<SavedBackend> {
        let backends = self.director.backends();
        let saved = backends.iter().map(|it| SavedBackend {
            ip: it.ip,
            name: it.name.clone(),
            tag: backends.tag_name(it.tag).to_vec(),
            vhosts: it.vhosts,
            down: it.down,
            mark: None,
            last_updown_change: it.last_updown_change,
            stamps: Stamps {
                ordered: it.ordered.0,
                emptied: it.emptied.0,
            },
        });
        saved.collect()
    }

    /// From now on every user counts as read from the state file.
    pub(super) fn remember_users<T: Table>(&mut self, table: &mut T) {
        self.recent_lines.forget();
        for shard in 0..SHARDS {
            table.with(shard, Shard::remember_all);
        }
    }

    /// The ring is synced again. Users that a complete ring has not named are left. After a stall they may have sessions
    /// here, so the others must learn of them. After fencing they have none.
    pub(super) fn finish_rejoining<T: Table>(&mut self, table: &mut T) {
        if !self.is_rejoining || !self.standing.handshaked {
            return;
        }
        self.is_rejoining = false;
        if self.lease.is_none() {
            self.say(Event::Notice(Notice::CaughtUp));
        }
        if self.recall != Recall::Never {
            return;
        }
        let (now, snapshot) = (self.now.wall, self.fresh(table));
        self.recent_lines.forget();
        let mut unknown = Vec::new();
        for shard in 0..SHARDS {
            table.with(shard, |shard| match self.lease {
                Some(_) => shard.forget_remembered(),
                None => {
                    let living = shard.living(now, &snapshot).copied();
                    let left = living.filter(|it| it.is_remembered() && !it.is_weak());
                    unknown.extend(left.take(MAX_UNKNOWN - unknown.len()));
                }
            });
        }
        table.displaced(None);
        for entry in unknown {
            self.tell_user(&entry, None);
        }
    }
}
