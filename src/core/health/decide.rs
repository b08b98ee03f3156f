//! What is ordered because of the health of backends.
//!
//! One proxy decides: of those whose votes count here, the lowest by address that has its place in the
//! ring. It says what it is about to do in a mark, gives the others time to learn about it, and orders it then. Another
//! proxy may have to go on in its place, and knows by the mark what is health's own. Everything is seen in
//! the list of backends, and asked for again when it does not show: whether a command was lost, timed out or its
//! proxy died makes no difference.

use super::votes::{Insight, Tally, Voter};
use super::weights::{is_step, share, update};
use super::{Backend, Decision, FenceStatus, Health, Kind, Mark, Obstacle, Step, Verdict, View};
use crate::Mono;
use crate::availability::NoQuorum;
use crate::pairs::PairRole;
use crate::ring::{Level, Request, TierCommand};
use homing_wire::health::STEPS;
use homing_wire::identity::BackendId;

/// How long a command waits after its mark was sent, so that all proxies have the mark first: many network delays.
pub(super) const TELL: u64 = Mono::SECOND / 2;
/// A command is given again if the list does not show it after this: it has waited for a synced ring for up to
/// 30 s before it ran.
pub(super) const AGAIN: u64 = 35 * Mono::SECOND;

/// This many backends of a tag must be in service, of `total`. Never none.
pub(super) fn needed(total: u32, floor: u32) -> u32 {
    let needed = (u64::from(total) * u64::from(floor.min(100))).div_ceil(100);
    u32::try_from(needed).unwrap_or(total).max(1)
}

impl Health {
    /// How many proxies must agree.
    pub(super) fn quorum(&self, view: &View) -> u32 {
        let all = u32::try_from(view.proxies.len().max(1)).unwrap_or(u32::MAX);
        match self.policy.quorum {
            0 => all / 2 + 1,
            quorum => quorum.min(all),
        }
    }

    /// The votes that are heard, if they are too few for a failover. `None` also where no failover is meant to be:
    /// without checks, without `health_act`, and beside Dovecot's directors.
    pub fn lacking_quorum(&self, now: Mono) -> Option<NoQuorum> {
        let view = self.view.as_ref().filter(|it| it.handshaked)?;
        let is_meant = self.acts() && view.neighbours.iter().all(|(_, is_homing)| *is_homing);
        let votes = u32::try_from(self.votes.voters(now).count() + 1).unwrap_or(u32::MAX);
        let needed = self.quorum(view);
        (is_meant && votes < needed).then_some(NoQuorum { votes, needed })
    }

    /// What all proxies say of a backend whose votes count here, this one included.
    pub(super) fn tally(&self, backend: BackendId, now: Mono) -> Tally {
        let own = self.verdict(backend).0;
        let insight = Insight {
            is_shared: self.is_left_out(backend),
            is_full: own == Verdict::NotAccepting,
        };
        let mut tally = self.votes.tally(backend, insight, now);
        tally.add(own);
        tally
    }

    /// What a quorum says of a backend; unknown: there is none.
    pub(super) fn consensus(&self, backend: BackendId, view: &View, now: Mono) -> Verdict {
        let (tally, quorum) = (self.tally(backend, now), self.quorum(view));
        match tally {
            _ if tally.failed >= quorum => Verdict::Failed,
            _ if tally.good >= quorum => Verdict::Good,
            _ if tally.failed + tally.not_accepting >= quorum => Verdict::NotAccepting,
            _ => Verdict::Unknown,
        }
    }

    /// Whether so many other proxies find a backend good that the rest of those heard are no quorum.
    pub(super) fn is_outvoted(&self, backend: BackendId, view: &View, now: Mono) -> bool {
        let good = self.votes.tally(backend, Insight::default(), now).good as usize;
        let heard = self.votes.voters(now).count() + 1;
        good > 0 && heard - good < self.quorum(view) as usize
    }

    /// Whether this proxy checks, and orders what follows.
    pub(super) fn acts(&self) -> bool {
        self.policy.act && self.policy.checks.iter().any(|check| check.failover)
    }

