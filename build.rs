//! Finds the commit that the program names beside its version.
//!
//! `HOMING_COMMIT` gives it where the source has no git, as in the build of the image. Debug builds do not ask git,
//! since each commit would then link all tests again.

use std::env;
use std::path::Path;
use std::process::Command;

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

/// The commit of this checkout. A source tree that only lies within another repository has none.
fn checked_out() -> Option<String> {
    if !Path::new(".git").exists() {
        return None;
    }
    for file in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", file])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    Some(git(&["rev-parse", "HEAD"])?.get(..8)?.to_owned())
}

fn main() {
    println!("cargo::rerun-if-env-changed=HOMING_COMMIT");
    let given = env::var("HOMING_COMMIT").ok().filter(|it| !it.is_empty());
    let commit = given.or_else(|| match env::var("PROFILE").as_deref() {
        Ok("release") => checked_out(),
        _ => Some("debug".to_owned()),
    });
    let commit = commit.as_deref().unwrap_or("unknown");
    println!("cargo::rustc-env=HOMING_BUILT_COMMIT={commit}");
}
