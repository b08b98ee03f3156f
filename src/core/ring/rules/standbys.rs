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
use homing_wire::ring::{PlacementRule, Stance};

fn views<'a>(proxies: &'a [Peer], tier: &'a TierState) -> Option<StandbyViews<'a>> {
    StandbyViews::of(proxies, tier.standbys(), tier.backends(), tier.records())
}

/// Whether the settings decide about a backend once it is up. After a failover the tag's record does.
fn awaits_settings(backend: &Backend, tier: &TierState) -> bool {
    let tag = tier.backends().tag_name(backend.tag);
    backend.down && tier.records().get(RecordKind::Failover, tag).is_none()
}

/// The backends that must stay down. `proxies` includes this one.
pub(super) fn held_down(proxies: &[Peer], tier: &TierState) -> BTreeMap<BackendId, StandbyDispute> {
    let Some(views) = views(proxies, tier) else {
        return BTreeMap::new();
    };
    let backends = tier.backends().iter();
    let down = backends.filter(|backend| awaits_settings(backend, tier));
    down.filter_map(|backend| Some((backend.id, views.dispute(backend.id)?)))
        .collect()
}

/// Gives the `standby` rule another effect while this proxy has users at a backend that is down, and that another proxy
/// takes for a standby. That one would forget those users, and place them again. So it must wait until they have moved.
pub(super) fn show_remaining_users(
    rules: &mut [PlacementRule],
    mut proxies: Vec<Peer>,
    tier: &TierState,
    table: &mut impl Table,
) {
    // Otherwise the effect would end as soon as that proxy waits for it.
    for proxy in proxies
        .iter_mut()
        .filter(|proxy| proxy.stance == Stance::Waiting)
    {
        proxy.stance = Stance::Opening;
    }
    let held = held_down(&proxies, tier);
    let mut backends = held.keys().filter_map(|&id| tier.backends().find(id));
    let has_users = backends.any(|backend| {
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