    /// The proxies whose votes count, this one included.
    pub(super) fn all_voters(&self, view: &View, now: Mono) -> Vec<Voter> {
        let mut voters: Vec<Voter> = self.votes.voters(now).collect();
        voters.push(Voter {
            id: view.me,
            acts: self.acts(),
            joined: view.joined,
            knows_fence: true,
            has_fence_command: self.has_fence_command(),
        });
        voters
    }

    /// Why this proxy orders nothing; and whether it would if it acted, as nobody does.
    fn find_obstacle(&self, view: &View, now: Mono) -> (Option<Obstacle>, bool) {
        let mut voters = self.all_voters(view, now);
        if self.tier_has_fence_command() {
            // An older version would not wait for the command. `AlreadySent` makes it stand back.
            for voter in &mut voters {
                voter.acts &= voter.knows_fence;
            }
        }
        let obstacle = self.find_hindrance(view, &voters, now);
        if voters.iter().any(|it| it.acts) {
            return (obstacle, false);
        }
        let why = match self.policy.act {
            true => Obstacle::Unchecked,
            false => Obstacle::OnlyReports,
        };
        (Some(why), obstacle.is_none())
    }

    fn find_hindrance(&self, view: &View, voters: &[Voter], now: Mono) -> Option<Obstacle> {
        if !view.handshaked || self.recalled.is_waiting() {
            return Some(Obstacle::NotJoined);
        }
        let neighbours = view.neighbours.iter().copied();
        let mut neighbours = neighbours.chain(self.votes.neighbours(now));
        // Anyone who stands in the ring without a vote has a neighbour who has one, or nobody votes.
        let strange = neighbours.find(|(id, homing)| {
            let votes = *id == view.me || self.votes.has_voted(*id);
            !homing || !votes
        });
        if let Some((id, _)) = strange {
            return Some(Obstacle::Mixed(id));
        }
        let quorum = self.quorum(view);
        let have = u32::try_from(voters.len()).unwrap_or(u32::MAX);
        if have < quorum {
            return Some(Obstacle::NoQuorum(have, quorum));
        }
        let first = voters.iter().min_by_key(|it| (!it.acts, !it.joined, it.id));
        let other = first.filter(|it| it.id != view.me);
        other.map(|it| Obstacle::Other(it.id))
    }

    /// Decides about every backend.
    pub(super) fn decide(&mut self, view: &View, now: Mono) {
        let (obstacle, retreats) = self.find_obstacle(view, now);
        self.obstacle = obstacle;
        // The one that failed first is the first to be taken down, where not all may be.
        let checked: std::collections::BTreeSet<BackendId> =
            self.watches.keys().map(|probe| probe.backend).collect();
        let mut all: Vec<BackendId> = checked
            .into_iter()
            .chain(self.marks.iter().map(|line| line.backend))
            .filter(|backend| view.backends.contains_key(backend))
            .collect();
        all.sort_by_key(|&backend| (self.verdict(backend).1, backend));
        all.dedup();
        let before = std::mem::take(&mut self.decisions);
        for backend in all {
            if retreats {
                self.retreat(backend, view, now);
            }
            let decision = self.decide_one(backend, view, now);
            if decision.is_news_after(before.get(&backend)) {
                self.tell_decision(backend, &decision);
            }
            self.decisions.insert(backend, decision);
        }
    }

    fn tell_decision(&mut self, backend: BackendId, decision: &Decision) {
        let level = match decision {
            Decision::Floor { .. }
            | Decision::NotAccepting { .. }
            | Decision::Kept(_)
            | Decision::Unfenced(_)
            | Decision::Falling
            | Decision::Behind
            | Decision::Stays(_) => Level::Warning,
            Decision::Down | Decision::Waits(_) | Decision::Rising(_) | Decision::Held => {
                Level::Info
            }
            // One line for all of them says it already.
            Decision::InService | Decision::DownByHand | Decision::Together { .. } => Level::Debug,
        };
        let text = format!("health: backend {backend}: {decision}");
        self.steps.push(Step::Say(level, text));
    }

