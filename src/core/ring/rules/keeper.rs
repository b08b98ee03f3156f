//! This proxy's stance: when it begins to serve by its rules, and what it tells the others.
//!
//! A proxy first says that it is opening. With fencing it serves once a later roll call has passed a majority. Lines
//! travel ahead of roll calls, and any two majorities share a proxy. So of two proxies that open by different rules, at
//! least one learns of the other in time. Without fencing a proxy goes by what its ring has told it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::peers::PeerRules;
use super::standbys;
use crate::Mono;
use crate::placement_rules::drift;
use crate::placement_rules::meaning::STANDBY;
use crate::placement_rules::{
    ConfiguredRules, Contact, Difference, Obstacle, Peer, Reason, Refusal, RulesEvent, RulesGate,
    Service, StandbyDispute, any_obstacle, changed, commoner_rules, differ, longest_expiry,
    no_clients, serving_obstacle, unshared,
};
use crate::ring::driver::{ConnId, Event, LocalProxy, Table};
use crate::ring::leases::{LOOK, MARGIN, RollOutcome};
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use crate::stamp::FineStamp;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Command, PlacementRule, RulesLine, Stance};

/// How often a proxy repeats its line while rules differ.
const REPEAT: Duration = Duration::from_secs(1);
/// The random part of a process's first number, so that two processes of one second do not use the same.
const FIRST_NUMBERS: u64 = 1 << 19;

/// What the status shows of placement rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RulesStatus {
    /// Why this proxy does not begin to serve.
    pub obstacle: Option<Obstacle>,
    /// Since when there is an obstacle.
    pub waiting_since: Option<Mono>,
    /// The differences by which a user can be on two backends now.
    pub differences: Vec<Difference>,
    /// The backends that must stay down, because only some proxies take them for a standby.
    pub held_down: BTreeMap<BackendId, StandbyDispute>,
}

/// Keeps this proxy from beginning to serve by other rules than the others.
#[derive(Debug)]
pub(crate) struct RulesKeeper {
    configured: ConfiguredRules,
    /// The rules by which this proxy has served before its start. Empty once its present ones are confirmed.
    saved: Vec<PlacementRule>,
    /// Our latest line.
    own: RulesLine,
    announced: Mono,
    /// Roll calls from this serial on are sent behind our present stance and rules.
    first_roll_call: u64,
    /// With [`Stance::Changing`]: the settings that are new.
    changing: Vec<String>,
    /// The others have a line of another process of this name, and ignore ours.
    is_outdated: bool,
    /// Two processes of one name would outbid each other without a pause.
    next_outbidding: Mono,
    others: PeerRules,
    /// An operator has taken this proxy out of the tier.
    has_left: bool,
    status: RulesStatus,
    /// The snapshot at the last review. `None`: something else has changed since.
    reviewed: Option<u64>,
}

impl RulesKeeper {
    /// A proxy without others serves from its start.
    pub fn new(configured: ConfiguredRules, tier: &mut TierState) -> RulesKeeper {
        let stance = match configured.service {
            Service::Witness => Stance::Uninvolved,
            _ if tier.is_handshaked() => Stance::Serving,
            _ => Stance::Opening,
        };
        let now = tier.now();
        let keeper = RulesKeeper {
            own: RulesLine {
                proxy: tier.mesh.me(),
                number: FineStamp::after(0, now.wall).0 + tier.limits().jitter % FIRST_NUMBERS,
                stance,
                rules: tier.rules_of(&configured, tier.standbys()),
            },
            configured,
            saved: Vec::new(),
            announced: now.mono,
            first_roll_call: 0,
            changing: Vec::new(),
            is_outdated: false,
            next_outbidding: now.mono,
            others: PeerRules::default(),
            has_left: false,
            status: RulesStatus::default(),
            reviewed: None,
        };
        tier.set_rules_gate(keeper.gate(tier));
        keeper
    }

    /// Takes the rules by which this proxy has served before its start.
    pub fn recall(&mut self, saved: Vec<PlacementRule>) {
        self.saved = saved;
    }

    /// Whether Dovecot's login processes ask this proxy.
    pub fn serves_lookups(&self) -> bool {
        self.configured.service == Service::Lookups
    }

    pub fn status(&self) -> &RulesStatus {
        &self.status
    }

