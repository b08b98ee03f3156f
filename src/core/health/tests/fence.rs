//! The fence command. [`Commands`] asserts in every test that no two commands run at a time.

use std::time::Duration;

use super::*;
use crate::pairs::PairRole;
use homing_wire::identity::BackendId;

/// The time limit of the command, in seconds.
const LIMIT: u64 = 20;
const NONE: [u8; 0] = [];

/// A command that runs.
struct Run {
    at: usize,
    backend: BackendId,
    until: Mono,
}

/// The fence commands of all proxies. A command hangs until the test gives its backend an answer.
#[derive(Default)]
pub(super) struct Commands {
    running: Option<Run>,
    answers: BTreeMap<BackendId, Result<(), String>>,
    /// Each start: the proxy and the backend.
    started: Vec<(usize, BackendId)>,
    /// Whether each start was for a relapse.
    pub relapses: Vec<bool>,
    /// The time of each [`Step::Fenced`], at all proxies.
    pub successes: Vec<Mono>,
}

impl Commands {
    pub(super) fn start(&mut self, at: usize, backend: BackendId, until: Mono, now: Mono) {
        let other = self.running.replace(Run { at, backend, until });
        assert!(other.is_none_or(|run| run.until <= now), "two at a time");
        self.started.push((at, backend));
    }

    /// Ends the command of a proxy, if it has one.
    pub(super) fn kill(&mut self, at: usize) {
        self.running.take_if(|run| run.at == at);
    }

    /// The result of this proxy's command, if that ends now.
    pub(super) fn result(&mut self, at: usize, now: Mono) -> Option<Result<(), String>> {
        let run = self.running.as_ref().filter(|run| run.at == at)?;
        let result = match run.until <= now {
            true => Err("time is up".to_owned()),
            false => self.answers.get(&run.backend)?.clone(),
        };
        self.running = None;
        Some(result)
    }
}

pub(super) fn fencing() -> Policy {
    Policy {
        fence_limit: Some(Duration::from_secs(LIMIT)),
        ..policy()
    }
}

pub(super) fn tier(proxies: usize, backends: u8) -> World {
    let mut world = World::new(proxies, backends, &fencing());
    world.run(5);
    world
}

/// Three proxies. Backend 1 has failed, and the command for it hangs at the first proxy.
fn hanging() -> World {
    let mut world = tier(3, 4);
    world.fail(1);
    world.run(SOON);
    assert_eq!(world.runners(), [0]);
    world
}

impl World {
    pub(super) fn let_fence_succeed(&mut self, backend: u8) {
        self.commands.answers.insert(ip(backend), Ok(()));
    }

    fn let_fence_fail(&mut self, backend: u8) {
        let error = Err("no route".to_owned());
        self.commands.answers.insert(ip(backend), error);
    }

    pub(super) fn runners(&self) -> Vec<usize> {
        self.commands.started.iter().map(|start| start.0).collect()
    }

    fn users(&self, backend: u8) -> u64 {
        self.nodes[1].list[&ip(backend)].users
    }

    #[track_caller]
    pub(super) fn all_say(&self, backend: u8, text: &str) {
        for at in (0..self.nodes.len()).filter(|at| self.nodes[*at].alive) {
            let decision = self.decision(at, backend);
            assert!(decision.starts_with(text), "director {at}: {decision}");
        }
    }
}

#[test]
fn nothing_changes_in_the_ring_before_the_command_has_succeeded() {
    let mut world = hanging();
    world.all_say(1, "not fenced: the fence command runs at 10.0.0.41:9090");
    assert_eq!(world.request_count(), 0);
    assert_eq!(world.nodes[2].health.unfenced_backends(world.now), [ip(1)]);
    world.let_fence_succeed(1);
    world.run(3);
    assert_eq!((world.down(2), world.users(1)), (vec![1], 0));
    assert!(
        world.nodes[2]
            .health
            .unfenced_backends(world.now)
            .is_empty()
    );
    world.run(120);
    assert_eq!(world.runners(), [0]);
}

