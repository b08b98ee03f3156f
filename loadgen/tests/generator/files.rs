//! Runs with many options at once: what they ask for is what is done, and all files are there.

use std::path::Path;
use std::time::Duration;

use hdrhistogram::Histogram;
use hdrhistogram::serialization::Deserializer;
use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};
use homing_kit::base64::unbase64;
use serde_json::{Value, json};

use crate::command::loadgen;
use crate::scripted::{Answer, director, right};
use crate::with_stub::Relay;

/// The values in all intervals of a log.
fn count_in(log: &[u8]) -> u64 {
    let count = |entry| match entry {
        LogEntry::Interval(interval) => {
            let bytes = unbase64(interval.encoded_histogram());
            let histogram: Histogram<u64> =
                Deserializer::new().deserialize(&mut &bytes[..]).unwrap();
            histogram.len()
        }
        _ => 0,
    };
    IntervalLogIterator::new(log)
        .map(Result::unwrap)
        .map(count)
        .sum()
}

/// Runs it with all files asked for; the result, in which no check failed.
fn result(directory: &Path, options: &str) -> Value {
    let files = "--json a.json --hgrm a.hgrm --hlog a.hlog";
    let output = loadgen(directory, &format!("{options} {files}"));
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let json = std::fs::read(directory.join("a.json")).unwrap();
    let json: Value = serde_json::from_slice(&json).unwrap();
    let log = std::fs::read(directory.join("a.hlog")).unwrap();
    assert_eq!(json["lookups"], count_in(&log));
    let distribution = std::fs::read_to_string(directory.join("a.hgrm")).unwrap();
    let total = format!("Total count    = {:>12}]", json["lookups"].to_string());
    assert!(distribution.contains(&total), "{distribution}");
    json
}

#[test]
fn a_ramp_by_zipfs_law_with_tags() {
    let directory = tempfile::tempdir().unwrap();
    director(directory.path(), |_, id, user| {
        Answer::Line(right(id, user))
    });
    let json = result(
        directory.path(),
        "--target authreply:authreply --connections 1 --users 50 --seconds 1 --warm-up 0 \
         --rate 300 --ramp-to 1500 --zipf 1.5 --tags one,two --picture a.svg",
    );
    let plan = &json["plan"];
    assert_eq!(plan["load"], json!({"ramp": {"from": 300.0, "to": 1500.0}}));
    assert_eq!(plan["popularity"], json!({"zipf": {"exponent": 1.5}}));
    assert_eq!(plan["stub_auth"]["tags"], json!(["one", "two"]));
    // The area below the ramp.
    assert_eq!(json["lookups"], 900);
    // By that law the first of 50 users has two logins in five; uniformly each backend has a seventh.
    let backends = json["backends"].as_array().unwrap().iter();
    let most = backends.map(|it| it["lookups"].as_u64().unwrap()).max();
    assert!(most > Some(300), "{}", json["backends"]);
    let svg = std::fs::read_to_string(directory.path().join("a.svg")).unwrap();
    assert!(svg.starts_with("<svg") && svg.contains("this run"), "{svg}");
}

#[test]
fn a_storm_of_one_connection_per_login_with_tags() {
    let directory = tempfile::tempdir().unwrap();
    let _relay = Relay::start(directory.path());
    let json = result(
        directory.path(),
        "--target login:login --auth-stub auth --auth-minor 3 --no-host --connections 20 --users 200 \
         --storm 0.2 --connection-per-login --tags one,two --picture a.png",
    );
    let plan = &json["plan"];
    assert_eq!(
        plan["load"]["storm"]["within"],
        json!(Duration::from_millis(200))
    );
    assert_eq!(plan["lifetime"], "per_login");
    let stub = &plan["stub_auth"];
    assert_eq!(
        (&stub["tags"], &stub["minor"]),
        (&json!(["one", "two"]), &json!(3))
    );
    assert_eq!(json["lookups"], 200, "every user comes once");
    let png = std::fs::File::open(directory.path().join("a.png")).unwrap();
    let png = png::Decoder::new(std::io::BufReader::new(png));
    let mut png = png.read_info().unwrap();
    let mut pixels = vec![0; png.output_buffer_size().unwrap()];
    png.next_frame(&mut pixels).unwrap();
    let dark = pixels
        .as_chunks::<3>()
        .0
        .iter()
        .filter(|pixel| **pixel == [0; 3]);
    assert!(dark.count() > 500, "there is no text in the picture");
}
