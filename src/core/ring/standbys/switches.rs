//! A whole tag changes sides between its primaries and its standby (docs/protocol/ring-extensions.md, standbys).
//!
//! Moves go user by user, so both copies of the mail would be written for minutes. Here each proxy instead closes the
//! tag, forgets the users of the backends that no longer serve, and ends their sessions. It opens the tag when a roll
//! call shows that all others have done so too, and have the record on disk. With fencing the disks of a majority
//! suffice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::backends::{Backend, Backends};
use crate::records::{RecordKind, Records};
use crate::registry::EndSessions;
use crate::ring::driver::{Event, LocalProxy, Table, TagEvent};
use crate::ring::leases::{Barrier, BarrierStart, LOOK, Renewal, RollOutcome, Rule, Situation};
use crate::ring::mesh::Mesh;
use crate::ring::tier::questions::OpenQuestions;
use crate::ring::timers::Timer;
use crate::snapshot::Snapshot;
use crate::snapshot_builder::SnapshotBuilder;
use crate::users::SHARDS;
use crate::{Mono, UserKey};
use homing_wire::name_text::decode_text;

/// Deliveries and commands at a backend that is up may finish for this long. All logins of the tag wait meanwhile.
const TASK_LIMIT: Duration = Duration::from_secs(5);

/// A tag that is closed at this proxy.
#[derive(Debug)]
pub(super) struct Switch {
    barrier: Barrier,
    /// Sessions at the other side must still be ended, from this time on.
    end_sessions: Option<Mono>,
    /// All old sessions have ended, at all proxies. Only a promotion may still be waited for.
    pub is_ready: bool,
}

impl Switch {
    fn new(rule: Rule, start: BarrierStart) -> Switch {
        Switch {
            barrier: Barrier::new(rule, start, None),
            end_sessions: (rule == Rule::Switch).then_some(start.at),
            is_ready: false,
        }
    }
}

/// The closed tags.
#[derive(Debug, Default)]
pub(crate) struct Switches {
    pub(super) by_tag: BTreeMap<Box<[u8]>, Switch>,
    /// Users that Dovecot's login processes may still relay to a backend that does not serve.
    strays: BTreeSet<UserKey>,
    /// This proxy saves its records.
    has_state_path: bool,
}

impl Switches {
    pub fn set_has_state_path(&mut self, has_state_path: bool) {
        self.has_state_path = has_state_path;
    }

    pub fn awaits_roll_call(&self) -> bool {
        self.by_tag
            .values()
            .any(|switch| !switch.barrier.is_clear())
    }

    /// Whether proxies that join must keep their tags closed.
    pub fn is_under_way(&self) -> bool {
        self.by_tag
            .values()
            .any(|switch| switch.barrier.is_switching())
    }

    /// Whether sessions are left that were not told to end yet.
    pub fn has_sessions(&self) -> bool {
        !self.strays.is_empty()
            || self
                .by_tag
                .values()
                .any(|switch| switch.end_sessions.is_some())
    }

    /// Whether the record of a closed tag is not on this proxy's disk yet.
    pub fn has_unsaved(&self, records: &Records) -> bool {
        self.by_tag.keys().any(|tag| self.is_unsaved(tag, records))
    }

    /// A proxy without `state_path` may join after a failover. It follows the others, and has nothing to wait for.
    fn is_unsaved(&self, tag: &[u8], records: &Records) -> bool {
        self.has_state_path && !records.is_saved(RecordKind::Failover, tag)
    }

    /// Has the next snapshot show which tags are closed.
    fn show(&self, builder: &mut SnapshotBuilder) {
        builder.set_switching(self.by_tag.keys().cloned().collect());
    }

    pub fn open(&mut self, tag: &[u8], builder: &mut SnapshotBuilder) {
        self.by_tag.remove(tag);
        self.show(builder);
    }

    /// Closes all tags that have a standby. Returns whether there are any.
    pub fn close_all(&mut self, start: BarrierStart, builder: &mut SnapshotBuilder) -> bool {
        if builder.pairs().is_empty() {
            return false;
        }
        for tag in builder.pairs().keys() {
            let before = self.by_tag.get(tag);
            let rule = before.map_or(Rule::Join, |switch| switch.barrier.rule());
            self.by_tag.insert(tag.clone(), Switch::new(rule, start));
        }
        self.show(builder);
        true
    }