#[test]
fn one_record_says_why_the_command_runs() {
    for (failure, wait) in [
        (FailureKind::Refused, "the wait for a restart is over"),
        (FailureKind::Other, "no wait applies"),
    ] {
        let mut world = tier(3, 4);
        world.kill(2);
        world.fail_by(1, failure);
        world.run(30 + SOON);
        let said = world.nodes[0].said.iter().map(|(_, text)| text);
        let mut records = said.filter(|text| text.contains("runs the fence command"));
        let record = records.next().expect("a record");
        let votes = "votes: 10.0.0.41:9090 failed, 10.0.0.42:9090 failed, 10.0.0.43:9090 silent";
        assert!(record.contains("for 10.1.0.1: check imap: "), "{record}");
        assert!(record.ends_with(&format!("; {votes}; {wait}")), "{record}");
    }
}

#[test]
fn each_failure_of_a_backend_needs_its_own_success() {
    let mut world = tier(1, 2);
    world.let_fence_succeed(1);
    world.fail(1);
    world.run(SOON);
    assert_eq!(world.down(0), [1]);
    world.mend(1);
    world.run(SOON);
    world.let_fence_fail(1);
    world.fail(1);
    world.run(SOON);
    assert_eq!(world.down(0), NONE);
    world.all_say(1, "not fenced: the fence command has failed 1 time,");
}

#[test]
fn a_command_that_fails_is_repeated_at_one_proxy_after_the_other() {
    let mut world = hanging();
    world.let_fence_fail(1);
    world.run(24);
    assert_eq!(world.runners(), [0, 1, 2, 0]);
    assert_eq!(world.request_count(), 0);
    world.all_say(
        1,
        "not fenced: the fence command has failed 4 times, last at 10.0.0.41:9090: no route",
    );
    world.let_fence_succeed(1);
    world.run(SOON);
    assert_eq!(world.runners(), [0, 1, 2, 0, 1]);
    assert_eq!((world.down(0), world.users(1)), (vec![1], 0));
}

#[test]
fn an_operator_overrules_at_any_proxy_and_the_command_is_killed() {
    let mut world = hanging();
    world.nodes[2].health.overrule_fence(ip(1), world.now);
    world.run(3);
    assert_eq!((world.down(0), world.users(1)), (vec![1], 0));
    assert!(world.commands.running.is_none());
}

#[test]
fn a_command_that_fails_right_after_an_overruling_does_not_undo_it() {
    let mut world = hanging();
    let health = &mut world.nodes[0].health;
    health.overrule_fence(ip(1), world.now);
    health.fence_ended(Err("no route".to_owned()), world.now);
    world.commands.kill(0);
    world.run(3);
    assert_eq!((world.down(0), world.runners()), (vec![1], vec![0]));
}

#[test]
fn overruling_in_advance_counts_for_nothing() {
    let mut world = tier(3, 4);
    world.nodes[0].health.overrule_fence(ip(1), world.now);
    world.fail(1);
    world.run(SOON);
    assert_eq!((world.runners(), world.request_count()), (vec![0], 0));
}

#[test]
fn a_hold_kills_the_command() {
    let mut world = hanging();
    world.nodes[1].health.hold(ip(1));
    world.run(2);
    assert!(world.commands.running.is_none());
    world.run(60);
    assert_eq!((world.runners(), world.request_count()), (vec![0], 0));
}

#[test]
fn a_backend_that_recovers_keeps_its_users_once_the_command_has_failed() {
    let mut world = hanging();
    world.mend(1);
    world.run(SOON);
    world.all_say(1, "not fenced: the fence command runs");
    world.let_fence_fail(1);
    world.run(60);
    world.all_say(1, "in service");
    assert_eq!((world.runners(), world.request_count()), (vec![0], 0));
}

#[test]
fn a_fenced_backend_goes_down_although_its_last_checks_were_good() {
    let mut world = hanging();
    world.mend(1);
    world.run(SOON);
    world.let_fence_succeed(1);
    world.run(1);
    assert_eq!(
        world.nodes[0].requests[0],
        Request::Command(TierCommand::Down(ip(1)))
    );
}

