//! Our users for a proxy that we have dialled, slice by slice (docs/protocol/ring.md, connections).

use crate::ring::driver::{ConnId, Table};
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::ring::moves::UserMoves;
use crate::ring::tier::TierState;
use crate::snapshot::Snapshot;
use crate::users::{Entry, SHARDS};
use homing_wire::ring::{Command, HandUser, HandUsers, Hash};

/// Users are written until this many bytes wait, and more when those are gone.
const SLICE: usize = 128 * 1024;

/// Sends users to the connections that wait for them. Each connection notes how far it is.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    /// Some connection may be waiting for users.
    is_active: bool,
}

impl Feed {
    pub fn is_active(&self) -> bool {
        self.is_active
    }

    /// A peer has been sent our backends. Its users follow by and by.
    pub fn begin(&mut self, id: ConnId, mesh: &mut Mesh) {
        if let Some(exchange) = mesh.exchange_mut(id) {
            exchange.has_our_backends = true;
            exchange.next_shard = Some(0);
            self.is_active = true;
        }
    }

    /// A proxy is done with sending us its users. One to the right that is joining as we are has been sent ours
    /// before, and nobody else would send it these: all are sent once more. It is in a complete ring when its own SYNC
    /// is home. That has to pass us, and comes behind these users.
    ///
    /// Between Homing proxies only, since a Dovecot does not say that it is joining. With fencing any right gets them: it
    /// may have been away for a moment, and must know every user.
    pub fn repeat(&mut self, left: ConnId, tier: &mut TierState) {
        let has_sent_users = tier
            .mesh
            .connection(left)
            .is_some_and(|peer| peer.has_carried_users());
        if tier.is_handshaked() || !has_sent_users {
            return;
        }
        let may_lack_users = |peer: &PeerConnection| {
            peer.is_dialler()
                && (peer.is_joining() || tier.has_fencing())
                && peer.is_homing()
                && peer.exchange().has_our_backends
        };
        for id in tier.mesh.connection_ids(may_lack_users) {
            let peer = tier.mesh.connection(id);
            let holds_done = peer.is_some_and(|peer| peer.owes_done().is_some());
            if let Some(exchange) = tier.mesh.exchange_mut(id) {
                exchange.repeats_users |= exchange.next_shard.is_none() && !holds_done;
            }
            self.begin(id, &mut tier.mesh);
        }
    }

    /// Writes users to every connection that waits for them and has room.
    pub fn advance<T: Table>(&mut self, moves: &UserMoves, tier: &mut TierState, table: &mut T) {
        if !self.is_active {
            return;
        }
        let waiting = tier
            .mesh
            .connection_ids(|peer| peer.exchange().next_shard.is_some());
        self.is_active = !waiting.is_empty();
        for id in waiting {
            write_slice(id, moves, tier, table);
        }
    }
}

fn write_slice<T: Table>(id: ConnId, moves: &UserMoves, tier: &mut TierState, table: &mut T) {
    let snapshot = tier.fresh(table);
    let mut entries: Vec<Entry> = Vec::new();
    while let Some(peer) = tier
        .mesh
        .connection(id)
        .filter(|peer| peer.waiting() < SLICE)
        && let Some(shard) = peer.exchange().next_shard
    {
        let is_joining = peer.is_joining();
        let is_homing = peer.is_homing();
        let is_repeated = peer.exchange().repeats_users;
        tier.mesh.note_progress(id);
        if let Some(exchange) = tier.mesh.exchange_mut(id) {
            exchange.next_shard = (shard < SHARDS).then_some(shard + 1);
            exchange.repeats_users &= shard < SHARDS;
        }
        if shard == SHARDS {
            if !is_repeated {
                tier.mesh.end_table(id);
            }
            return;
        }
        moves.offer(id, shard, tier, table);
        entries.clear();
        // The lock is held for a copy only.
        table.with(shard, |shard| {
            entries.extend(shard.living(tier.now().wall, &snapshot).copied())
        });
        let was_away = !tier.is_handshaked() || tier.mesh.standing().is_resuming();
        if was_away && !is_joining {
            // The peer is in a complete ring, or has no memory to compare ours with.
            entries.retain(|entry| !entry.is_remembered());
        }
        let mut writer = UserWriter {
            id,
            is_repeated,
            snapshot: &snapshot,
            mesh: &mut tier.mesh,
        };
        match is_homing {
            false => writer.write_singly(&entries),
            true => writer.write_densely(&mut entries),
        }
    }
}

/// Writes the users of one shard to one connection.
struct UserWriter<'a> {
    id: ConnId,
    /// The handshake is over, so the users go out as news.
    is_repeated: bool,
    snapshot: &'a Snapshot,
    mesh: &'a mut Mesh,
}

impl UserWriter<'_> {
    /// A line for each user.
    fn write_singly(&mut self, entries: &[Entry]) {
        let users = entries
            .iter()
            .filter_map(|entry| hand_user(entry, self.snapshot));
        for user in users {
            self.mesh.count_users(self.id, 1);
            self.mesh.send_ahead(self.id, &Command::HandUser(user));
        }
    }

    /// Users of one backend and of nearly one time go into one line.
    fn write_densely(&mut self, entries: &mut Vec<Entry>) {
        if self.is_repeated {
            // Users whose places are being confirmed follow when that is done.
            entries.retain(|entry| !entry.is_weak());
        }
        entries.sort_unstable_by_key(|entry| (entry.backend(), entry.stamp()));
        let mut line: Option<HandUsers<'static>> = None;
        let mut count = 0;
        for user in entries
            .iter()
            .filter_map(|entry| hand_user(entry, self.snapshot))
        {
            count += 1;
            if user.weak {
                self.mesh.send_ahead(self.id, &Command::HandUser(user));
            } else if !line
                .as_mut()
                .is_some_and(|line| line.backend == user.backend && line.push(user.hash, user.time))
            {
                let mut next = HandUsers::new(user.backend, user.time);
                next.push(user.hash, user.time);
                self.write_line(line.replace(next));
            }
        }
        self.write_line(line);
        self.mesh.count_users(self.id, count);
    }

    fn write_line(&mut self, line: Option<HandUsers<'static>>) {
        match line {
            Some(users) if self.is_repeated => {
                self.mesh.send_ahead(self.id, &Command::Users(users))
            }
            Some(users) => self.mesh.send_ahead(self.id, &Command::HandUsers(users)),
            None => {}
        }
    }
}

fn hand_user(entry: &Entry, snapshot: &Snapshot) -> Option<HandUser> {
    Some(HandUser {
        hash: Hash::new(entry.key().hash.0)?,
        backend: snapshot.backend(entry.backend())?.id,
        time: u32::try_from(entry.stamp().0).unwrap_or(u32::MAX),
        weak: entry.is_weak(),
    })
}