    fn decide_one(&mut self, id: BackendId, view: &View, now: Mono) -> Decision {
        let Some(backend) = view.backends.get(&id) else {
            return Decision::InService;
        };
        let mark = self.marks.get(id);
        let consensus = self.consensus(id, view, now);
        let mine = self.obstacle.is_none();
        if let Some(status) = self.fence_status(id, backend, now) {
            return self.await_fence(id, backend, status, consensus, now);
        }
        match (mark.kind, backend.down) {
            (Kind::Held, _) => {
                if mine {
                    self.give_weight_back(id, backend, mark, now);
                }
                Decision::Held
            }
            (Kind::Auto, true) if is_old_news(backend, mark) => match mine {
                true => self.begin(id, self.mark_when_down(backend), now),
                false => Decision::Down,
            },
            // Right after a start.
            (Kind::Auto, true) if self.known_mark(id).is_down_by_health() => Decision::Down,
            (Kind::Auto, true) => Decision::DownByHand,
            (Kind::Auto, false) => self.judge(id, backend, consensus, view, now),
            (Kind::Falling, false) => self.fall(id, backend, consensus, now),
            (Kind::Falling, true) if mine => {
                let mark = Mark {
                    kind: Kind::Down,
                    at: backend.changed.0,
                    ..mark
                };
                self.set_whole_mark(id, mark, now);
                Decision::Down
            }
            (Kind::Falling, true) => self.why_down(id, backend, consensus, view, now),
            (Kind::Down, true) => {
                if mine {
                    self.keep_down(id, backend, mark, consensus, view, now);
                }
                self.why_down(id, backend, consensus, view, now)
            }
            (Kind::Down, false) if mine && is_old_news(backend, mark) => {
                self.begin(id, Kind::Falling, now)
            }
            (Kind::Down, false) if mine && self.has_settled(id, now) => {
                let text = format!(
                    "health: backend {id} was taken up by somebody: it is left alone until it is released"
                );
                self.steps.push(Step::Say(Level::Info, text));
                self.begin(id, Kind::Held, now)
            }
            (Kind::Down, false) => Decision::Down,
            (Kind::Rising(step), _) => {
                let weight = mark.weight.unwrap_or(backend.weight);
                if mine {
                    self.rise(id, backend, Ramp { weight, step }, consensus, view, now);
                }
                Decision::Rising(percent(step))
            }
        }
    }

    /// Decides about a backend that is in service, and left to health.
    fn judge(
        &mut self,
        id: BackendId,
        backend: &Backend,
        consensus: Verdict,
        view: &View,
        now: Mono,
    ) -> Decision {
        if let Some(decision) = self.judge_acceptance(id, backend, consensus, view, now) {
            return decision;
        }
        if matches!(
            self.obstacle,
            None | Some(Obstacle::Other(_) | Obstacle::OnlyReports)
        ) && consensus != Verdict::Failed
            && let Some(kept) = self.fails_together(id, backend)
        {
            return kept;
        }
        match self.obstacle.clone() {
            Some(Obstacle::Other(_)) | None if consensus != Verdict::Failed => Decision::InService,
            Some(_) if !self.looks_bad(id, consensus) => Decision::InService,
            Some(why) => Decision::Kept(why),
            None => match self.floor(id, view, now) {
                Some(kept) => kept,
                None => self.begin(id, Kind::Falling, now),
            },
        }
    }

    /// Whether a backend should be taken down as far as is known here, where a quorum cannot be had.
    pub(super) fn looks_bad(&self, backend: BackendId, consensus: Verdict) -> bool {
        consensus == Verdict::Failed
            || self.verdict(backend).0 == Verdict::Failed
            || self.fails_left_out(backend).is_some()
    }

    /// Whether a check of any proxy concerns a backend.
    pub(super) fn is_checked(&self, backend: BackendId, now: Mono) -> bool {
        self.watches_of(backend).next().is_some() || self.tally(backend, now).is_any()
    }

    /// What to say of a backend that health has taken down.
    fn why_down(
        &self,
        id: BackendId,
        backend: &Backend,
        consensus: Verdict,
        view: &View,
        now: Mono,
    ) -> Decision {
        match &self.obstacle {
            _ if !self.is_checked(id, now) => Decision::Stays(Obstacle::Unchecked),
            _ if consensus != Verdict::Good => Decision::Down,
            _ if self.is_behind(backend, view, now) => Decision::Behind,
            None | Some(Obstacle::Other(_)) => match self.must_wait(id, backend, view, now) {
                0 => Decision::Down,
                seconds => Decision::Waits(seconds),
            },
            Some(why) => Decision::Stays(why.clone()),
        }
    }

