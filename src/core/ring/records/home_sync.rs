//! HOME: all proxies keep the same home records (docs/protocol/ring-extensions.md, home records).
//!
//! A change is flooded. All else is repaired by comparison, since a handshake cannot carry millions of records: each
//! round of HOMES compares the digests, and a proxy that sees a difference asks its neighbours for the groups that
//! differ.

use std::sync::Arc;
use std::time::Duration;

use crate::Mono;
use crate::home_records::{HomeChange, HomeRecordError};
use crate::registry::EndSessions;
use crate::ring::driver::{ConnId, Event, HomesEvent, LocalProxy, Table};
use crate::ring::mesh::{HomeTransfer, PeerConnection};
use crate::ring::tier::TierState;
use homing_wire::home::GROUPS;
use homing_wire::ring::{
    Command, HomeLine, HomeQuestion, HomeSums, HomesRound, MemberId, Objection, SumsOf,
};

/// Neighbours are asked no more often, since their answer may still be on its way.
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);
/// Records are written while fewer bytes wait for a connection, and less than a quarter of its buffer.
const MAX_BACKLOG: usize = 128 * 1024;

/// Finds out whether this proxy lacks records, and asks for them.
#[derive(Debug, Default)]
pub(super) struct RecordComparison {
    last_request: Option<Mono>,
}

/// No login asks so, and proxies without home records pass it on unchanged.
fn is_comparison(question: &HomeQuestion) -> bool {
    question.tag.is_none() && !question.is_from_map
}

/// Whether a round has passed nobody else, at a proxy that never serves alone. It would get its lease from the next
/// neighbour before it has that one's records. Dovecot's director has none.
fn is_cut_off(round: &HomesRound, tier: &TierState) -> bool {
    round.hops <= 1
        && tier.mesh.standing().needs_majority()
        && !tier.leases().decides_alone()
        && !tier.leases().is_half()
        && !tier.mesh.neighbours().any(PeerConnection::is_established)
}

impl RecordComparison {
    /// Compares this proxy's records with the asker's, in a round without logins. The round has the asker's digest in
    /// place of a question, and none while no proxy on its way has records.
    pub fn compare(&mut self, round: &mut HomesRound, tier: &mut TierState) {
        let digest = tier.home_records().digest();
        if round.questions.is_empty() && digest != 0 {
            let askers_digest = if round.hops == 0 { digest } else { 0 };
            round.questions.push(HomeQuestion {
                mailbox: askers_digest.to_string().into_bytes(),
                tag: None,
                is_from_map: false,
                name: None,
                objection: Objection::None,
            });
        }
        // The asker may have more by the time that a round passes it again.
        let is_asker = round.asker == tier.mesh.me();
        if let [question] = &mut round.questions[..]
            && is_comparison(question)
            && !is_asker
            && question.mailbox != digest.to_string().as_bytes()
        {
            question.objection = Objection::Disputed;
            self.request(tier);
        }
    }

    /// Whether all proxies that a round without logins has passed had this proxy's records, and that counts.
    pub fn conclude(&mut self, round: &HomesRound, tier: &mut TierState) -> bool {
        let differs = |question: &HomeQuestion| question.objection == Objection::Disputed;
        let are_equal = !round.questions.iter().any(differs);
        if !are_equal {
            self.request(tier);
        }
        are_equal && !is_cut_off(round, tier)
    }

    fn request(&mut self, tier: &mut TierState) {
        let now = tier.now().mono;
        if self
            .last_request
            .is_some_and(|last| now < last + REQUEST_INTERVAL)
        {
            return;
        }
        self.last_request = Some(now);
        let records = tier.home_records();
        let sums = Vec::from_iter((0..GROUPS).map(|group| records.sum(group)));
        for line in HomeSums::lines(SumsOf::Records, &sums) {
            tier.mesh
                .multicast(&Command::HomeSums(line), PeerConnection::is_established);
        }
    }
}

/// Sets or removes records, here and at all proxies. They are in force at once, and on disk a moment later.
pub(crate) fn change<T: Table>(
    change: &HomeChange,
    tier: &mut TierState,
    table: &mut T,
) -> Result<(), HomeRecordError> {
    for name in &change.names {
        let records = tier.home_records();
        let mut line = records.line_of(name, change.tag.as_deref(), tier.now().wall)?;
        line.stamp |= u64::from(change.is_copied);
        take(&line, None, tier, table);
    }
    Ok(())
}

/// Handles a received HOME line.
pub(crate) fn take<T: Table>(
    line: &HomeLine,
    sender: Option<MemberId>,
    tier: &mut TierState,
    table: &mut T,
) {
    if !tier.home_records().is_news(line) {
        return;
    }
    tier.change_home_records().take(line);
    if let Some(tag) = &line.tag {
        // Only a proxy that has missed the suspension can have any.
        table.proxy().end_sessions(EndSessions::NewHome {
            mailbox: &line.name,
            tag,
        });
    }
    if !line.is_change {
        return;
    }
    tier.mesh.broadcast(&Command::Home(line.clone()), sender);
    if let Some(tag) = &line.tag {
        let [user, tag] = [&line.name, tag].map(|text| String::from_utf8_lossy(text).into_owned());
        tier.mesh
            .log(Event::Homes(HomesEvent::Recorded { user, tag }));
    }
}

/// HOME-SUMS of a peer's records.
pub(crate) fn sums_received(id: ConnId, theirs: &HomeSums, tier: &mut TierState) {
    let records = Arc::clone(tier.home_records());
    let differing = theirs
        .by_group()
        .filter(|(group, sum)| records.sum(*group) != *sum);
    if let Some(exchange) = tier.mesh.exchange_mut(id) {
        exchange
            .homes
            .groups
            .extend(differing.map(|(group, _)| group));
    }
}

/// Writes as many records as the connections have room for. Each write of the driver makes room for more.
pub(crate) fn write_transfers(tier: &mut TierState) {
    let has_transfer = |peer: &PeerConnection| !peer.exchange().homes.groups.is_empty();
    if !tier.mesh.has_connection(has_transfer) {
        return;
    }
    for id in tier.mesh.connection_ids(has_transfer) {
        let Some(exchange) = tier.mesh.exchange_mut(id) else {
            continue;
        };
        let mut transfer = std::mem::take(&mut exchange.homes);
        write_transfer(&mut transfer, id, tier);
        if let Some(exchange) = tier.mesh.exchange_mut(id) {
            exchange.homes = transfer;
        }
    }
}

fn write_transfer(transfer: &mut HomeTransfer, id: ConnId, tier: &mut TierState) {
    let records = Arc::clone(tier.home_records());
    let most = MAX_BACKLOG.min(tier.limits().output_buffer / 4);
    while let Some(&lowest) = transfer.groups.first() {
        let (group, mut last) = match transfer.position.take() {
            Some((group, name)) => (group, Some(name)),
            None => (lowest, None),
        };
        for line in records.lines(group, last.as_deref()) {
            if tier
                .mesh
                .connection(id)
                .is_none_or(|peer| peer.waiting() >= most)
            {
                transfer.position = last.map(|name| (group, name));
                return;
            }
            last = Some(line.name.clone());
            tier.mesh.send(id, &Command::Home(line));
        }
        transfer.groups.remove(&group);
    }
}
