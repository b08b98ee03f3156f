//! One proxy at a time runs a tag's `promote_command`, when all old sessions have ended
//! (docs/protocol/ring-extensions.md, standbys).
//!
//! It writes its name into the tag's record, and sends a SYNC behind that. When the SYNC is home, the claim of any rival
//! has arrived, and the later claim has won everywhere.

use std::collections::BTreeMap;
use std::time::Duration;

use super::switches::{backends_of, log_tag};
use crate::Mono;
use crate::records::{Record, RecordChange, RecordKind};
use crate::ring::driver::{Output, Promote, TagEvent};
use crate::ring::records::RecordKeeper;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use homing_wire::record_text::Promotion;

/// How often the promotions are looked at while a tag waits for one.
const LOOK: Duration = Duration::from_millis(100);
/// Each proxy lets those before it in the ring try first, this long for each.
const TURN: Duration = Duration::from_secs(1);
/// The command begins within this time of the claim, or not at all.
const START_WITHIN: Duration = Duration::from_secs(10);
/// A command is gone this long after its time limit. Its watchdog kills it, even if its proxy stalls.
const KILLED_WITHIN: Duration = Duration::from_secs(3);
/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// This proxy's claim on a tag.
#[derive(Debug)]
struct Claim {
    /// Any other record means that the claim is lost.
    record: Record,
    since: Mono,
    /// What the record says if the command succeeds. `None`: the command has not begun.
    running_for: Option<Promotion<'static>>,
}

/// A tag that waits for its promotion.
#[derive(Debug)]
struct Wait {
    /// The stamp of the record, and since when this proxy has waited with it.
    stamp: u64,
    since: Mono,
}

/// See the module's page.
#[derive(Debug, Default)]
pub(crate) struct Promotions {
    waits: BTreeMap<Box<[u8]>, Wait>,
    claims: BTreeMap<Box<[u8]>, Claim>,
    /// The stamp of the last failure that this proxy has recorded. Another proxy tries next.
    own_failure: u64,
}

/// Whether a tag stays closed for its promotion.
pub(super) fn is_awaited(tag: &[u8], tier: &TierState) -> bool {
    limit(tag, tier).is_some() && !tier.records().is_promoted(tag)
}

fn limit(tag: &[u8], tier: &TierState) -> Option<Duration> {
    tier.standbys().get(tag)?.promote_limit
}

fn record<'t>(tag: &[u8], tier: &'t TierState) -> Option<&'t Record> {
    tier.records().get(RecordKind::Promotion, tag)
}

fn set(tag: &[u8], state: Promotion<'_>, records: &mut RecordKeeper, tier: &mut TierState) {
    let change = RecordChange {
        kind: RecordKind::Promotion,
        key: tag.to_vec(),
        text: state.text(),
    };
    let result = records.change(&change, tier);
    debug_assert!(result.is_ok(), "tags are few, and their names short");
}

impl Promotions {
    /// Takes the steps that are due for the tags that are ready for their promotion.
    pub fn advance(&mut self, records: &mut RecordKeeper, tier: &mut TierState) {
        let closed = tier.switches().by_tag.iter();
        let ready = closed.filter(|(tag, switch)| switch.is_ready && is_awaited(tag, tier));
        let ready = Vec::from_iter(ready.map(|(tag, _)| tag.clone()));
        self.waits.retain(|tag, _| ready.contains(tag));
        self.claims
            .retain(|tag, claim| claim.running_for.is_some() || ready.contains(tag));
        for tag in ready {
            match self.claims.contains_key(&tag) {
                true => self.follow_claim(&tag, records, tier),
                false => self.claim_when_due(&tag, records, tier),
            }
            let next = tier.now().mono + LOOK;
            tier.mesh.timers_mut().advance(Timer::Switches, next);
        }
    }

