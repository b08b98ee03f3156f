//! What operators are told about the ring: the rows of DIRECTOR-LIST (docs/protocol/admin.md, rows).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::connection::Conn;
use super::{ConnId, Draining, FencingStatus, Now, Ring, Table};
use crate::availability::LONG_WAIT;
use crate::members::Member;
use crate::moves::Moving;
use crate::users::{Entry, shard_of};
use crate::{Mono, UserKey, Wall};
use homing_wire::admin::{ConnKind, ConnStatus, DirectorRow, RingStatus, Traffic};
use homing_wire::ring::{MemberId, Role};

/// What the ring knows of one user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Whereabouts {
    /// Its entry; `None`: it is unknown.
    pub entry: Option<Entry>,
    /// Who placed it, or moved it last; `None`: this director.
    pub decider: Option<MemberId>,
    /// Its move, and for how many seconds it has been under way.
    pub moving: Option<(Moving, u64)>,
    /// The drain of its backend.
    pub drain: Option<Draining>,
}

/// The ring as this director sees it, for the health of backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingView {
    /// Who we are.
    pub me: MemberId,
    /// All directors that are not removed, this one included.
    pub directors: BTreeSet<MemberId>,
    /// Our neighbours, and whether they have said that they are Homing.
    pub neighbours: Vec<(MemberId, bool)>,
    /// When each neighbour has said something last.
    pub heard: Vec<(MemberId, Mono)>,
    /// Directors that should be our neighbours, and are not: others have their places.
    pub skipped: BTreeSet<MemberId>,
    /// Directors whose proxies refuse mail clients after `homing leave`, this one included.
    pub absent: BTreeSet<MemberId>,
    /// When the others will refuse our certificate. Only the driver knows it.
    pub certificate_expires: Option<Wall>,
    /// The ring has been complete.
    pub handshaked: bool,
    /// Both neighbours are there, or there are no other directors.
    pub joined: bool,
    /// The right, if it is reached through other directors.
    pub tunnel: Option<MemberId>,
    /// `None`: fencing is off.
    pub fencing: Option<FencingStatus>,
    /// Users whose moves have been held for more than [`LONG_WAIT`].
    pub overdue_moves: usize,
    /// A neighbour whose `standby` settings differ.
    pub other_standbys: Option<MemberId>,
    /// Host names of backends.
    pub names: BTreeMap<IpAddr, String>,
}

/// The rows, in their order.
pub type Report = Vec<DirectorRow>;

const MILLISECOND: u64 = Mono::SECOND / 1000;

impl Ring {
    /// Our left.
    pub fn left(&self) -> Option<MemberId> {
        self.conns.director(self.left?)
    }

    /// Our right.
    pub fn right(&self) -> Option<MemberId> {
        self.conns.director(self.right?)
    }

    /// The director that [`Entry::decided_by`](crate::users::Entry::decided_by) names; `None`: this one.
    pub fn decider(&self, number: u16) -> Option<MemberId> {
        let at = usize::from(number).checked_sub(1)?;
        self.numbers.get(at).copied()
    }

    /// Where this director stands.
    pub fn view(&self) -> RingView {
        let members = self.members.iter().filter(|member| !member.removed);
        let directors: BTreeSet<MemberId> = members.map(|member| member.id).collect();
        let neighbours = [self.left, self.right].into_iter().flatten();
        let neighbours = neighbours.filter_map(|id| {
            let conn = self.conns.get(id)?;
            Some((conn.director?, conn.homing > 0, conn.last_input))
        });
        let neighbours: Vec<_> = neighbours.collect();
        let named = self.director.backends().iter();
        let named = named.filter_map(|it| Some((it.ip, it.name.clone()?)));
        RingView {
            me: self.members.me(),
            joined: directors.len() == 1 || (self.left.is_some() && self.right.is_some()),
            directors,
            neighbours: neighbours.iter().map(|it| (it.0, it.1)).collect(),
            heard: neighbours.iter().map(|it| (it.0, it.2)).collect(),
            skipped: self.skipped(),
            absent: self.absent_proxies(),
            certificate_expires: None,
            handshaked: self.standing.handshaked,
            tunnel: self.right().filter(|&right| self.is_tunnelled(right)),
            fencing: self.fencing(),
            overdue_moves: self.moves_held_longer_than(LONG_WAIT),
            other_standbys: self.other_standbys(),
            names: named.collect(),
        }
    }

