//! A whole tag changes sides between its primaries and its standby (docs/protocol/ring.md, standbys).
//!
//! Moves go user by user, so both copies of the mail would be written for minutes. Here each director instead closes the
//! tag, forgets the users of the backends that no longer serve, and ends their sessions. It opens the tag when a roll
//! call shows that all others have done so too, and have the record on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::failover::TagEvent;
use super::old_writers::Countdown;
use super::reset::NOWHERE;
use super::roll_call::Outcome;
use super::{Kick, Ring, Table};
use crate::records::RecordKind;
use crate::snapshot::Snapshot;
use crate::users::SHARDS;
use crate::{Mono, UserKey};
use homing_wire::ring::{Attendance, Fingerprint};

/// Deliveries and commands at a backend that is up may finish for this long. All logins of the tag wait meanwhile.
const TASK_LIMIT: u64 = 5 * Mono::SECOND;
/// How often a director looks whether its own sessions have ended.
const LOOK: u64 = Mono::SECOND / 20;

/// A tag that is closed at this director.
#[derive(Debug)]
struct Switch {
    /// False: this director has only joined the ring, and asks whether the others are in a switch.
    is_known: bool,
    begun: Mono,
    /// Serial of the first roll call that was sent behind the record.
    since: u64,
    /// A roll call was asked for since the ring is synced.
    is_called: bool,
    /// Sessions at the other side are still to be ended, from this time on.
    end_sessions: Option<Mono>,
    confirmed: BTreeSet<Fingerprint>,
    countdown: Countdown,
    /// No director is waited for any more.
    is_clear: bool,
}

#[derive(Debug, Default)]
pub(super) struct Switches {
    by_tag: BTreeMap<Box<[u8]>, Switch>,
    /// Users that Dovecot's login processes may still relay to a backend that does not serve.
    strays: BTreeSet<UserKey>,
    look: Option<Mono>,
}

impl Switches {
    pub fn contains(&self, tag: &[u8]) -> bool {
        self.by_tag.contains_key(tag)
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        self.look
    }

    pub fn awaits_roll_call(&self) -> bool {
        self.by_tag.values().any(|it| !it.is_clear)
    }

    /// Whether directors that join must keep their tags closed.
    pub fn is_under_way(&self) -> bool {
        self.by_tag.values().any(|it| it.is_known && !it.is_clear)
    }

    /// Whether sessions are left that were not told to end yet.
    pub fn has_sessions(&self) -> bool {
        !self.strays.is_empty() || self.by_tag.values().any(|it| it.end_sessions.is_some())
    }
}

impl Ring {
    fn close_tag(&mut self, tag: Box<[u8]>, is_known: bool) {
        let switch = Switch {
            is_known,
            begun: self.now.mono,
            since: self.rolls.next,
            is_called: false,
            end_sessions: is_known.then_some(self.now.mono),
            confirmed: BTreeSet::new(),
            countdown: Countdown::default(),
            is_clear: false,
        };
        self.switches.by_tag.insert(tag, switch);
        self.show_switches();
    }

    fn show_switches(&mut self) {
        let closed = self.switches.by_tag.keys().cloned().collect();
        self.director.set_switching(closed);
        self.stale = true;
    }

    /// This director starts, or joins its ring again. It may have missed the beginning of a switch.
    pub(super) fn close_pairs(&mut self) {
        for tag in self.director.pairs().keys().cloned().collect::<Vec<_>>() {
            let known = self.switches.by_tag.get(&tag);
            self.close_tag(tag, known.is_some_and(|it| it.is_known));
        }
    }

    /// Before a snapshot is made. Closes the tags whose sides the records or the settings have changed; true: some.
    pub(super) fn begin_switches(&mut self) -> bool {
        let changed = self.director.update_pairs();
        for tag in &changed {
            let record = self.director.records().get(RecordKind::Failover, tag);
            let event = record.map(|it| TagEvent::FailedOver(it.text.to_string()));
            self.say_of_tag(tag, event.unwrap_or(TagEvent::PrimariesServe));
            self.close_tag(tag.clone(), true);
        }
        !changed.is_empty()
    }

    /// Publishes the first snapshot of a switch, and forgets the users of the backends that do not serve in it.
    pub(super) fn publish_switch<T: Table>(&mut self, table: &mut T) {
        // Twice: until it is published they can log in, and afterwards the sweep may remove them.
        let (snapshot, strays) = (&self.snapshot, &mut self.switches.strays);
        for shard in 0..SHARDS {
            table.with(shard, |shard| strays.extend(shard.strays(snapshot)));
        }
        table.publish(snapshot);
        for shard in 0..SHARDS {
            table.with(shard, |shard| {
                strays.extend(shard.strays(snapshot));
                shard.forget_idle(snapshot);
            });
        }
        self.hosts_gone = true;
    }

    /// A login process has a session of this user at a backend that does not serve. The next input ends it.
    pub fn end_stray_session(&mut self, key: UserKey) {
        self.switches.strays.insert(key);
        self.switches.look = Some(self.now.mono);
    }

    /// Whether the record of a closed tag is not on this director's disk yet.
    pub(super) fn has_unsaved_switch(&self) -> bool {
        self.switches.by_tag.keys().any(|tag| self.is_unsaved(tag))
    }

