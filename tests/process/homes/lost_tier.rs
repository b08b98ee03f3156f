//! All proxies lose their disks, and are restored by the blocks of docs/operate/backup.md.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::pairs::{PRIMARY, Pair, STANDBY};
use crate::process::rig::stage::give;
use homing_kit::manual::block;
use homing_kit::standalone::homing::{PROGRAM, run, serving_user};
use homing_kit::standalone::{Homing, wait_until};

/// Runs a block of the page at one proxy, whose own directory has its state. Returns the output.
fn run_block(pair: &Pair, proxy: usize, script: &str) -> String {
    let site = &pair.tier.proxies[proxy].site;
    let script = script
        .replace("/var/backups", &pair.tier.path("backups").to_string_lossy())
        .replace("/var/lib/homing", &site.path("").to_string_lossy())
        .replace("chown homing", &format!("chown {}", serving_user()));
    let programs = Path::new(PROGRAM).parent().unwrap().display();
    let mut command = Command::new("sh");
    command
        .args(["-ec", &script])
        .env("PATH", format!("{programs}:/usr/bin:/bin"))
        .env("HOMING_ADMIN_SOCKET", site.path("admin"));
    let (status, output, errors) = run(command);
    assert_eq!(status, 0, "{errors}");
    output
}

fn back_up(pair: &Pair) {
    let script = block("docs/operate/backup.md", "bash", "ln -sfn");
    run_block(pair, 0, &script);
}

fn lose_all_proxies(pair: &mut Pair) {
    pair.tier.proxies.iter_mut().for_each(Homing::kill);
    for proxy in &pair.tier.proxies {
        for entry in fs::read_dir(proxy.site.path(""))
            .unwrap()
            .map(Result::unwrap)
        {
            if entry.file_name().to_string_lossy().starts_with("state") {
                fs::remove_file(entry.path()).unwrap();
            }
        }
    }
}

/// Steps 4 to 6. Returns what the operator reads.
fn restore(pair: &mut Pair) -> String {
    let script = block("docs/operate/backup.md", "bash", "chown");
    for proxy in 0..pair.tier.proxies.len() {
        run_block(pair, proxy, &script);
    }
    pair.tier.proxies.iter_mut().for_each(Homing::start_again);
    pair.tier.wait_for_ring();
    let script = block("docs/operate/backup.md", "bash", "homing user suspend");
    run_block(pair, 1, &script)
}

/// The primary fails, and returns without a failback.
fn fail_over(pair: &mut Pair) {
    pair.fail(PRIMARY);
    pair.log_in_at(STANDBY);
    pair.run(PRIMARY);
    pair.wait_for_state(PRIMARY, "up");
}

fn is_kept_out(pair: &Pair, user: &str) -> bool {
    let answer = pair.connect(2).ask(&format!("a LOGIN {user} secret"));
    answer.contains("[UNAVAILABLE]")
}

#[test]
fn a_current_backup_brings_back_the_failover_the_suspensions_the_homes_and_the_weights() {
    let mut pair = Pair::start("", &[PRIMARY, STANDBY]);
    pair.log_in_at(PRIMARY);
    let standby = pair.tier.backend(STANDBY);
    give(&pair.tier.proxies[0], &["user", "home", "cleo", "pair"]);
    give(&pair.tier.proxies[0], &["user", "suspend", "bob"]);
    give(
        &pair.tier.proxies[0],
        &["backend", "weight", &standby, "70"],
    );
    fail_over(&mut pair);
    pair.tier.proxies[0].reload_with(|site| site.change("state_interval", "\"1 s\""));
    wait_until("the state is saved", || {
        pair.tier.proxies[0].site.path("state").exists()
    });
    back_up(&pair);

    lose_all_proxies(&mut pair);
    // The primary stays up, so only the backup can keep users from it.
    let said = restore(&mut pair);
    assert!(
        said.contains("active-standby") && said.contains("bob"),
        "{said}"
    );
    pair.log_in_at(STANDBY);
    assert!(is_kept_out(&pair, "bob"));
    pair.tier
        .expect(&["user", "home", "cleo"], 0, "by a home record");
    assert_eq!(
        pair.tier.json(2, &["backend", "list"])[STANDBY]["vhosts"],
        70
    );
}

#[test]
fn a_backup_from_before_a_failover_lacks_it_and_the_stopped_primary_causes_another() {
    let mut pair = Pair::start("", &[PRIMARY, STANDBY]);
    pair.log_in_at(PRIMARY);
    give(&pair.tier.proxies[0], &["user", "suspend", "bob"]);
    back_up(&pair);
    give(&pair.tier.proxies[0], &["user", "resume", "bob"]);
    give(&pair.tier.proxies[0], &["user", "suspend", "cleo"]);
    fail_over(&mut pair);

    lose_all_proxies(&mut pair);
    pair.fail(PRIMARY);
    restore(&mut pair);
    pair.log_in_at(STANDBY);
    assert!(is_kept_out(&pair, "bob") && !is_kept_out(&pair, "cleo"));
    pair.run(PRIMARY);
    pair.wait_for_state(PRIMARY, "up");
    pair.log_in_at(STANDBY);
}

#[test]
fn a_backup_from_before_a_failback_serves_nobody_until_the_failback_is_repeated() {
    let mut pair = Pair::start("", &[PRIMARY, STANDBY]);
    pair.log_in_at(PRIMARY);
    fail_over(&mut pair);
    back_up(&pair);
    give(&pair.tier.proxies[0], &["failback", "pair"]);

    lose_all_proxies(&mut pair);
    pair.fail(STANDBY);
    let said = restore(&mut pair);
    assert!(said.contains("active-standby"), "{said}");
    pair.wait_for_state(PRIMARY, "up");
    assert!(is_kept_out(&pair, "ann"));
    give(&pair.tier.proxies[0], &["failback", "pair"]);
    pair.log_in_at(PRIMARY);
}