    /// Our line, and then all that we know of the others.
    pub fn lines(&self, tier: &TierState) -> Vec<RulesLine> {
        [vec![self.own.clone()], self.others.lines(tier)].concat()
    }

    /// Goes on from the [`RulesKeeper::lines`] of the process before. Without any, this is an ordinary start.
    pub fn restore(&mut self, lines: &[RulesLine], tier: &mut TierState) {
        let Some((own, others)) = lines.split_first() else {
            return;
        };
        self.own.number = self
            .own
            .number
            .max(own.number.saturating_add(FIRST_NUMBERS));
        self.own.stance = own.stance;
        self.own.rules.clone_from(&own.rules);
        self.changing = settings_of(&own.rules);
        for line in others {
            self.take(line, tier);
        }
        if self.own.stance.serves() {
            self.saved.clear();
        }
        self.configure(self.configured.clone(), tier);
    }

    /// Takes the rules of a reload or an upgrade, whether or not [`RulesKeeper::check_change`] has passed them.
    pub fn configure(&mut self, configured: ConfiguredRules, tier: &mut TierState) {
        let rules = tier.rules_of(&configured, tier.standbys());
        let mut new = self.new_rules(&rules, &self.others.peers(tier));
        // Another proxy may be taking the standby up at this moment, which would give the change an effect.
        let is_other_standby = |rule: &&PlacementRule| {
            let mut old = self.own.rules.iter();
            rule.setting == STANDBY
                && old.any(|old| old.setting == STANDBY && old.meaning != rule.meaning)
        };
        new.extend(rules.iter().filter(is_other_standby).cloned());
        let stance = match (self.own.stance, configured.service) {
            (_, Service::Witness) => Stance::Uninvolved,
            (Stance::Uninvolved, _) | (Stance::Drained, Service::Lookups) => Stance::Opening,
            (Stance::Serving, _) if tier.has_fencing() && !new.is_empty() => {
                self.changing = settings_of(&new);
                Stance::Changing
            }
            (Stance::Changing, _) => {
                self.changing = settings_of(&rules);
                Stance::Changing
            }
            (stance, _) => stance,
        };
        self.configured = configured;
        self.set_line(stance, rules, tier);
        tier.set_rules_gate(self.gate(tier));
        self.rules_changed(tier);
    }

    /// Those of `rules` that neither this proxy nor another serves by. One that only may hold a lease does not count:
    /// its line may be from long before it was fenced.
    fn new_rules(&self, rules: &[PlacementRule], peers: &[Peer]) -> Vec<PlacementRule> {
        let reached = peers.iter().filter(|peer| peer.contact != Contact::Leased);
        unshared(&changed(&self.own.rules, rules), reached)
    }

    /// Whether this proxy may take `rules` now. One that does not serve may take any.
    pub fn check_change(&self, rules: &[PlacementRule], tier: &TierState) -> Result<(), Refusal> {
        let peers = self.others.peers(tier);
        let new = self.new_rules(rules, &peers);
        let Some(first) = new.first().filter(|_| self.own.stance.serves()) else {
            return Ok(());
        };
        if let Some(obstacle) = any_obstacle(&new, &peers) {
            return Err(Refusal::Differs(obstacle));
        }
        if tier.leases().is_half() {
            return Err(Refusal::Half(first.setting.clone()));
        }
        if self.is_draining() && peers.iter().any(|peer| peer.stance != Stance::Uninvolved) {
            return Err(Refusal::HasClients(first.setting.clone()));
        }
        Ok(())
    }

    /// An operator wants this proxy to accept clients, which confirms its rules. After a lesser obstacle it waits, and
    /// opens by itself.
    pub fn confirm(&mut self, tier: &TierState) -> Result<(), Refusal> {
        let peers = self.others.peers(tier);
        match serving_obstacle(&unshared(&self.own.rules, &peers), &peers) {
            Some(obstacle)
                if self.own.stance == Stance::Drained || self.own.stance.is_candidate() =>
            {
                Err(Refusal::Differs(obstacle))
            }
            _ => {
                self.saved.clear();
                Ok(())
            }
        }
    }

    /// The other proxies that are not known to have gone, and this one.
    pub fn all_proxies(&self, tier: &TierState) -> Vec<Peer> {
        let mut proxies = self.others.peers(tier);
        proxies.push(self.as_peer());
        proxies
    }

