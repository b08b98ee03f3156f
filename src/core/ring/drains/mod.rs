//! Drains: a backend's users leave it, this many a second, until none is left (docs/protocol/admin.md, drains).
//!
//! A drain belongs to the ring, though one proxy carries it out. Nothing but a clock moves it on, so no input costs
//! more because one is under way.
//!
//! | module | what it is about |
//! |---|---|
//! | `drain` | one drain |
//! | `lines` | DRAIN: all proxies know all drains |
//! | `commands` | an operator begins or cancels one |
//! | `turn` | users leave |

use std::time::Duration;

use super::driver::Event;
use super::mesh::Mesh;
use super::timers::Timer;
use crate::backends::{Backends, MAX_BACKENDS};
use homing_wire::identity::BackendId;

pub(crate) mod commands;
mod drain;
mod lines;
pub(crate) mod turn;

use drain::Drain;
pub(crate) use drain::new_drain;
pub use drain::{DrainState, Draining};

/// Most drains that are remembered, those that are over included: one for each backend.
pub const MAX_DRAINS: usize = MAX_BACKENDS;

/// Most users a second that can be asked for: more than any limit on parallel moves lets through,
/// and far from what a nanosecond clock cannot tell apart.
pub const MAX_RATE: u32 = 100_000;

/// How soon a drain looks again at whatever must change before it can go on.
const PAUSE: Duration = Duration::from_secs(1);

/// How long a drain may be known before the weight of its backend is.
const NEWS: Duration = Duration::from_secs(30);

/// All drains of the ring, those that are over included.
#[derive(Debug, Default)]
pub(crate) struct Drains(Vec<Drain>);

impl Drains {
    pub fn check_invariants(&self) {
        assert!(self.0.len() <= MAX_DRAINS, "S7");
    }

    fn position(&self, backend: BackendId) -> Option<usize> {
        self.0
            .iter()
            .position(|drain| drain.shown.backend == backend)
    }

    fn of_backend(&mut self, backend: BackendId) -> impl Iterator<Item = &mut Drain> {
        self.0
            .iter_mut()
            .filter(move |drain| drain.shown.backend == backend)
    }

    /// The backends that a drain keeps without a weight.
    pub fn backends(&self) -> impl Iterator<Item = BackendId> {
        let in_force = self.0.iter().filter(|drain| !drain.is_over);
        in_force.map(|drain| drain.shown.backend)
    }

    /// Whether this proxy is moving users away from this backend.
    pub fn is_active(&self, backend: BackendId) -> bool {
        self.0
            .iter()
            .any(|drain| drain.shown.backend == backend && drain.next_turn.is_some())
    }

    /// How many backends this proxy is moving users away from.
    pub fn active(&self) -> usize {
        self.0.iter().filter(|drain| drain.is_active()).count()
    }

    /// Whether an operator has set the pace of one of them.
    pub fn has_paced(&self) -> bool {
        self.0
            .iter()
            .any(|drain| drain.is_active() && drain.is_paced)
    }

    /// Whether an operator has set the pace of this backend's drain.
    pub fn is_paced(&self, backend: BackendId) -> bool {
        self.position(backend).is_some_and(|at| self.0[at].is_paced)
    }

    /// One more user of a drain is on its way.
    pub fn count_moved(&mut self, backend: BackendId) {
        if let Some(drain) = self.of_backend(backend).next() {
            drain.shown.moved += 1;
        }
    }

    /// A user who was on her way stays after all.
    pub fn count_stayed(&mut self, backend: BackendId) {
        for drain in self.of_backend(backend).filter(|drain| drain.is_active()) {
            drain.shown.moved = drain.shown.moved.saturating_sub(1);
        }
    }

    /// Gives an active drain a turn at once.
    pub fn wake(&mut self, backend: BackendId, mesh: &mut Mesh) {
        for drain in self.of_backend(backend) {
            drain.next_turn = drain.next_turn.map(|_| mesh.now().mono);
        }
        self.arm(mesh);
    }

    fn arm(&self, mesh: &mut Mesh) {
        let next = self.0.iter().filter_map(|drain| drain.next_turn).min();
        mesh.timers_mut().set(Timer::Drains, next);
    }

    /// Forgets a drain that is over if there is no room for another one. Returns false if none is over.
    fn make_room(&mut self) -> bool {
        if self.0.len() == MAX_DRAINS {
            let Some(at) = self.0.iter().position(|drain| drain.is_over) else {
                return false;
            };
            self.0.remove(at);
        }
        true
    }

    /// Ends the drains whose backend has gone, or gets users again: another command wants it so.
    pub fn end_void(&mut self, backends: &Backends, mesh: &mut Mesh) {
        for drain in self.0.iter_mut().filter(|drain| !drain.is_over) {
            let backend = backends.find(drain.shown.backend);
            let is_empty = backend.is_some_and(|backend| backend.weight == 0);
            // The weight of a drain that is news may still be on its way.
            let is_news = mesh.now().mono.duration_since(drain.last_line) < NEWS;
            drain.has_no_weight |= is_empty && is_news;
            if is_empty && drain.has_no_weight
                || backend.is_some() && !drain.has_no_weight && is_news
            {
                continue;
            }
            drain.end();
            if drain.shown.state != DrainState::Done && drain.shown.proxy == mesh.me() {
                mesh.log(Event::DrainEnded(drain.shown.backend, drain.shown.moved));
            }
        }
    }

    /// The ring is whole again. Another proxy may have had users where they were drained, and conflicts bring them back.
    pub fn check_drained_again(&mut self, mesh: &mut Mesh) {
        for drain in &mut self.0 {
            if drain.is_done() && !drain.is_over && drain.next_turn.is_none() {
                drain.begin(mesh.now().mono + PAUSE);
                drain.only_checks = true;
            }
        }
        self.arm(mesh);
    }
}
