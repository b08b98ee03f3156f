//! Settings that must be the same at all proxies: the SETTINGS line, and what the placement rules need of the tier
//! (docs/protocol/ring-extensions.md, settings).

use super::TierState;
use crate::expiry::Expiry;
use crate::pairs::{self, Standbys};
use crate::placement_rules::{
    ConfiguredRules, Peer, RulesGate, Service, meaning, no_clients, serving_standbys,
};
use crate::ring::driver::{ConnId, Event};
use crate::snapshot_builder::SnapshotBuilder;
use homing_wire::ring::{Command, MemberId, PlacementRule, Settings};

impl TierState {
    /// The placement rule that `standbys` would be with the present backends and failovers.
    pub fn standby_rule(&self, standbys: &Standbys) -> PlacementRule {
        meaning::of_standbys(standbys, self.backends(), self.records())
    }

    /// All placement rules of a configuration.
    pub fn rules_of(
        &self,
        configured: &ConfiguredRules,
        standbys: &Standbys,
    ) -> Vec<PlacementRule> {
        let last = if configured.service == Service::Witness {
            no_clients()
        } else {
            self.standby_rule(standbys)
        };
        configured.rules.iter().cloned().chain([last]).collect()
    }

    /// Keeps users for `seconds`, or for `director_user_expire` if that is longer.
    pub fn keep_users_for(&mut self, seconds: u32) {
        let mut expiry = Expiry::new(seconds.max(self.builder.config().expire_secs));
        if self.has_fencing() {
            expiry = expiry.fenced();
        }
        self.is_stale |= self.builder.set_expiry(expiry);
    }

    /// Goes by the standbys of those `peers` that serve, unless one of them has ours.
    pub fn follow_standbys_of(&mut self, peers: &[Peer]) {
        let builder = &self.builder;
        let theirs = serving_standbys(
            peers,
            builder.standbys(),
            builder.pairs(),
            builder.backends(),
        );
        self.is_stale |= self.builder.follow_standbys(theirs);
    }

    /// Has the state thread save the rules by which this proxy serves.
    pub fn set_served_rules(&mut self, rules: &[PlacementRule]) {
        self.is_stale |= self.builder.set_served_rules(rules);
    }

    pub fn set_rules_gate(&mut self, gate: RulesGate) {
        self.is_stale |= self.rules_gate != gate;
        self.rules_gate = gate;
    }
}

/// What others are told about our settings. Two ways to write the same template have the same digest.
fn digest(builder: &SnapshotBuilder) -> Settings {
    let config = builder.config();
    Settings {
        username_hash: meaning::of_template(&config.username_hash),
        user_expire: config.expire_secs,
        master_user_separator: config.master_user_separator,
        standbys: pairs::digest(builder.standbys()),
    }
}

/// Sends SETTINGS to one peer.
pub(crate) fn send(id: ConnId, tier: &mut TierState) {
    tier.mesh
        .send(id, &Command::Settings(digest(&tier.builder)));
}

/// Handles a received SETTINGS line.
pub(crate) fn received(id: ConnId, theirs: &Settings, tier: &mut TierState) {
    let ours = digest(&tier.builder);
    let Some(member) = tier.mesh.member_at(id) else {
        return;
    };
    if let Some(exchange) = tier.mesh.exchange_mut(id) {
        exchange.settings = Some(*theirs);
    }
    if theirs.standbys != ours.standbys {
        tier.mesh.log(Event::OtherStandby(member));
    }
}

/// A neighbour whose `standby` settings are not ours.
pub(crate) fn other_standbys(tier: &TierState) -> Option<MemberId> {
    let ours = pairs::digest(tier.builder.standbys());
    let mut neighbours = tier.mesh.neighbours();
    neighbours
        .find(|peer| peer.exchange().settings.map_or(0, |theirs| theirs.standbys) != ours)?
        .member()
}

/// Takes the `standby` settings of a reload. If they have changed, the peers that have sent theirs get ours again.
pub(crate) fn set_standbys(standbys: Standbys, tier: &mut TierState) {
    if *tier.builder.standbys() == standbys {
        return;
    }
    tier.builder.set_standbys(standbys);
    tier.is_stale = true;
    for id in tier
        .mesh
        .connection_ids(|peer| peer.exchange().settings.is_some())
    {
        send(id, tier);
    }
    if let Some(member) = other_standbys(tier) {
        tier.mesh.log(Event::OtherStandby(member));
    }
}
