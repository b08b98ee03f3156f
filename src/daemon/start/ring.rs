//! The machine of the ring from the settings.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use crate::preflight::Refused;
use homing_cluster::dns::read_saved;
use homing_cluster::ring_io::{limits, standbys};
use homing_cluster::ring_tls::{Certificates, Subject, Unusable};
use homing_cluster::state::VoteFile;
use homing_core::home_records::HomeRecords;
use homing_core::host_names::HostNames;
use homing_core::records::Records;
use homing_core::ring::{Now, Ring};
use homing_core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing_core::state::SavedBackend;
use homing_core::{Mono, Wall};
use homing_os::{clock, known_names, random};
use homing_wire::identity::BackendId;
use homing_wire::named_member::SavedMember;
use homing_wire::ring::{Drain, MemberId, PlacementRule, SavedVotes};

const NO_RING_SECRET: &str = "it is not set, so any account at a proxy's address could join the ring and collect \
    passwords. Give all proxies the same file, made by `openssl rand -hex 32`. A ring that runs without one, or with \
    Dovecot's directors, first needs director_ring_tls_required = false (docs/guides/ring.md, TLS between proxies)";

/// Whom a proxy without others takes itself for; nobody can connect to port 0.
const NOBODY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// What the ring begins with after a restart.
#[derive(Default)]
pub struct SavedRing {
    /// Backends to begin with instead of those of the configuration; empty: there are none.
    pub backends: Vec<SavedBackend>,
    /// Backends that had been removed, and when.
    pub gone: Vec<(BackendId, Wall)>,
    /// A neighbour's clock differed when the backends were saved.
    pub clocks_differed: bool,
    /// The other proxy of two, which may have been serving as a half.
    pub partner: Option<MemberId>,
    /// The saved backends without the edits of the settings. The process before has placed users by these.
    pub unedited: Vec<SavedBackend>,
    /// Backends that were being drained.
    pub drains: Vec<Drain>,
    /// Suspended users, and tags that had failed over.
    pub records: Records,
    /// The homes that Homing had changed.
    pub home_records: HomeRecords,
    /// The placement rules by which the proxy had served.
    pub rules: Vec<PlacementRule>,
    /// The named proxies, with their last addresses.
    pub members: Vec<SavedMember>,
    /// A named proxy's vote, and the voters.
    pub votes: Option<SavedVotes>,
}

/// The id that the proxy of these settings has in its ring.
pub(super) fn own_id(settings: &homing_settings::Config) -> MemberId {
    id(settings.own_member.unwrap_or(NOBODY))
}

/// The proxy of these settings, with its place among the others or alone.
pub fn build(settings: &homing_settings::Config, before: SavedRing) -> Result<Ring, Refused> {
    let (saved, removed) = (&before.backends, &before.gone);
    let me = settings.own_member.unwrap_or(NOBODY);
    let others = settings.director_servers.iter().filter(|&&it| it != me);
    // Also with fencing: a ring that has run without it may have no voters yet.
    let added = before.members.iter().filter(|member| member.is_added);
    // Saved voters replace the list. A proxy that the settings leave alone must not begin to serve before that.
    let votes = before.votes.iter().filter(|votes| votes.member == id(me));
    let voters = votes.filter_map(|votes| votes.voters.as_ref());
    let voters = voters.filter(|_| settings.director_fencing);
    let voters = Vec::from_iter(
        voters
            .flat_map(|voters| &voters.seats)
            .map(|seat| seat.member),
    );
    // Without a ring listener no other proxy can come.
    let has_fencing = settings.director_fencing && settings.own_member.is_some();
    // It may be serving, so only a command removes it. A ring of names has its voters for that.
    let partner = before
        .partner
        .filter(|&partner| has_fencing && !id(me).is_named() && partner != id(me));
    let now = Now {
        mono: clock::mono(),
        wall: clock::wall(),
        date: clock::real(),
    };
    let mut proxy = proxy(settings)?;
    if settings.backend_auto_add {
        let configured = settings
            .director_mail_servers
            .iter()
            .map(|server| server.id);
        proxy
            .change_backends()
            .keep_removals_of(configured.collect());
    }
    *proxy.change_records() = before.records;
    *proxy.change_home_records() = before.home_records;
    let mut proxy = proxy.with_standbys(standbys(settings));
    let mut gone = None;
    // The removal of an SRV target lasts, also that of the last backend.
    if !saved.is_empty() || removed.iter().any(|(backend, _)| backend.is_named()) {
        match proxy.recall(saved, removed, now.wall) {
            Ok(()) => gone = Some(super::state::differences(settings, saved, removed)),
            Err(error) => tracing::error!("state: its backends are not used: {error}"),
        }
    }
    let mut ring = Ring::new(
        proxy,
        id(me),
        others
            .map(|&address| id(address))
            .chain(added.map(SavedMember::id))
            .chain(voters)
            .chain(partner),
        limits(settings),
        now,
    )
    .map_err(|error| {
        Refused::config(format!(
            "{}: {error}",
            settings.written_name(homing_settings::key::director_servers)
        ))
    })?;
    let saved_names = before.members.iter().map(|member| &member.name);
    for name in settings.proxy_names.values().chain(saved_names) {
        known_names::learn(name);
        ring.learn_member_name(name);
    }
    if has_fencing {
        ring.enable_fencing();
    } else if settings.director_fencing {
        ring.require_evidence();
    }
    if let Some(partner) = partner {
        ring.recall_partner(partner);
    }
    ring.enable_rules(settings.placement_rules());
    ring.recall_rules(before.rules);
    if let Some(votes) = before.votes {
        ring.recall_votes(votes);
    }
    if let Some(gone) = gone {
        ring.recall_backends(&before.backends, gone, before.clocks_differed);
        ring.recall_weights(&before.unedited);
        ring.recall_drains(&before.drains);
    }
    for member in &before.members {
        if let Some(address) = member.address {
            ring.relocate_member(member.id(), SocketAddr::new(address, member.port));
        }
    }
    Ok(ring)
}

