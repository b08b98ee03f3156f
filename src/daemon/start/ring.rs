//! The machine of the ring from the settings.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use crate::preflight::Refused;
use homing_core::host_names::HostNames;
use homing_core::records::Records;
use homing_core::ring::{Now, Ring};
use homing_core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing_core::state::SavedBackend;
use homing_core::{Mono, Wall};
use homing_director::director_tls::Certificates;
use homing_director::ring_io::{limits, standbys};
use homing_net::clock;
use homing_net::random;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Drain, MemberId};

/// Whom a director without others takes itself for; nobody can connect to port 0.
const NOBODY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// What the ring begins with after a restart.
#[derive(Default)]
pub struct SavedRing {
    /// Backends to begin with instead of those of the configuration; empty: there are none.
    pub backends: Vec<SavedBackend>,
    /// Backends that had been removed, and when.
    pub gone: Vec<(BackendId, Wall)>,
    /// Backends that were being drained.
    pub drains: Vec<Drain>,
    /// Suspended users, and tags that had failed over.
    pub records: Records,
}

/// The director of these settings, with its place among the others or alone.
pub fn build(settings: &homing_settings::Config, before: SavedRing) -> Result<Ring, Refused> {
    let (saved, removed) = (&before.backends, &before.gone);
    let me = settings.director_self.unwrap_or(NOBODY);
    let others = settings.director_servers.iter().filter(|&&it| it != me);
    let now = Now {
        mono: clock::mono(),
        wall: clock::wall(),
    };
    let mut director = director(settings)?;
    *director.change_records() = before.records;
    let mut director = director.with_standbys(standbys(settings));
    let mut gone = None;
    if !saved.is_empty() {
        match director.recall(saved, removed, now.wall) {
            Ok(()) => gone = Some(super::state::differences(settings, saved, removed)),
            Err(error) => tracing::error!("state: its backends are not used: {error}"),
        }
    }
    let mut ring = Ring::new(
        director,
        id(me),
        others.map(|&address| id(address)),
        limits(settings),
        now,
    )
    .map_err(|error| Refused::config(format!("director_servers: {error}")))?;
    if settings.director_fencing {
        ring.enable_fencing();
    }
    if let Some(gone) = gone {
        ring.recall_backends(before.backends, gone);
        ring.recall_drains(&before.drains);
    }
    Ok(ring)
}

fn id(address: SocketAddr) -> MemberId {
    MemberId::new(address.ip(), address.port())
}

fn director(settings: &homing_settings::Config) -> Result<SnapshotBuilder, Refused> {
    let template = settings
        .username_template()
        .map_err(|error| Refused::config(format!("director_username_hash: {error}")))?;
    let config = Config {
        expire_secs: settings.director_user_expire,
        username_hash: Arc::new(template),
        master_user_separator: settings.auth_master_user_separator,
        hasher: ahash::RandomState::with_seed(random::seed() as usize),
    };
    let seeds = settings.director_mail_servers.iter().map(|server| Seed {
        ip: server.ip,
        name: server.name.as_deref(),
        tag: &server.tag,
        vhosts: server.vhosts,
    });
    SnapshotBuilder::new(config, seeds)
        .map_err(|error| Refused::config(format!("director_mail_servers: {error}")))
}

/// The host names among the backends.
pub fn names(settings: &homing_settings::Config) -> HostNames {
    let servers = settings.director_mail_servers.iter();
    let names = HostNames::new(servers.filter_map(|server| {
        let name = server.name.as_deref()?;
        Some((name, server.tag.as_str(), server.ip))
    }));
    names.expire_after(u64::from(settings.director_user_expire) * Mono::SECOND)
}

/// The certificates of these settings, if there are any, and what an operator should know of them.
pub fn certificates(
    settings: &homing_settings::Config,
) -> Result<(Option<Arc<Certificates>>, Vec<String>), Refused> {
    let Some(files) = &settings.ring_tls() else {
        return Ok((None, Vec::new()));
    };
    let own = settings.director_self.map(|me| me.ip());
    let loaded = Certificates::load(files, own, clock::real()).map_err(Refused::config)?;
    Ok((Some(loaded.certificates), loaded.warnings))
}
