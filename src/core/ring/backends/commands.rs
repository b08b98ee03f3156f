//! Operators' changes of one backend (docs/protocol/ring.md, hosts). The checks come in the order in which Dovecot makes
//! them (docs/protocol/admin.md, commands).

use crate::backends::{BackendError, NewBackend};
use crate::ring::driver::{Asker, Change, Event, OrderError};
use crate::ring::tier::TierState;
use homing_wire::admin::MAX_VHOSTS;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

/// Weight of a backend that is added without one.
const DEFAULT_VHOSTS: u32 = 100;

/// A command that gives a backend a weight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SetWeight<'a> {
    pub ip: BackendId,
    /// The name that `ip` stands for. A named backend cannot be added without it.
    pub name: Option<&'a DnsName>,
    /// The tag of a new backend. A known one must have it.
    pub tag: Option<&'a [u8]>,
    /// `None`: as it is.
    pub vhosts: Option<u32>,
    /// A backend that is not there is added.
    pub may_add: bool,
    pub by: Asker,
}

pub(crate) fn set_weight(command: SetWeight<'_>, tier: &mut TierState) -> Result<(), OrderError> {
    let SetWeight {
        ip,
        tag,
        vhosts,
        by,
        ..
    } = command;
    if let Some(vhosts) = vhosts.filter(|vhosts| *vhosts > MAX_VHOSTS) {
        return Err(OrderError::TooManyVhosts(vhosts));
    }
    let name = command.name.map(DnsName::as_str);
    let from = if let Some(backend) = tier.backends().find(ip) {
        let before = backend.vhosts;
        if name.is_some() && name != backend.name.as_deref() {
            return Err(OrderError::NameCollision);
        }
        if tag.is_some_and(|tag| tag != tier.backends().tag_name(backend.tag)) {
            return Err(OrderError::OtherTag(ip));
        }
        check_changeable(ip, tier)?;
        if let Some(vhosts) = vhosts {
            tier.builder.change_backends().set_vhosts(ip, vhosts)?;
        }
        before
    } else if command.may_add {
        if ip.is_named() && name.is_none() {
            return Err(OrderError::ReservedAddress);
        }
        tier.builder.change_backends().add(NewBackend {
            ip,
            name,
            tag: tag.unwrap_or_default(),
            vhosts: vhosts.unwrap_or(DEFAULT_VHOSTS),
        })?;
        DEFAULT_VHOSTS
    } else {
        return Err(BackendError::Unknown(ip).into());
    };
    if let Some(to) = vhosts {
        tier.mesh
            .log(Event::Ordered(Change::Vhosts { ip, from, to, by }));
    }
    announce_change(ip, tier);
    Ok(())
}

/// Adds the backend of a host name, unless it is known.
pub(crate) fn add_named(new: NewBackend<'_>, tier: &mut TierState) -> Result<(), OrderError> {
    if tier.backends().find(new.ip).is_none() {
        tier.builder.change_backends().add(new)?;
        announce_change(new.ip, tier);
    }
    Ok(())
}

/// Adds the targets of an SRV set, except those that are known or were removed. Like backends of the settings they
/// have no stamp, so any command about them wins, also one that this director has missed.
pub(crate) fn discover(names: &[DnsName], tag: &[u8], tier: &mut TierState) {
    let mut has_added = false;
    for name in names {
        let ip = BackendId::of_name(name);
        if tier.backends().find(ip).is_some() || tier.backends().gone_since(ip).is_some() {
            continue;
        }
        let backends = tier.builder.change_backends();
        let new = NewBackend {
            ip,
            name: Some(name.as_str()),
            tag,
            vhosts: DEFAULT_VHOSTS,
        };
        if let Err(error) = backends.add(new) {
            let why = format!("SRV target {name} is not added: {error}");
            tier.mesh.log(Event::Ignored(why));
            break;
        }
        backends.mark_ordered(ip, tier.mesh.has_neighbour());
        tier.announce_backend(ip, None, None);
        has_added = true;
    }
    if has_added {
        tier.mark_stale();
        tier.sync_for_command();
    }
}

/// Takes a backend out of service, or puts it back.
pub(crate) fn set_down(
    ip: BackendId,
    down: bool,
    by: Asker,
    tier: &mut TierState,
) -> Result<(), OrderError> {
    let backend = tier.backends().find(ip).ok_or(BackendError::Unknown(ip))?;
    if backend.down == down {
        return Ok(());
    }
    let change = Change::UpDown {
        ip,
        down,
        vhosts: backend.vhosts,
        since: backend.last_updown_change,
        by,
    };
    check_changeable(ip, tier)?;
    let now = tier.now().wall;
    let backends = tier.builder.change_backends();
    match down {
        true => backends.down(ip, now)?,
        false => backends.up(ip, now)?,
    };
    tier.mesh.log(Event::Ordered(change));
    announce_change(ip, tier);
    Ok(())
}

/// Fails if the backend is unknown, or its last change is still on its way round the ring.
pub(crate) fn check_changeable(ip: BackendId, tier: &TierState) -> Result<(), OrderError> {
    match tier.backends().find(ip) {
        None => Err(BackendError::Unknown(ip).into()),
        Some(backend) if backend.desynced => Err(OrderError::Updating(ip)),
        Some(_) => Ok(()),
    }
}

/// A backend was changed here. The others are told, and asked whether they agree.
fn announce_change(ip: BackendId, tier: &mut TierState) {
    tier.mark_stale();
    let backends = tier.builder.change_backends();
    backends.mark_ordered(ip, tier.mesh.has_neighbour());
    backends.stamp(ip, tier.mesh.now().wall);
    tier.announce_backend(ip, None, None);
    tier.sync_for_command();
}
