//! Completions, manual pages, and what is printed where nobody reads.

use std::fs;
use std::process::Command;

use crate::interop::cli::stand::{homing, text};
use homing_kit::e2e::dovecot::HOMING;

#[test]
fn shells_get_completions() {
    for (shell, has) in [
        ("bash", "complete -F _homing"),
        ("zsh", "#compdef homing"),
        ("fish", "complete -c homing"),
    ] {
        let script = homing(&["completions", shell], "").ok();
        assert!(script.contains(has), "{shell}");
        assert!(script.contains("remove-others"), "{shell}");
        for hidden in ["keeper", "supervise-demo"] {
            assert!(!script.contains(hidden), "{shell}: {hidden}");
        }
    }
    let script = homing(&["completions", "bash"], "").ok();
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, script).expect("room");
    let checked = Command::new("bash").arg("-n").arg(file.path()).output();
    assert!(checked.expect("bash").status.success());
    homing(&["completions", "dos"], "").failed(64);
}

/// What `homing … | head -1` is when `head` has gone.
#[test]
fn nobody_panics_when_no_more_is_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = dir.path().join("homing.toml");
    let listener = "[[listener]]\ntype = \"login\"\npath = \"/nowhere/login\"\n";
    let good = format!("director_mail_servers = \"10.0.0.1\"\n{listener}");
    fs::write(&config, good).expect("a file");
    let (config, state) = (text(&config), golden("state/stamped.state"));
    let director = golden("import/alone6.conf");
    for (words, status) in [
        (&["config", "explain"][..], 0),
        (&["state", &state], 0),
        (&["state", "--json", &state], 0),
        (&["completions", "bash"], 0),
        (&["check", "--can-start", "-c", &config], 0),
        (&["config", "import", &director], 0),
        (&["check", "-c", "/nowhere"], 78),
        (&["state", "/nowhere"], 78),
        (&["status", "-a", "/nowhere"], 75),
    ] {
        let closed = || {
            let (reader, writer) = std::io::pipe().expect("a pipe");
            drop(reader);
            writer
        };
        let mut command = Command::new(HOMING);
        let ended = command
            .args(words)
            .stdout(closed())
            .stderr(closed())
            .status();
        assert_eq!(ended.expect("homing").code(), Some(status), "{words:?}");
    }
}

fn golden(name: &str) -> String {
    format!("{}/tests/golden/{name}", env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn every_command_has_a_manual_page() {
    let dir = tempfile::tempdir().expect("a directory");
    let pages = dir.path().join("man1");
    homing(&["man", &text(&pages)], "").ok();
    for name in [
        "homing",
        "homing-status",
        "homing-ring-status",
        "homing-backend-add",
        "homing-why",
    ] {
        let page = fs::read_to_string(pages.join(format!("{name}.1")));
        assert!(page.expect(name).contains(".SH SYNOPSIS"), "{name}");
    }
    assert!(!pages.join("homing-keeper.1").exists());
    homing(&["man", "/proc/nowhere"], "").failed(69);
}
