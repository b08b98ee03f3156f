//! A release in the place of today's program, and today's again (docs/operate/upgrades.md, going back).

use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;

use crate::e2e::dovecot::HOMING;
use crate::line::Line;
use crate::released;
use crate::rig::{Homing, Site, wait_until};
use crate::rolling::upgrade_to;
use crate::successor::put;

/// More than 200 records, so that the last ones are only in the journal.
const BANS: usize = 205;

/// A site with a host name and a user map, at which today's program is installed.
fn site() -> Site {
    let site = Site::new();
    let (state, map) = (site.path("state"), site.path("users"));
    fs::write(&map, "* old\n").unwrap();
    put(HOMING, &site.path("homing"));
    site.set("director_mail_servers", "\"localhost@old 10.2.0.2@new\"")
        .set("kick_service", "\"none\"")
        .set("director_user_kick_delay", "\"0\"")
        .set("state_path", &format!("{state:?}"))
        .set("user_map", &format!("{map:?}"))
        .listen_unix("admin", "admin")
}

/// The start of the program that [`put`] has installed.
pub fn run_installed(site: &Site) -> Command {
    let mut command = Command::new(site.path("homing"));
    command.arg("run").arg("--config").arg(site.config());
    command
}

/// What a command of the installed program prints.
pub fn output_of(site: &Site, words: &str) -> String {
    let mut command = Command::new(site.path("homing"));
    command.args(words.split(' '));
    let output = command.arg("-a").arg(site.path("admin")).output().unwrap();
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn fill_state(site: &Site) {
    output_of(site, "backend weight 10.2.0.2 37");
    output_of(site, "user home bob new");
    for host in 1..=BANS {
        output_of(site, &format!("ban 192.0.2.{host} --for 1h"));
    }
    output_of(site, "user suspend ann");
    for file in ["state.records-journal", "state.hosts", "state.names"] {
        wait_until(file, || site.path(file).exists());
    }
}

#[track_caller]
fn assert_state_is_kept(site: &Site) {
    assert!(output_of(site, "dump").contains("vhosts = 37"));
    assert_eq!(output_of(site, "user home --export"), "bob new\n");
    assert_eq!(output_of(site, "ban").matches("192.0.2.").count(), BANS);
    assert!(output_of(site, "user suspend").contains("\nann "));
}

#[test]
fn an_upgrade_goes_back_with_the_state() {
    let site = site();
    let command = run_installed(&site);
    let mut line = Line::start_with(site, command);
    fill_state(&line.site);
    for program in [&released(), HOMING] {
        upgrade_to(program, &mut line);
        assert_state_is_kept(&line.site);
    }
    line.stop();
}

#[test]
fn each_program_starts_with_the_state_files_of_the_other() {
    let site = site();
    site.write();
    let command = run_installed(&site);
    let mut homing = Homing::start(site, command);
    fill_state(&homing.site);
    for program in [&released(), HOMING] {
        homing.signal(Signal::SIGTERM);
        wait_until("the end", || !homing.is_running());
        put(program, &homing.site.path("homing"));
        let command = run_installed(&homing.site);
        homing.start_again_with(command);
        assert_state_is_kept(&homing.site);
    }
    homing.stop();
}
