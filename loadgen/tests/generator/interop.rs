//! The tests that need other programs. They are a program of their own, which `make test-interop` runs: a cargo feature
//! would compile the generator and Homing's command line a second time.

#[expect(dead_code, reason = "main.rs uses the rest")]
mod mocks;
#[expect(dead_code, reason = "main.rs uses the rest")]
mod scripted;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use mocks::{Mocks, fault, group};
use scripted::{Answer, director, right, run_with_standstill};

const PROGRAM: &str = env!("CARGO_BIN_EXE_loadgen");

/// HdrHistogram's Python port, as `tests/setup.sh` installs it.
const PYTHON: &str = "/var/cache/homing/hdrhistogram/bin/python";

/// The variable that names another Python, for developers who are not root.
const PYTHON_SETTING: &str = "LOADGEN_HDRHISTOGRAM_PYTHON";

/// What HdrHistogram's Python port finds in an interval log and a percentile distribution.
fn read_back(log: &Path, distribution: &Path) -> serde_json::Value {
    let python = std::env::var(PYTHON_SETTING).unwrap_or_else(|_| PYTHON.to_owned());
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/read_back.py");
    let output = Command::new(&python)
        .arg(script)
        .arg(log)
        .arg(distribution)
        .output();
    let output = output.unwrap_or_else(|error| {
    panic!("{python}: {error}; run tests/setup.sh, or name a Python with the package hdrhistogram in {PYTHON_SETTING}")
});
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn histograms_are_read_by_another_implementation() {
    let directory = tempfile::tempdir().unwrap();
    let report = run_with_standstill(directory.path());
    assert!(report.passed(), "{report}");
    let (log, distribution) = (
        directory.path().join("a.hlog"),
        directory.path().join("a.hgrm"),
    );
    std::fs::write(&log, report.hlog().unwrap()).unwrap();
    std::fs::write(&distribution, report.hgrm()).unwrap();
    let read = read_back(&log, &distribution);
    assert_eq!(read["count"], report.latency.count);
    let near = |value: &serde_json::Value, right: f64| {
        let value = value.as_f64().unwrap();
        assert!(
            (value - right).abs() <= 0.002 * right + 0.01,
            "{value}, expected {right}"
        );
    };
    // The three outputs and HdrHistogram agree to the last digit.
    let latency = &report.latency;
    let own = [latency.p50, latency.p90, latency.p99, latency.p999];
    assert_eq!(read["percentiles"], serde_json::json!(own));
    let points = report.distribution.iter();
    let nine_tenths = points.clone().find(|point| point.quantile == 0.9);
    assert_eq!(nine_tenths.unwrap().micros, latency.p90);
    assert_eq!(read["rows"], points.count());
    assert_eq!(read["max"], latency.max);
    near(&read["max"], report.latency.max);
    near(&read["last"][0], report.latency.max);
    assert_eq!(read["last"][2], report.latency.count as f64);
    let intervals = read["intervals"].as_array().unwrap();
    assert_eq!(intervals.len(), report.intervals.len());
    assert!(intervals.len() >= 8, "{intervals:?}");
    for (found, own) in intervals.iter().zip(&report.intervals) {
        assert_eq!(found["count"], own.latency.count);
        near(&found["max"], own.latency.max);
        let begin = found["begin"].as_f64().unwrap() - report.began;
        assert!((begin - own.at).abs() < 0.01, "{begin} {}", own.at);
    }
    // The standstill is there.
    assert!(
        report
            .intervals
            .iter()
            .any(|interval| interval.latency.count == 0),
        "{read}"
    );
}

#[test]
fn merged_logs_phases_and_outages_are_read_by_another_implementation() {
    let mocks = Mocks::start(
        "imaps",
        1,
        "--tls-delay 0.01 --greeting-delay 0.02 --login-delay 0.03",
    );
    let run = "run --target imaps:$NET.1:$PORT --tls-any --threads 2 --connections 50 --storm 0.3 --interval 0.1";
    mocks.loadgen(0, &format!("{run} --users 50 --json a.json"));
    mocks.loadgen(
        1,
        &format!(
            "{run} --watch 0.2 --recovery --exec '{}; sleep 0.5' --json b.json",
            fault("kill")
        ),
    );
    mocks.loadgen(
        1,
        "merge a.json b.json --json sum.json --hlog sum.hlog --hgrm sum.hgrm --hgrm-dir .",
    );
    let sum = mocks.json("sum.json");
    let check = |name: &str, figures: &serde_json::Value, count: u64| {
        let read = read_back(
            &mocks.path(&format!("{name}.hlog")),
            &mocks.path(&format!("{name}.hgrm")),
        );
        assert_eq!(read["count"], count, "{name}");
        for (index, percentile) in ["p50", "p90", "p99", "p999"].iter().enumerate() {
            assert_eq!(
                read["percentiles"][index], figures["latency"][percentile],
                "{name}"
            );
        }
    };
    check("sum", &sum, 100);
    let check_json = |name: &str, figures: &serde_json::Value, count| {
        let line = format!(
            "0.000,1.000,0.000,{}\n",
            figures["histogram"].as_str().unwrap()
        );
        std::fs::write(mocks.path(&format!("{name}.hlog")), line).unwrap();
        check(name, figures, count);
    };
    for phase in ["connect", "TLS", "greeting", "login"] {
        check_json(&phase.to_lowercase(), group(&sum, phase), 100);
    }
    check_json("outage", &sum["recovery"], 50);
}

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
    let output = Command::new(PROGRAM)
        .arg("run")
        .args(options.split_whitespace())
        .output()
        .unwrap();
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
    for part in ["measuring [", " replies, 0 errors", "logins/s"] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}
