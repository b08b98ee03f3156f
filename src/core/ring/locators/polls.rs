//! LOCATE: a proxy whose DNS disagrees with a locator asks what DNS says at the others, and may then change it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::answers::DnsAnswers;
use super::record::LocatorRecord;
use super::verdict::Proposal;
use crate::records::{MAX_RECORDS, RecordKind};
use crate::ring::driver::{Event, LocatorEvent};
use crate::ring::records::RecordKeeper;
use crate::ring::tier::TierState;
use crate::ring::tier::questions::PollSubject;
use crate::stamp::FineStamp;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Command, LocatePoll, LocateVotes};

/// An address that is rejected for so long is logged. Caches explain a shorter disagreement.
const LOG_AFTER: Duration = Duration::from_secs(40);

/// This proxy's polls, and its part in those of the others.
#[derive(Debug, Default)]
pub(super) struct Polls {
    /// Our polls that are home, and not judged yet.
    returned: Vec<LocatePoll>,
    /// The rejected address of each backend that the log has.
    logged: BTreeMap<BackendId, IpAddr>,
}

/// The other backend that has this address.
fn owner(address: Option<IpAddr>, backend: BackendId, tier: &TierState) -> Option<BackendId> {
    let mut all = tier.locators().addresses.iter();
    let found = all.find(|(other, at)| **other != backend && Some(**at) == address);
    found.map(|(owner, _)| *owner)
}

/// Adds what DNS says at this proxy.
fn vote(poll: &mut LocatePoll, answers: &DnsAnswers, tier: &TierState) {
    let says = |backend: BackendId, address: Option<IpAddr>| {
        let answer = answers.of(backend, tier.now().mono);
        answer.is_some_and(|answer| answer.has(address))
    };
    let present = tier.locators().addresses.get(&poll.backend).copied();
    let is_for_present = says(poll.backend, present);
    let is_for_proposed = !is_for_present && says(poll.backend, poll.proposed);
    let owner = owner(poll.proposed, poll.backend, tier);
    let is_for_owner = owner.is_some_and(|owner| says(owner, poll.proposed));
    let before = poll.votes;
    poll.votes = LocateVotes {
        voters: before.voters.saturating_add(1),
        for_present: before.for_present.saturating_add(is_for_present.into()),
        for_proposed: before.for_proposed.saturating_add(is_for_proposed.into()),
        for_owner: before.for_owner.saturating_add(is_for_owner.into()),
    };
}

impl Polls {
    /// Asks all proxies, unless a poll about this backend is under way.
    pub fn begin(&mut self, backend: BackendId, proposed: Option<IpAddr>, tier: &mut TierState) {
        let now = tier.now().mono;
        let stamp = LocatorRecord::of(backend, tier.records()).stamp;
        let polls = &mut tier.questions.polls;
        while polls.take_lost(now).is_some() {}
        if polls.subjects().any(|open| open.backend == backend) {
            return;
        }
        let mut poll = LocatePoll {
            asker: tier.mesh.me(),
            number: polls.open(PollSubject { backend, stamp }, now),
            turns: 0,
            hops: 1,
            backend,
            votes: LocateVotes::default(),
            proposed,
        };
        let mesh = &mut tier.mesh;
        match mesh.next_in_round(poll.asker, &mut poll.turns) {
            Some(next) => mesh.send(next, &Command::Locate(poll)),
            None => self.returned.push(poll),
        }
    }

    /// Handles a received LOCATE line.
    pub fn received(&mut self, mut poll: LocatePoll, answers: &DnsAnswers, tier: &mut TierState) {
        let is_ours = poll.asker == tier.mesh.me();
        if !tier.mesh.may_go_on(poll.hops, poll.turns) {
            return;
        }
        let is_on_its_way_out = poll.turns == 0;
        let next = match tier.mesh.is_home(poll.asker, poll.turns) {
            true => None,
            false => tier.mesh.next_in_round(poll.asker, &mut poll.turns),
        };
        // A line that turns round at a gap passes proxies twice. They vote when it goes to the right.
        if !is_ours && (is_on_its_way_out || poll.turns == 2) {
            vote(&mut poll, answers, tier);
        }
        poll.hops += 1;
        let is_awaited = |open: &PollSubject| open.backend == poll.backend;
        let polls = &tier.questions.polls;
        if let Some(next) = next {
            tier.mesh.send(next, &Command::Locate(poll));
        } else if is_ours && polls.subject(poll.number).is_some_and(is_awaited) {
            self.returned.push(poll);
        }
    }

