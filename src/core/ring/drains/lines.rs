//! DRAIN: what Homing proxies tell each other of drains (docs/protocol/ring-extensions.md, drains and commands).

use std::time::Duration;

use super::drain::{Drain, DrainState, Draining, OVER};
use super::{Drains, MAX_DRAINS};
use crate::backends::Backends;
use crate::ring::driver::{ConnId, Event};
use crate::ring::mesh::Mesh;
use crate::snapshot_builder::SnapshotBuilder;
use crate::stamp::CoarseStamp;
use homing_wire::ring::{Command, Drain as DrainLine};

/// How often the others are told how far a drain is.
const PROGRESS_PAUSE: Duration = Duration::from_secs(5);
/// After this long without a line of its proxy a drain is shown as waiting.
const SILENT: Duration = PROGRESS_PAUSE.saturating_mul(4);
/// The pause after a start before any user leaves. What was saved of users, or is known to others, comes first.
const RESUME_PAUSE: Duration = Duration::from_secs(5);

impl Drains {
    /// All drains of the ring that are not over, by address.
    pub fn shown(&self, mesh: &Mesh) -> Vec<Draining> {
        let mut all = Vec::new();
        for drain in self
            .0
            .iter()
            .filter(|drain| drain.has_no_weight && !drain.is_over)
        {
            let mut shown = drain.shown;
            let is_silent = shown.proxy != mesh.me()
                && mesh.now().mono.duration_since(drain.last_line) > SILENT;
            if is_silent && shown.state != DrainState::Done {
                shown.state = DrainState::Waiting;
            }
            all.push(shown);
        }
        all.sort_by_key(|drain| drain.backend);
        all
    }

    /// Takes drains that were saved. What the ring says of them counts more.
    pub fn recall(&mut self, saved: &[DrainLine], mesh: &mut Mesh) {
        for line in saved.iter().take(MAX_DRAINS) {
            if let Some(drain) = Drain::from_line(line, mesh.now().mono) {
                self.resume(drain, mesh);
            }
        }
        self.arm(mesh);
    }

    /// Adds a drain. This proxy goes on with one that it had begun before a restart, and checks one that is done.
    fn resume(&mut self, mut drain: Drain, mesh: &Mesh) {
        let is_done = drain.shown.state == DrainState::Done;
        if !drain.is_over && (is_done || drain.shown.proxy == mesh.me()) {
            drain.begin(mesh.now().mono + RESUME_PAUSE);
            drain.only_checks = is_done;
        }
        self.0.push(drain);
    }

    /// Tells the others how far our drains are: now and then, and at once when one is done.
    pub(super) fn announce_progress(&mut self, mesh: &mut Mesh) {
        for drain in &mut self.0 {
            let is_due = drain.next_turn.is_some()
                && mesh.now().mono.duration_since(drain.last_line) >= PROGRESS_PAUSE;
            if drain.shown.proxy == mesh.me() && !drain.is_over && (drain.is_unannounced || is_due)
            {
                drain.is_unannounced = false;
                announce(drain, mesh);
            }
        }
    }

    /// Sends all drains to a Homing proxy that has been sent the backends.
    pub fn offer(&self, id: ConnId, mesh: &mut Mesh) {
        if mesh.is_homing_at(id) {
            for drain in &self.0 {
                mesh.send(id, &Command::Drain(drain.line()));
            }
        }
    }

    /// Handles a received DRAIN line. The line with the higher number counts, and the sender of an older one is sent
    /// ours.
    pub fn received(&mut self, id: ConnId, line: &DrainLine, backends: &Backends, mesh: &mut Mesh) {
        let now = mesh.now();
        let Some(mut news) = Drain::from_line(line, now.mono) else {
            return;
        };
        let age = |drain: &Drain| (drain.number, drain.shown.proxy);
        if let Some(at) = self.position(line.backend) {
            let known = &self.0[at];
            if age(&news) <= age(known) {
                if age(&news) < age(known) {
                    mesh.send(id, &Command::Drain(known.line()));
                }
                return;
            }
            news.has_no_weight = known.has_no_weight;
            let was_done = known.shown.state == DrainState::Done;
            if !was_done && !news.is_over && news.shown.state == DrainState::Done {
                log_done(&news.shown, mesh);
            }
            self.0.remove(at);
        } else if !self.make_room() {
            return;
        }
        self.resume(news, mesh);
        self.end_void(backends, mesh);
        self.arm(mesh);
        mesh.broadcast(&Command::Drain(*line), mesh.member_at(id));
    }

    /// Puts the drains into the next snapshot, so that they are saved and the next process goes on with them. Returns
    /// whether they have changed.
    pub fn show(&self, builder: &mut SnapshotBuilder) -> bool {
        let shown = builder.drains();
        if self.0.is_empty() && shown.is_empty() {
            return false;
        }
        // How far they are is no reason for another snapshot.
        let lasting = |line: &DrainLine| DrainLine {
            number: 0,
            moved: 0,
            state: u32::from(line.state != OVER),
            ..*line
        };
        let mut lines: Vec<DrainLine> = self.0.iter().map(Drain::line).collect();
        lines.sort_by_key(|line| line.backend);
        let has_changed = !lines.iter().map(lasting).eq(shown.iter().map(lasting));
        if has_changed {
            builder.set_drains(lines.into());
        }
        has_changed
    }
}

/// Tells the others of a drain that has changed here.
pub(super) fn announce(drain: &mut Drain, mesh: &mut Mesh) {
    drain.number = CoarseStamp::after(drain.number.into(), mesh.now().wall).to_u32();
    drain.last_line = mesh.now().mono;
    mesh.broadcast(&Command::Drain(drain.line()), None);
}

pub(super) fn log_done(drain: &Draining, mesh: &mut Mesh) {
    let seconds = mesh.now().wall.0.saturating_sub(drain.begun.0);
    mesh.log(Event::DrainOver(drain.backend, drain.moved, seconds));
}
