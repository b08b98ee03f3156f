//! Keeps commands from giving a backend users at some proxies while it is a standby at others.

use std::collections::BTreeMap;

use crate::backends::Backend;
use crate::placement_rules::meaning::STANDBY;
use crate::placement_rules::{Peer, StandbyDispute, StandbyViews};
use crate::records::RecordKind;
use crate::ring::Ring;
use crate::ring::driver::{CommandError, FailbackError, Table, TierCommand};
use crate::ring::tier::TierState;
use crate::users::SHARDS;
use homing_wire::identity::BackendId;
use homing_wire::ring::PlacementRule;

fn views<'a>(
    proxies: impl IntoIterator<Item = &'a Peer>,
    tier: &'a TierState,
) -> Option<StandbyViews<'a>> {
    StandbyViews::of(proxies, tier.standbys(), tier.backends(), tier.records())
}

fn has_failed_over(backend: &Backend, tier: &TierState) -> bool {
    let tag = tier.backends().tag_name(backend.tag);
    tier.records().get(RecordKind::Failover, tag).is_some()
}

/// Whether the settings decide about a backend once it is up. After a failover the tag's record does.
fn awaits_settings(backend: &Backend, tier: &TierState) -> bool {
    backend.down && !has_failed_over(backend, tier)
}

/// The backends that must stay down. `proxies` includes this one.
pub(super) fn held_down<'a>(
    proxies: impl IntoIterator<Item = &'a Peer>,
    tier: &'a TierState,
) -> BTreeMap<BackendId, StandbyDispute> {
    let Some(views) = views(proxies, tier) else {
        return BTreeMap::new();
    };
    let backends = tier.backends().iter();
    let down = backends.filter(|backend| awaits_settings(backend, tier));
    down.filter_map(|backend| Some((backend.id, views.dispute(backend.id)?)))
        .collect()
}

/// Gives the `standby` rule another effect while one of its standbys still has users at the proxies that serve. They may
/// have sessions, also if that backend is down. By its own setting this proxy would place them again, so it must wait.
pub(super) fn show_remaining_users(
    rules: &mut [PlacementRule],
    tier: &TierState,
    table: &mut impl Table,
) {
    let standbys = tier.standbys().values();
    let standbys = standbys.filter_map(|standby| tier.backends().find(standby.backend));
    let mut in_use = standbys
        .filter(|backend| !has_failed_over(backend, tier) && tier.must_serve(backend).is_ok());
    let has_users = in_use.any(|backend| {
        let slot = usize::from(backend.slot.0);
        (0..SHARDS).any(|shard| {
            table.with(shard, |shard| {
                shard.users_per_backend().get(slot) > Some(&0)
            })
        })
    });
    for rule in rules.iter_mut().filter(|rule| rule.setting == STANDBY) {
        rule.effect ^= u32::from(has_users);
    }
}

impl Ring {
    /// Why a backend that is down or missing may not be put into service now.
    pub fn standby_dispute(&self, backend: BackendId) -> Option<StandbyDispute> {
        let known = self.tier.backends().find(backend);
        if known.is_some_and(|known| !awaits_settings(known, &self.tier)) {
            return None;
        }
        let proxies = self.rules.as_ref()?.all_proxies(&self.tier);
        views(&proxies, &self.tier)?.dispute(backend)
    }

    /// Fails if the command would enable or add a disputed standby.
    pub(in crate::ring) fn check_standby(&self, command: &TierCommand) -> Result<(), CommandError> {
        let backend = match command {
            &TierCommand::Up(backend)
            | &TierCommand::SetBackend { backend, .. }
            | &TierCommand::AddNamed { backend, .. } => backend,
            TierCommand::SetNamed { name, .. } => BackendId::of_name(name),
            _ => return Ok(()),
        };
        // `up` changes only a known backend, and the others add only a new one.
        let is_known = self.tier.backends().find(backend).is_some();
        match self.standby_dispute(backend) {
            Some(dispute) if is_known == matches!(command, TierCommand::Up(_)) => {
                Err(CommandError::DisputedStandby(backend, dispute))
            }
            _ => Ok(()),
        }
    }

    /// Fails if the proxies would differ on the standby of `tag` after its failback. One that lacks the setting would
    /// not end its sessions there, even if that backend is down.
    pub(in crate::ring) fn check_failback(&self, tag: &[u8]) -> Result<(), FailbackError> {
        let keeper = self.rules.as_ref();
        let proxies = keeper.map_or_else(Vec::new, |keeper| keeper.all_proxies(&self.tier));
        let Some(views) = views(&proxies, &self.tier) else {
            return Ok(());
        };
        let backends = self.tier.backends();
        let mut of_tag = backends
            .iter()
            .filter(|backend| backends.tag_name(backend.tag) == tag);
        of_tag.try_for_each(|backend| match views.dispute(backend.id) {
            Some(dispute) => Err(FailbackError::DisputedStandby(backend.id, dispute)),
            None => Ok(()),
        })
    }
}
