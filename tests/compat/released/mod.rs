//! What was written against a release keeps working: today's program is held against the records of the last release
//! in `tests/golden/released/`. `record.sh` makes them, with the same code, from the programs of a release.
//!
//! Needs neither root nor a Dovecot.

mod running;
mod start;
mod upgrade;

use std::path::PathBuf;
use std::process::Command;

use homing_kit::released::{documents, record, usage};
use homing_kit::standalone as rig;
use record::{Facts, Release};

/// The commands of the manual that the first page of help leaves out.
const UNLISTED: &str = "add clean completions dovecot-service down drain dump failback failover flush histogram kick \
    leave man map move remove restore ring state up update user-map version why";

/// The program that is held to the records, or recorded.
fn homing() -> PathBuf {
    record::program("homing", rig::homing::PROGRAM)
}

#[test]
fn commands_arguments_and_options() {
    let mut facts = usage::of(&homing(), "homing");
    usage::add_unlisted(&homing(), "homing", UNLISTED.split_whitespace(), &mut facts);
    // What one process of Homing starts another one with, of another version perhaps.
    for words in [["run", "--take-over"].as_slice(), &["keeper"]] {
        if usage::takes(&homing(), words) {
            facts.add("homing", format!("{} is understood", words.join(" ")));
        }
    }
    Release::last().hold("commands", &facts);
}

#[test]
fn settings_and_their_defaults() {
    let output = Command::new(homing()).args(["config", "explain"]).output();
    let text = String::from_utf8(output.expect("homing").stdout).expect("text");
    let facts = documents::settings(&text);
    Release::last().hold("settings", &facts);
}

#[test]
fn settings_files_that_a_release_started_with() {
    let mut facts = Facts::default();
    for name in start::all_that_start() {
        facts.add(&name, "starts");
    }
    Release::last().hold("starts", &facts);
}
