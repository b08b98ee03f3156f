//! What a release had: files of lines "subject: fact". `tests/golden/released/VERSION/` has all of the last release,
//! and `tests/golden/stored/VERSION/` only the files that an earlier one has written.
//!
//! A fact "needs …" is a demand. All other facts of a release must still hold. Demands may go; none may be added
//! to a subject that the release had.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// Names the directory of the programs that `tests/compat/released/record.sh` records.
const RECORDED: &str = "HOMING_RECORD_RELEASE";
/// Names the directory that the records of released programs go to.
const INTO: &str = "HOMING_RECORD_INTO";
/// Facts that were wrong and are corrected, each below its reason.
const CORRECTED: &str = "corrected.txt";

/// Facts of one program, each a line.
#[derive(Debug, Default)]
pub struct Facts(BTreeSet<String>);

impl Facts {
    pub fn add(&mut self, subject: &str, fact: impl AsRef<str>) {
        let line = format!("{subject}: {}", fact.as_ref());
        assert!(!line.contains('\n'), "{line:?}");
        self.0.insert(line);
    }
}

/// The program that is looked at: the one to be recorded, or the one that was built with the tests.
pub fn program(name: &str, built: &str) -> PathBuf {
    env::var_os(RECORDED).map_or_else(|| built.into(), |place| PathBuf::from(place).join(name))
}

pub fn is_recording() -> bool {
    env::var_os(RECORDED).is_some()
}

/// The records of one release.
pub struct Release(PathBuf);

impl Release {
    /// The last release, or the one that is being recorded.
    pub fn last() -> Release {
        if is_recording() {
            let place = PathBuf::from(env::var_os(INTO).expect(INTO));
            fs::create_dir_all(&place).expect("a directory for the records");
            return Release(place);
        }
        let mut recorded = Release::below("released");
        assert_eq!(recorded.len(), 1, "only the last release is kept whole");
        recorded.remove(0)
    }

    /// The releases before the last. Each has a state file, a dump and a result of the load generator.
    pub fn earlier() -> Vec<Release> {
        if is_recording() {
            return Vec::new();
        }
        Release::below("stored")
    }

    fn below(folder: &str) -> Vec<Release> {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("golden");
        let entries = fs::read_dir(golden.join(folder)).expect("records");
        let all = Vec::from_iter(entries.map(|entry| Release(entry.expect("a record").path())));
        assert!(!all.is_empty(), "no records in tests/golden/{folder}");
        all
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    fn name(&self) -> String {
        let name = self.0.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    fn lines(&self, name: &str) -> BTreeSet<String> {
        let path = self.file(name);
        let text =
            fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        lines.map(str::to_owned).collect()
    }

    fn lines_if_recorded(&self, name: &str) -> BTreeSet<String> {
        if self.file(name).exists() {
            self.lines(name)
        } else {
            BTreeSet::new()
        }
    }

    /// Holds the facts of today's program against those of the release, or records them.
    #[track_caller]
    pub fn hold(&self, topic: &str, today: &Facts) {
        self.hold_all(&[(topic, today)]);
    }

    /// Holds today's facts against those of the release, or records them. All topics are looked at.
    #[track_caller]
    pub fn hold_all(&self, topics: &[(&str, &Facts)]) {
        let mut all = Vec::new();
        for (topic, today) in topics {
            assert!(!today.0.is_empty(), "{topic}: nothing was found");
            let name = format!("{topic}.txt");
            if is_recording() {
                let text: Vec<_> = today.0.iter().map(|line| format!("{line}\n")).collect();
                fs::write(self.file(&name), text.concat()).expect("a record");
            } else {
                let corrected = self.lines_if_recorded(CORRECTED);
                all.extend(broken(&self.lines(&name), &today.0, &corrected));
            }
        }
        assert!(
            all.is_empty(),
            "What was written against release {} no longer works:\n{}\n\
             Additions are fine, but nothing is taken away. If a result was wrong and is corrected, its line goes into \
             {}, below the reason.",
            self.name(),
            all.join("\n"),
            self.file(CORRECTED).display(),
        );
    }
}

/// What is missing, and what is demanded as well.
fn broken(
    released: &BTreeSet<String>,
    today: &BTreeSet<String>,
    corrected: &BTreeSet<String>,
) -> Vec<String> {
    let subject = |line: &str| line.split_once(": ").map(|(it, _)| it.to_owned());
    let is_demand = |line: &&String| line.contains(": needs ");
    let subjects: BTreeSet<_> = released.iter().map(|line| subject(line)).collect();
    let missing = released
        .difference(today)
        .filter(|line| !is_demand(line))
        .map(|line| format!("  missing  {line}"));
    let demanded = today
        .difference(released)
        .filter(|line| is_demand(line) && subjects.contains(&subject(line)))
        .map(|line| format!("  new      {line}"));
    let is_corrected = |line: &String| corrected.contains(line.get(11..).unwrap_or_default());
    let all = missing.chain(demanded);
    all.filter(|line| !is_corrected(line)).collect()
}

#[test]
fn what_is_gone_and_what_is_demanded_is_found_and_additions_are_fine() {
    let set = |lines: &[&str]| lines.iter().map(|&line| line.to_owned()).collect();
    let released = set(&["a: --x", "a: --y", "a: needs --x", "b: --z"]);
    let today = set(&["a: --x", "a: needs --y", "a: --new", "c: needs --w"]);
    let found = |corrected| broken(&released, &today, &set(corrected));
    let all = [
        "  missing  a: --y",
        "  missing  b: --z",
        "  new      a: needs --y",
    ];
    assert_eq!(found(&[]), all);
    assert_eq!(found(&["b: --z", "a: needs --y"]), all[..1]);
    assert!(broken(&released, &released, &set(&[])).is_empty());
}
