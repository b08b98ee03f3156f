//! Names that customers may give their mailboxes. The map's own parser says which of them an export must omit.

use std::collections::BTreeSet;

use homing_mail::name::home_key;
use homing_mail::user_map::map_line;

/// Different mailboxes, with each doubtful character at the start, in the middle and at the end.
pub fn customer_names() -> Vec<String> {
    let ranges = [
        '\u{1}'..='\u{a1}',
        '\u{2ff}'..='\u{300}',
        '\u{36f}'..='\u{370}',
        '\u{2000}'..='\u{2030}',
        '\u{3098}'..='\u{309b}',
        '\u{feff}'..='\u{feff}',
        '\u{fffd}'..='\u{fffd}',
    ];
    let mut names = Vec::from(["", "*", "*@x", "jörg@bücher.example"].map(str::to_owned));
    names.extend([253, 254].map(|length| "a".repeat(length) + "@x"));
    // Too long only in Unicode.
    names.push(format!(
        "a@{}x",
        format!("xn--fiq{}.", "a".repeat(50)).repeat(2)
    ));
    for (number, sign) in ranges.into_iter().flatten().enumerate() {
        names.push(format!("{sign}a{number}@x"));
        names.push(format!("b{number}{sign}b@x"));
        names.push(format!("c{number}@x{sign}"));
    }
    names
}

/// Whether a line of a map can stand for this mailbox alone.
pub fn fits_a_map(name: &str) -> bool {
    let is_wildcard = name == "*" || name.starts_with('@');
    !is_wildcard && home_key(name.as_bytes()).len() <= 255 && map_line(name, "tag").is_some()
}

/// `map` has `tag` for each of [`customer_names`] that fits, and the export has `said` a line about each other one.
#[track_caller]
pub fn assert_only_bad_names_are_omitted(map: &str, tag: &str, said: &str) {
    let lines = BTreeSet::from_iter(map.lines());
    let mut omitted = 0;
    for name in customer_names() {
        let is_exported = lines.contains(format!("{name} {tag}").as_str());
        assert_eq!(is_exported, fits_a_map(&name), "{name:?}");
        omitted += usize::from(!is_exported);
    }
    assert_eq!(said.matches("a map cannot have").count(), omitted, "{said}");
}
