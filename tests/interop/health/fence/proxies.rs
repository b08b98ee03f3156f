//! The command hangs or is missing, and its proxy stalls, dies, is upgraded or is reloaded. No two commands ever run
//! at a time.

use std::fs;

use nix::sys::signal::Signal;

use super::{Commands, PROXIES, Run, VICTIM, command_path};
use super::{wait_all_votes, wait_reason, with_fence_commands};
use crate::interop::health::backends::{Mock, Mood};
use crate::interop::health::rig::{Checker, checked_mocks};
use homing_kit::e2e::{PATIENCE, wait_until};
use homing_kit::tier::{Builder, Proxy, Tier};

/// Proxies before two mock backends, and their commands. `start` is one of the builder's.
fn fenced<P: Proxy>(
    timeout: &str,
    start: fn(Builder<Mock>) -> Tier<Mock, P>,
) -> (Tier<Mock, P>, Commands) {
    let builder =
        with_fence_commands(checked_mocks(2)).set("health_fence_timeout", &format!("{timeout:?}"));
    let commands = Commands::install(builder.site());
    let tier = start(builder);
    wait_all_votes(&tier);
    (tier, commands)
}

/// Lets the victim fail, and returns the first command, which hangs.
fn fail_victim<P: Proxy>(tier: &Tier<Mock, P>, commands: &Commands) -> Run {
    tier.backends[VICTIM].be(Mood::Wedged);
    let first_run = commands.wait_run(1);
    assert_eq!(first_run.arguments, tier.backend(VICTIM));
    first_run
}

/// The backend is up until a further command succeeds. Returns the proxy of the second command.
#[track_caller]
fn second_run_succeeds<P: Proxy>(tier: &Tier<Mock, P>, commands: &Commands) -> usize {
    commands.wait_run(1).wait_end();
    let second_run = commands.wait_run(2);
    assert!(tier.proxies.iter().all(|proxy| proxy.down().is_empty()));
    commands.answer("exit 0\n");
    wait_reason(tier, "down by health");
    second_run.proxy
}

#[test]
fn a_command_is_killed_at_its_time_limit_and_the_next_proxy_tries() {
    let (tier, commands) = fenced("2 s", Builder::start);
    let first_run = fail_victim(&tier, &commands);
    wait_reason(&tier, "killed at its time limit");
    assert_ne!(second_run_succeeds(&tier, &commands), first_run.proxy);
}

#[test]
fn the_command_of_a_stalled_proxy_ends_before_another_proxy_takes_over() {
    let (tier, commands) = fenced("4 s", Builder::start);
    let first_run = fail_victim(&tier, &commands);
    let stalled = &tier.proxies[first_run.proxy];
    stalled.signal(Signal::SIGSTOP);
    first_run.wait_end();
    let second_run = commands.wait_run(2);
    stalled.signal(Signal::SIGCONT);
    assert_ne!(second_run.proxy, first_run.proxy);
    second_run_succeeds(&tier, &commands);
}

#[test]
fn the_command_dies_with_its_proxy_and_runs_again_after_the_restart() {
    let (mut tier, commands) = fenced("10 min", Builder::start);
    let first_run = fail_victim(&tier, &commands);
    let runner = &mut tier.proxies[first_run.proxy];
    runner.kill();
    first_run.wait_end();
    runner.start_again();
    second_run_succeeds(&tier, &commands);
}

#[test]
fn an_upgrade_kills_the_command_and_it_runs_again() {
    let (mut tier, commands) = fenced("10 min", Builder::start_upgradable);
    let first_run = fail_victim(&tier, &commands);
    tier.proxies[first_run.proxy].upgrade();
    second_run_succeeds(&tier, &commands);
}

#[test]
fn a_backend_that_recovers_stays_in_service_when_the_command_is_missing() {
    let (tier, _) = fenced("10 min", Builder::start);
    for proxy in PROXIES {
        fs::remove_file(command_path(&tier.site, proxy)).unwrap();
    }
    tier.backends[VICTIM].be(Mood::Busy);
    wait_reason(&tier, "No such file or directory");
    tier.backends[VICTIM].be(Mood::Good);
    for proxy in &tier.proxies {
        wait_until("it is in service", PATIENCE, || {
            proxy.health(tier.backend_ip(VICTIM), "imap").decision == "in-service"
        });
        assert!(!proxy.log().contains("health orders"));
    }
}

#[test]
fn a_proxy_that_a_reload_leaves_without_the_setting_waits_for_the_others() {
    let (mut tier, commands) = fenced("10 min", Builder::start);
    tier.proxies[0].reload_with(|settings| settings.remove("health_fence_command"));
    let warning = format!("health_fence_command is missing at {}", tier.proxy(0));
    for proxy in PROXIES {
        wait_until(&warning, PATIENCE, || {
            let (code, _, warnings) = tier.run(proxy, &["status"]);
            assert_eq!(code, 0, "{warnings}");
            warnings.contains(&warning)
        });
    }
    tier.backends[VICTIM].be(Mood::Busy);
    assert_ne!(commands.wait_run(1).proxy, 0);
    wait_reason(&tier, "the fence command runs at");
    assert!(tier.proxies[0].down().is_empty());
    commands.answer("exit 0\n");
    tier.proxies[0].wait_down(tier.backend_ip(VICTIM), true);
}
