//! When a tag fails over to its standby, and when it comes back.
//!
//! Both are changes of one record. What follows from such a change is in `switches`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::switches::{backends_of, log_tag};
use crate::Mono;
use crate::backends::Backend;
use crate::homes::MapAgreement;
use crate::pairs::failover_text;
use crate::records::{RecordChange, RecordKind};
use crate::ring::driver::{Answer, FailbackError, Output, RequestError, TagEvent, Ticket};
use crate::ring::mesh::Mesh;
use crate::ring::records::RecordKeeper;
use crate::ring::tier::{TierState, takes_users};
use homing_wire::identity::BackendId;

/// How long the answer to a failback waits for the switch. With the wait for a synced ring before it, that stays below
/// the 70 s that operators' tools wait.
const FAILBACK_LIMIT: Duration = Duration::from_secs(35);

/// A failback that is not answered yet.
#[derive(Debug)]
struct PendingFailback {
    ticket: Ticket,
    tag: Box<[u8]>,
    until: Mono,
}

impl PendingFailback {
    fn answer(self, result: Result<(), FailbackError>, mesh: &mut Mesh) {
        let answer = Answer::from(result.map_err(RequestError::from));
        mesh.emit(Output::Answer(self.ticket, answer));
    }
}

/// Sets and lifts the records of failovers.
#[derive(Debug, Default)]
pub(crate) struct Failovers {
    /// Each has lifted a record, so there are no more than failovers within [`FAILBACK_LIMIT`].
    failbacks: Vec<PendingFailback>,
    /// Tags that cannot fail over, and the reason that the log has.
    blocked: BTreeMap<Box<[u8]>, String>,
}

impl Failovers {
    pub fn next_deadline(&self) -> Option<Mono> {
        self.failbacks.first().map(|failback| failback.until)
    }

    /// Fails over the tags whose primaries are down. Any director may write the record: those of two say the same.
    pub fn fail_over(&mut self, records: &mut RecordKeeper, tier: &mut TierState) {
        let standbys = tier.builder.standbys();
        // The first comparison also shows whether all directors support it.
        let is_compared = tier.builder.homes().maps != MapAgreement::Unknown;
        let is_agreed = tier.is_synced() && tier.is_handshaked();
        if standbys.is_empty() || !is_agreed || !is_compared || tier.require_majority().is_err() {
            return;
        }
        let due = standbys
            .iter()
            .filter(|(tag, standby)| should_fail_over(tag, **standby, tier));
        let due: Vec<_> = due.map(|(tag, standby)| (tag.clone(), *standby)).collect();
        let logged = std::mem::take(&mut self.blocked);
        for (tag, standby) in due {
            let Err(error) = set_record(&tag, Some(failover_text(standby)), records, tier) else {
                continue;
            };
            let why = error.to_string();
            if logged.get(&tag) != Some(&why) {
                log_tag(&tag, TagEvent::CannotFailOver(why.clone()), &mut tier.mesh);
            }
            self.blocked.insert(tag, why);
        }
    }

    /// Lifts a tag's record. The answer comes when the switch is over.
    pub fn fail_back(
        &mut self,
        ticket: Ticket,
        tag: &[u8],
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) -> Result<(), RequestError> {
        tier.require_majority()?;
        if !has_failed_over(tag, tier) {
            return Err(FailbackError::NotFailedOver.into());
        }
        let standby = tier.builder.standbys().get(tag).copied();
        let is_ready = |backend: &Backend| Some(backend.ip) != standby && takes_users(backend);
        if !backends_of(tag, tier.backends()).any(is_ready) {
            return Err(FailbackError::NoPrimary.into());
        }
        set_record(tag, None, records, tier)?;
        self.failbacks.push(PendingFailback {
            ticket,
            tag: tag.into(),
            until: tier.now().mono + FAILBACK_LIMIT,
        });
        Ok(())
    }

    /// This director leaves the ring before the others have confirmed the failbacks.
    pub fn give_up(&mut self, mesh: &mut Mesh) {
        for failback in self.failbacks.drain(..) {
            failback.answer(Err(FailbackError::Unconfirmed), mesh);
        }
    }

    /// Answers the failbacks that are over, or have waited too long.
    pub fn answer(&mut self, tier: &mut TierState) {
        for failback in std::mem::take(&mut self.failbacks) {
            let result = if has_failed_over(&failback.tag, tier) {
                Err(FailbackError::FailedOverAgain)
            } else if !tier.switches.by_tag.contains_key(&failback.tag) {
                Ok(())
            } else if failback.until <= tier.now().mono {
                Err(FailbackError::Unconfirmed)
            } else {
                self.failbacks.push(failback);
                continue;
            };
            failback.answer(result, &mut tier.mesh);
        }
    }
}

fn has_failed_over(tag: &[u8], tier: &TierState) -> bool {
    tier.builder
        .records()
        .get(RecordKind::Failover, tag)
        .is_some()
}

/// A missing primary is not down: its host name may not be resolved yet. Neither is one without a weight.
fn should_fail_over(tag: &[u8], standby: BackendId, tier: &TierState) -> bool {
    let all = || backends_of(tag, tier.backends());
    let primaries = || all().filter(|backend| backend.ip != standby);
    !has_failed_over(tag, tier)
        && primaries().all(|primary| primary.down)
        && primaries().next().is_some()
        && all().any(|backend| backend.ip == standby && takes_users(backend))
}

fn set_record(
    tag: &[u8],
    text: Option<String>,
    records: &mut RecordKeeper,
    tier: &mut TierState,
) -> Result<(), RequestError> {
    if let Some(why) = tier.builder.homes().unsupported {
        return Err(FailbackError::Unsupported(why).into());
    }
    let change = RecordChange {
        kind: RecordKind::Failover,
        key: tag.to_vec(),
        text,
    };
    Ok(records.change(&change, tier)?)
}
