//! A lone proxy carries out what was changed in `backends` since the settings were last read.
//!
//! Without a ring nobody else says what the backends are. In a ring that would be one command for each proxy, at the
//! time of its restart.

use std::cell::LazyCell;

use super::ring::own_id;
use super::state::listed;
use homing_cluster::state::read_records;
use homing_core::records::RecordKind;
use homing_core::state::{Change, Listed, Saved, follow};
use homing_os::clock;
use homing_settings::{Config, key};
use homing_wire::identity::BackendId;

/// How this process follows the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// The previous process has stopped or crashed.
    Restart,
    /// The previous process hands over its sessions.
    Takeover,
}

/// What was carried out.
#[derive(Default)]
pub(super) struct Edits {
    pub changes: Vec<Change>,
    /// Deleted backends that are drained first. They count as listed with weight 0, so the next start removes each if it
    /// is empty, or gives it its weight if it is listed again.
    pub deleted: Vec<Listed>,
}

/// Changes the backends and drains of `saved`. `saved.users` keeps the indexes of the unedited backends.
pub(super) fn apply(settings: &Config, saved: &mut Saved, start: Start) -> Edits {
    if settings.director_servers.len() >= 2 {
        return Edits::default();
    }
    let setting = settings.written_name(key::director_mail_servers);
    let Some(before) = saved.head.listed.clone() else {
        tracing::info!(
            "state: the file does not say what {setting} was: the saved backends stay as they are, \
             and changes of {setting} are carried out from the next start on"
        );
        return Edits::default();
    };
    let (occupied, now) = (backends_with_users(settings, saved), clock::wall());
    let may_have_others = LazyCell::new(|| may_have_left_processes(settings, start));
    let needs_drain = |gone: &Listed| {
        // The sides of a pair share no storage.
        let mut pairs = settings.tags.iter().filter(|tag| tag.standby.is_some());
        settings.director_fencing
            && !pairs.any(|tag| tag.name.as_bytes() == gone.tag)
            && (occupied.contains(&gone.backend) || *may_have_others)
    };
    let lists = (&before[..], &listed(settings)[..]);
    let changes = follow(&mut saved.backends, lists, needs_drain, now);
    let mut deleted = Vec::new();
    for change in &changes {
        if let Change::Weight(backend, 1..) = change {
            saved.drains.retain(|drain| drain.backend != *backend);
        }
        tracing::warn!("state: {setting} was changed: {}", change.text());
        let Some(drain) = change.drain(own_id(settings), now) else {
            continue;
        };
        let gone = before.iter().filter(|it| it.backend == drain.backend);
        deleted.extend(gone.cloned().map(|gone| Listed { weight: 0, ..gone }));
        saved.drains.retain(|other| other.backend != drain.backend);
        saved.drains.push(drain);
    }
    Edits { changes, deleted }
}

fn backends_with_users(settings: &Config, saved: &Saved) -> Vec<BackendId> {
    let expiry = u64::from(settings.director_user_expire);
    let is_recent = saved.age(clock::wall()).is_none_or(|age| age <= expiry);
    let all = saved.backends.iter().zip(&saved.users);
    let occupied = all.filter(|(_, users)| is_recent && !users.is_empty());
    occupied.map(|(backend, _)| backend.id).collect()
}

/// Whether the previous process has crashed or has given up connections. Its saved users need not be all then.
fn may_have_left_processes(settings: &Config, start: Start) -> bool {
    let Some(store) = settings.state_store() else {
        return false;
    };
    read_records(&store).map_or(true, |records| {
        let has_crashed = start == Start::Restart && records.count(RecordKind::Serving) > 0;
        has_crashed || records.count(RecordKind::GivenUp) > 0
    })
}
