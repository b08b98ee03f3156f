//! Backends: lines of other proxies about them (docs/protocol/ring.md, backends).
//!
//! | module | what it is about |
//! |---|---|
//! | `meeting` | the backends in a handshake, and whose count |
//! | `joining` | commands that are given while a proxy joins |
//! | `recall`, `saved` | backends and users of before a restart; what is kept of them |
//! | `clocks` | proxies that return with a wrong clock |
//! | `commands` | operators' changes of one backend |

use super::driver::{Change, CommandError, ConnId, Event, Table};
use super::tier::TierState;
use crate::backends::{Announcer, BackendError, HostLine, Merged, NewerSide, SURE};
use crate::stamp::CoarseStamp;
use crate::users::{SHARDS, missed_flush};
use crate::{BackendSlot, Mono, Wall};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Broadcast, Command, Host, MemberId, Origin};

mod clocks;
pub(crate) mod commands;
pub(crate) mod joining;
mod meeting;
mod recall;
mod saved;

pub use saved::Recall;
use saved::SavedBackends;

/// A slot is free when every shard was swept since its backend went: after the sweep that was under way, and the next.
const SWEEPS: u8 = 2;

/// What becomes of a backend whose users are forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Removed,
    /// The backend stays in the list.
    Emptied,
}

/// A slot that user entries may still name.
#[derive(Debug)]
struct RetiredSlot {
    slot: BackendSlot,
    sweeps_left: u8,
}

/// Keeps this proxy's list of backends in step with those of the others.
#[derive(Debug)]
pub(crate) struct BackendLines {
    retired: Vec<RetiredSlot>,
    recall: Recall,
    /// Backends that were saved, which the ring must learn when it is complete.
    saved: Option<SavedBackends>,
    /// By how many seconds the clock of a complete ring is ahead of ours, once this joining proxy has met one.
    ring_lead: Option<i64>,
    /// Backends have been emptied since the remembered users were saved.
    has_emptied: bool,
    /// When it was found that this proxy has missed a flush.
    missed_flush: Option<Mono>,
}

impl BackendLines {
    /// A proxy without others need not wait for anybody who knows better than its state file.
    pub fn new(has_others: bool) -> BackendLines {
        BackendLines {
            retired: Vec::new(),
            recall: if has_others {
                Recall::NotYet
            } else {
                Recall::Now
            },
            saved: None,
            ring_lead: None,
            has_emptied: false,
            missed_flush: None,
        }
    }

    /// HOST outside of a handshake. Without an origin its issuer is unknown, and it goes on in our name.
    pub fn host_received(
        &mut self,
        id: ConnId,
        host: &Host<'_>,
        origin: Option<Origin>,
        tier: &mut TierState,
    ) {
        let Some(peer) = tier.mesh.connection(id) else {
            return;
        };
        if let Err(error) = host.check_tag(peer.context().peer_minor) {
            return tier.mesh.refuse(id, &error);
        }
        // Its changes after an agreement with us are newer than our list, however long other lines are under way.
        let issuer = origin.and_then(|origin| tier.mesh.members().get(origin.proxy));
        let line = HostLine::from(host);
        let agreed = if joining::overrides_saved(id, &line, &tier.mesh) {
            SURE
        } else {
            issuer.map_or(0, |member| member.agreed)
        };
        let sender = tier.mesh.member_at(id);
        if joining::skips(id, host.id, origin, &mut tier.mesh) {
            return;
        }
        let is_distrusted =
            origin.map(|origin| origin.proxy) == sender && clocks::distrusts(id, &tier.mesh);
        if is_distrusted && !self.has_ring_list(tier) {
            if let Some(Merged::Changed { .. }) = self.merge(&clocks::as_oldest(&line), SURE, tier)
            {
                tell_joiners(host.id, sender, tier);
            }
            return;
        }
        if is_distrusted && joining::rejects(id, &line, origin, tier) {
            return clocks::overrule(id, host.id, tier);
        }
        let is_older = tier.backends().later(&line) == NewerSide::Ours;
        if is_older && joining::rejects(id, &line, origin, tier) {
            return contradict(host.id, tier);
        }
        if is_older && joining::is_overtaken(id, host.id, &tier.mesh) {
            return;
        }
        let is_later = tier.backends().later(&line) == NewerSide::Theirs;
        let merged = self.merge(&line, agreed, tier);
        if matches!(merged, Some(Merged::Unchanged | Merged::Changed { .. })) {
            joining::note_command(id, host.id, origin, tier);
        }
        match merged {
            // A command that changes nothing goes round too. Else the issuer's left would get only the copy that travels
            // against the SYNCs, and that may arrive behind the next command, and undo it.
            Some(Merged::Unchanged) if is_later => tier.announce_backend(host.id, origin, sender),
            merged => pass_on(merged, host.id, origin, sender, tier),
        }
    }

