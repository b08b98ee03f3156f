//! MAY-MOVE: planned moves wait for tasks, which are deliveries and commands
//! (docs/protocol/ring-extensions.md, deliveries and commands).
//!
//! A question goes round the ring before such a move. Each proxy leaves out the users who have a task there, and holds up
//! new tasks of all. Those who are left move at once. The others are asked for again, until their time is over.
//!
//! Nobody asks until a proxy has said that it serves tasks, nor for users of a backend that is down.

use std::collections::BTreeMap;
use std::time::Duration;

use super::waitlist::Waitlist;
use crate::ring::driver::{ConnId, Event, Limits, LocalProxy, Staying, Table, Ticket};
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::ring::tier::TierState;
use crate::ring::tier::questions::{MayMoveSubject, Plan, SingleMove};
use crate::ring::timers::Timer;
use crate::{Mono, TagId, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Command, Hash, MayMove, Task};
use homing_wire::upgrade_state::{GracefulAction, WaitingCommand};

/// A user is waited for as long as `move_timeout`, and at most this long: operators' tools wait 70 s for a reply.
const LONGEST_WAIT: Duration = Duration::from_mins(1);
/// A process that is about to end waits this long, which is enough for one answer.
const HURRIED_WAIT: Duration = Duration::from_millis(50);

/// How long one user is waited for.
pub(crate) fn longest_wait(limits: &Limits) -> Duration {
    limits.move_limit.min(LONGEST_WAIT)
}

/// The planned moves of this proxy that wait.
#[derive(Debug, Default)]
pub(crate) struct TaskWaits {
    /// A proxy of the ring serves tasks, or has since this process began.
    is_needed: bool,
    lists: BTreeMap<Plan, Waitlist>,
    /// When each single move fails. One that is missing here belongs to a graceful command, which goes on waiting.
    deadlines: BTreeMap<SingleMove, Mono>,
    /// The process is about to end.
    is_hurried: bool,
}

impl TaskWaits {
    /// Whether any proxy of the ring serves tasks.
    pub fn is_needed(&self) -> bool {
        self.is_needed
    }

    /// Some proxy of the ring serves tasks.
    pub fn set_needed(&mut self) {
        self.is_needed = true;
    }

    /// Whether users wait for their tasks before they leave this backend.
    pub fn applies_to(&self, backend: BackendId, tier: &TierState) -> bool {
        self.is_needed
            && tier
                .backends()
                .find(backend)
                .is_some_and(|backend| !backend.down)
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        let lists = self.lists.values().filter_map(Waitlist::next_deadline);
        lists.chain(self.deadlines.values().copied()).min()
    }

    pub fn plans(&self) -> Vec<Plan> {
        self.lists.keys().copied().collect()
    }

    pub fn contains(&self, plan: Plan) -> bool {
        self.lists.contains_key(&plan)
    }

    pub(super) fn get(&self, plan: Plan) -> Option<&Waitlist> {
        self.lists.get(&plan)
    }

    /// The list of a plan, which is made if there is none.
    pub(super) fn list(&mut self, plan: Plan) -> &mut Waitlist {
        self.lists.entry(plan).or_default()
    }

    /// Takes a user who may move now, and must. `most`: the limit of parallel moves.
    pub fn take_free(&mut self, plan: Plan, most: usize, now: Mono) -> Option<UserKey> {
        self.lists.get_mut(&plan)?.take_free(most, now)
    }

    pub fn has_free(&self, plan: Plan) -> bool {
        self.get(plan).is_some_and(Waitlist::has_free)
    }

    /// Ends a plan, and returns its list.
    pub(super) fn take(&mut self, plan: Plan, tier: &mut TierState) -> Option<Waitlist> {
        if let Plan::Move(single) = plan {
            self.deadlines.remove(&single);
        }
        tier.questions
            .may_move
            .abandon(|subject| subject.plan == plan);
        self.lists.remove(&plan)
    }

