//! Tags that have failed over, are switching, or cannot fail over.

use crate::TagId;
use crate::findings::{self, Statement};
use crate::health::{Decision, Row};
use crate::pairs::PairRole;
use crate::records::RecordKind;
use crate::ring::RingView;
use crate::snapshot::{BackendView, Snapshot};
use crate::words::Utc;
use homing_wire::name_text::decode_text;
use homing_wire::record_text::{FailoverCause, Promotion, parse_failover};

/// What an operator must know about standbys. `view`: what the ring thread says, if it answers.
pub fn of_standbys(snapshot: &Snapshot, view: Option<&RingView>, checks: &[Row]) -> Vec<Statement> {
    let mut tags: Vec<_> = snapshot.tags.iter().collect();
    tags.sort();
    let of_tags = tags
        .into_iter()
        .filter_map(|(name, id)| of_tag(name, *id, snapshot, checks));
    let differs = view
        .and_then(|it| it.other_standbys)
        .map(findings::standbys_differ);
    let held_down = view.iter().flat_map(|view| &view.rules.held_down);
    let held_down =
        held_down.map(|(backend, dispute)| findings::standby_disputed(backend, dispute));
    held_down.chain(of_tags).chain(differs).collect()
}

fn of_tag(name: &[u8], id: TagId, snapshot: &Snapshot, checks: &[Row]) -> Option<Statement> {
    let tag = String::from_utf8_lossy(name);
    let all = snapshot.backends.iter().flatten().map(|it| it.shown);
    let backends = all.filter(|it| it.tag == id);
    let is_switching = |backend: &BackendView| {
        backend.shown.tag == id
            && backend.shown.is_switching
            && !snapshot.locators.is_unconfirmed(backend.id)
    };
    if snapshot.backends.iter().flatten().any(is_switching) && snapshot.handshaked {
        let is_saved = snapshot.records.is_saved(RecordKind::Failover, name);
        return Some(match snapshot.records.promotion(name) {
            Promotion::Failed(why) => findings::promote_failed(tag, why),
            Promotion::Running(proxy) => findings::promote_running(tag, proxy),
            _ if is_saved => {
                findings::tag_switching(tag, "all proxies have ended its old sessions")
            }
            _ => findings::tag_switching(tag, "the change is saved beside state_path"),
        });
    }
    if let Some(record) = snapshot.records.get(RecordKind::Failover, name) {
        let since = Utc(record.since.0);
        let why = decode_text(&record.text);
        let advice = match parse_failover(&record.text) {
            Some((_, FailoverCause::Forced)) => {
                "The primary has mail that the standby lacks. Do not overwrite either copy: merge them both ways"
            }
            _ => "Bring the primary's copy up to date, and keep mail that only it has",
        };
        return Some(findings::tag_failed_over(tag, since, why, advice));
    }
    let with = |role| backends.clone().filter(move |it| it.role == Some(role));
    let has_standby = with(PairRole::Standby).any(|it| !it.down && it.weight > 0);
    let has_primary = with(PairRole::Primary).next().is_some();
    let is_behind = |row: &Row| row.tag == name && row.decision == Decision::StaleStandby;
    if checks.iter().any(is_behind) {
        return Some(findings::standby_behind(tag));
    }
    let is_due = has_primary && has_standby && with(PairRole::Primary).all(|primary| primary.down);
    if is_due && snapshot.homes.unsupported.is_none() {
        return Some(findings::failover_due(tag));
    }
    Some(match (has_primary, has_standby) {
        (false, false) => return None,
        (false, true) => findings::primary_missing(tag),
        (true, false) => findings::standby_down(tag),
        (true, true) => findings::failover_unsupported(tag, snapshot.homes.unsupported?),
    })
}