    /// Sets a mark; what it is about is ordered when the others know it.
    pub(super) fn begin(&mut self, backend: BackendId, kind: Kind, now: Mono) -> Decision {
        self.set_mark(backend, kind, now);
        match kind {
            Kind::Auto => Decision::InService,
            Kind::Held => Decision::Held,
            Kind::Falling => Decision::Falling,
            Kind::Down => Decision::Down,
            Kind::Rising(step) => Decision::Rising(percent(step)),
        }
    }

    /// The others have heard about the mark.
    fn has_settled(&self, backend: BackendId, now: Mono) -> bool {
        self.marks.age(backend, now) >= TELL
    }

    /// Asks for something, unless it was asked for lately or the others may not know yet why.
    pub(super) fn ask(&mut self, backend: BackendId, command: TierCommand, now: Mono) {
        let known = self.asked.get(&backend);
        let lately = known.is_some_and(|(it, at)| *it == command && now.since(*at) < AGAIN);
        if !lately && self.has_settled(backend, now) {
            self.asked.insert(backend, (command.clone(), now));
            self.steps.push(Step::Ask(Request::Command(command)));
        }
    }

    /// Decides about a backend that has failed, and is not fenced. If it recovers it keeps its users, unless the
    /// command is running: that may still switch it off.
    fn await_fence(
        &mut self,
        id: BackendId,
        backend: &Backend,
        status: FenceStatus,
        consensus: Verdict,
        now: Mono,
    ) -> Decision {
        if self.obstacle.is_some() || self.fence_runs_at(id, now).is_some() {
            return Decision::Unfenced(status);
        }
        match consensus {
            Verdict::Good if backend.down => self.begin(id, Kind::Down, now),
            Verdict::Failed => Decision::Unfenced(status),
            _ if backend.down => Decision::Unfenced(status),
            _ => self.keep_in_service(id, now),
        }
    }

    /// Decides about a backend that is about to be taken down, and is still up. A fenced one goes down even if its last
    /// checks were good.
    fn fall(
        &mut self,
        id: BackendId,
        backend: &Backend,
        consensus: Verdict,
        now: Mono,
    ) -> Decision {
        if self.obstacle.is_some() {
            return Decision::Falling;
        }
        let is_too_late = self.asked.contains_key(&id) || self.is_fenced(id, backend, now);
        if consensus != Verdict::Failed && !is_too_late {
            return self.keep_in_service(id, now);
        }
        self.ask(id, TierCommand::Down(id), now);
        Decision::Falling
    }

    /// Keeps a backend in service that has recovered before it was taken down.
    fn keep_in_service(&mut self, backend: BackendId, now: Mono) -> Decision {
        let kind = match self.marks.get(backend).weight {
            Some(_) => Kind::Rising(0),
            None => Kind::Auto,
        };
        self.begin(backend, kind, now)
    }

    /// Handles a backend that is down. Users that it still has leave, and it comes back when it is good.
    fn keep_down(
        &mut self,
        id: BackendId,
        backend: &Backend,
        mark: Mark,
        consensus: Verdict,
        view: &View,
        now: Mono,
    ) {
        if consensus == Verdict::Good
            && self.must_wait(id, backend, view, now) == 0
            && !self.is_behind(backend, view, now)
        {
            let weight = mark.weight.unwrap_or(backend.weight);
            let slowly = self.policy.slow_start > 0 && weight > 1;
            let step = if slowly { 0 } else { STEPS - 1 };
            let mark = Mark {
                kind: Kind::Rising(step),
                weight: (slowly || mark.weight.is_some()).then_some(weight),
                ..mark
            };
            return self.set_whole_mark(id, mark, now);
        }
        self.empty(id, backend, view, now);
        self.give_weight_back(id, backend, mark, now);
    }