    /// Closes the tags whose sides the records or the settings have changed. Returns whether there are any.
    pub fn begin(
        &mut self,
        start: BarrierStart,
        builder: &mut SnapshotBuilder,
        mesh: &mut Mesh,
    ) -> bool {
        let mut changed = builder.update_pairs();
        // As after a reload that adds a `promote_command`.
        for (tag, standby) in builder.standbys() {
            let is_open = !self.by_tag.contains_key(tag) && !changed.contains(tag);
            if is_open && standby.promote_limit.is_some() && !builder.records().is_promoted(tag) {
                changed.insert(tag.clone());
            }
        }
        if changed.is_empty() {
            return false;
        }
        for tag in changed {
            let event = match builder.records().get(RecordKind::Failover, &tag) {
                Some(record) => TagEvent::FailedOver(decode_text(&record.text)),
                None => TagEvent::PrimariesServe,
            };
            log_tag(&tag, event, mesh);
            self.by_tag.insert(tag, Switch::new(Rule::Switch, start));
        }
        self.show(builder);
        true
    }

    /// Publishes the first snapshot of a switch, and forgets the users of the backends that do not serve in it.
    pub fn publish<T: Table>(&mut self, snapshot: &Arc<Snapshot>, table: &mut T) {
        // Twice: until it is published they can log in, and afterwards the sweep may remove them.
        for shard in 0..SHARDS {
            table.with(shard, |shard| self.strays.extend(shard.strays(snapshot)));
        }
        table.publish(snapshot);
        for shard in 0..SHARDS {
            table.with(shard, |shard| {
                self.strays.extend(shard.strays(snapshot));
                shard.forget_idle(snapshot);
            });
        }
    }

    /// A login process has a session of this user at a backend that does not serve. The next input ends it.
    pub fn add_stray(&mut self, key: UserKey, mesh: &mut Mesh) {
        self.strays.insert(key);
        let now = mesh.now().mono;
        mesh.timers_mut().set(Timer::Switches, now);
    }

    pub fn take_stray(&mut self) -> Option<UserKey> {
        self.strays.pop_first()
    }

    /// Ends this proxy's sessions at the side of a tag that does not serve. Tasks that it spares get another look.
    pub fn end_sessions<T: Table>(
        &mut self,
        tag: &[u8],
        backends: &Backends,
        snapshot: &Snapshot,
        mesh: &Mesh,
        table: &mut T,
    ) {
        let now = mesh.now().mono;
        let switch = self.by_tag.get_mut(tag);
        let Some(switch) = switch.filter(|switch| switch.end_sessions.is_some_and(|at| at <= now))
        else {
            return;
        };
        let is_early = now.duration_since(switch.barrier.begun())
            < TASK_LIMIT.min(mesh.limits().move_limit / 2);
        let mut has_tasks = false;
        for backend in backends_of(tag, backends) {
            if !snapshot.serves(backend.slot) {
                let spared = table.proxy().end_sessions(EndSessions::Vacated {
                    backend: backend.id,
                    spares_tasks: is_early && !backend.down,
                });
                has_tasks |= spared > 0;
            }
        }
        switch.end_sessions = has_tasks.then(|| now + LOOK);
    }

    /// Marks a tag as ready if its switch is over, and returns the switch's rule. Otherwise plans the next look.
    pub fn advance(
        &mut self,
        tag: &[u8],
        situation: &Situation,
        records: &Records,
        questions: &mut OpenQuestions,
        mesh: &mut Mesh,
    ) -> Option<Rule> {
        let now = mesh.now().mono;
        let is_unsaved = self.is_unsaved(tag, records);
        let switch = self.by_tag.get_mut(tag)?;
        if switch.barrier.advance(situation) {
            questions.urge_roll_call();
        }
        let may_be_lost =
            is_unsaved && !(situation.has_fencing && switch.barrier.has_majority(mesh));
        if !switch.barrier.is_clear() || may_be_lost || switch.end_sessions.is_some() {
            let alone = situation.has_nobody_to_ask.then(|| now + LOOK);
            let waits = [alone, switch.barrier.deadline()]
                .into_iter()
                .filter(|_| !switch.barrier.is_clear());
            for look in waits.chain([switch.end_sessions]).flatten() {
                mesh.timers_mut().advance(Timer::Switches, look);
            }
            return None;
        }
        switch.is_ready = true;
        Some(switch.barrier.rule())
    }

    /// Notes which proxies have confirmed each switch, and whether any is still waited for.
    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome, renewal: Renewal, mesh: &Mesh) {
        for switch in self.by_tag.values_mut() {
            switch.barrier.adopt_switch(outcome);
            switch.barrier.roll_call_is_home(outcome, renewal, mesh);
        }
    }
}

pub(super) fn log_tag(tag: &[u8], event: TagEvent, mesh: &mut Mesh) {
    mesh.log(Event::Tag(String::from_utf8_lossy(tag).into_owned(), event));
}

pub(super) fn backends_of<'a>(
    tag: &[u8],
    backends: &'a Backends,
) -> impl Iterator<Item = &'a Backend> + use<'a> {
    let tag = backends.tag_id(tag);
    backends
        .iter()
        .filter(move |backend| Some(backend.tag) == tag)
}
