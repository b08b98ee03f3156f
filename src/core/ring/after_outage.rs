//! Directors that come together after all were off: each brings what it remembers, and the later order
//! counts (docs/protocol/ring.md, between Homing directors).

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::reset::Reset;
use super::{ConnId, Recall, Ring, Table};
use crate::backends::{HostLine, NewerSide, SURE};
use crate::users::{SHARDS, StaleSide, missed_flush};
use crate::{Mono, Wall};
use homing_wire::ring::{Command, HOMING_ROLL, HOMING_STAMPS, MemberId, Order};

/// After this long two directors that have met have told each other all users.
const MEETING: u64 = 10 * Mono::SECOND;

impl Ring {
    /// What a line about a backend counts against what is known here, as [`crate::backends::Backends::merge`] has
    /// it. `None`: ours is the later order.
    pub(super) fn weigh(&self, line: &HostLine<'_>, agreed: u64) -> Option<u64> {
        // Then the next word counts, however old the order is: the other members of a ring would never agree with one that
        // goes by stamps.
        let is_in_a_ring = self.standing.handshaked || self.recall == Recall::Never;
        if is_in_a_ring || agreed == SURE {
            return Some(agreed);
        }
        self.weigh_by_stamps(line, agreed)
    }

    /// The same for a line of a handshake in which neither side takes over what the other one has.
    pub(super) fn weigh_handed(&self, id: ConnId, line: &HostLine<'_>) -> Option<u64> {
        match self.compares_stamps(id) {
            true => self.weigh_by_stamps(line, 0),
            false => Some(0),
        }
    }

    fn weigh_by_stamps(&self, line: &HostLine<'_>, agreed: u64) -> Option<u64> {
        let backends = self.director.backends();
        match backends.later(line) {
            _ if backends.is_as_told(line) => Some(agreed),
            NewerSide::Ours => None,
            NewerSide::Theirs => Some(SURE),
            NewerSide::Neither => Some(agreed),
        }
    }

    /// Whether the later order about a backend counts in a handshake. Between complete rings only if the other director
    /// does the same: an older one takes our block as it comes.
    fn compares_stamps(&self, id: ConnId) -> bool {
        let begins = |conn: &super::Conn| {
            conn.homing >= HOMING_ROLL || conn.joining && conn.established.is_none()
        };
        let begins = self.conns.get(id).is_some_and(begins);
        begins || self.recalls() || !self.standing.handshaked
    }

    /// Whether what is known here is what directors have agreed on. One that has begun alone, with what it had saved,
    /// serves; but others may remember later orders and moves.
    fn knows_a_ring(&self) -> bool {
        self.standing.handshaked && !self.recalls()
    }

    /// The same as the director at the other end is to see it. A director in a complete ring has sessions of its own, and
    /// so has one that has begun alone: neither takes over what the other one has.
    pub(super) fn speaks_for_a_ring(&self, id: ConnId) -> bool {
        let compares = |conn: &super::Conn| conn.joining && conn.homing >= HOMING_STAMPS;
        let compares = self.conns.get(id).is_some_and(compares);
        self.standing.handshaked && !(compares && self.recalls())
    }

    /// Whether this director has begun alone, with what it had saved, and users of that may be left.
    pub(super) fn recalls(&self) -> bool {
        self.begun_alone.is_some_and(|until| self.now.mono < until)
    }

    /// Nobody was found: what was saved counts, until somebody brings something later.
    pub(super) fn begin_alone(&mut self) {
        if self.recall == Recall::NotYet && self.recalled.is_some() {
            let expire = u64::from(self.director.config().expire_secs) * Mono::SECOND;
            self.begun_alone = Some(self.now.mono.after(expire));
        }
    }

    /// A line was followed: when that was ordered.
    pub(super) fn stamp_host(&mut self, line: &HostLine<'_>, changed: bool, agreed: u64) {
        let (joined, now) = (self.knows_a_ring(), self.now.wall);
        let backends = self.director.backends();
        let (Some(stamps), Some(known)) = (line.stamps, backends.find(line.ip)) else {
            // Somebody who knows no stamps has ordered it a moment ago, or brings its settings.
            if changed && self.standing.handshaked {
                self.director.change_backends().stamp(line.ip, now);
            }
            return;
        };
        if !joined && stamps.emptied > known.emptied.0 {
            self.emptied = true;
        } else if joined && missed_flush(known.emptied.0, stamps.emptied) {
            self.missed_flush = Some(self.now.mono);
        }
        if let Some(new) = backends.new_stamps(line.ip, stamps, !joined && agreed == SURE) {
            self.director.change_backends().set_stamps(line.ip, new);
            self.stale = true;
        }
    }

