//! The tables of modules in doc comments.

use std::fs;

use super::{say, sources};

/// The modules that a file declares, but for tests.
fn declared(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut before = "";
    for line in text.lines() {
        let parts = line.strip_suffix(';').and_then(|it| it.split_once("mod "));
        if let Some((visibility, name)) = parts
            && (visibility.is_empty() || visibility.starts_with("pub"))
            && before != "#[cfg(test)]"
        {
            found.push(name);
        }
        before = line;
    }
    found
}

/// Readers take such a table for the whole list.
#[test]
fn a_table_of_modules_names_all() {
    let (mut faults, mut count) = (Vec::new(), 0);
    let heads = sources().into_iter();
    for path in heads.filter(|path| path.ends_with("mod.rs") || path.ends_with("lib.rs")) {
        let text = fs::read_to_string(&path).unwrap();
        let rows = text.lines().filter_map(|line| line.strip_prefix("//! |"));
        let cells = rows.filter_map(|row| row.split('|').next());
        let is_end = |c: char| !c.is_alphanumeric() && c != '_';
        let named: Vec<&str> = cells.flat_map(|cell| cell.split(is_end)).collect();
        let (there, missing): (Vec<&str>, Vec<&str>) = declared(&text)
            .into_iter()
            .partition(|name| named.contains(name));
        // Other tables name no module.
        if !there.is_empty() {
            count += 1;
            let fault = |name| format!("{}: no row for {name}", path.display());
            faults.extend(missing.into_iter().map(fault));
        }
    }
    assert!(count > 20, "only {count} tables of modules");
    say(&faults);
}
