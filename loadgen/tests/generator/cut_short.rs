//! Runs that end before their time, and results that find no room: nothing that was measured is lost.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use homing_kit::standalone::homing::end_with_us;

use crate::command::loadgen;
use crate::scripted::{Answer, director, right};
use crate::with_stub::Relay;

const SMALL: &str = "--connections 1 --in-flight 4 --users 20 --warm-up 0";

fn serve(directory: &Path) {
    director(directory, |_, id, user| Answer::Line(right(id, user)));
}

#[test]
fn a_stopped_run_prints_and_writes_what_it_has_measured() {
    let directory = tempfile::tempdir().unwrap();
    serve(directory.path());
    for signal in ["INT", "TERM"] {
        let options = format!(
            "run --target authreply:authreply {SMALL} --seconds 60 --interval 0.1 --json a.json --hgrm a.hgrm \
             --hlog a.hlog"
        );
        let mut command = Command::new(env!("CARGO_BIN_EXE_loadgen"));
        end_with_us(&mut command);
        let mut run = command
            .args(options.split_whitespace())
            .current_dir(directory.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // Without a terminal each interval has its line.
        let mut lines = BufReader::new(run.stderr.take().unwrap()).lines();
        let line = lines.next().unwrap().unwrap();
        assert!(line.contains(" logins/s  p50 "), "{line}");
        crate::with_stub::signal(run.id(), signal);
        let output = run.wait_with_output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(1), "{text}");
        assert!(text.starts_with("PARTIAL RESULT: it was stopped"), "{text}");
        assert!(!text.contains("ERROR"), "{text}");
        let read = |name: &str| fs::read_to_string(directory.path().join(name)).unwrap();
        let json: serde_json::Value = serde_json::from_str(&read("a.json")).unwrap();
        assert_eq!(
            (&json["complete"], &json["ended"]),
            (&false.into(), &"interrupted".into())
        );
        assert!(json["lookups"].as_u64() > Some(0), "{text}");
        assert!(
            read("a.hgrm").contains("#[PARTIAL RESULT")
                && read("a.hlog").contains("#PARTIAL RESULT")
        );
    }
}

#[test]
fn a_target_process_that_dies_does_not_take_the_result_with_it() {
    let directory = tempfile::tempdir().unwrap();
    let relay = Relay::start(directory.path());
    let plan = loadgen::Plan {
        pids: vec![relay.id()],
        amount: loadgen::Amount::Time(std::time::Duration::from_secs(2)),
        ..crate::with_stub::plan(directory.path())
    };
    let report = loadgen::run(&plan, |progress| {
        if progress.phase == loadgen::Phase::Measure && progress.done > 0.1 && progress.replies > 0
        {
            relay.signal("KILL");
        }
    });
    let report = report.unwrap();
    assert!(!report.passed() && report.lookups > 0, "{report}");
    assert!(
        report.latency.count > 0 && report.target.is_none(),
        "{report}"
    );
    assert!(
        report.to_string().contains("was gone before the end"),
        "{report}"
    );
}

#[test]
fn files_are_opened_before_the_run_and_a_full_disk_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    // No director is there yet: the file is looked at first.
    let options = format!("--target authreply:authreply {SMALL} --lookups 100");
    let refused = loadgen(
        directory.path(),
        &format!("{options} --json missing/a.json"),
    );
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        refused.status.code() == Some(2) && said.contains("--json: cannot write"),
        "{said}"
    );
    // An older result stays when there is no new one, and no empty file is left.
    fs::write(directory.path().join("old.json"), "old").unwrap();
    let failed = loadgen(
        directory.path(),
        &format!("{options} --json old.json --hgrm new.hgrm"),
    );
    assert_eq!(failed.status.code(), Some(2));
    assert_eq!(
        fs::read_to_string(directory.path().join("old.json")).unwrap(),
        "old"
    );
    assert!(!directory.path().join("new.hgrm").exists());

    serve(directory.path());
    let full = loadgen(
        directory.path(),
        &format!("{options} --json /dev/full --hgrm new.hgrm"),
    );
    let (said, table) = (
        String::from_utf8_lossy(&full.stderr),
        String::from_utf8_lossy(&full.stdout),
    );
    assert!(
        full.status.code() == Some(2) && table.contains("latency p99"),
        "{said}{table}"
    );
    assert!(directory.path().join("new.hgrm").exists());
    let (_, instead) = said.split_once("the result is in ").expect(&said);
    let (instead, _) = instead.split_once(';').expect(&said);
    let saved = fs::read_to_string(instead).unwrap();
    fs::remove_file(instead).unwrap();
    assert!(saved.contains("\"lookups\": 100"), "{saved}");

    // Nobody reads the table: no panic, and the verdict stands.
    let command = format!(
        "{} run {options} | true; exit ${{PIPESTATUS[0]}}",
        env!("CARGO_BIN_EXE_loadgen")
    );
    let closed = Command::new("bash")
        .args(["-c", &command])
        .current_dir(directory.path())
        .output()
        .unwrap();
    assert_eq!(closed.status.code(), Some(0), "{closed:?}");
    assert!(
        !String::from_utf8_lossy(&closed.stderr).contains("panic"),
        "{closed:?}"
    );
}

#[test]
fn a_file_in_the_stub_auth_servers_place_stays() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("mailboxes");
    fs::write(&file, "anna").unwrap();
    for option in ["--auth-stub", "--userdb-stub"] {
        let refused = loadgen(
            directory.path(),
            &format!("--target login:login {option} mailboxes"),
        );
        let said = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(
            refused.status.code() == Some(2) && said.contains("not a socket"),
            "{said}"
        );
        assert_eq!(fs::read_to_string(&file).unwrap(), "anna");
    }
}
