//! Tags that have failed over, are switching, or cannot fail over.

use super::{BACKENDS, CanLogIn, Objection, ObjectionKind, RING};
use crate::TagId;
use crate::health::{Decision, Row};
use crate::pairs::PairRole;
use crate::records::RecordKind;
use crate::ring::RingView;
use crate::snapshot::{BackendView, Snapshot};
use crate::words::Utc;
use homing_wire::name_text::decode_text;
use homing_wire::record_text::{FailoverCause, Promotion, parse_failover};

fn objection(everybody: CanLogIn, text: &str, look: &'static str) -> Objection {
    Objection {
        kind: ObjectionKind::Hazard,
        everybody,
        text: format!("standby: {text}"),
        look,
    }
}

/// What an operator must know about standbys. `view`: what the ring thread says, if it answers.
pub fn of_standbys(snapshot: &Snapshot, view: Option<&RingView>, checks: &[Row]) -> Vec<Objection> {
    let mut tags: Vec<_> = snapshot.tags.iter().collect();
    tags.sort();
    let of_tags = tags
        .into_iter()
        .filter_map(|(name, id)| of_tag(name, *id, snapshot, checks));
    let differs = view.and_then(|it| it.other_standbys).map(|proxy| {
        let text = format!(
            "proxy {proxy} has other standby settings, so users may go to a standby: make the [[tag]] tables equal"
        );
        objection(CanLogIn::Partly, &text, RING)
    });
    let held_down = view.iter().flat_map(|view| &view.rules.held_down);
    let held_down = held_down.map(|(backend, dispute)| {
        let text = format!(
            "backend {backend} stays down: {dispute}. Give all proxies the same [[tag]] tables"
        );
        objection(CanLogIn::Yes, &text, "homing config show")
    });
    held_down.chain(of_tags).chain(differs).collect()
}

fn of_tag(name: &[u8], id: TagId, snapshot: &Snapshot, checks: &[Row]) -> Option<Objection> {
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
        let promotion = snapshot.records.promotion(name);
        let kind = match promotion {
            Promotion::Failed(_) | Promotion::Running(_) => ObjectionKind::Promotion,
            _ => ObjectionKind::Hazard,
        };
        let awaited = match promotion {
            Promotion::Failed(why) => {
                format!("promote_command succeeds. It has failed, and is repeated: {why}")
            }
            Promotion::Running(proxy) => {
                format!("promote_command has succeeded at proxy {proxy}")
            }
            _ if is_saved => "all proxies have ended its old sessions".to_owned(),
            _ => "the change is saved beside state_path".to_owned(),
        };
        let text = format!("tag {tag} is switching: logins wait until {awaited}");
        return Some(Objection {
            kind,
            ..objection(CanLogIn::Partly, &text, RING)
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
        let text = format!(
            "tag {tag} has failed over at {since}: {why}. {advice}, then run `homing failback {tag}`"
        );
        return Some(objection(CanLogIn::Yes, &text, BACKENDS));
    }
    let with = |role| backends.clone().filter(move |it| it.role == Some(role));
    let has_standby = with(PairRole::Standby).any(|it| !it.down && it.weight > 0);
    let has_primary = with(PairRole::Primary).next().is_some();
    let is_behind = |row: &Row| row.tag == name && row.decision == Decision::StaleStandby;
    if checks.iter().any(is_behind) {
        let text = format!(
            "tag {tag} does not fail over: its standby was down when the primary failed, and lacks mail. Repair the \
             primary, or run `homing failover {tag} --force` to serve the older copy"
        );
        return Some(objection(CanLogIn::Partly, &text, BACKENDS));
    }
    let is_due = has_primary && has_standby && with(PairRole::Primary).all(|primary| primary.down);
    if is_due && snapshot.homes.unsupported.is_none() {
        let text = format!(
            "the primaries of tag {tag} are down: `homing failover {tag}` lets its standby take over"
        );
        return Some(objection(CanLogIn::Partly, &text, BACKENDS));
    }
    let (everybody, why) = match (has_primary, has_standby) {
        (false, false) => return None,
        (false, true) => {
            let why = "it has no primary. Add one, or remove the standby setting";
            (CanLogIn::Partly, why.to_owned())
        }
        (true, false) => {
            let why = "its standby is down, missing or without a weight";
            (CanLogIn::Yes, why.to_owned())
        }
        (true, true) => (CanLogIn::Partly, snapshot.homes.unsupported?.to_string()),
    };
    let text = format!("tag {tag} cannot fail over: {why}");
    Some(objection(everybody, &text, BACKENDS))
}
