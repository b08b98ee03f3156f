//! A proxy keeps its state without `state_path`, and an operator's change is on disk when the command ends.

use std::fs::{self, OpenOptions, Permissions};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use homing_kit::clock::now;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::homing::run;
use homing_kit::standalone::{Homing, Site, wait_until};
use nix::sys::stat::Mode;

use crate::process::rig::stage::{
    BACKEND_PORT, Ground, Stage, give, lone, open_to_all, order, request,
};

const NOT_SAVED: &str = "the change is in force, but not saved";

/// Two backends that pass their checks at once.
fn ground() -> Ground {
    let mut ground = Ground::new(2, |number, address| Backend::start(address, OFFER, number));
    let check = format!(
        "[[health_check]]\nprotocol = \"tcp\"\nport = {BACKEND_PORT}\ninterval = \"1 s\"\ntimeout = \"1 s\"\nrise = 1\n"
    );
    ground.site = lone(ground.site)
        .set("log_level", "\"info\"")
        .append(&check);
    open_to_all(&ground.site);
    ground
}

fn run_in(site: &Site, directory: &Path) -> Command {
    site.write();
    let mut command = site.command();
    command.env("STATE_DIRECTORY", directory);
    command
}

fn start(ground: Ground, directory: &Path) -> Stage {
    let command = run_in(&ground.site, directory);
    Stage {
        homing: Homing::start(ground.site, command),
        backends: ground.backends,
        imap: ground.imap,
        network: ground.network,
    }
}

fn crash_and_start(stage: &mut Stage, directory: &Path) {
    stage.homing.kill();
    wait_until("the keeper has ended", || {
        !stage.homing.site.path("admin").exists()
    });
    let command = run_in(&stage.homing.site, directory);
    stage.homing.start_again_with(command);
}

fn second_backend(stage: &Stage) -> String {
    stage.network.address(12).to_string()
}

/// How many of twelve users log in at the second backend.
fn users_at_second(stage: &Stage) -> usize {
    (0..12).map(|user| stage.home(&format!("user{user}"))).sum()
}

#[test]
fn a_disabled_backend_outlives_a_crash_and_two_proxies_share_no_file() {
    let first = ground();
    let directory = first.site.path("kept");
    let mut first = start(first, &directory);
    let mut second = start(ground(), &directory);
    assert!(users_at_second(&first) > 0);
    give(
        &first.homing,
        &["backend", "disable", &second_backend(&first)],
    );
    crash_and_start(&mut first, &directory);
    give(
        &second.homing,
        &["backend", "weight", &second_backend(&second), "99"],
    );
    crash_and_start(&mut second, &directory);

    assert_eq!(users_at_second(&first), 0);
    assert!(users_at_second(&second) > 0);
    assert!(order(&second.homing.site, &["dump"]).1.contains("= 99"));
    // Otherwise its health checks would enable it.
    let mut show = Command::new(homing_kit::standalone::homing::PROGRAM);
    show.args(["state", "--json", "-c"]);
    show.arg(first.homing.site.config());
    show.env("STATE_DIRECTORY", &directory);
    let saved: serde_json::Value = serde_json::from_str(&run(show).1).unwrap();
    assert_eq!(saved["backends"][1]["by_hand"], true, "{saved}");
}

#[test]
fn an_empty_state_path_keeps_nothing() {
    let mut ground = ground();
    ground.site.change("state_path", "\"\"");
    let directory = ground.site.path("kept");
    let mut stage = start(ground, &directory);
    stage.homing.wait_said("state: none is kept");
    give(
        &stage.homing,
        &["backend", "disable", &second_backend(&stage)],
    );
    crash_and_start(&mut stage, &directory);
    assert!(users_at_second(&stage) > 0);
}

#[test]
fn without_a_directory_the_start_says_what_is_lost_and_refuses_a_standby() {
    let ground = ground();
    let directory = ground.site.path("missing/kept");
    let mut stage = start(ground, &directory);
    stage.homing.wait_said("so no state is kept");
    stage
        .homing
        .wait_said("forgets disabled, drained and added backends");
    assert!(users_at_second(&stage) > 0);
    let (status, said) = order(&stage.homing.site, &["reload"]);
    assert!(status == 0 && !said.contains("state_path"), "{said}");

    stage.homing.kill();
    let [primary, standby] = [11, 12].map(|host| stage.network.address(host));
    let site = &mut stage.homing.site;
    site.change(
        "director_mail_servers",
        &format!("\"{primary}@pair {standby}@pair\""),
    );
    site.replace_tables(
        "tag",
        &format!("[[tag]]\nname = \"pair\"\nstandby = \"{standby}\"\n"),
    );
    let (status, _, said) = run(run_in(site, &directory));
    assert!(
        status == 78 && said.contains("so no state is kept"),
        "{said}"
    );
}

#[test]
fn a_change_warns_if_the_disk_hangs_or_fails_and_health_goes_on() {
    let ground = ground();
    let directory = ground.site.path("kept");
    let stage = start(ground, &directory);
    let (site, backend) = (&stage.homing.site, second_backend(&stage));
    let weigh = |weight| {
        let (status, said) = order(site, &["backend", "weight", &backend, weight]);
        assert_eq!(status, 0, "{said}");
        said
    };
    assert!(!weigh("90").contains(NOT_SAVED));

    // To open a FIFO waits for its reader.
    let fifo = directory.join("state.records.new");
    nix::unistd::mkfifo(&fifo, Mode::empty()).unwrap();
    fs::set_permissions(&fifo, Permissions::from_mode(0o666)).unwrap();
    give(&stage.homing, &["ban", "192.0.2.1", "--for", "1h"]);
    stage.backends[1].close_port();
    let began = now();
    let said = weigh("80");
    assert!(said.contains(NOT_SAVED) && said.contains("5 s"), "{said}");
    assert!(began.elapsed() >= Duration::from_secs(5));
    let path = format!("/backends/{backend}");
    let answer = request(site, "PATCH", &path, r#"{"vhosts":70}"#);
    assert!(answer.expect(200).json()["not_saved"].is_string());
    wait_until("health takes the backend down", || {
        order(site, &["dump"]).1.contains("state = \"down\"")
    });
    assert_eq!(users_at_second(&stage), 0);

    let mut reading = OpenOptions::new();
    reading.read(true).custom_flags(nix::libc::O_NONBLOCK);
    let _reader = reading.open(&fifo).unwrap();
    fs::remove_file(&fifo).unwrap();
    wait_until("a change is saved", || !weigh("60").contains(NOT_SAVED));

    fs::create_dir(directory.join("state.new")).unwrap();
    let said = weigh("50");
    assert!(
        said.contains(NOT_SAVED) && said.contains("is in the way"),
        "{said}"
    );
}