/// The named proxies that the process before knew. `restored`: what it has said in an upgrade.
pub(super) fn saved_members(
    settings: &homing_settings::Config,
    restored: Option<&str>,
) -> Vec<SavedMember> {
    let Some(me) = settings.own_member.map(id).filter(|me| me.is_named()) else {
        return Vec::new();
    };
    let mut members = match (restored, settings.state_store()) {
        (Some(text), _) => SavedMember::read_all(text).unwrap_or_default(),
        (None, Some(store)) => read_saved(&store),
        (None, None) => Vec::new(),
    };
    match members.iter_mut().find(|member| member.id() == me) {
        // After a restart this proxy may be elsewhere, and waits for its name.
        Some(own) => own.address = own.address.filter(|_| restored.is_some()),
        // They are those of another ring.
        None => members.clear(),
    }
    members
}

/// Opens the file in which a named proxy keeps its vote. `before` gets the votes in it, unless an upgrade has brought
/// later ones.
pub(super) fn open_vote_file(
    settings: &homing_settings::Config,
    before: &mut SavedRing,
) -> Option<VoteFile> {
    let store = settings
        .state_store()
        .filter(|_| settings.has_named_proxies())?;
    match VoteFile::open(&store) {
        Ok((file, saved)) => {
            before.votes = before.votes.take().or(saved);
            Some(file)
        }
        Err(error) => {
            tracing::warn!(
                "state: {store}.votes cannot be kept, so a restart loses this proxy's vote: {error}"
            );
            None
        }
    }
}

fn id(address: SocketAddr) -> MemberId {
    MemberId::new(address.ip(), address.port())
}

fn proxy(settings: &homing_settings::Config) -> Result<SnapshotBuilder, Refused> {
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
        backend: server.id,
        name: server.name.as_deref(),
        tag: &server.tag,
        weight: server.weight,
    });
    SnapshotBuilder::new(config, seeds).map_err(|error| {
        Refused::config(format!(
            "{}: {error}",
            settings.written_name(homing_settings::key::director_mail_servers)
        ))
    })
}

/// The host names without a prefix among the backends.
pub fn names(settings: &homing_settings::Config) -> HostNames {
    let servers = settings.director_mail_servers.iter();
    let names = HostNames::new(servers.filter_map(|server| {
        let name = server.name.as_deref().filter(|_| !server.id.is_named())?;
        Some((name, server.tag.as_str(), server.id))
    }));
    names.expire_after(u64::from(settings.director_user_expire) * Mono::SECOND)
}

/// The certificates of these settings, if there are any, and what an operator should know of them.
pub fn certificates(
    settings: &homing_settings::Config,
) -> Result<(Option<Arc<Certificates>>, Vec<String>), Unusable> {
    let own = settings.own_member.map(|me| {
        let name = settings.proxy_names.get(&id(me)).cloned();
        name.map_or(Subject::Address(me.ip()), Subject::Name)
    });
    if let Some(file) = &settings.director_ring_secret_file {
        let own = own.unwrap_or(Subject::Address(NOBODY.ip()));
        let certificates = Certificates::of_secret(file, &own)?;
        return Ok((Some(Arc::new(certificates)), Vec::new()));
    }
    let Some(files) = &settings.ring_tls() else {
        if settings.has_named_proxies() {
            let what = "the named proxies stay until a restart, and need a secret or certificates";
            return Err(Unusable {
                setting: settings.written_name(homing_settings::key::director_servers),
                what: what.to_owned(),
                source: None,
            });
        }
        if settings.director_ring_tls_required && settings.has_ring_port() {
            return Err(Unusable {
                setting: homing_settings::key::director_ring_secret_file.name,
                what: NO_RING_SECRET.to_owned(),
                source: None,
            });
        }
        return Ok((None, Vec::new()));
    };
    let loaded = Certificates::load(files, own.as_ref(), clock::real())?;
    Ok((Some(loaded.certificates), loaded.warnings))
}
