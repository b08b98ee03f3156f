//! The command line: options that would do nothing, and what is seen on a terminal.

use std::path::Path;
use std::process::{Command, Output};

const PROGRAM: &str = env!("CARGO_BIN_EXE_loadgen");

/// Runs it in a directory, with options that are separated by spaces.
pub fn loadgen(directory: &Path, options: &str) -> Output {
    let mut command = Command::new(PROGRAM);
    command.arg("run").args(options.split_whitespace());
    command.current_dir(directory).output().unwrap()
}

#[test]
fn what_only_the_stub_could_do_is_refused_without_it() {
    let directory = tempfile::tempdir().unwrap();
    let refused = |options: &str, text: &str| {
        let output = loadgen(directory.path(), options);
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{options}: {said}");
        assert!(said.contains(text), "{options}: {said}");
    };
    for option in ["--tags a,b", "--fail-share 0.1", "--auth-field a=b"] {
        let (name, _) = option.split_once(' ').unwrap();
        let text = format!("loadgen: {name}: the generator does not act as auth");
        refused(&format!("--target login:login {option}"), &text);
        refused(&format!("--target imap:127.0.0.1:1 {option}"), &text);
        let both = "--target authreply:authreply --target userdb:userdb";
        refused(&format!("{both} {option}"), &text);
    }
    for target in ["login:login", "authreply:authreply"] {
        let options = format!("--target {target} --auth-minor 3");
        refused(&options, "--auth-stub <PATH>");
    }
}