    /// Directors that the walk meets before our right, or after our left.
    pub(super) fn skipped(&self) -> BTreeSet<MemberId> {
        let walk = self.members.walk().filter(|member| !member.removed);
        let walk: Vec<MemberId> = walk.map(|member| member.id).collect();
        let at = |id: Option<MemberId>| walk.iter().position(|it| Some(*it) == id);
        let (left, right) = (at(self.left()), at(self.right()));
        let is_skipped = |at: usize| match (left, right) {
            (None, None) => true,
            // The other one is being looked for.
            (Some(it), None) | (None, Some(it)) => at != it && (at == 0 || at + 1 == walk.len()),
            (Some(left), Some(right)) => at < right && at != left || at > left && at != right,
        };
        let skipped = walk.iter().enumerate().filter(|(at, _)| is_skipped(*at));
        skipped.map(|(_, id)| *id).collect()
    }

    /// The ring as it is now: connections whose peers have not said who they are, then all directors in their order.
    pub fn report(&self, now: Now) -> Report {
        let mut strangers = Vec::new();
        let mut known: BTreeMap<MemberId, Vec<(ConnId, &Conn)>> = BTreeMap::new();
        for (&id, conn) in &self.conns.map {
            match conn.director {
                Some(director) => known.entry(director).or_default().push((id, conn)),
                None => strangers.push(DirectorRow::Stranger(traffic(conn))),
            }
        }
        let members = self.members.iter();
        let rows = members.flat_map(|member| {
            let conns = known.remove(&member.id).unwrap_or_default();
            self.rows_of(member, &conns, now)
        });
        strangers.into_iter().chain(rows).collect()
    }

    /// What is known of a user. Changes nothing.
    pub fn whereabouts<T: Table>(&self, key: UserKey, now: Now, table: &mut T) -> Whereabouts {
        let entry = table.with(shard_of(key.hash), |shard| {
            shard.peek(key, now.wall, &self.snapshot).copied()
        });
        let number = entry.map_or(0, |entry| entry.decided_by());
        let moving = self.moves.iter().find(|moving| moving.key == key);
        let ip = entry.and_then(|entry| Some(self.snapshot.backend(entry.backend())?.ip));
        let mut drains = self.drains().into_iter();
        Whereabouts {
            entry,
            decider: self.decider(number),
            moving: moving.map(|it| (it, now.mono.since(it.since) / Mono::SECOND)),
            drain: drains.find(|drain| Some(drain.ip) == ip),
        }
    }

    fn rows_of(&self, member: &Member, conns: &[(ConnId, &Conn)], now: Now) -> Vec<DirectorRow> {
        let director = member.id;
        let failed = member.last_failed();
        let last_failed = failed.map_or(0, |at| wall_of(at, now));
        if director == self.members.me() {
            return vec![DirectorRow::Ourselves {
                director,
                last_failed,
                ring: self.ring_status(now.wall),
                sync_ms: self.round.took / MILLISECOND,
            }];
        }
        if conns.is_empty() {
            return vec![DirectorRow::Unconnected {
                director,
                removed: member.removed,
                last_failed,
            }];
        }
        let row = |&(id, conn): &(ConnId, &Conn)| DirectorRow::Connection {
            director,
            kind: self.kind_of(id, conn),
            last_failed,
            traffic: traffic(conn),
        };
        conns.iter().map(row).collect()
    }

    fn kind_of(&self, id: ConnId, conn: &Conn) -> ConnKind {
        if self.left == Some(id) {
            ConnKind::Left
        } else if self.right == Some(id) {
            ConnKind::Right
        } else if conn.is_dialler() {
            ConnKind::Out
        } else {
            ConnKind::In
        }
    }

    fn ring_status(&self, now: Wall) -> RingStatus {
        if !self.standing.handshaked {
            return RingStatus::Handshaking;
        }
        if self.standing.synced && !self.standing.open {
            return RingStatus::Synced;
        }
        let since = self.standing.sync_since.unwrap_or(now);
        RingStatus::Syncing(now.0.saturating_sub(since.0))
    }
}

fn traffic(conn: &Conn) -> Traffic {
    let tally = &conn.tally;
    Traffic {
        status: match (conn.established, conn.role) {
            (None, Role::Acceptor) => ConnStatus::Receiving(tally.users),
            (None, Role::Dialler) => ConnStatus::Sending(tally.users),
            (Some(_), _) if conn.synced => ConnStatus::Synced,
            (Some(_), _) => ConnStatus::Syncing,
        },
        ping_ms: tally.ping / MILLISECOND,
        bytes_in: tally.bytes_in,
        bytes_out: tally.bytes_out,
        buffered: conn.waiting() as u64,
        peak: tally.peak,
        last_read: tally.last_read,
        last_write: tally.last_write,
        tls: conn.secure,
    }
}

/// When something was that the other clock saw.
fn wall_of(at: Mono, now: Now) -> u64 {
    now.wall.0.saturating_sub(now.mono.since(at) / Mono::SECOND)
}
