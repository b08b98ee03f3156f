//! The placement rules by which this proxy has last served, one a line: setting, digest and value, with tabs between.

use std::fmt::Write as _;
use std::{fs, io};

use homing_os::store::{FileKind, Store};
use homing_wire::ring::PlacementRule;

const HEAD: &str = "homing placement rules 1\n";

/// The saved rules. Without a usable file there are none, and the proxy starts like a new one.
pub fn read_rules(store: &Store) -> Vec<PlacementRule> {
    let file = store.file(FileKind::RULES);
    if !file.path().is_file() {
        return Vec::new();
    }
    let text = fs::read_to_string(file.path());
    let rules = text.and_then(|text| parse(&text).ok_or_else(|| io::Error::other("it is damaged")));
    rules.unwrap_or_else(|error| {
        tracing::warn!(
            "state: {file} is ignored, and written again when this proxy serves: {error}"
        );
        Vec::new()
    })
}

pub(super) fn write_rules(store: &Store, rules: &[PlacementRule]) -> io::Result<()> {
    let mut text = HEAD.to_owned();
    for rule in rules {
        // A string has room.
        let _ = writeln!(text, "{}\t{}\t{}", rule.setting, rule.meaning, rule.value);
    }
    store.file(FileKind::RULES).write(text)
}

fn parse(text: &str) -> Option<Vec<PlacementRule>> {
    let rule = |line: &str| {
        let (setting, rest) = line.strip_suffix('\n')?.split_once('\t')?;
        let (meaning, value) = rest.split_once('\t')?;
        Some(PlacementRule::new(setting, meaning.parse().ok()?, value))
    };
    let lines = text.strip_prefix(HEAD)?.split_inclusive('\n');
    lines.map(rule).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = include_str!("../../../tests/golden/state/state.rules");

    #[test]
    fn the_first_format_opens_whole_and_a_damaged_file_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::at(directory.path().join("state"));
        let path = store.file(FileKind::RULES).path().to_owned();
        let rules = [
            PlacementRule::new("director_user_expire", 900, "15 min"),
            PlacementRule::new("auth_default_domain", 2_690_200_287, "example.org"),
            PlacementRule::new("auth_master_user_separator", 0, ""),
        ];
        assert_eq!(read_rules(&store), []);
        write_rules(&store, &rules).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), GOLDEN);
        assert_eq!(read_rules(&store), rules);
        for damaged in ["", &GOLDEN[..GOLDEN.len() - 1], &GOLDEN[1..]] {
            fs::write(&path, damaged).unwrap();
            assert_eq!(read_rules(&store), []);
        }
    }
}
