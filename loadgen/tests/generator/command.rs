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

#[cfg(feature = "interop")]
mod interop {
    use std::time::Duration;

    use super::*;
    use crate::scripted::{Answer, director, right};

    #[test]
    fn a_run_is_shown_on_a_terminal_and_not_in_a_file() {
        let directory = tempfile::tempdir().unwrap();
        // Slow enough for a bar.
        let path = director(directory.path(), |_, id, user| {
            Answer::Late(Duration::from_millis(2), right(id, user))
        });
        let options = format!(
            "--target authreply:{} --connections 1 --in-flight 1 --users 20 --warm-up 0 --lookups 300",
            path.display()
        );
        let output = loadgen(directory.path(), &options);
        assert!(output.status.success(), "{output:?}");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!said.contains("measuring"), "a bar in a file: {said}");

        let terminal = Command::new("script")
            .args(["-qec", &format!("{PROGRAM} run {options}"), "/dev/null"])
            .env("TERM", "xterm")
            .stdin(std::process::Stdio::null())
            .output()
            .expect("script of bsdutils");
        let text = String::from_utf8_lossy(&terminal.stdout);
        assert!(terminal.status.success(), "{text}");
        for part in ["measuring [", " replies, 0 errors", "lookups/s"] {
            assert!(text.contains(part), "no {part:?} in {text}");
        }
    }
}