    /// A director has sent an outdated state of this backend. Sends the present one to all.
    pub(super) fn contradict(&mut self, ip: IpAddr) {
        let backends = self.director.backends();
        if backends.find(ip).is_some() {
            let own = self.own_origin();
            self.tell_host(ip, own, None);
        } else if let Some(when) = backends.gone_since(ip) {
            self.tell_gone(ip, when, None);
        }
    }

    fn tell_gone(&mut self, ip: IpAddr, when: Wall, except: Option<MemberId>) {
        self.broadcast(&Command::HostGone { ip, when: when.0 }, except);
        // Others know no such line, and no later order either.
        let own = self.own_origin();
        let command = Command::Order(own, Order::HostRemove(ip));
        let ring = self.standing.min_version;
        self.conns.write_to(
            |conn| conn.homing < HOMING_STAMPS && (except.is_none() || conn.director != except),
            &command,
            ring,
        );
    }

    /// HOST-GONE. A director that joins a complete ring brings a later order forward when it has joined.
    pub(super) fn host_gone_before(&mut self, id: ConnId, ip: IpAddr, when: Wall) {
        let now = self.now.wall;
        let when = when.min(now);
        let Some(ordered) = self.director.backends().find(ip).map(|it| it.ordered) else {
            return self.director.change_backends().note_removal(ip, when, now);
        };
        let joins = self.conns.get(id).is_some_and(|conn| conn.ignores_hosts);
        if joins || !self.compares_stamps(id) {
            return;
        }
        // Removed and added in one second: it is there.
        if ordered >= when {
            return self.contradict(ip);
        }
        let sender = self.conns.director(id);
        if self.standing.handshaked {
            // The others in its ring follow an order.
            let own = self.own_origin();
            return self.drop_host(ip, true, own, sender);
        }
        self.forget_host(ip, true);
        self.director.change_backends().note_removal(ip, when, now);
        self.tell_gone(ip, when, sender);
        self.sync_ring();
    }

    /// Users that are remembered from before their backend was emptied. If this director has missed that, others first say
    /// where they are now: sessions here that are elsewhere then end.
    pub(super) fn forget_emptied<T: Table>(&mut self, table: &mut T) {
        let has_met = |since| self.now.mono.since(since) >= MEETING;
        if self.standing.synced && self.missed_flush.is_some_and(has_met) {
            self.missed_flush = None;
            self.emptied = true;
        }
        if !std::mem::take(&mut self.emptied) {
            return;
        }
        let snapshot = self.fresh(table);
        self.recent_lines.forget();
        for shard in 0..SHARDS {
            table.with(shard, |shard| shard.forget_emptied(&snapshot));
        }
        table.displaced(None);
    }

    /// Backends that are being flushed are in the snapshot, for anyone who saves it: the next process says that they
    /// were.
    pub(super) fn show_flushes(&mut self) {
        if self.resets.is_empty() && self.director.flushing().is_empty() {
            return;
        }
        let hosts: BTreeSet<IpAddr> = self.resets.iter().flat_map(Reset::hosts).collect();
        if !hosts.iter().eq(self.director.flushing()) {
            self.director.set_flushing(hosts.into_iter().collect());
            self.stale = true;
        }
    }

    /// How far what a connection says of users is the past; `handed`: it says so in its handshake.
    pub(super) fn past_of(&self, id: ConnId, handed: bool) -> StaleSide {
        // With fencing: a director may get its lease between its VERSION and its hosts. Its users must not count as
        // remembered then, or they would be forgotten with our first lease.
        let has_lease = |conn: &super::Conn| self.lease.is_some() && conn.gave_hosts;
        let conn = self.conns.get(id);
        let joining = conn.is_some_and(|conn| conn.joining && !has_lease(conn));
        match (self.speaks_for_a_ring(id), joining) {
            (false, true) => StaleSide::Both,
            (false, false) if self.is_rejoining || self.lease.is_some() => StaleSide::Outdated,
            (false, false) => StaleSide::Ours,
            (true, true) if handed => StaleSide::Theirs,
            (true, _) => StaleSide::Neither,
        }
    }
}
