//! Some of the seeded sites and remedies of tests/lab/migration. `make test-migration` runs all of them.

use std::process::Command;

fn lab(script: &str, arguments: &[&str]) {
    let output = Command::new(format!(
        "{}/tests/lab/migration/{script}",
        env!("CARGO_MANIFEST_DIR")
    ))
    .args(arguments)
    .env("HOMING", env!("CARGO_BIN_EXE_homing"))
    .output()
    .expect("python3");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && said.contains("ok: "), "{said}");
}

/// Seed 34 has a decomposed accent, which matters in `make test-newest`.
#[test]
fn each_seeded_site_has_its_declared_outcome_24() {
    lab("run.py", &["--seeds", "8,15,34"]);
}

#[test]
fn a_run_reports_what_it_has_seen_and_keeps_groups_together() {
    lab("remedies.py", &["selection", "group", "lost_source"]);
}
