//! The state on disk, as a start takes it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::edited_backends::{self, Start};
use super::faults::{self, WITHOUT_STATE};
use super::ring::SavedRing;
use crate::preflight::Refused;
use homing_cluster::state::{self, SavedUsers, Setup, Unread};
use homing_core::Wall;
use homing_core::state::{Change, Head, Listed, Saved, SavedBackend};
use homing_core::words::counted;
use homing_os::privileges::Account;
use homing_os::store::{DefaultFolder, FileKind};
use homing_os::{clock, known_names, privileges};
use homing_proxy::config::own_certificate_file;
use homing_settings::{Config, key};
use homing_wire::health::MarkLine;
use homing_wire::identity::BackendId;

/// Differences from the configuration file that are logged one by one.
const DIFFERENCES: usize = 20;

/// What the file had at the start.
#[derive(Default)]
pub(super) struct SavedState {
    pub(super) ring: SavedRing,
    /// Users, if there is a file at all.
    pub(super) saved: Option<SavedUsers>,
    /// Who has set which backend's state.
    pub(super) marks: Vec<MarkLine>,
    /// How the state is written from now on.
    pub(super) setup: Option<Setup>,
    /// See [`edited_backends::Edits::deleted`].
    deleted: Vec<Listed>,
}

/// Reads the file of the settings. Whatever is wrong with it is logged, and no reason not to start.
pub(super) fn recall(settings: &Config) -> SavedState {
    let Some(store) = settings.state_store() else {
        return SavedState::default();
    };
    let saved = match state::at_start(&store, settings.user_table_limit) {
        Ok(saved) => Some(saved),
        Err(Unread::Missing) => {
            tracing::info!("state: {store}: there is none yet");
            None
        }
        Err(error) => {
            tracing::error!("state: {store} is not used: {error}");
            None
        }
    };
    if let Some(saved) = &saved {
        tell(settings, saved);
    }
    kept(settings, saved, Start::Restart)
}

/// What a start has of a file, or of the proxy that it takes over from.
pub(super) fn kept(settings: &Config, saved: Option<Saved>, start: Start) -> SavedState {
    let settled = Arc::new(AtomicBool::new(saved.is_none()));
    let partner = saved.as_ref().and_then(|saved| saved.head.partner);
    let state = saved.map(|saved| take(settings, saved, start, Arc::clone(&settled)));
    let state = state.unwrap_or_default();
    let setup = settings.state_store().map(|store| Setup {
        store,
        head: Head {
            partner,
            ..state.head(settings)
        },
        settled,
    });
    SavedState { setup, ..state }
}

impl SavedState {
    /// The settings that say what saved users mean.
    pub(super) fn head(&self, settings: &Config) -> Head {
        Head {
            created: clock::wall(),
            expire_secs: settings.director_user_expire,
            username_hash: settings.director_username_hash.clone(),
            master_user_separator: settings.auth_master_user_separator,
            listed: Some([listed(settings), self.deleted.clone()].concat()),
            clocks_differ: false,
            partner: None,
        }
    }
}

/// Lets the log show the named backends of the file and of the settings by their names.
fn learn_names(settings: &Config, saved: &Saved) {
    let listed = listed(settings);
    let listed = listed.iter().chain(saved.head.listed.iter().flatten());
    let listed = listed.map(|backend| backend.backend.dns_name(backend.name.as_deref()));
    let saved = saved.backends.iter();
    let saved = saved.map(|backend| backend.id.dns_name(backend.name.as_deref()));
    for name in listed.chain(saved).flatten() {
        known_names::learn(&name);
    }
}

/// Flushes that ended with the process before.
fn tell_flushes(saved: &Saved) {
    for ip in &saved.flushing {
        let at = saved.backends.iter().position(|it| it.id == *ip);
        let left = at.map_or(0, |at| saved.users[at].len());
        if left > 0 {
            tracing::warn!(
                "state: backend {ip} was being flushed when the proxy ended, with {left} left \
                 there: homing backend rebalance --now {ip} goes on with them",
                left = counted(left, "user")
            );
        }
    }
}

fn take(settings: &Config, mut saved: Saved, start: Start, settled: Arc<AtomicBool>) -> SavedState {
    learn_names(settings, &saved);
    tell_flushes(&saved);
    let marks = saved.backends.iter().filter_map(|it| it.mark).collect();
    let unedited = saved.backends.clone();
    // Users who are of no use for placement still show that their backend is in use.
    let edits = edited_backends::apply(settings, &mut saved, start);
    let hash = &settings.director_username_hash;
    if let Some(why) = saved.misfit(hash, settings.auth_master_user_separator) {
        tracing::warn!("state: its users are not used: {why}");
        saved.users.clear();
    }
    // Those of a backend with another tag are other users.
    let users = unedited.iter().map(|backend| backend.id).zip(saved.users);
    let users = Vec::from_iter(users.filter(|(id, _)| !edits.changes.contains(&Change::Tag(*id))));
    SavedState {
        ring: SavedRing {
            backends: saved.backends,
            gone: saved.gone,
            clocks_differed: saved.head.clocks_differ,
            partner: saved.head.partner,
            drains: saved.drains,
            unedited,
            ..SavedRing::default()
        },
        saved: Some(SavedUsers {
            users,
            taken: 0,
            settled,
        }),
        marks,
        setup: None,
        deleted: edits.deleted,
    }
}

