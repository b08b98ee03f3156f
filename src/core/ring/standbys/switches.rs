//! A whole tag changes sides between its primaries and its standby (docs/protocol/ring.md, standbys).
//!
//! Moves go user by user, so both copies of the mail would be written for minutes. Here each director instead closes the
//! tag, forgets the users of the backends that no longer serve, and ends their sessions. It opens the tag when a roll
//! call shows that all others have done so too, and have the record on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::backends::{Backend, Backends};
use crate::records::RecordKind;
use crate::ring::driver::{Event, Table, TagEvent};
use crate::ring::leases::{Countdown, Renewal, RollOutcome};
use crate::ring::mesh::Mesh;
use crate::ring::timers::Timer;
use crate::snapshot::Snapshot;
use crate::snapshot_builder::SnapshotBuilder;
use crate::users::SHARDS;
use crate::{Mono, UserKey};
use homing_wire::ring::{Attendance, Fingerprint};

/// A tag that is closed at this director.
#[derive(Debug)]
pub(super) struct Switch {
    /// False: this director has only joined the ring, and asks whether the others are in a switch.
    pub is_known: bool,
    pub begun: Mono,
    /// A roll call was asked for since the ring is synced.
    pub is_called: bool,
    /// Sessions at the other side must still be ended, from this time on.
    pub end_sessions: Option<Mono>,
    /// No director is waited for any more.
    pub is_clear: bool,
    /// Serial of the first roll call that was sent behind the record.
    since: u64,
    confirmed: BTreeSet<Fingerprint>,
    countdown: Countdown,
}

impl Switch {
    fn new(is_known: bool, first_roll_call: u64, now: Mono) -> Switch {
        Switch {
            is_known,
            begun: now,
            is_called: false,
            end_sessions: is_known.then_some(now),
            is_clear: false,
            since: first_roll_call,
            confirmed: BTreeSet::new(),
            countdown: Countdown::default(),
        }
    }
}

/// The closed tags.
#[derive(Debug, Default)]
pub(crate) struct Switches {
    pub(super) by_tag: BTreeMap<Box<[u8]>, Switch>,
    /// Users that Dovecot's login processes may still relay to a backend that does not serve.
    pub(super) strays: BTreeSet<UserKey>,
    /// This director saves its records.
    has_state_path: bool,
}

impl Switches {
    pub fn set_has_state_path(&mut self, has_state_path: bool) {
        self.has_state_path = has_state_path;
    }

    pub fn awaits_roll_call(&self) -> bool {
        self.by_tag.values().any(|switch| !switch.is_clear)
    }

    /// Whether directors that join must keep their tags closed.
    pub fn is_under_way(&self) -> bool {
        self.by_tag
            .values()
            .any(|switch| switch.is_known && !switch.is_clear)
    }

    /// Whether sessions are left that were not told to end yet.
    pub fn has_sessions(&self) -> bool {
        !self.strays.is_empty()
            || self
                .by_tag
                .values()
                .any(|switch| switch.end_sessions.is_some())
    }

    /// Whether the record of a closed tag is not on this director's disk yet.
    pub fn has_unsaved(&self, builder: &SnapshotBuilder) -> bool {
        self.by_tag.keys().any(|tag| self.is_unsaved(tag, builder))
    }

    /// A director without `state_path` may join after a failover. It follows the others, and has nothing to wait for.
    pub(super) fn is_unsaved(&self, tag: &[u8], builder: &SnapshotBuilder) -> bool {
        self.has_state_path && !builder.records().is_saved(RecordKind::Failover, tag)
    }

    /// Has the next snapshot show which tags are closed.
    pub(super) fn show(&self, builder: &mut SnapshotBuilder) {
        builder.set_switching(self.by_tag.keys().cloned().collect());
    }

    /// Closes all tags that have a standby. Returns whether there are any.
    pub fn close_all(
        &mut self,
        first_roll_call: u64,
        now: Mono,
        builder: &mut SnapshotBuilder,
    ) -> bool {
        if builder.pairs().is_empty() {
            return false;
        }
        for tag in builder.pairs().keys() {
            let is_known = self.by_tag.get(tag).is_some_and(|switch| switch.is_known);
            self.by_tag
                .insert(tag.clone(), Switch::new(is_known, first_roll_call, now));
        }
        self.show(builder);
        true
    }

    /// Closes the tags whose sides the records or the settings have changed. Returns whether there are any.
    pub fn begin(
        &mut self,
        first_roll_call: u64,
        builder: &mut SnapshotBuilder,
        mesh: &mut Mesh,
    ) -> bool {
        let changed = builder.update_pairs();
        if changed.is_empty() {
            return false;
        }
        for tag in changed {
            let event = match builder.records().get(RecordKind::Failover, &tag) {
                Some(record) => TagEvent::FailedOver(record.text.to_string()),
                None => TagEvent::PrimariesServe,
            };
            log_tag(&tag, event, mesh);
            self.by_tag
                .insert(tag, Switch::new(true, first_roll_call, mesh.now().mono));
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

    /// Notes which directors have confirmed each switch, and whether any is still waited for.
    pub fn roll_call_is_home(
        &mut self,
        outcome: &RollOutcome,
        renewal: Renewal,
        has_fencing: bool,
        mesh: &Mesh,
    ) {
        let flags = outcome.call.flags;
        let names_nobody = outcome.call.ending.is_empty();
        let is_safe =
            !has_fencing || renewal.is_majority && outcome.is_complete() && !flags.ending_others;
        let writers = renewal.writers.filter(|_| names_nobody);
        for switch in self
            .by_tag
            .values_mut()
            .filter(|switch| switch.since <= outcome.serial)
        {
            switch.confirmed.extend(outcome.listed(Attendance::Present));
            // A director that cannot write its disk never confirms. Any later majority has one that has.
            let is_late = outcome.home.duration_since(switch.begun) >= mesh.limits().move_limit;
            let is_most = 2 * switch.confirmed.len() > mesh.listed().count() && names_nobody;
            let is_confirmed = outcome.present().is_subset(&switch.confirmed) || is_late && is_most;
            let is_silent =
                is_confirmed && writers.is_some_and(|writers| switch.countdown.is_over(writers));
            switch.is_clear |= match switch.is_known {
                _ if flags.cut_short => !has_fencing,
                true => is_safe && is_confirmed || is_silent,
                false => renewal.is_majority && !flags.switching,
            };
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
