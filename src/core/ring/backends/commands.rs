//! Operators' changes of one backend (docs/protocol/ring.md, backends). The checks come in the order in which Dovecot
//! makes them (docs/protocol/admin.md, commands).

use crate::backends::{BackendError, NewBackend};
use crate::ring::driver::{Asker, Change, CommandError, Event};
use crate::ring::tier::TierState;
use homing_wire::admin::MAX_WEIGHT;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

/// Weight of a backend that is added without one.
const DEFAULT_WEIGHT: u32 = 100;

/// A command that gives a backend a weight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SetWeight<'a> {
    pub backend: BackendId,
    /// The name that `backend` stands for. A named backend cannot be added without it.
    pub name: Option<&'a DnsName>,
    /// The tag of a new backend. A known one must have it.
    pub tag: Option<&'a [u8]>,
    /// The new weight; `None` leaves it as it is.
    pub weight: Option<u32>,
    /// A backend that is not there is added.
    pub may_add: bool,
    pub by: Asker,
}

pub(crate) fn set_weight(command: SetWeight<'_>, tier: &mut TierState) -> Result<(), CommandError> {
    let SetWeight {
        backend: id,
        tag,
        weight,
        by,
        ..
    } = command;
    if let Some(weight) = weight.filter(|weight| *weight > MAX_WEIGHT) {
        return Err(CommandError::WeightTooHigh(weight));
    }
    let name = command.name.map(DnsName::as_str);
    let from = if let Some(backend) = tier.backends().find(id) {
        let before = backend.weight;
        if name.is_some() && name != backend.name.as_deref() {
            return Err(CommandError::NameCollision);
        }
        if tag.is_some_and(|tag| tag != tier.backends().tag_name(backend.tag)) {
            return Err(CommandError::OtherTag(id));
        }
        check_changeable(id, tier)?;
        if let Some(weight) = weight {
            tier.change_backends().set_weight(id, weight)?;
        }
        before
    } else if command.may_add {
        if id.is_named() && name.is_none() {
            return Err(CommandError::ReservedAddress);
        }
        if let Some(listed) = id
            .other_spelling()
            .and_then(|other| tier.backends().find(other))
        {
            return Err(CommandError::OtherSpelling(listed.id));
        }
        tier.change_backends().add(NewBackend {
            id,
            name,
            tag: tag.unwrap_or_default(),
            weight: weight.unwrap_or(DEFAULT_WEIGHT),
        })?;
        DEFAULT_WEIGHT
    } else {
        return Err(BackendError::Unknown(id).into());
    };
    if let Some(to) = weight {
        tier.mesh.log(Event::Ordered(Change::Weight {
            backend: id,
            from,
            to,
            by,
        }));
    }
    announce_change(id, tier);
    Ok(())
}

/// Adds the backend of a host name, unless it is known.
pub(crate) fn add_named(new: NewBackend<'_>, tier: &mut TierState) -> Result<(), CommandError> {
    if tier.backends().find(new.id).is_none() {
        tier.change_backends().add(new)?;
        announce_change(new.id, tier);
    }
    Ok(())
}

/// Adds the targets of an SRV set, except those that are known or were removed. Like backends of the settings they
/// have no stamp, so any command about them wins, also one that this proxy has missed.
pub(crate) fn discover(names: &[DnsName], tag: &[u8], tier: &mut TierState) {
    let mut has_added = false;
    for name in names {
        let id = BackendId::of_name(name);
        if tier.backends().find(id).is_some() || tier.backends().gone_since(id).is_some() {
            continue;
        }
        let new = NewBackend {
            id,
            name: Some(name.as_str()),
            tag,
            weight: DEFAULT_WEIGHT,
        };
        if let Err(error) = tier.change_backends().add(new) {
            let why = format!("SRV target {name} is not added: {error}");
            tier.mesh.log(Event::Ignored(why));
            break;
        }
        tier.note_own_change(id, tier.mesh.has_neighbour());
        tier.announce_backend(id, None, None);
        has_added = true;
    }
    if has_added {
        tier.sync_for_command();
    }
}

/// Takes a backend out of service, or puts it back.
pub(crate) fn set_down(
    id: BackendId,
    down: bool,
    by: Asker,
    tier: &mut TierState,
) -> Result<(), CommandError> {
    let backend = tier.backends().find(id).ok_or(BackendError::Unknown(id))?;
    if backend.down == down {
        return Ok(());
    }
    let change = Change::UpDown {
        backend: id,
        down,
        weight: backend.weight,
        since: backend.last_updown_change,
        by,
    };
    check_changeable(id, tier)?;
    let now = tier.now().wall;
    let backends = tier.change_backends();
    match down {
        true => backends.down(id, now)?,
        false => backends.up(id, now)?,
    };
    tier.mesh.log(Event::Ordered(change));
    announce_change(id, tier);
    Ok(())
}

/// Fails if the backend is unknown, or its last change is still on its way round the ring.
pub(crate) fn check_changeable(id: BackendId, tier: &TierState) -> Result<(), CommandError> {
    match tier.backends().find(id) {
        None => Err(BackendError::Unknown(id).into()),
        Some(backend) if backend.desynced => Err(CommandError::Updating(id)),
        Some(_) => Ok(()),
    }
}

/// A backend was changed here. The others are told, and asked whether they agree.
fn announce_change(backend: BackendId, tier: &mut TierState) {
    tier.note_own_change(backend, tier.mesh.has_neighbour());
    let now = tier.now().wall;
    tier.change_backends().stamp(backend, now);
    tier.announce_backend(backend, None, None);
    tier.sync_for_command();
}