    /// Handles a backend that comes back into service.
    fn rise(
        &mut self,
        id: BackendId,
        backend: &Backend,
        ramp: Ramp,
        consensus: Verdict,
        view: &View,
        now: Mono,
    ) {
        let is_full = consensus == Verdict::NotAccepting;
        if is_full && !backend.down && self.withdraw(id, backend, view, now) {
            return;
        }
        let has_failed = consensus == Verdict::Failed || is_full && backend.down;
        if has_failed || self.is_behind(backend, view, now) {
            // One that is still down takes nobody's place.
            if backend.down {
                self.begin(id, self.mark_when_down(backend), now);
            } else if self.floor(id, view, now).is_none() {
                self.begin(id, Kind::Falling, now);
            }
            return;
        }
        let wanted = share(ramp.weight, ramp.step);
        // A slow start that was broken off has left the weight of any of its steps behind.
        let is_ours = is_step(ramp.weight, backend.weight);
        if backend.weight == wanted {
            if backend.down {
                self.ask(id, TierCommand::Up(id), now);
            } else {
                self.climb(id, backend, ramp, now);
            }
        } else if is_ours {
            self.ask(id, update(id, wanted), now);
        } else if backend.weight > 0 {
            let text = format!(
                "health: backend {id} was given weight {} during its slow start, which is over",
                backend.weight
            );
            self.steps.push(Step::Say(Level::Info, text));
            self.end_slow_start(id, backend, now);
        }
        // Without any weight it is being drained: the slow start goes on when it has one again.
    }

    /// Advances the slow start of a backend that is up with the weight of its step.
    fn climb(&mut self, id: BackendId, backend: &Backend, ramp: Ramp, now: Mono) {
        if ramp.step >= STEPS - 1 {
            let mark = Mark {
                at: backend.changed.0,
                ..Mark::AUTO
            };
            return self.set_whole_mark(id, mark, now);
        }
        let pause = self.policy.slow_start / u64::from(STEPS - 1);
        if self.marks.age(id, now) < pause {
            return;
        }
        let mark = Mark {
            kind: Kind::Rising(ramp.step + 1),
            weight: Some(ramp.weight),
            ..self.marks.get(id)
        };
        self.set_whole_mark(id, mark, now);
    }

    /// Why a backend must stay in service, if it must: too few of its tag would be left. Counted are those
    /// that no operator has taken out, and that have not vanished. One that has vanished stays only as the last.
    pub(super) fn floor(&self, id: BackendId, view: &View, now: Mono) -> Option<Decision> {
        let backend = view.backends.get(&id)?;
        if !PairRole::serves(backend.role) || self.agrees_on_failover(&backend.tag, view, now) {
            return None;
        }
        let is_beside = |it: &Backend| it.tag == backend.tag && PairRole::serves(it.role);
        let (mut serving, mut by_health) = (0u32, 0u32);
        let mut is_serving = false;
        for (&other, it) in view.backends.iter().filter(|(_, it)| is_beside(it)) {
            let is_failed = || self.consensus(other, view, now) == Verdict::Failed;
            if self.has_vanished(other, it) || it.is_missing_from_dns && is_failed() {
                continue;
            }
            let mark = self.marks.get(other);
            let is_leaving = mark.kind == Kind::Falling || mark.withdrawn_weight().is_some();
            if !it.down && it.weight > 0 && !is_leaving {
                serving += 1;
                is_serving |= other == id;
            } else if is_leaving || it.down && mark.is_down_by_health() {
                by_health += 1;
            }
        }
        if backend.is_missing_from_dns {
            return (serving == 0).then_some(Decision::Floor {
                serving: 1,
                needed: 1,
            });
        }
        let needed = needed(serving + by_health, self.policy.floor);
        let left = serving - u32::from(is_serving);
        (left < needed).then_some(Decision::Floor { serving, needed })
    }
}

/// How far a slow start is.
#[derive(Clone, Copy)]
struct Ramp {
    /// What the backend gets in the end.
    weight: u32,
    step: u8,
}

/// Whether a backend is up or down as it was before health changed that. A proxy that was away may bring such
/// news, and the ring may take it: anyone who really changes a state gives it a later time.
fn is_old_news(backend: &Backend, mark: Mark) -> bool {
    mark.at > 0 && backend.changed.0 <= mark.at
}

fn percent(step: u8) -> u32 {
    (u32::from(step) + 1) * 100 / u32::from(STEPS)
}