#[test]
fn the_others_wait_out_the_time_limit_of_a_proxy_that_is_gone() {
    let mut world = hanging();
    world.kill(0);
    world.run(LIMIT - SOON);
    assert_eq!(world.runners(), [0]);
    world.let_fence_succeed(1);
    world.run(LIMIT);
    assert_eq!((world.runners(), world.down(1)), (vec![0, 1], vec![1]));
}

#[test]
fn a_proxy_that_restarts_runs_its_command_again_at_once() {
    let mut world = hanging();
    world.kill(0);
    world.commands.kill(0);
    world.start(0, 1);
    world.run(4);
    assert_eq!(world.runners(), [0, 0]);
}

#[test]
fn a_success_that_is_noticed_after_a_stall_counts_for_nothing() {
    let mut world = tier(1, 2);
    world.fail(1);
    world.run(SOON);
    world.commands.kill(0);
    world.now = world.now.after(10 * LIMIT * Mono::SECOND);
    world.nodes[0].health.fence_ended(Ok(()), world.now);
    world.run(2);
    assert_eq!(world.request_count(), 0);
    assert!(
        world
            .decision(0, 1)
            .ends_with("stalled beyond the time limit")
    );
}

#[test]
fn a_command_that_cannot_be_killed_fails_and_is_not_repeated() {
    let mut world = hanging();
    world.commands.kill(0);
    world.nodes[0].ignores_kills = true;
    world.run(4 * LIMIT);
    assert_eq!(world.runners(), [0]);
    world.all_say(1, "not fenced: the fence command has failed 1 time,");
}

#[test]
fn a_success_lapses_if_the_backend_cannot_be_taken_down_in_time() {
    let mut world = hanging();
    world.nodes[0].net = 1;
    world.nodes[1].net = 2;
    world.run(2);
    world.let_fence_succeed(1);
    world.run(60);
    world.let_fence_fail(1);
    world.nodes[0].net = 0;
    world.nodes[1].net = 0;
    world.run(2 * SOON);
    assert!(world.runners().len() > 1);
    assert_eq!(world.request_count(), 0);
}

#[test]
fn two_proxies_that_do_not_hear_each_other_run_one_command() {
    let mut world = tier(3, 4);
    world.cut_links = [(0, 1), (1, 0)].into();
    world.run(SOON);
    world.fail(1);
    world.run(2 * SOON);
    assert_eq!(world.runners().len(), 1);
    world.all_say(1, "not fenced: the fence command runs");
    world.let_fence_succeed(1);
    world.run(3);
    assert_eq!(world.down(0), [1]);
}

#[test]
fn a_proxy_that_nobody_hears_runs_no_command() {
    let mut world = tier(3, 4);
    world.cut_links = [(0, 1), (0, 2)].into();
    world.let_fence_succeed(1);
    world.fail(1);
    world.run(60);
    assert_eq!((world.runners(), world.down(0)), (vec![1], vec![1]));
}

#[test]
fn a_backend_that_cannot_be_fenced_holds_up_no_other() {
    let mut world = tier(3, 6);
    world.let_fence_fail(1);
    world.let_fence_succeed(2);
    world.fail(1);
    world.fail(2);
    world.run(2 * SOON);
    assert_eq!(world.down(0), [2]);
    assert_eq!((world.users(1), world.users(2)), (10, 0));
}

#[test]
fn a_backend_that_the_floor_keeps_is_not_fenced_and_keeps_its_users() {
    let mut world = tier(1, 1);
    world.fail(1);
    world.run(60);
    assert_eq!(world.runners(), [0; 0]);
    assert_eq!(world.nodes[0].health.unfenced_backends(world.now), [ip(1)]);
}

#[test]
fn a_later_failure_of_another_backend_does_not_stop_the_attempts() {
    let mut world = tier(3, 3);
    world.let_fence_fail(1);
    for backend in [1, 2] {
        world.fail(backend);
        world.run(SOON);
    }
    world.all_say(1, "not fenced: the fence command has failed");
    assert!(world.decision(0, 2).contains("2 serve, 2 must"));
}

