//! When a tag fails over to its standby, and when it comes back.
//!
//! Both are changes of one record. What follows from such a change is in `switches`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::switches::{backends_of, log_tag};
use crate::Mono;
use crate::backends::Backend;
use crate::homes::MapAgreement;
use crate::records::{RecordChange, RecordKind};
use crate::ring::driver::{
    Answer, FailbackError, FailoverRequest, Output, RequestError, TagEvent, Ticket,
};
use crate::ring::mesh::Mesh;
use crate::ring::records::RecordKeeper;
use crate::ring::tier::{TierState, takes_users};
use homing_wire::identity::BackendId;
use homing_wire::record_text::{FailoverCause, Promotion, failover_text};

/// How long the answer to a failback waits for the switch. With the wait for a synced ring before it, that stays below
/// the 70 s that operators' tools wait.
const FAILBACK_LIMIT: Duration = Duration::from_secs(35);

/// An operator's failback or failover that is not answered yet.
#[derive(Debug)]
struct PendingSwitch {
    ticket: Ticket,
    tag: Box<[u8]>,
    is_failover: bool,
    /// The stamp of the tag's promotion when it began. A failure with that one is not its own.
    promotion: u64,
    until: Mono,
}

impl PendingSwitch {
    /// The result of the switch. `None`: it is not over.
    fn result(&self, tier: &TierState) -> Option<Result<(), FailbackError>> {
        let records = tier.records();
        let is_new = records.stamp(RecordKind::Promotion, &self.tag) != self.promotion;
        let is_late = self.until <= tier.now().mono;
        Some(Err(match records.promotion(&self.tag) {
            _ if has_failed_over(&self.tag, tier) != self.is_failover => match self.is_failover {
                true => FailbackError::FailedBack,
                false => FailbackError::FailedOverAgain,
            },
            _ if !tier.switches().by_tag.contains_key(&self.tag) => return Some(Ok(())),
            Promotion::Failed(why) if is_new => FailbackError::PromotionFailed(why.to_owned()),
            Promotion::Running(_) if is_late => FailbackError::Promoting,
            _ if is_late => FailbackError::Unconfirmed,
            _ => return None,
        }))
    }

    fn answer(self, result: Result<(), FailbackError>, mesh: &mut Mesh) {
        let answer = Answer::from(result.map_err(RequestError::from));
        mesh.emit(Output::Answer(self.ticket, answer));
    }
}

/// Sets and lifts the records of failovers.
#[derive(Debug, Default)]
pub(crate) struct Failovers {
    /// Each has changed a record, so there are no more than switches within [`FAILBACK_LIMIT`].
    pending: Vec<PendingSwitch>,
    /// Tags that cannot fail over, and the reason that the log has.
    blocked: BTreeMap<Box<[u8]>, String>,
}

impl Failovers {
    pub fn next_deadline(&self) -> Option<Mono> {
        self.pending.first().map(|switch| switch.until)
    }

    /// Fails over the tags whose primaries are down. Any proxy may write the record: those of two say the same.
    pub fn fail_over(&mut self, records: &mut RecordKeeper, tier: &mut TierState) {
        let standbys = tier.standbys();
        // The first comparison also shows whether all proxies support it.
        let is_compared = tier.homes().maps != MapAgreement::Unknown;
        let is_agreed = tier.is_synced() && tier.is_handshaked();
        if standbys.is_empty() || !is_agreed || !is_compared || tier.require_majority().is_err() {
            return;
        }
        let due = standbys.iter().filter(|(tag, standby)| {
            !standby.is_manual && should_fail_over(tag, standby.backend, tier)
        });
        let due: Vec<_> = due
            .map(|(tag, standby)| (tag.clone(), standby.backend))
            .collect();
        let logged = std::mem::take(&mut self.blocked);
        for (tag, standby) in due {
            let text = failover_text(standby, FailoverCause::PrimariesDown);
            let Err(error) = set_record(&tag, Some(text), records, tier) else {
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
        let standby = tier.standbys().get(tag).map(|standby| standby.backend);
        let is_ready = |backend: &Backend| Some(backend.id) != standby && takes_users(backend);
        if !backends_of(tag, tier.backends()).any(is_ready) {
            return Err(FailbackError::NoPrimary.into());
        }
        set_record(tag, None, records, tier)?;
        self.await_switch(ticket, tag, tier);
        Ok(())
    }

    /// Sets a tag's record for an operator. The answer comes when the switch is over.
    pub fn fail_over_by_command(
        &mut self,
        ticket: Ticket,
        request: &FailoverRequest,
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) -> Result<(), RequestError> {
        let tag = &request.tag[..];
        tier.require_majority()?;
        if has_failed_over(tag, tier) {
            return Err(FailbackError::HasFailedOver.into());
        }
        let settings = tier.standbys().get(tag);
        let standby = settings.and_then(|standby| tier.backends().find(standby.backend));
        let standby = standby.ok_or(FailbackError::NoStandby)?;
        let cause = match (takes_users(standby), request.force) {
            (true, _) => FailoverCause::Command,
            (false, true) => FailoverCause::Forced,
            (false, false) => return Err(FailbackError::StandbyIsDown.into()),
        };
        set_record(tag, Some(failover_text(standby.id, cause)), records, tier)?;
        self.await_switch(ticket, tag, tier);
        Ok(())
    }

    fn await_switch(&mut self, ticket: Ticket, tag: &[u8], tier: &TierState) {
        self.pending.push(PendingSwitch {
            ticket,
            tag: tag.into(),
            is_failover: has_failed_over(tag, tier),
            promotion: tier.records().stamp(RecordKind::Promotion, tag),
            until: tier.now().mono + FAILBACK_LIMIT,
        });
    }

    /// This proxy leaves the ring before the others have confirmed the switches.
    pub fn give_up(&mut self, mesh: &mut Mesh) {
        for switch in self.pending.drain(..) {
            switch.answer(Err(FailbackError::Unconfirmed), mesh);
        }
    }

    /// Answers the switches that are over, or have waited too long.
    pub fn answer(&mut self, tier: &mut TierState) {
        for switch in std::mem::take(&mut self.pending) {
            match switch.result(tier) {
                Some(result) => switch.answer(result, &mut tier.mesh),
                None => self.pending.push(switch),
            }
        }
    }
}

fn has_failed_over(tag: &[u8], tier: &TierState) -> bool {
    tier.records().get(RecordKind::Failover, tag).is_some()
}

/// A missing primary is not down: its host name may not be resolved yet. Neither is one without a weight.
fn should_fail_over(tag: &[u8], standby: BackendId, tier: &TierState) -> bool {
    let all = || backends_of(tag, tier.backends());
    let primaries = || all().filter(|backend| backend.id != standby);
    !has_failed_over(tag, tier)
        && primaries().all(|primary| primary.down)
        && primaries().next().is_some()
        && all().any(|backend| backend.id == standby && takes_users(backend))
}

fn set_record(
    tag: &[u8],
    text: Option<String>,
    records: &mut RecordKeeper,
    tier: &mut TierState,
) -> Result<(), RequestError> {
    if let Some(why) = tier.homes().unsupported {
        return Err(FailbackError::Unsupported(why).into());
    }
    let change = RecordChange {
        kind: RecordKind::Failover,
        key: tag.to_vec(),
        text,
    };
    Ok(records.change(&change, tier)?)
}
