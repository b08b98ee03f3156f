//! Seeds that have failed, by what was wrong: with the machine, or with what the simulator asked of it.

use homing_core::UserHash;
use homing_core::ring::TierCommand;

use crate::node::backend_ip;
use crate::options::SECOND;
use crate::size::calm;
use crate::world::World;
use crate::{number, run};

/// A test for each fault, with a seed that showed it. `make sim` runs all the others that did.
macro_rules! mended {
    ($($name:ident: $seed:literal,)*) => {
        $(
            #[test]
            fn $name() {
                assert_eq!(run($seed, None, false).violation, None);
            }
        )*
    };
}

mended! {
    users_that_were_asked_about_were_never_announced_again: 14,
    states_of_one_second_changed_places_for_ever: 2663,
    proxy_lines_multiplied: 405,
    a_move_and_the_removal_of_its_backend_met: 626,
    a_confirmation_by_a_slower_clock_was_asked_for_again_and_again: 440,
    half_a_block_of_hosts_was_enough_to_ask: 673,
    users_for_whom_a_bulk_reset_found_no_backend_took_30_s_each: 543,
    sync_lines_overtook_users_placed_by_the_backends_before: 1009,
    a_user_whose_time_began_anew_after_its_move_was_not_told_of: 210,
    a_table_that_had_been_full_was_taken_for_a_fault: 272,
    a_proxy_that_was_removed_late_was_never_added_again: 1212,
    a_second_move_was_passed_on_by_nobody_whose_first_had_just_ended: 1076,
    a_user_whose_time_began_anew_was_told_of_only_at_its_next_login: 1339,
    users_heard_of_before_the_hosts_of_the_ring_were_forgotten: 2445,
    notes_that_were_lost_beside_others_were_looked_for_by_nobody: 727,
    users_came_back_to_a_drained_backend_by_a_conflict: 1456,
    a_user_near_its_expiry_left_its_move_for_a_proxy_that_did_not_know_of_it: 637,
    a_proxy_insisted_on_a_move_from_before_the_removal_of_its_backend: 2011,
    a_move_that_was_outdated_at_one_proxy_was_in_force_at_the_others: 3185,
    a_flush_by_a_clock_that_was_ahead_voided_new_logins: 3242,
    a_proxy_that_lacked_a_backend_repaired_for_ever: 3253,
    a_crossing_command_was_rejected_as_a_slow_repair_for_ever: 1673,
    a_held_move_and_its_late_user_move_were_given_the_time_of_one: 3533,
    two_proxies_each_took_the_move_of_the_other_for_void: 3440,
    a_flush_script_timed_out_just_behind_a_second_move: 5802,
    a_move_that_crossed_a_drain_left_its_user_on_two_backends: 8130,
    a_proxy_that_had_missed_a_restart_dropped_its_syncs_for_two_minutes: 8795,
}

/// Seeds of mended faults that take several seconds each.
const SLOW_SEEDS: &[u64] = &[
    1777, // A ring stayed open after a second process had used higher numbers.
    393,  // SYNC lines of a process that had started again were old news.
    423,  // A closed ring with rounds of four seconds was open for ever.
    612,  // SYNC lines sent again in a slow ring kept each other from arriving.
    1340, // A move that another one had overtaken was taken for a copy.
    1346, // Two proxies each took their own state of a backend for the later one.
    1415, // A change waited for SYNC rounds that kept restarting, and timed out.
    1523, // Who lost a conflict in a ring of two was not told.
    2266, // Users who lived on a backend were forgotten with those that none could take.
    2574, // A user whose move took longer than users live was placed anew.
    2618, // A slow repair undid the command that had overtaken it.
    3368, // A new neighbour took a running move for finished.
    5770, // A clogged ring was given no more time than others.
];

/// `make sim` runs all of [`SLOW_SEEDS`], and `cargo test` the first.
#[test]
fn slow_seeds() {
    let count = usize::try_from(number("HOMING_SIM_SEEDS", 1)).unwrap();
    for &seed in SLOW_SEEDS.iter().take(count) {
        assert_eq!(run(seed, None, false).violation, None, "seed {seed}");
    }
}

#[test]
fn the_sign_of_life_of_a_slow_check_excused_a_later_freeze() {
    assert_eq!(crate::overlaps::run(1201, None, false).violation, None);
}

#[test]
fn users_of_a_dead_backend_waited_for_the_votes_on_a_full_one() {
    assert_eq!(crate::overlaps::run(481, None, false).violation, None);
}

#[test]
fn the_lease_of_a_removed_proxy_was_forgotten_with_the_goodbye_of_its_witness() {
    assert_eq!(crate::rules::run(704, None, false).violation, None);
}

#[test]
fn a_removed_proxy_took_all_others_for_removed_and_never_heard_that_it_was_added() {
    assert_eq!(crate::rules::run(502, None, false).violation, None);
}

#[test]
fn a_late_weight_that_changed_nothing_undid_the_next_one() {
    let mut world = calm(4);
    let backend = backend_ip(0);
    let set = |weight| TierCommand::SetBackend {
        backend,
        tag: None,
        weight: Some(weight),
    };
    let weight = |world: &World| {
        let process = world.nodes[0].process.as_ref().unwrap();
        process.ring.backends().find(backend).unwrap().weight
    };
    let before = weight(&world);
    // What [2] writes to its left is late.
    let mut links = world.links.values_mut();
    let link = links.find(|link| link.ends[0].at.node == 1).unwrap();
    link.pipes[1].stalled_until = world.now + 3 * SECOND;
    assert!(world.give_command(2, set(before)));
    world.pass(SECOND);
    assert!(world.give_command(3, set(before + 1)));
    world.pass(30 * SECOND);
    assert_eq!(world.disagreement(), None);
    assert_eq!(weight(&world), before + 1);
}

#[test]
fn two_moves_that_crossed_each_won_at_the_proxy_of_the_other() {
    for proxies in [2, 3, 5] {
        let mut world = calm(proxies);
        let user = world.new_user();
        let hash = UserHash(world.users[user].hash);
        assert!(world.give_command(0, TierCommand::Move(hash, backend_ip(0))));
        world.pass(5 * SECOND);
        assert!(world.give_command(0, TierCommand::Move(hash, backend_ip(2))));
        assert!(world.give_command(proxies / 2, TierCommand::Move(hash, backend_ip(1))));
        world.pass(5 * SECOND);
        for n in 0..proxies {
            world.login(n, 0, user);
        }
        // Of two equal stamps the lower address is the later move.
        assert_eq!(
            world.spread(user),
            [backend_ip(1)].into(),
            "{proxies} proxies"
        );
    }
}
