//! `/healthz` and `/readyz`, for load balancers and orchestrators. They need no token, so they give no reason.
//!
//! Readiness is about this process alone. A fault of the whole tier, such as dead backends, would take all proxies out
//! of their load balancer at once.

use super::call::{Answer, Call};
use super::{App, overview};
use homing_api::http::problem::{Fault, Problem};
use homing_core::placement_rules::RulesGate;
use homing_user_table::permit::Lapse;

/// How far the process is. It never goes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// A login would still wait.
    #[default]
    Starting,
    /// The process serves. In an upgrade both processes do: clients always find one of them.
    Serving,
    /// The process ends, and nobody takes over.
    Stopping,
}

impl App {
    /// The reason in one word; `None`: the process is ready. It asks no other thread.
    pub(super) fn why_not_ready(&self) -> Option<&'static str> {
        let phase = *self.phase.lock();
        let permit = &self.daemon.user_table.permit;
        let is_fenced = permit.lapse() == Some(Lapse::Fence);
        let is_waiting = self.daemon.user_table.snapshot().rules_gate == RulesGate::Blocked
            || self.daemon.mail.presence.is_waiting();
        let is_isolated = self.daemon.health.reaches_no_backend();
        match phase {
            Phase::Starting | Phase::Serving if permit.is_excluded() => Some("refused"),
            Phase::Starting | Phase::Serving if is_waiting => Some("waiting"),
            Phase::Starting => Some("starting"),
            Phase::Stopping => Some("stopping"),
            Phase::Serving if self.daemon.mail.presence.is_open() == Some(false) => Some("left"),
            Phase::Serving if is_fenced => Some("fenced"),
            Phase::Serving => is_isolated.then_some("isolated"),
        }
    }
}

pub(super) async fn alive(_: Call) -> Answer {
    overview::file("text/plain; charset=utf-8", "ok\n").await
}

pub(super) async fn ready(call: Call) -> Answer {
    match call.app.why_not_ready() {
        None => alive(call).await,
        Some(_) => Err(Problem::new(503, Fault::State, "not ready")),
    }
}
