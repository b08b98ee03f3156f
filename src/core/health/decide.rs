//! One turn of the state machine: observes each backend, carries out its transition, and logs what has changed.
//!
//! The leader announces a change in a mark, and gives the command when the others have had time to learn it. So another
//! proxy can go on in its place. It looks only at the list of backends, and repeats a command that does not show there:
//! whether that was lost or its proxy has died makes no difference.

use std::collections::BTreeSet;

use super::observation::Observation;
use super::quorum::Role;
use super::transitions::Action;
use super::{Health, Kind, Step, View};
use crate::Mono;
use crate::ring::{Level, Request};
use homing_wire::identity::BackendId;

/// How long a command waits after its mark was sent, so that all proxies have the mark first: many network delays.
pub(super) const MARK_PROPAGATION: u64 = Mono::SECOND / 2;
/// A command is given again if the list does not show it after this: it has waited for a synced ring for up to
/// 30 s before it ran.
pub(super) const COMMAND_RETRY: u64 = 35 * Mono::SECOND;

impl Health {
    /// Runs the state machine of every backend that has a check or a mark.
    pub(super) fn decide(&mut self, view: &View) {
        let (role, obstacle) = self.elect(view, self.now);
        self.obstacle = obstacle;
        if view.is_unsettled || role == Role::Follower {
            self.unsettled_at = self.now;
        }
        let before = std::mem::take(&mut self.decisions);
        // Within a turn only a new mark changes them.
        let mut capacities = self.capacities(view);
        for id in self.backends_by_onset() {
            let Some(backend) = view.backends.get(&id) else {
                continue;
            };
            let mut observed = self.observe(id, backend, role, &capacities, view);
            let action = match role {
                Role::Leader => observed.next_action(),
                Role::Caretaker => observed.next_cleanup(),
                Role::Follower => Action::Wait,
            };
            self.carry_out(action, &observed);
            if self.marks.get(id) != observed.mark {
                capacities = self.capacities(view);
                observed = self.observe(id, backend, role, &capacities, view);
            }
            let decision = self.explain(&observed);
            if decision.is_news_after(before.get(&id)) {
                let text = format!("health: backend {id}: {decision}");
                self.steps.push(Step::Say(decision.log_level(), text));
            }
            self.decisions.insert(id, decision);
        }
    }

    /// The backend that has failed first is the first to go down, where the floor does not let all go.
    fn backends_by_onset(&self) -> Vec<BackendId> {
        let checked = self.watches.keys().map(|probe| probe.backend);
        let marked = self.marks.iter().map(|line| line.backend);
        let mut backends = Vec::from_iter(BTreeSet::from_iter(checked.chain(marked)));
        backends.sort_by_cached_key(|&backend| self.verdict(backend).1);
        backends
    }

    fn carry_out(&mut self, action: Action, observed: &Observation<'_>) {
        let id = observed.id;
        match action {
            Action::Wait => {}
            Action::Mark(mark) => self.set_whole_mark(id, mark, self.now),
            Action::Command(command) => {
                if observed.is_propagated && observed.pending.as_ref() != Some(&command) {
                    self.commands.insert(id, (command.clone(), self.now));
                    self.steps.push(Step::Ask(Request::Command(command)));
                }
            }
            Action::Flush => self.flush(id),
            Action::AdoptWeight => {
                if matches!(observed.mark.kind, Kind::Rising(_)) {
                    let text = format!(
                        "health: backend {id} was given weight {} during its slow start, which is over",
                        observed.backend.weight
                    );
                    self.steps.push(Step::Say(Level::Info, text));
                }
                self.adopt_weight(id, observed.backend);
            }
            Action::AdoptState => {
                let text = format!(
                    "health: backend {id} was taken up by somebody: it is left alone until it is released"
                );
                self.steps.push(Step::Say(Level::Info, text));
                self.set_mark(id, Kind::Held, self.now);
            }
        }
    }
}
