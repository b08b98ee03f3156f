//! When a tag fails over to its standby, and when it comes back (docs/protocol/ring.md, standbys).
//!
//! Both are changes of one record. What follows from such a change is in `switching`.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use thiserror::Error;

use super::event::Level;
use super::{Event, RequestError, Ring, Ticket};
use crate::Mono;
use crate::backends::Backend;
use crate::homes::{MapAgreement, Unsupported};
use crate::pairs::{Standbys, failover_text};
use crate::records::RecordKind;

/// How long the answer to a failback waits for the switch. With the wait for a synced ring before it, that stays below
/// the 70 s that operators' tools wait.
const FAILBACK_LIMIT: u64 = 35 * Mono::SECOND;

/// Why a failback is not done.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FailbackError {
    /// There is nothing to lift.
    #[error("it has not failed over: `homing status` shows the role of each backend")]
    NotFailedOver,
    /// It would fail over again at once, or have no backend.
    #[error(
        "no primary is up with a weight: repair one, and wait until `homing status` shows it as up. After `homing down` \
         run `homing up --release`"
    )]
    NoPrimary,
    /// Not all directors could keep the change.
    #[error("{0}")]
    Unsupported(Unsupported),
    /// The record was set again before the switch was over.
    #[error("it has failed over again, because its primaries went down")]
    FailedOverAgain,
    /// The record is lifted here.
    #[error(
        "the failback has begun, but not all directors have confirmed it. The tag's logins wait until they have: check \
         `homing ring status`"
    )]
    Unconfirmed,
}

/// What the log says of a tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TagEvent {
    /// It has failed over. The text is the record's.
    FailedOver(String),
    /// Its record was lifted, or its `standby` setting has changed.
    PrimariesServe,
    /// The switch is over at this director.
    Switched,
    /// It should fail over, but for this reason.
    CannotFailOver(String),
}

impl TagEvent {
    pub(super) fn level(&self) -> Level {
        match self {
            TagEvent::PrimariesServe | TagEvent::Switched => Level::Info,
            TagEvent::FailedOver(_) => Level::Warning,
            TagEvent::CannotFailOver(_) => Level::Error,
        }
    }
}

impl fmt::Display for TagEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TagEvent::FailedOver(text) => write!(
                f,
                "failed over: {text}. Its primaries get no users until `homing failback`"
            ),
            TagEvent::PrimariesServe => f.write_str("its primaries serve"),
            TagEvent::Switched => f.write_str("the switch is over, and logins go on"),
            TagEvent::CannotFailOver(why) => {
                write!(f, "its primaries are down, but it cannot fail over: {why}")
            }
        }
    }
}

/// A failback that is not answered yet.
#[derive(Debug)]
struct Failback {
    ticket: Ticket,
    tag: Box<[u8]>,
    until: Mono,
}

#[derive(Debug, Default)]
pub(super) struct Failovers {
    /// Each has lifted a record, so there are no more than failovers within [`FAILBACK_LIMIT`].
    failbacks: Vec<Failback>,
    /// Tags that cannot fail over, and the reason that the log has.
    blocked: BTreeMap<Box<[u8]>, String>,
}

impl Failovers {
    pub fn next_deadline(&self) -> Option<Mono> {
        self.failbacks.first().map(|it| it.until)
    }
}

fn takes_users(backend: &Backend) -> bool {
    !backend.down && backend.vhosts > 0
}

impl Ring {
    /// The `standby` settings after a reload. [`super::Input::Homes`] must follow.
    pub fn set_standbys(&mut self, standbys: Standbys) {
        if *self.director.standbys() != standbys {
            self.director.set_standbys(standbys);
            self.stale = true;
            self.standbys_changed();
        }
    }

    pub(super) fn say_of_tag(&mut self, tag: &[u8], event: TagEvent) {
        self.say(Event::Tag(String::from_utf8_lossy(tag).into_owned(), event));
    }