    /// Ends a plan. Returns the task that its latest answer has named.
    pub fn remove(&mut self, plan: Plan, tier: &mut TierState) -> Option<Task> {
        self.take(plan, tier)?.last_task
    }

    /// The moves of single users that wait.
    pub fn single_moves(&self) -> Vec<SingleMove> {
        let single = |plan: &Plan| match *plan {
            Plan::Move(single) => Some(single),
            Plan::Flush(..) | Plan::Drain(_) => None,
        };
        self.lists.keys().filter_map(single).collect()
    }

    /// How many single moves wait that belong to no graceful command.
    pub fn count_single_moves(&self) -> usize {
        self.deadlines.len()
    }

    /// When a single move fails. `None`: it belongs to a graceful command, or does not wait.
    pub fn deadline_of(&self, single: SingleMove) -> Option<Mono> {
        self.deadlines.get(&single).copied()
    }

    /// Has a single move wait. It fails at `until`. Without that it belongs to a graceful command, and is asked for once.
    pub fn add_single_move(&mut self, single: SingleMove, until: Option<Mono>) {
        self.deadlines.extend(until.map(|until| (single, until)));
        // Its tag does not matter: the backend says where it goes.
        let key = UserKey {
            tag: TagId(0),
            hash: single.user,
        };
        self.list(Plan::Move(single)).add(key, until);
    }

    /// Keeps a single move while its backend closes the user's connections, so that an upgrade or a later command finds it.
    pub fn await_departure(&mut self, single: SingleMove, until: Mono) {
        self.deadlines.insert(single, until);
        self.list(Plan::Move(single));
    }

    /// Adds a user of a graceful flush, who is asked for once.
    pub fn ask_once(&mut self, plan: Plan, key: UserKey) {
        self.list(plan).add(key, None);
    }

    /// Forgets the waiting moves of a user. Returns those that must be answered.
    pub fn drop_user(&mut self, user: UserHash, tier: &mut TierState) -> Vec<Ticket> {
        let mut dropped = Vec::new();
        for single in self
            .single_moves()
            .into_iter()
            .filter(|single| single.user == user)
        {
            dropped.extend(self.deadline_of(single).map(|_| single.ticket));
            self.take(Plan::Move(single), tier);
        }
        dropped
    }

    /// Takes the single moves that an upgrade carries over.
    pub fn take_for_upgrade(&mut self, tier: &mut TierState) -> Vec<WaitingCommand> {
        let mut taken = Vec::new();
        for (single, until) in std::mem::take(&mut self.deadlines) {
            self.take(Plan::Move(single), tier);
            taken.push(WaitingCommand {
                ticket: single.ticket.0,
                action: GracefulAction::Move(single.user.0, single.to),
                until: None,
                wait_left: until.duration_since(tier.now().mono),
                pace: None,
            });
        }
        taken
    }

    /// The process is about to end. That applies to the moves that wait at the end of this input.
    pub fn hurry(&mut self) {
        self.is_hurried = true;
    }

    /// ASK-FIRST: the peer's side of the ring serves tasks.
    pub fn ask_first_received(&mut self, id: ConnId, mesh: &mut Mesh) {
        self.is_needed = true;
        if let Some(exchange) = mesh.exchange_mut(id) {
            exchange.asks_first = true;
        }
    }

    /// Sends ASK-FIRST to new peers, and shortens the waits of a process that ends. Returns whether anything may wait.
    pub fn prepare(&mut self, mesh: &mut Mesh) -> bool {
        if std::mem::take(&mut self.is_hurried) {
            for deadline in self.deadlines.values_mut() {
                *deadline = (*deadline).min(mesh.now().mono + HURRIED_WAIT);
            }
        }
        if !self.is_needed {
            return !self.lists.is_empty();
        }
        let is_untold =
            |peer: &PeerConnection| peer.is_established() && !peer.exchange().asks_first;
        for id in mesh.connection_ids(is_untold) {
            mesh.send(id, &Command::AskFirst);
            self.ask_first_received(id, mesh);
        }
        true
    }

