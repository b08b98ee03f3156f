//! What was written against a release keeps working: arguments, and results that were saved.

use std::path::Path;
use std::process::Command;

use crate::record::{Facts, Release, program};
use crate::scripted::{Answer, director, plan, right};
use crate::{documents, usage};

const PROGRAM: &str = env!("CARGO_BIN_EXE_loadgen");

#[test]
fn commands_arguments_and_options() {
    let facts = usage::of(&program("loadgen", PROGRAM), "loadgen");
    Release::last().hold("loadgen", &facts);
}

/// The result of the release itself is `result.json`.
#[test]
fn results_that_were_saved_are_read_and_new_ones_have_all_that_they_had() {
    let directory = tempfile::tempdir().unwrap();
    let new = directory.path().join("new.json");
    let path = director(directory.path(), |_, id, user| {
        Answer::Line(right(id, user))
    });
    let report = loadgen::run(&plan(&path), |_| {}).unwrap();
    std::fs::write(&new, report.json().unwrap()).unwrap();
    let read = |path: &Path| {
        let text = std::fs::read_to_string(path).unwrap();
        let mut facts = Facts::default();
        documents::shape("result", &serde_json::from_str(&text).unwrap(), &mut facts);
        facts
    };
    let last = Release::last();
    if crate::record::is_recording() {
        return last.hold("result", &read(&last.file("result.json")));
    }
    last.hold("result", &read(&new));
    for release in Release::earlier().into_iter().chain([last]) {
        let old = release.file("result.json");
        let sheet = directory.path().join("sheet.svg");
        loadgen_takes(&["compare".as_ref(), &old, &old]);
        loadgen_takes(&["plot".as_ref(), "-o".as_ref(), &sheet, &old, &new]);
    }
}

#[track_caller]
fn loadgen_takes(words: &[&Path]) {
    let output = Command::new(PROGRAM).args(words).output().unwrap();
    assert!(output.status.success(), "{words:?}: {output:?}");
}
