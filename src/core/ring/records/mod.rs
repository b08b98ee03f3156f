//! RECORD: all proxies keep the same records, and end the sessions of suspended users.
//!
//! | module | what it is about |
//! |---|---|
//! | `homes` | the comparison of user maps |
//! | `aliases` | whether all proxies have the same aliases |
//! | `home_sync` | the home records |
//! | `map_disputes` | maps that differed from that of a proxy which has gone |
//! | `login_news` | wrong passwords at other proxies |

use std::collections::VecDeque;
use std::time::Duration;

use super::driver::{Event, HomesEvent, Kick, LocalProxy, Table};
use super::tier::TierState;
use super::timers::Timer;
use crate::Mono;
use crate::records::{RecordChange, RecordError, RecordKind};
use crate::registry::EndSessions;
use homing_wire::ring::{Command, MemberId, RecordLine};

pub(crate) mod aliases;
pub(crate) mod home_sync;
mod homes;
mod login_news;
mod map_disputes;

pub(crate) use homes::HomeRounds;
pub(crate) use login_news::LoginNewsRelay;

/// Sessions of suspended users are looked for again this often. An upgrade may bring some later.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// Sessions at Dovecot's login processes are ended once more after this time. A lookup that was answered just before
/// the suspension has its session by then.
const SECOND_KICK: Duration = Duration::from_secs(2);
/// Records of bans that have expired are removed this often. A ban ends in time without that.
const BAN_SWEEP_INTERVAL: Duration = Duration::from_mins(1);

/// A kick of a suspended user at Dovecot's login processes.
#[derive(Debug)]
struct SecondKick {
    at: Mono,
    mailbox: Vec<u8>,
}

/// Spreads changes of records, and does what follows from them.
#[derive(Debug, Default)]
pub(crate) struct RecordKeeper {
    /// The mailboxes that this input has suspended.
    newly_suspended: Vec<Vec<u8>>,
    second_kicks: VecDeque<SecondKick>,
}

impl RecordKeeper {
    pub fn next_deadline(&self) -> Option<Mono> {
        self.second_kicks.front().map(|kick| kick.at)
    }

    /// Sets or lifts a record, here and at all proxies. It is in force at once, and on disk a moment later.
    pub fn change(
        &mut self,
        change: &RecordChange,
        tier: &mut TierState,
    ) -> Result<(), RecordError> {
        let mut line = tier.records().line_of(change, tier.now().wall)?;
        // The other kinds compare this time with stamps.
        if let (RecordKind::Ban, Some((since, _))) = (change.kind, &mut line.value) {
            *since = tier.now().date.0;
        }
        self.take(&line, None, tier);
        Ok(())
    }

    /// Lifts a record on evidence. One that another proxy has set meanwhile stays in force.
    pub fn lift(&mut self, kind: RecordKind, key: &[u8], tier: &mut TierState) {
        if let Some(line) = tier.records().line_to_lift(kind, key) {
            self.take(&line, None, tier);
        }
    }

    /// Takes a record that is news, and passes it on to all but its sender.
    pub fn take(&mut self, line: &RecordLine, sender: Option<MemberId>, tier: &mut TierState) {
        let records = tier.records();
        let Some(kind) = RecordKind::of(line.kind).filter(|_| records.is_news(line)) else {
            return;
        };
        let was_in_force = records.get(kind, &line.key).is_some();
        tier.change_records().take(line);
        tier.mesh.broadcast(&Command::Record(line.clone()), sender);
        if kind != RecordKind::Suspension || was_in_force == line.value.is_some() {
            return;
        }
        let user = String::from_utf8_lossy(&line.key).into_owned();
        let event = match &line.value {
            Some((_, why)) => {
                self.newly_suspended.push(line.key.clone());
                HomesEvent::Suspended(user, why.clone())
            }
            None => HomesEvent::Resumed(user),
        };
        tier.mesh.log(Event::Homes(event));
    }

    pub fn forget_expired_bans(&self, tier: &mut TierState) {
        let now = tier.now();
        if tier.mesh.timers_mut().take_due(Timer::Bans, now.mono)
            && tier.records().has_expired(now.date)
        {
            tier.change_records().forget_expired(now.date);
        }
        if tier.records().count(RecordKind::Ban) > 0 {
            tier.mesh
                .timers_mut()
                .start(Timer::Bans, now.mono + BAN_SWEEP_INTERVAL);
        }
    }

    pub fn end_suspended_sessions<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        let now = tier.now().mono;
        if tier.records().count(RecordKind::Suspension) == 0 {
            *self = RecordKeeper::default();
            return tier.mesh.timers_mut().stop(Timer::SuspendedSessions);
        }
        // First the snapshot, then the sessions: either a login sees the suspension, or this sees its session.
        let snapshot = tier.fresh(table);
        let suspension = |mailbox: &[u8]| snapshot.records.get(RecordKind::Suspension, mailbox);
        for mailbox in std::mem::take(&mut self.newly_suspended) {
            if let Some(record) = suspension(&mailbox) {
                table
                    .proxy()
                    .end_sessions(EndSessions::of_suspension(&mailbox, record));
                tier.begin_kick(Kick::AtDovecot(mailbox.clone()));
                let at = now + SECOND_KICK;
                self.second_kicks.push_back(SecondKick { at, mailbox });
            }
        }
        let due = self.second_kicks.partition_point(|kick| kick.at <= now);
        for kick in self.second_kicks.drain(..due) {
            if suspension(&kick.mailbox).is_some() {
                tier.begin_kick(Kick::AtDovecot(kick.mailbox));
            }
        }
        let timers = tier.mesh.timers_mut();
        if timers.start(Timer::SuspendedSessions, now) <= now {
            timers.set(Timer::SuspendedSessions, now + SEARCH_INTERVAL);
            for (mailbox, record) in snapshot.records.all(RecordKind::Suspension) {
                table
                    .proxy()
                    .end_sessions(EndSessions::of_suspension(mailbox, record));
            }
        }
    }
}
