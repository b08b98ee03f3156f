//! Settings that must be the same at all proxies. Each sends what it has, and logs a difference
//! (docs/protocol/ring.md, between Homing proxies).

use super::TierState;
use crate::pairs::{self, Standbys};
use crate::ring::driver::{ConnId, Event, Setting};
use crate::snapshot_builder::SnapshotBuilder;
use homing_wire::ring::{Command, MemberId, Settings};

/// Names that different templates make different hashes of.
const SAMPLES: [&[u8]; 4] = [
    b"Ann.Example@Mail.Example.COM",
    b"ann.example@mail.example.com",
    b"Ann.Example",
    b"ben+list@example.org",
];

/// What others are told about our settings. Two ways to write the same template have the same digest.
fn digest(builder: &SnapshotBuilder) -> Settings {
    let config = builder.config();
    let mut scratch = Vec::new();
    let mut crc = crc32fast::Hasher::new();
    for name in SAMPLES {
        let hash = config.username_hash.hash(name, &mut scratch);
        crc.update(&hash.0.to_le_bytes());
    }
    Settings {
        username_hash: crc.finalize(),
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
    let standby = (theirs.standbys != ours.standbys).then_some(Setting::Standby);
    for setting in placement_differences(*theirs, ours).chain(standby) {
        tier.mesh.log(Event::OtherSetting(member, setting));
    }
}

/// The differences by which two proxies send one user to different backends.
fn placement_differences(theirs: Settings, ours: Settings) -> impl Iterator<Item = Setting> {
    let differences = [
        (theirs.username_hash != ours.username_hash).then_some(Setting::UsernameHash),
        (theirs.user_expire != ours.user_expire)
            .then_some(Setting::UserExpire(theirs.user_expire, ours.user_expire)),
        (theirs.master_user_separator != ours.master_user_separator)
            .then_some(Setting::MasterUserSeparator),
    ];
    differences.into_iter().flatten()
}

/// A neighbour that places users differently, and the first setting that differs. Dovecot's director sends no settings,
/// so it is never named.
pub(crate) fn other_placement(tier: &TierState) -> Option<(MemberId, Setting)> {
    let ours = digest(&tier.builder);
    tier.mesh.neighbours().find_map(|peer| {
        let setting = placement_differences(peer.exchange().settings?, ours).next()?;
        Some((peer.member()?, setting))
    })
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
        tier.mesh.log(Event::OtherSetting(member, Setting::Standby));
    }
}