    fn claim_when_due(&mut self, tag: &[u8], records: &mut RecordKeeper, tier: &mut TierState) {
        let now = tier.now().mono;
        let stamp = tier.records().stamp(RecordKind::Promotion, tag);
        let wait = self
            .waits
            .entry(tag.into())
            .or_insert(Wait { stamp, since: now });
        if wait.stamp != stamp {
            *wait = Wait { stamp, since: now };
        }
        let members = tier.mesh.members();
        let (pause, turns) = match tier.records().promotion(tag) {
            Promotion::Primary | Promotion::Standby => (Duration::ZERO, members.rank()),
            Promotion::Running(_) => {
                let limit = limit(tag, tier).unwrap_or_default();
                (START_WITHIN + limit + KILLED_WITHIN, members.rank())
            }
            Promotion::Failed(_) if stamp == self.own_failure => {
                (RETRY_PAUSE, members.iter().len())
            }
            // The order changes with each failure, so that every proxy gets a turn.
            Promotion::Failed(_) => {
                let offset = crc32fast::hash(&stamp.to_le_bytes()) as usize;
                (
                    RETRY_PAUSE,
                    (members.rank() + offset) % members.iter().len().max(1),
                )
            }
        };
        let due = wait.since + pause + TURN * turns as u32;
        // A proxy that cannot write its disk could not save its claim either.
        let is_saved = tier.records().is_saved(RecordKind::Failover, tag);
        if now < due || !is_saved || !tier.is_synced() || tier.require_majority().is_err() {
            return;
        }
        let me = tier.mesh.me();
        set(tag, Promotion::Running(me), records, tier);
        tier.sync_ring();
        if let Some(record) = record(tag, tier) {
            let claim = Claim {
                record: record.clone(),
                since: now,
                running_for: None,
            };
            self.claims.insert(tag.into(), claim);
        }
    }

    fn follow_claim(&mut self, tag: &[u8], records: &mut RecordKeeper, tier: &mut TierState) {
        let Some(claim) = self
            .claims
            .get_mut(tag)
            .filter(|claim| claim.running_for.is_none())
        else {
            return;
        };
        if record(tag, tier) != Some(&claim.record) {
            self.claims.remove(tag);
            return;
        }
        if tier.now().mono >= claim.since + START_WITHIN {
            let why = "the ring was not synced, or the record could not be saved";
            return self.ended(tag, Err(why), records, tier);
        }
        let is_saved = tier.records().is_saved(RecordKind::Promotion, tag);
        if !is_saved || !tier.is_synced() || tier.require_majority().is_err() {
            return;
        }
        let Some((promote, side)) = command(tag, tier) else {
            return self.ended(tag, Err("the tag has no primary"), records, tier);
        };
        claim.running_for = Some(side);
        log_tag(tag, TagEvent::Promoting(promote.new), &mut tier.mesh);
        tier.mesh.emit(Output::Promote(Box::new(promote)));
    }

    /// The command has ended. Its result counts unless another proxy has taken over.
    pub fn ended(
        &mut self,
        tag: &[u8],
        result: Result<(), &str>,
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) {
        let claim = self.claims.remove(tag);
        let Some(claim) = claim.filter(|claim| record(tag, tier) == Some(&claim.record)) else {
            return;
        };
        match (result, claim.running_for) {
            (Ok(()), Some(side)) => set(tag, side, records, tier),
            (Ok(()), None) => {}
            (Err(why), _) => {
                log_tag(
                    tag,
                    TagEvent::PromotionFailed(why.to_owned()),
                    &mut tier.mesh,
                );
                set(tag, Promotion::Failed(why), records, tier);
                self.own_failure = tier.records().stamp(RecordKind::Promotion, tag);
            }
        }
    }
}

/// The command for the side that is to serve, and that side.
fn command(tag: &[u8], tier: &TierState) -> Option<(Promote, Promotion<'static>)> {
    let settings = tier.standbys().get(tag)?;
    let standby = settings.backend;
    let mut backends = backends_of(tag, tier.backends()).map(|backend| backend.id);
    let primary = backends.find(|backend| *backend != standby)?;
    let (new, old, side) = match tier.records().get(RecordKind::Failover, tag) {
        Some(_) => (standby, primary, Promotion::Standby),
        None => (primary, standby, Promotion::Primary),
    };
    let promote = Promote {
        tag: tag.into(),
        new,
        old,
        until: tier.now().mono + settings.promote_limit?,
    };
    Some((promote, side))
}