    pub(super) fn backends_of(&self, tag: &[u8]) -> impl Iterator<Item = &Backend> + use<'_> {
        let backends = self.director.backends();
        let tag = backends.tag_id(tag);
        backends.iter().filter(move |it| Some(it.tag) == tag)
    }

    fn has_failed_over(&self, tag: &[u8]) -> bool {
        let records = self.director.records();
        records.get(RecordKind::Failover, tag).is_some()
    }

    /// A missing primary is not down: its host name may not be resolved yet. Neither is one without a weight.
    fn should_fail_over(&self, tag: &[u8], standby: IpAddr) -> bool {
        let primaries = || self.backends_of(tag).filter(|it| it.ip != standby);
        let mut backends = self.backends_of(tag);
        !self.has_failed_over(tag)
            && primaries().all(|it| it.down)
            && primaries().next().is_some()
            && backends.any(|it| it.ip == standby && takes_users(it))
    }

    fn set_failover(&mut self, tag: &[u8], text: Option<&str>) -> Result<(), RequestError> {
        if let Some(why) = self.homes_state().unsupported {
            return Err(FailbackError::Unsupported(why).into());
        }
        Ok(self.set_record(RecordKind::Failover, tag, text)?)
    }

    /// The end of every input. Any director may write the record: those of two directors say the same.
    pub(super) fn fail_over(&mut self) {
        let standbys = self.director.standbys();
        // Before that the backends may be those of an outdated state file.
        let is_agreed = self.standing.synced && self.standing.handshaked && self.recalled.is_none();
        // The first comparison also shows whether all directors support it.
        let is_compared = self.homes_state().maps != MapAgreement::Unknown;
        if standbys.is_empty()
            || !is_agreed
            || !is_compared
            || self.require_majority(0, None).is_err()
        {
            return;
        }
        let due = standbys.iter();
        let due = due.filter(|(tag, standby)| self.should_fail_over(tag, **standby));
        let due: Vec<_> = due.map(|(tag, ip)| (tag.clone(), *ip)).collect();
        let logged = std::mem::take(&mut self.failovers.blocked);
        for (tag, standby) in due {
            let Err(error) = self.set_failover(&tag, Some(&failover_text(standby))) else {
                continue;
            };
            let why = error.to_string();
            if logged.get(&tag) != Some(&why) {
                self.say_of_tag(&tag, TagEvent::CannotFailOver(why.clone()));
            }
            self.failovers.blocked.insert(tag, why);
        }
    }

    /// Lifts a tag's record. The answer comes when the switch is over.
    pub(super) fn fail_back(&mut self, ticket: Ticket, tag: &[u8]) -> Result<(), RequestError> {
        self.require_majority(0, None)?;
        if !self.has_failed_over(tag) {
            return Err(FailbackError::NotFailedOver.into());
        }
        let standby = self.director.standbys().get(tag).copied();
        let is_ready = |it: &Backend| Some(it.ip) != standby && takes_users(it);
        if !self.backends_of(tag).any(is_ready) {
            return Err(FailbackError::NoPrimary.into());
        }
        self.set_failover(tag, None)?;
        self.failovers.failbacks.push(Failback {
            ticket,
            tag: tag.into(),
            until: self.now.mono.after(FAILBACK_LIMIT),
        });
        Ok(())
    }

    /// This director leaves the ring before the others have confirmed the failbacks.
    pub(super) fn give_up_failbacks(&mut self) {
        for failback in std::mem::take(&mut self.failovers.failbacks) {
            self.answer(failback.ticket, Err(FailbackError::Unconfirmed.into()));
        }
    }

    pub(super) fn answer_failbacks(&mut self) {
        for failback in std::mem::take(&mut self.failovers.failbacks) {
            let result = if self.has_failed_over(&failback.tag) {
                Err(FailbackError::FailedOverAgain)
            } else if !self.switches.contains(&failback.tag) {
                Ok(())
            } else if failback.until <= self.now.mono {
                Err(FailbackError::Unconfirmed)
            } else {
                self.failovers.failbacks.push(failback);
                continue;
            };
            self.answer(failback.ticket, result.map_err(RequestError::from));
        }
    }
}