/// `director_mail_servers`, to be compared with what it is at the next start.
pub(super) fn listed(settings: &Config) -> Vec<Listed> {
    let servers = settings.director_mail_servers.iter();
    let listed = servers.map(|server| Listed {
        backend: server.id,
        name: server.name.clone(),
        tag: server.tag.clone().into_bytes(),
        weight: server.weight,
    });
    listed.collect()
}

/// Logs what the saved state holds.
fn tell(settings: &Config, saved: &Saved) {
    let backends = counted(saved.backends.len(), "backend");
    let users = counted(saved.user_count(), "user");
    match saved.age(clock::wall()) {
        None => tracing::warn!(
            "state: {backends} and {users}, from the future: the clock was set back. Its \
             users count as seen now"
        ),
        Some(age) if age > settings.director_user_expire.into() => tracing::warn!(
            "state: {backends} and {users}, {age} s old: users have expired since \
             (director_user_expire)"
        ),
        Some(age) => {
            tracing::info!("state: {backends} and {users}, {age} s old");
        }
    }
}

/// Says in what the backends are not those of the configuration file; removed ones are returned, and when that was,
/// if it is known.
pub(super) fn differences(
    settings: &Config,
    saved: &[SavedBackend],
    removed: &[(BackendId, Wall)],
) -> Vec<(BackendId, Wall)> {
    let setting = settings.written_name(key::director_mail_servers);
    let servers = &settings.director_mail_servers;
    let mut lines = Vec::new();
    let mut gone = removed.to_vec();
    for server in servers {
        let ip = server.id;
        let arguments = server.add_arguments();
        match saved.iter().find(|backend| backend.id == server.id) {
            None if removed.iter().any(|(backend, _)| *backend == ip) => lines.push(format!(
                "{ip} had been removed (to add it: homing backend add {arguments})"
            )),
            None if settings.backend_auto_add => {
                lines.push(format!("{ip} is new, and joins when its checks pass"));
            }
            None => {
                // The saved list also wins against a proxy that begins with its settings.
                gone.push((ip, Wall(0)));
                lines.push(format!(
                    "{ip} is new to the saved list, which wins (to add it: homing backend add {arguments})"
                ));
            }
            Some(it) if it.tag != server.tag.as_bytes() => {
                let (old, new) = (String::from_utf8_lossy(&it.tag), &server.tag);
                tracing::warn!(
                    "state: {ip} has the tag '{old}', and '{new}' in {setting}: users of that tag may find \
                     no backend. To change it: homing backend remove {ip}, then homing backend add {ip} --tag '{new}'"
                );
            }
            Some(it) if it.down => lines.push(format!("{ip} is down")),
            Some(it) if it.weight != server.weight => {
                lines.push(format!("{ip} has weight {}", it.weight));
            }
            Some(_) => {}
        }
    }
    let has_services = !settings.backend_services.is_empty();
    let added = saved
        .iter()
        .filter(|backend| !(has_services && backend.id.is_named()))
        .filter(|it| servers.iter().all(|server| server.id != it.id));
    lines.extend(added.map(|backend| match (backend.id, backend.weight) {
        (id, 0) => format!("{id} gets no users (to remove it: homing backend remove {id})"),
        (id, _) => format!("{id} had been added"),
    }));
    for line in lines.iter().take(DIFFERENCES) {
        tracing::info!("state: not as in {setting}: {line}");
    }
    if let Some(more @ 1..) = lines.len().checked_sub(DIFFERENCES) {
        tracing::info!(
            "state: {more} not as in {setting}",
            more = counted(more, "more backend")
        );
    }
    gone
}

/// Decides on `state_path` at a start, and logs what is lost without one. `who`: whom the process becomes.
///
/// # Errors
/// The default cannot be written, and a standby needs it.
pub(super) fn choose_path(settings: &mut Config, who: Option<&Account>) -> Result<(), Refused> {
    match faults::drop_unusable_state(settings, who) {
        Some(no_state) if no_state.is_needed => return Err(Refused::config(no_state)),
        Some(no_state) => tracing::warn!("{no_state}"),
        None if settings.state_path.is_none() => {
            tracing::info!("state: none is kept, since state_path is empty. {WITHOUT_STATE}");
        }
        None => {}
    }
    Ok(())
}

/// Makes the directory while the process may still be root, and reserves the file for this configuration.
pub(super) fn prepare(settings: &mut Config, config_file: &Path, who: Option<&Account>) {
    prepare_files(settings, who);
    let (Some(folder), Some(path)) = (DefaultFolder::of_process(), &settings.state_path) else {
        return;
    };
    let reserved = folder.reserve(path, config_file);
    // Without the link the state file shows its own faults.
    if settings.has_default_state_path && reserved.is_ok() {
        // Another proxy may have been faster.
        settings.state_path = Some(folder.state_path(config_file));
    }
}

fn prepare_files(settings: &Config, who: Option<&Account>) {
    let who = who.filter(|_| privileges::is_root());
    let ids = who.map(|who| (who.uid, who.gid));
    let files = [
        settings
            .state_store()
            .map(|store| store.file(FileKind::STATE)),
        own_certificate_file(settings),
    ];
    for file in files.iter().flatten() {
        if let Err(error) = file.prepare(ids) {
            tracing::warn!("state: the directory of {file} cannot be prepared: {error}");
        }
    }
}