    /// Handles a received HOST-REMOVE line.
    pub fn removal_received(
        &mut self,
        id: ConnId,
        backend: BackendId,
        origin: Option<Origin>,
        tier: &mut TierState,
    ) {
        if joining::skips(id, backend, origin, &mut tier.mesh) {
            return;
        }
        let sender = tier.mesh.member_at(id);
        self.drop_backend(backend, Fate::Removed, origin, sender, tier);
        joining::note_command(id, backend, origin, tier);
    }

    /// Forgets the users of a backend and perhaps the backend itself, and tells the others. Without an origin the command
    /// is ours. Returns false if the backend is unknown.
    pub fn drop_backend(
        &mut self,
        id: BackendId,
        fate: Fate,
        origin: Option<Origin>,
        sender: Option<MemberId>,
        tier: &mut TierState,
    ) -> bool {
        let Some(ordered) = tier.backends().find(id).map(|backend| backend.ordered) else {
            return false;
        };
        let broadcast = match fate {
            Fate::Removed => Broadcast::HostRemove(id),
            Fate::Emptied => Broadcast::HostFlush(id),
        };
        tier.mesh.forward(broadcast, origin, sender);
        self.forget(id, fate, tier);
        let now = tier.now().wall;
        match fate {
            Fate::Removed => tier.note_removal(id, CoarseStamp::after(ordered.0, now).to_wall()),
            Fate::Emptied => tier.change_backends().stamp_emptied(id, now),
        }
        tier.sync_ring();
        true
    }

    /// [`BackendLines::drop_backend`] at an operator's command. A change of the backend that is still on its way does not
    /// matter then.
    pub fn drop_by_command(
        &mut self,
        backend: BackendId,
        fate: Fate,
        tier: &mut TierState,
    ) -> Result<(), CommandError> {
        match self.drop_backend(backend, fate, None, None, tier) {
            true => Ok(()),
            false => Err(BackendError::Unknown(backend).into()),
        }
    }

    /// Forgets the users of every backend, with one SYNC behind them.
    pub fn forget_all_users<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        let count = |counts: &[u32]| {
            let counts = tier
                .backends()
                .iter()
                .filter_map(|backend| counts.get(usize::from(backend.slot.0)));
            counts.copied().map(u64::from).sum::<u64>()
        };
        let users = (0..SHARDS)
            .map(|shard| table.with(shard, |shard| count(shard.users_per_backend())))
            .sum();
        tier.mesh.log(Event::Ordered(Change::AllForgotten(users)));
        let all: Vec<BackendId> = tier.backends().iter().map(|backend| backend.id).collect();
        tier.begin_batch();
        for id in all {
            self.drop_backend(id, Fate::Emptied, None, None, tier);
        }
        tier.end_batch();
    }

    /// Forgets the users of a backend and perhaps the backend itself, here only.
    fn forget(&mut self, id: BackendId, fate: Fate, tier: &mut TierState) {
        let backends = tier.change_backends();
        let slot = match fate {
            Fate::Removed => backends.remove(id).map(|backend| backend.slot),
            Fate::Emptied => backends.drop_users(id),
        };
        match slot {
            Ok(slot) => self.retire(slot, tier),
            Err(error) => tier.mesh.log(Event::Ignored(error.to_string())),
        }
    }

    fn retire(&mut self, slot: BackendSlot, tier: &mut TierState) {
        self.retired.push(RetiredSlot {
            slot,
            sweeps_left: SWEEPS,
        });
        tier.note_lost_users();
    }

    /// Every shard has been swept once more. Frees the slots that no entry can name now.
    pub fn swept(&mut self, tier: &mut TierState) {
        for retired in &mut self.retired {
            retired.sweeps_left -= 1;
        }
        for free in self
            .retired
            .extract_if(.., |retired| retired.sweeps_left == 0)
        {
            tier.release_slot(free.slot);
        }
    }

    /// Takes what a line says of a backend. `None`: there is no room for it, which is logged. `agreed`: see
    /// [`crate::backends::Backends::merge`].
    fn merge(&mut self, line: &HostLine<'_>, agreed: u64, tier: &mut TierState) -> Option<Merged> {
        // In a ring the next line counts, however old its command is: the other members would never agree with one that
        // goes by stamps.
        let by_stamps = !self.has_ring_list(tier) && agreed != SURE;
        self.merge_by(line, agreed, by_stamps, tier)
    }

    /// Whether this proxy is in a complete ring, or has taken over the list of one.
    fn has_ring_list(&self, tier: &TierState) -> bool {
        tier.is_handshaked() || self.recall == Recall::Never
    }

    /// As [`BackendLines::merge`]. `by_stamps`: the later command counts.
    fn merge_by(
        &mut self,
        line: &HostLine<'_>,
        agreed: u64,
        by_stamps: bool,
        tier: &mut TierState,
    ) -> Option<Merged> {
        // Repairs name hundreds of backends that are as they were. The snapshot is kept then.
        if tier.backends().is_as_told(line) {
            self.stamp(line, false, agreed, tier);
            return Some(Merged::Unchanged);
        }
        if agreed != SURE && tier.backends().is_rediscovered(line) {
            return Some(Merged::Older);
        }
        let weight = match tier.backends().later(line) {
            NewerSide::Ours if by_stamps => return Some(Merged::Older),
            NewerSide::Theirs if by_stamps => SURE,
            NewerSide::Theirs | NewerSide::Neither if self.only_follows(tier) => SURE,
            _ => agreed,
        };
        let merged = match tier.merge_backend(line, weight) {
            Ok(merged) => merged,
            Err(error) => {
                tier.mesh
                    .log(Event::Ignored(format!("HOST line not followed: {error}")));
                return None;
            }
        };
        self.stamp(line, merged != Merged::Unchanged, agreed, tier);
        if let Merged::Changed { retired, .. } = merged
            && let Some(slot) = retired
        {
            self.retire(slot, tier);
        }
        Some(merged)
    }

    /// Whether this proxy has taken over the list of a ring, and still joins. It has made no change that a line could
    /// cross.
    fn only_follows(&self, tier: &TierState) -> bool {
        !tier.is_handshaked() && self.recall == Recall::Never
    }

    /// A line was followed. Notes when its command was given.
    fn stamp(&mut self, line: &HostLine<'_>, has_changed: bool, agreed: u64, tier: &mut TierState) {
        let now = tier.now();
        let knows_a_ring = knows_a_ring(tier);
        let is_exact = !knows_a_ring && agreed == SURE;
        let is_resuming = tier.mesh.standing().is_resuming();
        let is_sure = is_exact || is_resuming;
        let stamps = tier.backends().stamps_of(line, is_sure, now.wall);
        let Some((stamps, known)) = stamps.zip(tier.backends().find(line.id)) else {
            // A proxy that knows no stamps has changed it a moment ago, or brings its settings.
            if has_changed && tier.is_handshaked() {
                tier.stamp_backend(line.id);
            } else if has_changed && self.only_follows(tier) {
                // The ring has had a later command than the saved one. With the saved stamp, another joining proxy
                // would take the two states for a crossing.
                tier.change_backends().stamp(line.id, Wall(0));
            }
            return;
        };
        let was_away = !knows_a_ring || is_resuming;
        if was_away && stamps.emptied > known.emptied.0 {
            self.has_emptied = true;
        } else if knows_a_ring && missed_flush(known.emptied.0, stamps.emptied) {
            self.missed_flush = Some(now.mono);
        }
        if let Some(new) = tier.backends().new_stamps(line.id, stamps, is_exact) {
            tier.change_backends().set_stamps(line.id, new);
        }
    }
}

