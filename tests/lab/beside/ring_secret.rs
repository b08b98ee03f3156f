//! A ring of 1.0.0, which signs by a comment in its secret's file, changes to today's program without a split.

use std::fs;
use std::process::Command;

use homing_kit::networks::Network;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::e2e::dovecot::HOMING;
use crate::line::Line;
use crate::rig::{Site, wait_until};
use crate::successor::put;

const HEADER: &str = "# This file is managed by Puppet. DO NOT EDIT.\n";
const SECRET: &str = "3f9a1c07d2b84e65a0c19b7e5d24f683\n";
const OTHER_SECRET: &str = "c41e88b05a7d4f2b9e6031d7a5c8f429\n";

/// Starts the proxy at the address `host`, of two.
fn start(network: &Network, host: u8, program: &str, secrets: &str) -> Line {
    let site = Site::new().alone();
    let [own, first, second] = [host, 1, 2].map(|host| network.address(host));
    let secret = site.path("secret");
    fs::write(&secret, secrets).unwrap();
    let listeners = format!(
        "[[listener]]\ntype = 'ring'\naddress = '{own}:9090'\n[[listener]]\ntype = 'admin'\npath = {:?}\n",
        site.path("admin")
    );
    let site = site
        .set("director_servers", &format!("'{first} {second}'"))
        .set("director_ring_secret_file", &format!("{secret:?}"))
        .set("log_level", "'info'")
        .append(&listeners);
    put(program, &site.path("homing"));
    let mut command = Command::new(site.path("homing"));
    command.arg("run").arg("--config").arg(site.config());
    let line = Line::begin(site, command);
    wait_until("the start", || line.log().contains("ready: "));
    line
}

fn reload_with(proxy: &Line, secrets: &str) {
    fs::write(proxy.site.path("secret"), secrets).unwrap();
    let reloads = || proxy.log().matches("reload: done").count();
    let before = reloads();
    proxy.signal(Signal::SIGHUP);
    wait_until("the reload", || reloads() > before);
}

fn wait_for_ring(proxies: [&Line; 2]) {
    let is_in_ring = |proxy: &&Line| {
        let mut status = Command::new(HOMING);
        status.args(["ring", "status", "--json", "-a"]);
        let output = status.arg(proxy.site.path("admin")).output().unwrap();
        let rows: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let is_linked = |row: &Value| row["status"] == "synced" && row["tls"] == true;
        rows.iter().any(is_linked)
    };
    wait_until("a ring", || proxies.iter().all(is_in_ring));
}

#[test]
fn the_printed_steps_lead_through_an_upgrade_and_a_rolling_restart() {
    let old =
        std::env::var("HOMING_1_0_0").expect("HOMING_1_0_0, as tests/lab/released.sh sets it");
    let network = Network::claim();
    let mut first = start(&network, 1, &old, &format!("{HEADER}{SECRET}"));
    let second = start(&network, 2, &old, &format!("{HEADER}{OTHER_SECRET}"));
    wait_for_ring([&first, &second]);
    put(HOMING, &first.site.path("homing"));
    let why = first.upgrade_in_vain();
    assert!(why.contains("(2) move the comments below"), "{why}");

    // A restart after each reload proves that a new connection would be admitted.
    let mut second = second;
    let mut before = format!("{HEADER}{OTHER_SECRET}");
    let steps = [format!("{HEADER}{SECRET}"), format!("{SECRET}{HEADER}")];
    for step in &steps {
        reload_with(&first, step);
        for secrets in [&before, step] {
            second.stop();
            second = start(&network, 2, &old, secrets);
            wait_for_ring([&first, &second]);
        }
        before.clone_from(step);
    }

    first.upgrade();
    for program in [&old, HOMING] {
        second.stop();
        second = start(&network, 2, program, &steps[1]);
        wait_for_ring([&first, &second]);
    }
}
