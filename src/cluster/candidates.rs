//! Which backends `backend_auto_add` may add to the ring.
//!
//! The ring remembers removals, and tells them to each proxy that joins. So a proxy needs no earlier list of its own,
//! and neither a restart nor an empty disk changes the answer.

use std::collections::BTreeSet;

use homing_core::snapshot::Snapshot;
use homing_settings::{Config, ConfiguredBackend};

/// The configured backends that the ring lacks, and that nobody has removed. The addresses of a host name that the ring
/// has are left to the lookups of that name.
pub(crate) fn candidates<'a>(
    config: &'a Config,
    snapshot: &Snapshot,
) -> Vec<&'a ConfiguredBackend> {
    if !config.backend_auto_add || !snapshot.handshaked {
        return Vec::new();
    }
    let present = || snapshot.backends.iter().flatten();
    let removed = snapshot.gone.iter().map(|(backend, _)| *backend);
    let known = BTreeSet::from_iter(present().map(|backend| backend.id).chain(removed));
    let names = BTreeSet::from_iter(present().filter_map(|backend| backend.name.as_deref()));
    let is_new = |backend: &&ConfiguredBackend| {
        !known.contains(&backend.id)
            && backend
                .name
                .as_deref()
                .is_none_or(|name| !names.contains(name))
    };
    config.director_mail_servers.iter().filter(is_new).collect()
}