    /// A director without `state_path` may join after a failover. It follows the others, and has nothing to wait for.
    fn is_unsaved(&self, tag: &[u8]) -> bool {
        self.homes.has_state_path() && !self.director.records().is_saved(RecordKind::Failover, tag)
    }

    /// A roll call of ours is home.
    pub(super) fn note_switches(&mut self, outcome: &Outcome, is_majority: bool) {
        let (call, flags) = (&outcome.call, outcome.call.flags);
        let is_fenced = is_majority && outcome.is_complete() && !flags.ending_others;
        let is_safe = self.lease.is_none() || is_fenced;
        let writers = outcome.writers.filter(|_| call.ending.is_empty());
        let directors = self.members.iter().filter(|it| !it.removed).count();
        let switches = self.switches.by_tag.values_mut();
        for switch in switches.filter(|it| it.since <= outcome.serial) {
            switch.confirmed.extend(outcome.listed(Attendance::Present));
            // A director that cannot write its disk never confirms. Any later majority has one that has.
            let is_late = self.now.mono.since(switch.begun) >= self.limits.move_limit;
            let is_most = 2 * switch.confirmed.len() > directors && call.ending.is_empty();
            let is_confirmed = outcome.present().is_subset(&switch.confirmed) || is_late && is_most;
            let is_silent =
                is_confirmed && writers.is_some_and(|writers| switch.countdown.is_over(writers));
            switch.is_clear |= match switch.is_known {
                _ if flags.cut_short => self.lease.is_none(),
                true => is_safe && is_confirmed || is_silent,
                false => is_majority && !flags.switching,
            };
        }
    }

    /// The end of every input, before roll calls go on.
    pub(super) fn go_on_switching<T: Table>(&mut self, table: &mut T) {
        self.fail_over();
        self.refresh(table);
        self.switches.look = None;
        if std::mem::take(&mut self.hosts_gone) {
            self.forget_moves(table);
        }
        while self.may_kick()
            && let Some(key) = self.switches.strays.pop_first()
        {
            let home = home(key, &self.snapshot);
            self.begin_kick(Kick::Hash(key.hash, home.unwrap_or(NOWHERE)));
        }
        for tag in self.switches.by_tag.keys().cloned().collect::<Vec<_>>() {
            self.end_idle_sessions(&tag, table);
            self.open_tag(&tag, table);
        }
        self.answer_failbacks();
    }

    fn end_idle_sessions<T: Table>(&mut self, tag: &[u8], table: &mut T) {
        let now = self.now.mono;
        let is_due = |it: &&Switch| it.end_sessions.is_some_and(|at| at <= now);
        let Some(switch) = self.switches.by_tag.get(tag).filter(is_due) else {
            return;
        };
        let is_early = now.since(switch.begun) < TASK_LIMIT.min(self.limits.move_limit / 2);
        let mut has_tasks = false;
        for backend in self.backends_of(tag) {
            if !self.snapshot.serves(backend.slot) {
                has_tasks |= table.end_sessions_at(backend.ip, is_early && !backend.down);
            }
        }
        if let Some(switch) = self.switches.by_tag.get_mut(tag) {
            switch.end_sessions = has_tasks.then(|| now.after(LOOK));
        }
    }

    /// Opens a tag if its switch is over, or else plans the next look.
    fn open_tag<T: Table>(&mut self, tag: &[u8], table: &mut T) {
        let now = self.now.mono;
        let is_unsaved = self.is_unsaved(tag);
        let is_unfenced = self.lease.is_none() && self.standing.handshaked;
        let has_nobody_to_ask = is_unfenced && self.standing.synced && !self.can_call_roll();
        let is_done_alone = has_nobody_to_ask && {
            let (users, has_others) = self.sessions_being_ended(table);
            users.is_empty() && !has_others
        };
        let Some(switch) = self.switches.by_tag.get_mut(tag) else {
            return;
        };
        // Without fencing `move_timeout` ends the wait, as it ends a move.
        let until = is_unfenced.then(|| switch.begun.after(self.limits.move_limit));
        switch.is_clear |= is_done_alone || until.is_some_and(|until| until <= now);
        if self.standing.synced && !std::mem::replace(&mut switch.is_called, true) {
            self.rolls.is_urgent = true;
        }
        if !switch.is_clear || is_unsaved || switch.end_sessions.is_some() {
            let alone = has_nobody_to_ask.then(|| now.after(LOOK));
            let waits = [alone, until].into_iter().filter(|_| !switch.is_clear);
            let looks = waits.chain([switch.end_sessions, self.switches.look]);
            self.switches.look = looks.flatten().min();
            return;
        }
        if switch.is_known {
            self.say_of_tag(tag, TagEvent::Switched);
            // Sessions that an upgrade has handed over meanwhile.
            table.displaced(None);
        }
        self.switches.by_tag.remove(tag);
        self.show_switches();
    }
}

/// Where a user's new sessions go. A late kick must spare them.
fn home(key: UserKey, snapshot: &Snapshot) -> Option<IpAddr> {
    Some(snapshot.backend(snapshot.choose(key)?)?.ip)
}
