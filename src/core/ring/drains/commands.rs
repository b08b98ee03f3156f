//! An operator begins, changes or cancels a drain.

use std::num::NonZeroU32;
use std::time::Duration;

use super::MAX_RATE;
use super::drain::{Drain, DrainState, Draining};
use super::lines::announce;
use crate::Wall;
use crate::backends::{Backend, BackendError};
use crate::ring::backends::commands::{SetWeight, check_changeable, set_weight};
use crate::ring::driver::{Asker, Change, CommandError, DrainPace, Event, check_drain};
use crate::ring::tier::{TierState, takes_users};
use homing_wire::identity::BackendId;

/// How long the users of a deferred drain stay, if its command is not repeated.
const DEFERRAL: Duration = Duration::from_mins(1);

/// Takes a backend's weight away and has its users leave, or changes how they do. `until`: as in [`Draining`].
pub(crate) fn begin(
    id: BackendId,
    pace: DrainPace,
    until: Option<Wall>,
    by: Asker,
    tier: &mut TierState,
) -> Result<(), CommandError> {
    let rate = pace
        .rate
        .min(NonZeroU32::new(MAX_RATE).unwrap_or(pace.rate));
    let backend = tier.backends().find(id).ok_or(BackendError::Unknown(id))?;
    let weight = backend.weight;
    check_others(backend, tier)?;
    tier.end_void_drains();
    let now = tier.now();
    let start = if pace.is_deferred {
        now.mono + DEFERRAL
    } else {
        now.mono
    };
    let me = tier.mesh.me();
    let (drains, mesh) = tier.change_drains();
    let known = drains.position(id);
    if let Some(drain) = known
        .map(|at| &mut drains.0[at])
        .filter(|drain| !drain.is_done())
    {
        drain.shown.rate = rate;
        drain.shown.until = until;
        drain.is_paced = pace.is_paced;
        if drain.shown.proxy == me {
            drain.continue_at(start);
        } else {
            drain.shown.proxy = me;
            drain.shown.state = DrainState::Draining;
            drain.begin(start);
        }
        mesh.log(Event::Ordered(Change::Drains { backend: id, rate }));
        announce(drain, mesh);
        drains.arm(mesh);
        return Ok(());
    }
    let earlier = known.map(|at| drains.0.remove(at));
    if earlier.is_none() && !drains.make_room() {
        return Err(CommandError::TooManyDrains);
    }
    if weight > 0 {
        give_weight(id, 0, by, tier)?;
    }
    tier.mesh
        .log(Event::Ordered(Change::Drains { backend: id, rate }));
    let earlier_weight = earlier
        .as_ref()
        .filter(|drain| !drain.is_over)
        .and_then(|drain| drain.shown.weight);
    let shown = Draining {
        backend: id,
        rate,
        state: DrainState::Draining,
        moved: 0,
        weight: (weight > 0).then_some(weight).or(earlier_weight),
        begun: now.wall,
        proxy: me,
        until,
    };
    let mut drain = Drain::new(shown, earlier.map_or(0, |drain| drain.number), now.mono);
    drain.has_no_weight = true;
    drain.is_paced = pace.is_paced;
    drain.begin(start);
    let (drains, mesh) = tier.change_drains();
    announce(&mut drain, mesh);
    drains.0.push(drain);
    drains.arm(mesh);
    Ok(())
}

/// Fails unless another backend of the tag can take the users.
fn check_others(drained: &Backend, tier: &TierState) -> Result<(), CommandError> {
    let is_other =
        |other: &&Backend| takes_users(other) && other.id != drained.id && other.tag == drained.tag;
    let others = tier.backends().iter().filter(is_other);
    check_drain(drained.id, others.map(|other| (other.id, tier.role(other))))
}

/// Ends a drain, and gives the backend the weight that it had. Users who have left stay away.
pub(crate) fn cancel(
    backend: BackendId,
    by: Asker,
    tier: &mut TierState,
) -> Result<(), CommandError> {
    tier.end_void_drains();
    let drains = tier.drains();
    let at = drains
        .0
        .iter()
        .position(|drain| drain.shown.backend == backend && !drain.is_over);
    let at = at.ok_or(CommandError::NotDraining(backend))?;
    let weight = drains.0[at].shown.weight;
    if weight.is_some() {
        check_changeable(backend, tier)?;
    }
    let (drains, mesh) = tier.change_drains();
    // Before the weight: the proxy that carries it out would take that for another command.
    let drain = &mut drains.0[at];
    drain.end();
    announce(drain, mesh);
    if let Some(weight) = weight {
        give_weight(backend, weight, by, tier)?;
    }
    tier.mesh
        .log(Event::Ordered(Change::DrainCancelled { backend, weight }));
    Ok(())
}

fn give_weight(
    backend: BackendId,
    weight: u32,
    by: Asker,
    tier: &mut TierState,
) -> Result<(), CommandError> {
    let command = SetWeight {
        backend,
        name: None,
        tag: None,
        weight: Some(weight),
        may_add: false,
        by,
    };
    set_weight(command, tier)
}
