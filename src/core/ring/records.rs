//! RECORD: all directors keep the same [`Records`], and end the sessions of suspended users.

use std::collections::VecDeque;

use super::homes::HomesEvent;
use super::{ConnId, Event, Kick, Ring, Table};
use crate::records::{RecordChange, RecordError, RecordKind, Records};
use crate::{Mono, bans};
use homing_wire::carry_over::StoredBan;
use homing_wire::ring::{Command, RecordLine};

/// Sessions of suspended users are looked for again this often. An upgrade may bring some later.
const SEARCH_INTERVAL: u64 = Mono::SECOND;
/// Sessions at Dovecot's login processes are ended once more after this time. A lookup that was answered just before
/// the suspension has its session by then.
const SECOND_KICK: u64 = 2 * Mono::SECOND;

/// Records of bans that have expired are removed this often. A ban ends in time without that.
const BAN_SWEEP_INTERVAL: u64 = 60 * Mono::SECOND;

/// What is still to be done for suspended users.
#[derive(Debug, Default)]
pub(super) struct Suspensions {
    /// Those that this input has brought.
    new: Vec<Vec<u8>>,
    second_kicks: VecDeque<(Mono, Vec<u8>)>,
    next_search: Option<Mono>,
}

impl Suspensions {
    pub fn next_deadline(&self) -> Option<Mono> {
        let kick = self.second_kicks.front().map(|it| it.0);
        [kick, self.next_search].into_iter().flatten().min()
    }
}

impl Ring {
    /// Sets or lifts a record, here and at all directors. It is in force at once, and on disk a moment later.
    pub(super) fn set_record(
        &mut self,
        kind: RecordKind,
        key: &[u8],
        text: Option<&str>,
    ) -> Result<(), RecordError> {
        let (key, text) = (key.to_vec(), text.map(str::to_owned));
        let change = RecordChange { kind, key, text };
        let line = self.director.records().line_of(&change, self.now.wall)?;
        self.record_received(None, &line);
        Ok(())
    }

    /// The first lines behind VERSION, in both directions. So a director that joins has them before it places a user.
    pub(super) fn tell_records(&mut self, id: ConnId) {
        for line in Vec::from_iter(self.director.records().lines()) {
            self.send(id, &Command::Record(line));
        }
    }

    /// RECORD, or a change that is made here.
    pub(super) fn record_received(&mut self, from: Option<ConnId>, line: &RecordLine) {
        let records: &Records = self.director.records();
        let Some(kind) = RecordKind::of(line.kind).filter(|_| records.is_news(line)) else {
            return;
        };
        let was_in_force = records.get(kind, &line.key).is_some();
        self.director.change_records().take(line);
        self.stale = true;
        let sender = from.and_then(|id| self.conns.director(id));
        self.broadcast(&Command::Record(line.clone()), sender);
        if kind == RecordKind::Suspension && was_in_force != line.value.is_some() {
            let user = String::from_utf8_lossy(&line.key).into_owned();
            self.say(Event::Homes(match &line.value {
                Some((_, why)) => HomesEvent::Suspended(user, why.clone()),
                None => HomesEvent::Resumed(user),
            }));
            let new = line.value.as_ref().map(|_| line.key.clone());
            self.suspensions.new.extend(new);
        }
    }

    /// Takes the bans of the process before, which may have had neither `state_path` nor a ring. Returns all records.
    pub fn inherit_bans(&mut self, stored: &[StoredBan]) -> &Records {
        for line in stored.iter().filter_map(bans::carried_over) {
            self.record_received(None, &line);
        }
        self.director.records()
    }

    /// The end of every input.
    pub(super) fn forget_expired_bans(&mut self) {
        let now = self.now;
        if self.timers.bans.take_if(|at| *at <= now.mono).is_some()
            && self.director.records().has_expired(now.wall)
        {
            self.director.change_records().forget_expired(now.wall);
            self.stale = true;
        }
        if self.director.records().count(RecordKind::Ban) > 0 {
            let next = now.mono.after(BAN_SWEEP_INTERVAL);
            self.timers.bans.get_or_insert(next);
        }
    }

    /// The file has this version of the records.
    pub(super) fn records_saved(&mut self, version: u64) {
        self.director.change_records().set_saved(version);
        self.stale = true;
    }

    /// The end of every input.
    pub(super) fn end_suspended_sessions<T: Table>(&mut self, table: &mut T) {
        let now = self.now.mono;
        if self.director.records().count(RecordKind::Suspension) == 0 {
            self.suspensions = Suspensions::default();
            return;
        }
        // First the snapshot, then the sessions: either a login sees the suspension, or this sees its session.
        let snapshot = self.fresh(table);
        let is_suspended = |it: &[u8]| snapshot.records.get(RecordKind::Suspension, it).is_some();
        for mailbox in std::mem::take(&mut self.suspensions.new) {
            if is_suspended(&mailbox) {
                table.sessions_of(&mailbox, None, true);
                self.begin_kick(Kick::AtDovecot(mailbox.clone()));
                let kicks = &mut self.suspensions.second_kicks;
                kicks.push_back((now.after(SECOND_KICK), mailbox));
            }
        }
        let due = self
            .suspensions
            .second_kicks
            .partition_point(|it| it.0 <= now);
        for (_, mailbox) in Vec::from_iter(self.suspensions.second_kicks.drain(..due)) {
            if is_suspended(&mailbox) {
                self.begin_kick(Kick::AtDovecot(mailbox));
            }
        }
        if self.suspensions.next_search.is_none_or(|at| at <= now) {
            self.suspensions.next_search = Some(now.after(SEARCH_INTERVAL));
            for (mailbox, _) in snapshot.records.all(RecordKind::Suspension) {
                table.sessions_of(mailbox, None, true);
            }
        }
    }
}