    fn as_peer(&self) -> Peer {
        Peer {
            proxy: self.own.proxy,
            stance: self.own.stance,
            contact: Contact::Heard,
            rules: self.own.rules.clone(),
        }
    }

    /// Handles a received RULES line.
    pub fn received(&mut self, id: ConnId, line: RulesLine, tier: &mut TierState) {
        if self.take(&line, tier) {
            let sender = tier.mesh.member_at(id);
            tier.mesh.broadcast(&Command::Rules(line), sender);
        }
        self.rules_changed(tier);
    }

    /// A proxy may have other rules now. Users follow them in a handshake, which cannot wait for the review.
    fn rules_changed(&mut self, tier: &mut TierState) {
        self.follow_serving(&self.others.peers(tier), tier);
        self.request_review();
    }

    /// A proxy that does not serve still passes its users on to one that starts. So it must keep those that the
    /// serving proxies keep, by their expiry and their standbys.
    fn follow_serving(&self, peers: &[Peer], tier: &mut TierState) {
        let longest = longest_expiry(peers).filter(|_| !self.own.stance.serves());
        tier.keep_users_for(longest.unwrap_or(0));
        let has_own_standbys = matches!(self.own.stance, Stance::Serving | Stance::Uninvolved);
        tier.follow_standbys_of(if has_own_standbys { &[] } else { peers });
    }

    /// Returns whether the line must be passed on.
    fn take(&mut self, line: &RulesLine, tier: &TierState) -> bool {
        if line.stance == Stance::Ended {
            let left = Duration::from_millis(line.number);
            self.others.note_end(line, left, tier);
            return false;
        }
        if line.proxy != self.own.proxy {
            return self.others.take(line, tier);
        }
        if line.stance.serves() && !self.own.stance.serves() {
            let until = tier.leases().leftovers_until() + MARGIN;
            let left = until.duration_since(tier.now().mono);
            self.others.note_end(line, left, tier);
        }
        if line.number >= self.own.number && *line != self.own {
            self.own.number = line.number;
            self.is_outdated = true;
        }
        false
    }

