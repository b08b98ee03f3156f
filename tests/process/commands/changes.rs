//! Every request that changes something has a test that sees its effect from outside, at a client or a backend.

use std::collections::BTreeSet;
use std::process::Command;

use homing::api::http::routes::{Method, Route};
use homing::api::requests::{OPERATION_ROUTES, OPERATIONS, REQUEST_ROUTES};

/// The names of requests, and the test of their effect. An operation counts by its routes, if it has any.
const EFFECTS: &[(&str, &str)] = &[
    // Users.
    (
        "UserKick UserMove Suspend Resume ChangeSuspension",
        "process::commands::closed_users::by_hash_with_fencing",
    ),
    (
        "ChangeHome ChangeHomes",
        "process::commands::closed_users::by_map_with_fencing",
    ),
    (
        "InitHomes InitTierHomes",
        "process::homes::home_records::lost_records_stop_logins_until_a_backup_is_restored",
    ),
    (
        "PruneHomes",
        "process::homes::home_records::records_are_exported_into_the_map_and_pruned",
    ),
    (
        "ReloadUserMap",
        "process::homes::user_map::a_wrong_or_truncated_map_leaves_the_old_one_until_it_is_confirmed",
    ),
    (
        "StartCopy",
        "interop::homes::migration::users_migrate_to_dovecot_24_and_back_under_load_and_lose_nothing",
    ),
    (
        "StartListing",
        "interop::homes::migration::privacy::a_run_without_tls_is_refused_where_logins_need_it_and_both_remedies_work",
    ),
    (
        "StartTrace",
        "process::commands::trace::logins_of_every_protocol_are_traced_without_their_passwords",
    ),
    (
        "ExpectTestLogin",
        "interop::cli::login_check::an_announced_lmtp_connection_passes_allow_but_delivers_nothing",
    ),
    (
        "AddBan EndBan",
        "process::brute_force::bans::clients_are_turned_away_until_their_ban_ends",
    ),
    // Backends go into service.
    (
        "BackendAdd BackendUpdate BackendUp DrainCancel RestoreBackends",
        "process::commands::effects::new_users_go_to_the_backends_that_the_commands_have_put_into_service",
    ),
    (
        "BackendHold BackendRelease",
        "process::commands::effects::a_held_backend_gets_users_although_its_check_fails_until_it_is_released",
    ),
    // Backends are closed.
    (
        "BackendDown BackendFlush FlushAll DrainBegin BackendRemove Failover DisableBackends",
        "process::commands::closed_backends::each_command_closes_a_backend_with_fencing",
    ),
    (
        "Failback",
        "process::homes::pairs::the_promote_command_runs_between_the_old_sessions_and_the_first_new_one",
    ),
    (
        "OverruleFence",
        "process::sessions::orderly_close::a_move_waits_for_a_backend_whose_fence_command_was_overruled",
    ),
    // Proxies.
    (
        "Leave Join",
        "process::ring::leave::a_proxy_that_leaves_lets_each_reader_finish_and_can_join_again",
    ),
    (
        "RingAdd RingRemove",
        "process::commands::effects::a_kick_reaches_a_proxy_only_while_that_is_in_the_ring",
    ),
    (
        "NameDirector",
        "interop::names::members::an_added_proxy_is_remembered_over_a_restart_and_an_upgrade_until_it_is_removed",
    ),
    (
        "Reload Upgrade",
        "process::commands::effects::clients_get_the_new_greeting_after_a_reload_and_after_an_upgrade",
    ),
];

/// The requests that change nothing, although they have no route with GET.
const QUERIES: [&str; 7] = [
    "ListRing",
    "RingHomes",
    "ReadTrace",
    "FindTestSession",
    "ProbeBackend",
    "ProbeDoveadm",
    "PlanChange",
];

#[test]
fn every_request_that_changes_something_has_one_row() {
    let operation_routes = OPERATION_ROUTES.iter().map(|(route, _)| route);
    let routes = REQUEST_ROUTES.iter().chain(operation_routes);
    let is_change = |route: &&Route| route.method != Method::Get;
    let without_route = OPERATIONS.iter().filter(|(_, routes)| routes.is_empty());
    let mut declared = Vec::from_iter(routes.filter(is_change).map(|route| route.name));
    declared.extend(without_route.map(|(name, _)| *name));
    declared.sort_unstable();
    let rows = EFFECTS.iter().flat_map(|(requests, _)| requests.split(' '));
    let mut listed = Vec::from_iter(rows.chain(QUERIES));
    listed.sort_unstable();
    let missing = Vec::from_iter(declared.iter().filter(|name| !listed.contains(name)));
    assert_eq!(
        listed, declared,
        "each request needs one row in EFFECTS; without one: {missing:?}"
    );
}

#[test]
fn the_test_of_each_row_exists() {
    let program = std::env::current_exe().unwrap();
    let list = Command::new(program)
        .args(["--list", "--format", "terse"])
        .output()
        .unwrap();
    let list = String::from_utf8(list.stdout).unwrap();
    let tests = BTreeSet::from_iter(list.lines().filter_map(|line| line.strip_suffix(": test")));
    let is_built = |test: &&str| cfg!(feature = "interop") || !test.starts_with("interop::");
    let named = EFFECTS.iter().map(|(_, test)| *test).filter(is_built);
    let missing = Vec::from_iter(named.filter(|test| !tests.contains(test)));
    assert!(missing.is_empty(), "no such tests: {missing:?}");
}
