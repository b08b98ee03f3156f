//! What is made of several runs: comparisons, sums, a search; and results that were released.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::loadgen as run;
use crate::scripted::{Answer, director, right};

/// Results that the first release wrote.
fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../tests/golden/loadgen")
        .join(name)
}

/// Exit status and everything printed.
fn loadgen(directory: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_loadgen"));
    let output = command
        .args(arguments)
        .current_dir(directory)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    (
        output.status.code(),
        text + &String::from_utf8_lossy(&output.stderr),
    )
}

#[track_caller]
fn says(found: &(Option<i32>, String), code: i32, parts: &[&str]) {
    assert_eq!(found.0, Some(code), "{}", found.1);
    for part in parts {
        assert!(found.1.contains(part), "no {part:?} in {}", found.1);
    }
}

#[test]
fn released_results_are_read_and_their_fields_are_still_there() {
    let directory = tempfile::tempdir().unwrap();
    let paths = ["one.json", "two.json"].map(|name| released(name).display().to_string());
    let [one, two] = paths.each_ref().map(String::as_str);
    says(
        &loadgen(directory.path(), &["compare", one, two]),
        0,
        &[
            "A  one\nB  two",
            "logins per second            483/s          489/s    1.013\n",
            "latency p50                2.74 ms       133.4 µs    0.049\n",
            "latency p99.9             59.93 ms       34.80 ms    0.581\n",
        ],
    );
    says(
        &loadgen(directory.path(), &["plot", "-o", "sheet.svg", one, two]),
        0,
        &[],
    );

    director(directory.path(), |_, id, user| {
        Answer::Line(right(id, user))
    });
    let options = "--target authreply:authreply --connections 1 --users 50 --rate 500 --seconds 0.2 --warm-up 0 --json new.json";
    assert_eq!(run(directory.path(), options).status.code(), Some(0));
    let json = |path: &Path| -> serde_json::Value {
        serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
    };
    let (old, new) = (
        json(Path::new(one)),
        json(&directory.path().join("new.json")),
    );
    assert_eq!(new["format"], 2);
    let mut missing = Vec::new();
    fields("", &old, &new, &mut missing);
    assert!(missing.is_empty(), "{missing:?}");
}

/// Fields of the old result that the new one lacks. What a plan did not ask for is null in both.
fn fields(path: &str, old: &serde_json::Value, new: &serde_json::Value, missing: &mut Vec<String>) {
    if path == "/plan/stub_auth" {
        return; // the new run has none
    }
    for (name, value) in old.as_object().into_iter().flatten() {
        let path = format!("{path}/{name}");
        match new.get(name) {
            None => missing.push(path),
            Some(new) => fields(&path, value, new, missing),
        }
    }
    if let (Some([old, ..]), Some([new, ..])) = (
        old.as_array().map(Vec::as_slice),
        new.as_array().map(Vec::as_slice),
    ) {
        fields(path, old, new, missing);
    }
}

#[test]
fn results_are_judged_compared_and_added_up() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    director(here, |_, id, user| Answer::Line(right(id, user)));
    fs::create_dir(here.join("a")).unwrap();
    fs::create_dir(here.join("b")).unwrap();
    let options = "--target authreply:authreply --connections 1 --in-flight 4 --users 20 --warm-up 0 --lookups 200";
    let passed = run(
        here,
        &format!("{options} --json a/1.json --fail-if p99>20s"),
    );
    assert_eq!(passed.status.code(), Some(0), "{passed:?}");
    let failed = run(
        here,
        &format!("{options} --json b/1.json --fail-if p50>0.001us --fail-if rate<1"),
    );
    let text = String::from_utf8(failed.stdout).unwrap();
    assert!(
        failed.status.code() == Some(1) && text.contains("FAILED p50>0.001us: it is "),
        "{text}"
    );

    let same = ["compare", "--fail-if-worse", "5", "a/1.json", "a/1.json"];
    says(&loadgen(here, &same), 0, &["/s    1.000\n"]);
    // Another that is slower by half.
    let path = here.join("b/1.json");
    let mut slow: serde_json::Value =
        serde_json::from_slice(&fs::read(here.join("a/1.json")).unwrap()).unwrap();
    slow["latency"]["p99"] = (slow["latency"]["p99"].as_f64().unwrap() * 1.5).into();
    fs::write(&path, slow.to_string()).unwrap();
    let worse = ["compare", "--fail-if-worse", "40", "a/1.json", "b/1.json"];
    says(
        &loadgen(here, &worse),
        1,
        &["A  a/1\nB  b/1\n", "worse by more than 40 %: latency p99\n"],
    );
    says(
        &loadgen(here, &["compare", "a/1.json", "b/1.json"]),
        0,
        &["latency p99 "],
    );

    let merge = [
        "merge", "a/1.json", "b/1.json", "--json", "all.json", "--hgrm", "all.hgrm",
    ];
    says(
        &loadgen(here, &merge),
        0,
        &["generators      2", "logins          400 in"],
    );
    let all: serde_json::Value =
        serde_json::from_slice(&fs::read(here.join("all.json")).unwrap()).unwrap();
    assert_eq!(
        (&all["lookups"], &all["latency"]["count"]),
        (&400.into(), &400.into())
    );
    let lookups = all["backends"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["lookups"].as_u64().unwrap());
    assert_eq!(lookups.sum::<u64>(), 400);
    says(
        &loadgen(here, &["plot", "-o", "all.svg", "all.json", "a/1.json"]),
        0,
        &[],
    );
    let old = released("one.json").display().to_string();
    says(
        &loadgen(here, &["merge", "a/1.json", &old]),
        2,
        &["has no histogram"],
    );
}

#[test]
fn the_highest_rate_that_holds_is_found() {
    let directory = tempfile::tempdir().unwrap();
    // With one request in flight, ids count the requests of a connection, and each run makes one connection. More than 90
    // in its 0.3 s are too many.
    director(directory.path(), |_, id, user| {
        Answer::Line(match id.parse::<u32>().unwrap() {
            ..=90 => right(id, user),
            _ => format!("FAIL\t{id}\tuser={user}\tcode=temp_fail"),
        })
    });
    let options = "search --target authreply:authreply --connections 1 --in-flight 1 --users 20 --no-preload --warm-up 0 \
                   --seconds 0.3 --rate 50 --fail-if p99>60s --json best.json";
    let arguments: Vec<_> = options.split_whitespace().collect();
    let found = loadgen(directory.path(), &arguments);
    let parts = [
        "holds",
        "fails: ",
        " temporary failure",
        "the highest rate that held: ",
    ];
    says(&found, 0, &parts);
    let best = fs::read(directory.path().join("best.json")).unwrap();
    let best: serde_json::Value = serde_json::from_slice(&best).unwrap();
    let rate = best["plan"]["load"]["open"]["rate"].as_f64().unwrap();
    assert!((288.0..304.0).contains(&rate), "{rate}\n{}", found.1);
}