    /// Sends the questions that are due, also for those that were lost.
    pub fn send_questions<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        let now = tier.now().mono;
        while let Some(lost) = tier.questions.may_move.take_lost(now) {
            self.list(lost.subject.plan)
                .question_lost(lost.subject.users, lost.sent, now);
        }
        let mut questions = Vec::new();
        for (&plan, list) in &mut self.lists {
            for users in list.next_questions(now) {
                questions.push(MayMove {
                    asker: tier.mesh.me(),
                    turns: 0,
                    hops: 0,
                    users: users
                        .iter()
                        .filter_map(|key| Hash::new(key.hash.0))
                        .collect(),
                    task: None,
                    number: tier
                        .questions
                        .may_move
                        .open(MayMoveSubject { plan, users }, now),
                });
            }
        }
        for question in questions {
            self.pass_on(question, tier, table);
        }
        for (&plan, list) in &mut self.lists {
            let count = list.take_unexplained();
            // A single move says it in its reply.
            if let Plan::Flush(_, backend) | Plan::Drain(backend) = plan
                && count > 0
            {
                tier.mesh.log(Event::TasksUnknown(backend, count));
                wake(plan, tier);
            }
        }
    }

    /// Handles a received MAY-MOVE line.
    pub fn received<T: Table>(&mut self, question: &MayMove, tier: &mut TierState, table: &mut T) {
        if tier.mesh.is_home(question.asker, question.turns) {
            self.question_is_home(question, tier);
        } else if tier.mesh.may_go_on(question.hops, question.turns) {
            self.pass_on(question.clone(), tier, table);
        }
    }

    /// Leaves out the users who are busy here, and sends the question on.
    fn pass_on<T: Table>(&mut self, mut question: MayMove, tier: &mut TierState, table: &mut T) {
        leave_out_busy(&mut question, tier, table);
        question.hops += 1;
        match tier.mesh.next_in_round(question.asker, &mut question.turns) {
            Some(next) => tier.mesh.send(next, &Command::MayMove(question)),
            None if question.asker == tier.mesh.me() => self.question_is_home(&question, tier),
            None => {}
        }
    }

    fn question_is_home(&mut self, answer: &MayMove, tier: &mut TierState) {
        let Some(question) = tier.questions.may_move.close(answer.number) else {
            return;
        };
        let plan = question.subject.plan;
        let list = self.list(plan);
        let stays = list.answered(
            question.subject.users,
            question.sent,
            answer,
            tier.now().mono,
        );
        if list.has_free() || matches!(plan, Plan::Flush(..)) {
            wake(plan, tier);
        }
        if let Some(task) = answer.task.clone().filter(|_| stays) {
            let staying = Box::new(Staying { count: 1, task });
            tier.mesh
                .log(Event::Stays(staying, matches!(plan, Plan::Drain(_))));
        }
    }
}

/// Gives a flush or a drain a turn.
fn wake(plan: Plan, tier: &mut TierState) {
    let now = tier.now().mono;
    match plan {
        Plan::Flush(..) => tier.mesh.timers_mut().set(Timer::Flushes, now),
        Plan::Drain(backend) => {
            let (drains, mesh) = tier.change_drains();
            drains.wake(backend, mesh);
        }
        Plan::Move(_) => {}
    }
}

/// Holds up new tasks of all users of a question here, and leaves out those who have one or may have one.
fn leave_out_busy<T: Table>(question: &mut MayMove, tier: &TierState, table: &mut T) {
    let is_sure =
        !tier.mesh.misses_sessions() && tier.is_handshaked() && table.proxy().knows_all_tasks();
    question.users.retain(|&hash| {
        let Some(local) = table.proxy().stop_new_tasks(UserHash(hash.get())) else {
            return is_sure;
        };
        let task = || local.to_task(hash, tier.mesh.me());
        question.task.get_or_insert_with(task);
        false
    });
}