    /// Takes a poll that is home, with this proxy's vote. It skips those whose record has changed meanwhile.
    pub fn take_returned(
        &mut self,
        answers: &DnsAnswers,
        tier: &mut TierState,
    ) -> Option<LocatePoll> {
        while let Some(mut poll) = self.returned.pop() {
            let stamp = LocatorRecord::of(poll.backend, tier.records()).stamp;
            let polls = &mut tier.questions.polls;
            let open = polls.take(|open| open.subject.backend == poll.backend);
            if open.is_some_and(|open| open.subject.stamp == stamp) {
                vote(&mut poll, answers, tier);
                return Some(poll);
            }
        }
        None
    }

    /// Gives the backend the proposed address if the votes allow that. Its former owner loses it first.
    pub fn judge(
        &mut self,
        poll: &LocatePoll,
        answers: &DnsAnswers,
        records: &mut RecordKeeper,
        tier: &mut TierState,
    ) {
        let now = tier.now();
        let backend = poll.backend;
        let answer = answers.of(backend, now.mono);
        let answer = answer.filter(|answer| answer.has(poll.proposed));
        let Some((address, answer)) = poll.proposed.zip(answer) else {
            return;
        };
        let record = LocatorRecord::of(backend, tier.records());
        let owner = owner(poll.proposed, backend, tier);
        let has_let_go = |owner: BackendId| {
            let answer = answers.of(owner, now.mono);
            answer
                .is_some_and(|answer| answer.agreed == poll.proposed && !answer.has(poll.proposed))
        };
        let last = record.address.or(record.former.first().copied());
        let steady_for = now.mono.duration_since(answer.since);
        // A change before this process has only the time of another clock, which may be ahead.
        let by_record = Duration::from_secs(now.wall.0.saturating_sub(record.since.0));
        let changed = tier.locators().changed.get(&backend);
        let proposal = Proposal {
            votes: poll.votes,
            proxies: tier.mesh.listed().count(),
            is_witnessed: last.is_some() && answer.agreed == last && owner.is_none_or(has_let_go),
            is_former: record.former.contains(&address),
            steady_for,
            changed_ago: changed
                .map_or(by_record.max(steady_for), |at| now.mono.duration_since(*at)),
        };
        let is_listed = tier.backends().find(BackendId::new(address)).is_some();
        let is_full = record.stamp == 0 && tier.records().count(RecordKind::Locator) >= MAX_RECORDS;
        if is_listed || is_full || !proposal.is_accepted() {
            let rival = is_listed.then(|| BackendId::new(address)).or(owner);
            if proposal.disputed_for() >= LOG_AFTER
                && self.logged.insert(backend, address) != Some(address)
            {
                let event = LocatorEvent::Rejected {
                    backend,
                    address,
                    owner: rival,
                };
                tier.mesh.log(Event::Locator(event));
            }
            return;
        }
        self.logged.remove(&backend);
        let mut next = record.followed_by(Some(address));
        next.since = now.wall;
        if let Some(owner) = owner {
            let lost = LocatorRecord::of(owner, tier.records()).followed_by(None);
            next.stamp = next.stamp.max(lost.stamp);
            records.take(&lost.line(owner), None, tier);
        }
        // What a minority decides must lose against what the majority decides meanwhile.
        if proposal.has_majority() {
            next.stamp = next.stamp.max(FineStamp::after(record.stamp, now.wall).0);
        }
        records.take(&next.line(backend), None, tier);
    }
}