#[test]
fn a_shared_failure_fences_nothing_and_lets_no_user_expire() {
    let mut world = tier(3, 3);
    world.fail(1);
    world.fail(2);
    world.run(60);
    assert_eq!(world.runners(), [0; 0]);
    let unfenced = world.nodes[1].health.unfenced_backends(world.now);
    assert_eq!(unfenced, [ip(1), ip(2)]);
}

#[test]
fn a_primary_is_fenced_before_its_failover_and_an_idle_standby_is_not() {
    let mut world = World::new(1, 2, &fencing());
    for (address, backend) in &mut world.nodes[0].list {
        backend.role = Some(PairRole::of(*address == ip(2), false));
    }
    world.fail(2);
    world.run(2 * SOON);
    assert_eq!((world.down(0), world.runners()), (vec![2], vec![]));
    world.mend(2);
    world.run(2 * SOON);
    world.fail(1);
    world.run(2 * SOON);
    assert_eq!((world.down(0), world.runners()), (vec![], vec![0]));
    world.let_fence_succeed(1);
    world.run(2);
    assert_eq!(world.down(0), [1]);
}

#[test]
fn a_backend_that_is_released_while_down_is_fenced_only_if_it_has_users() {
    let mut world = tier(3, 4);
    for node in &mut world.nodes {
        node.list.get_mut(&ip(2)).unwrap().users = 0;
    }
    for backend in [1, 2] {
        world.carry_out(1, Request::Command(TierCommand::Down(ip(backend))));
        world.fail(backend);
        world.nodes[1].health.release(ip(backend));
    }
    world.run(2 * SOON);
    assert_eq!(world.users(1), 10);
    world.let_fence_succeed(1);
    world.run(2 * SOON);
    assert_eq!(world.users(1), 0);
    assert_eq!(world.commands.started, [(0, ip(1))]);
}

#[test]
fn proxies_without_the_command_wait_for_one_that_has_it() {
    let mut world = World::new(3, 4, &policy());
    world.nodes[2].health.set_policy(fencing());
    world.run(5);
    let lacking = world.nodes[2]
        .health
        .proxies_without_fence_command(world.now);
    assert_eq!(lacking, [proxy(0), proxy(1)]);
    world.kill(2);
    world.let_fence_succeed(1);
    world.fail(1);
    world.run(60);
    assert_eq!(world.request_count(), 0);
    world.all_say(1, "not fenced: no proxy with health_fence_command");
    world.start(2, 1);
    world.run(SOON);
    assert_eq!((world.runners(), world.down(0)), (vec![2], vec![1]));
}

#[test]
fn a_reload_lets_the_command_go_on_unless_all_proxies_lose_it() {
    let mut world = hanging();
    world.nodes[0].health.set_policy(policy());
    world.run(3);
    assert!(world.commands.running.is_some());
    assert_eq!(world.request_count(), 0);
    for node in &mut world.nodes {
        node.health.set_policy(policy());
    }
    world.run(3);
    assert!(world.commands.running.is_none());
    assert_eq!(world.down(0), [1]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    /// Links are cut and proxies restart at random, while the command hangs or fails.
    #[test]
    fn no_fault_of_the_proxies_moves_users_without_a_success(
        faults in prop::collection::vec((0..3usize, 0..3usize, 0..4u8, 1..40u64), 1..12),
    ) {
        let mut world = tier(3, 6);
        world.let_fence_fail(2);
        world.fail(1);
        world.fail(2);
        for (one, other, fault, ticks) in faults {
            match fault {
                0 => world.cut_links.extend([(one, other), (other, one)]),
                1 => world.cut_links.extend([(one, other)]),
                2 => world.cut_links.clear(),
                _ => {
                    world.kill(one);
                    world.commands.kill(one);
                    world.start(one, (one + 1) % 3);
                }
            }
            world.run_ticks(ticks);
        }
        world.cut_links.clear();
        world.run(SOON);
        prop_assert_eq!(world.request_count(), 0);
        world.let_fence_succeed(1);
        world.let_fence_succeed(2);
        world.run(3 * LIMIT);
        prop_assert_eq!(world.down(0), [1, 2]);
    }
}
