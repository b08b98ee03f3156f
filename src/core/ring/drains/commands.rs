//! An operator begins, changes or cancels a drain.

use std::num::NonZeroU32;

use super::MAX_RATE;
use super::drain::{Drain, DrainState, Draining};
use super::lines::announce;
use crate::Wall;
use crate::backends::{Backend, BackendError};
use crate::ring::backends::commands::{SetWeight, check_changeable, set_weight};
use crate::ring::driver::{Asker, Change, Event, OrderError};
use crate::ring::tier::{TierState, takes_users};
use homing_wire::identity::BackendId;

/// Takes a backend's weight away and has its users leave, or changes how they do. `until`: as in [`Draining`].
pub(crate) fn begin(
    ip: BackendId,
    rate: NonZeroU32,
    until: Option<Wall>,
    by: Asker,
    tier: &mut TierState,
) -> Result<(), OrderError> {
    let rate = rate.min(NonZeroU32::new(MAX_RATE).unwrap_or(rate));
    let backend = tier.backends().find(ip).ok_or(BackendError::Unknown(ip))?;
    let vhosts = backend.vhosts;
    check_others(backend, tier)?;
    tier.end_void_drains();
    let now = tier.now();
    let me = tier.mesh.me();
    let known = tier.drains.position(ip);
    if let Some(drain) = known
        .map(|at| &mut tier.drains.0[at])
        .filter(|drain| !drain.is_done())
    {
        drain.shown.rate = rate;
        drain.shown.until = until;
        if drain.shown.director == me {
            drain.next_user = now.mono;
            drain.next_turn = Some(now.mono);
        } else {
            drain.shown.director = me;
            drain.shown.state = DrainState::Draining;
            drain.begin(now.mono);
        }
        tier.mesh.log(Event::Ordered(Change::Drains { ip, rate }));
        announce(drain, &mut tier.mesh);
        tier.drains.arm(&mut tier.mesh);
        return Ok(());
    }
    let earlier = known.map(|at| tier.drains.0.remove(at));
    if earlier.is_none() && !tier.drains.make_room() {
        return Err(OrderError::TooManyDrains);
    }
    if vhosts > 0 {
        give_weight(ip, 0, by, tier)?;
    }
    tier.mesh.log(Event::Ordered(Change::Drains { ip, rate }));
    let earlier_vhosts = earlier
        .as_ref()
        .filter(|drain| !drain.is_over)
        .and_then(|drain| drain.shown.vhosts);
    let shown = Draining {
        ip,
        rate,
        state: DrainState::Draining,
        moved: 0,
        vhosts: (vhosts > 0).then_some(vhosts).or(earlier_vhosts),
        begun: now.wall,
        director: me,
        until,
    };
    let mut drain = Drain::new(shown, earlier.map_or(0, |drain| drain.number), now.mono);
    drain.has_no_weight = true;
    drain.begin(now.mono);
    announce(&mut drain, &mut tier.mesh);
    tier.drains.0.push(drain);
    tier.drains.arm(&mut tier.mesh);
    Ok(())
}

/// Fails unless another backend of the tag can take the users. If only a standby could, its error names the command that
/// switches the tag.
fn check_others(drained: &Backend, tier: &TierState) -> Result<(), OrderError> {
    let is_other =
        |other: &&Backend| takes_users(other) && other.ip != drained.ip && other.tag == drained.tag;
    let others = tier.backends().iter().filter(is_other);
    let result = others
        .map(|other| tier.must_serve(other))
        .reduce(Result::or);
    result.unwrap_or(Err(OrderError::NobodyElse(drained.ip)))
}

/// Ends a drain, and gives the backend the weight that it had. Users who have left stay away.
pub(crate) fn cancel(ip: BackendId, by: Asker, tier: &mut TierState) -> Result<(), OrderError> {
    tier.end_void_drains();
    let at = tier
        .drains
        .0
        .iter()
        .position(|drain| drain.shown.ip == ip && !drain.is_over);
    let at = at.ok_or(OrderError::NotDraining(ip))?;
    let vhosts = tier.drains.0[at].shown.vhosts;
    if vhosts.is_some() {
        check_changeable(ip, tier)?;
    }
    // Before the weight: the director that carries it out would take that for another command.
    let drain = &mut tier.drains.0[at];
    drain.end();
    announce(drain, &mut tier.mesh);
    if let Some(vhosts) = vhosts {
        give_weight(ip, vhosts, by, tier)?;
    }
    tier.mesh
        .log(Event::Ordered(Change::DrainCancelled { ip, vhosts }));
    Ok(())
}

fn give_weight(
    ip: BackendId,
    vhosts: u32,
    by: Asker,
    tier: &mut TierState,
) -> Result<(), OrderError> {
    let command = SetWeight {
        ip,
        name: None,
        tag: None,
        vhosts: Some(vhosts),
        may_add: false,
        by,
    };
    set_weight(command, tier)
}