    /// A roll call of ours has passed a majority.
    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome) {
        self.others.roll_call_is_home(outcome);
        self.request_review();
    }

    /// The process ends, and no other takes its sessions over.
    pub fn stop(&mut self, tier: &mut TierState) {
        self.set_line(Stance::Uninvolved, vec![no_clients()], tier);
    }

    pub fn request_review(&mut self) {
        self.reviewed = None;
    }

    /// Whether anything has changed that a review looks at. Every input asks, so this must stay cheap.
    pub fn is_review_due(&self, tier: &TierState) -> bool {
        self.reviewed != Some(tier.snapshot().generation)
            || tier.is_stale()
            || tier.mesh.timers().is_due(Timer::Rules, tier.now().mono)
            || self.own.stance.serves() && tier.leases().is_fenced(&tier.mesh)
    }

    /// Takes the stance that follows from all that is known now. It must come before a roll call is sent or signed.
    pub fn review(&mut self, has_left: bool, tier: &mut TierState, table: &mut impl Table) {
        self.has_left = has_left;
        let stance = self.local_stance(table.proxy(), tier);
        let drift = self.drift(tier).filter(|_| stance.is_candidate());
        tier.refresh(table);
        let mut rules = tier.rules_of(&self.configured, tier.standbys());
        standbys::show_remaining_users(&mut rules, tier, table);
        rules.extend(drift.as_ref().map(|_| drift::unconfirmed()));
        self.set_line(
            drift.as_ref().map_or(stance, |_| Stance::Waiting),
            rules,
            tier,
        );
        self.outbid(tier);
        self.others.watch(&self.own.rules, tier);
        let peers = self.others.peers(tier);
        let obstacle = match self.own.stance {
            _ if drift.is_some() => serving_obstacle(&self.own.rules, &peers).or(drift),
            Stance::Waiting | Stance::Opening => self.try_to_open(&peers, tier),
            Stance::Changing => self.try_to_change(&peers, tier),
            _ => None,
        };
        if self.own.stance == Stance::Serving {
            self.saved.clear();
            tier.set_served_rules(&self.configured.rules);
        }
        self.report(obstacle, &peers, tier);
        self.follow_serving(&peers, tier);
        tier.set_rules_gate(self.gate(tier));
        self.repeat_and_plan(&peers, tier);
        self.reviewed = Some(tier.snapshot().generation);
    }

    /// How this proxy's rules differ from its saved ones, until the tier has confirmed them.
    fn drift(&mut self, tier: &TierState) -> Option<Obstacle> {
        let own = &self.configured.rules;
        let obstacle = drift::drift(self.own.proxy, own, &self.saved)?;
        let peers = self.others.peers(tier);
        let listed = Vec::from_iter(peers.iter().filter(|peer| tier.mesh.is_listed(peer.proxy)));
        if drift::is_confirmed(&obstacle, own, &listed, tier.mesh.listed().count()) {
            self.saved.clear();
            return None;
        }
        Some(obstacle)
    }

    /// What a drain, a resume or the loss of the lease makes of the stance.
    fn local_stance(&self, proxy: &impl LocalProxy, tier: &TierState) -> Stance {
        match self.own.stance {
            Stance::Uninvolved => Stance::Uninvolved,
            // The others may go on to other rules before the next lease.
            stance if stance.serves() && tier.leases().is_fenced(&tier.mesh) => Stance::Opening,
            Stance::Drained if !self.is_draining() => Stance::Opening,
            _ if self.is_draining() && !proxy.has_clients() => Stance::Drained,
            stance => stance,
        }
    }

    fn is_draining(&self) -> bool {
        self.configured.service == Service::Mail && self.has_left
    }

    fn try_to_open(&mut self, peers: &[Peer], tier: &mut TierState) -> Option<Obstacle> {
        let heard = peers.iter().filter(|peer| peer.contact == Contact::Heard);
        let new = unshared(&self.own.rules, heard);
        let superior =
            serving_obstacle(&new, peers).or_else(|| commoner_rules(&self.own.rules, &new, peers));
        let obstacle = any_obstacle(&new, peers);
        if superior.is_some() {
            self.set_stance(Stance::Waiting, tier);
            return superior;
        }
        self.set_stance(Stance::Opening, tier);
        if obstacle.is_none() && self.is_informed(&new, tier) {
            self.set_stance(Stance::Serving, tier);
        }
        obstacle
    }

    /// The change has passed its check, so only a proxy that has opened at the same moment is in its way.
    fn try_to_change(&mut self, peers: &[Peer], tier: &mut TierState) -> Option<Obstacle> {
        // The effect of `standby` may have changed since.
        let mut changing = self.own.rules.clone();
        changing.retain(|rule| self.changing.contains(&rule.setting));
        let heard = peers.iter().filter(|peer| peer.contact == Contact::Heard);
        let new = unshared(&changing, heard);
        if !self.is_informed(&new, tier) {
            return None;
        }
        let obstacle = serving_obstacle(&new, peers);
        if obstacle.is_some() {
            self.set_stance(Stance::Waiting, tier);
        } else if any_obstacle(&new, peers).is_none() {
            self.set_stance(Stance::Serving, tier);
        }
        obstacle
    }

    /// Whether this proxy would know by now of one that contradicts `rules`.
    fn is_informed(&self, rules: &[PlacementRule], tier: &TierState) -> bool {
        if tier.leases().is_half() {
            // The other half can take no rules that this one has not heard.
            !self.others.knows_other_rules(rules)
        } else if tier.has_fencing() {
            let now = tier.now().mono;
            !self.is_outdated
                && !tier.leases().is_fenced(&tier.mesh)
                && self.others.has_majority_since(self.first_roll_call, now)
        } else if self.others.knows_other_rules(rules) {
            // Silence means nothing while the ring is open.
            tier.is_synced()
        } else {
            tier.is_handshaked() || tier.mesh.informant().is_some()
        }
    }

    fn gate(&self, tier: &TierState) -> RulesGate {
        // A joining proxy answers lookups by its informant before it has a lease. Mail clients need that lease.
        let is_joining = || tier.leases().is_fenced(&tier.mesh) && tier.mesh.informant().is_some();
        match self.own.stance {
            _ if self.status.obstacle.is_some() => RulesGate::Blocked,
            Stance::Opening if is_joining() => RulesGate::Open,
            Stance::Waiting | Stance::Opening | Stance::Changing => RulesGate::Pending,
            _ => RulesGate::Open,
        }
    }

    fn set_stance(&mut self, stance: Stance, tier: &mut TierState) {
        self.set_line(stance, self.own.rules.clone(), tier);
    }

    fn set_line(&mut self, stance: Stance, rules: Vec<PlacementRule>, tier: &mut TierState) {
        let line = RulesLine {
            stance,
            rules,
            ..self.own
        };
        if line != self.own {
            self.others.note_change(&self.own, &line, tier);
            self.own = line;
            self.announce_change(tier);
        }
    }

    fn outbid(&mut self, tier: &mut TierState) {
        let now = tier.now().mono;
        if self.is_outdated && self.next_outbidding <= now {
            self.is_outdated = false;
            self.next_outbidding = now + REPEAT;
            self.announce_change(tier);
        }
    }

    fn announce_change(&mut self, tier: &mut TierState) {
        self.announce(tier);
        self.first_roll_call = tier.barrier_start().first_roll_call;
        if tier.has_fencing() && matches!(self.own.stance, Stance::Opening | Stance::Changing) {
            tier.questions.urge_roll_call();
        }
    }

    fn announce(&mut self, tier: &mut TierState) {
        self.own.number = self.own.number.saturating_add(1);
        self.announced = tier.now().mono;
        tier.mesh.broadcast(&Command::Rules(self.own.clone()), None);
    }

    /// A ring whose rules agree has no timer, and stays silent.
    fn repeat_and_plan(&mut self, peers: &[Peer], tier: &mut TierState) {
        let (now, own) = (tier.now().mono, &self.own.rules);
        // A fenced proxy that returns must hear us before its first roll call is home.
        let is_disputed = peers.iter().any(|peer| differ(own, &peer.rules))
            || tier.has_fencing() && self.others.knows_other_rules(own);
        if is_disputed && self.announced + REPEAT <= now {
            self.announce(tier);
        }
        let has_clients = self.is_draining() && self.own.stance != Stance::Drained;
        let deadlines = [
            is_disputed.then(|| self.announced + REPEAT),
            self.is_outdated.then_some(self.next_outbidding),
            has_clients.then(|| now + LOOK),
        ];
        let next = deadlines.into_iter().flatten().min();
        tier.mesh.timers_mut().set(Timer::Rules, next);
    }

    /// Logs what is new in the status. Standbys have their own warning, which covers differences without an effect.
    fn report(&mut self, obstacle: Option<Obstacle>, peers: &[Peer], tier: &mut TierState) {
        let applies = |stance| matches!(stance, Stance::Serving | Stance::Uninvolved);
        let differences = peers
            .iter()
            .filter(|peer| applies(self.own.stance) && applies(peer.stance))
            .flat_map(|peer| peer.differences(&self.own.rules))
            .filter(|difference| difference.setting != STANDBY);
        let differences = Vec::from_iter(differences);
        // The wait goes on while the roll call behind the last obstacle is on its way.
        let earlier = self.status.obstacle.take();
        let since = self.status.waiting_since.unwrap_or(tier.now().mono);
        let held_down = standbys::held_down(peers.iter().chain([&self.as_peer()]), tier);
        let lasts = |earlier: &Obstacle| {
            self.own.stance.is_candidate() && earlier.reason != Reason::FileChanged
        };
        let obstacle = obstacle.or(earlier.clone().filter(lasts));
        let mut log = |event| tier.mesh.log(Event::Rules(Box::new(event)));
        match &obstacle {
            _ if obstacle == earlier => {}
            Some(obstacle) => log(RulesEvent::Waits(obstacle.clone())),
            None if self.own.stance.serves() => log(RulesEvent::Serves),
            None => {}
        }
        for difference in &differences {
            if !self.status.differences.contains(difference) {
                log(RulesEvent::Differs(difference.clone()));
            }
        }
        self.status = RulesStatus {
            waiting_since: obstacle.as_ref().map(|_| since),
            obstacle,
            differences,
            held_down,
        };
    }
}

fn settings_of(rules: &[PlacementRule]) -> Vec<String> {
    rules.iter().map(|rule| rule.setting.clone()).collect()
}