/// Whether this proxy is in a complete ring. One that has begun alone serves, but others may remember later commands and
/// moves.
fn knows_a_ring(tier: &TierState) -> bool {
    tier.is_handshaked() && !tier.mesh.standing().recalls(tier.now().mono)
}

/// Tells the others what has come of a line about a backend.
fn pass_on(
    merged: Option<Merged>,
    backend: BackendId,
    origin: Option<Origin>,
    sender: Option<MemberId>,
    tier: &mut TierState,
) {
    match merged {
        None | Some(Merged::Unchanged) => {}
        Some(Merged::Older) => contradict(backend, tier),
        Some(Merged::Changed { announcer, .. }) => {
            match announcer {
                Announcer::Origin => tier.announce_backend(backend, origin, sender),
                Announcer::Ourselves => tier.announce_backend(backend, None, None),
            }
            tier.sync_ring();
        }
    }
}

/// Tells a changed backend only to the peers that say that they join. Dovecot's director may be in a complete ring, and
/// would take a saved state for a command.
fn tell_joiners(backend: BackendId, except: Option<MemberId>, tier: &mut TierState) {
    tier.announce_backend_to(backend, None, |peer| {
        peer.is_other_than(except) && peer.is_joining()
    });
    tier.sync_ring();
}

/// A proxy has sent an outdated state of this backend. Sends the present one to all.
fn contradict(backend: BackendId, tier: &mut TierState) {
    if tier.backends().find(backend).is_some() {
        tier.announce_backend(backend, None, None);
    } else if let Some(when) = tier.backends().gone_since(backend) {
        announce_gone(backend, when, None, tier);
    }
}

fn announce_gone(backend: BackendId, when: Wall, except: Option<MemberId>, tier: &mut TierState) {
    let mesh = &mut tier.mesh;
    mesh.broadcast(
        &Command::BackendGone {
            backend,
            when: when.0,
        },
        except,
    );
    // Dovecot knows no such line, and no later command either.
    let removal = Command::Broadcast(mesh.own_origin(), Broadcast::HostRemove(backend));
    mesh.multicast(&removal, |peer| {
        !peer.is_homing() && peer.is_other_than(except)
    });
}
