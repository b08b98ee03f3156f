//! What the manual must list, and its recipes, each of which stands once.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use homing_kit::manual::{self, block, blocks};

use super::{files, say};

const CONTENTS: &str = "docs/README.md";
/// Pages about the wire and the source.
const FOR_DEVELOPERS: [&str; 2] = ["docs/protocol/", "docs/testing.md"];
/// A shorter block is quicker to read than a link to it.
const REPEATED_LINES: usize = 3;

fn is_in(parts: &[&str], page: &str) -> bool {
    parts.iter().any(|part| page.starts_with(part))
}

#[test]
fn the_manual_has_the_packages_line_for_needrestart() {
    let line = block("docs/operate/upgrades.md", "perl", "nrconf");
    assert!(manual::read("dist/needrestart/homing.conf").contains(&line));
}

#[test]
fn no_block_stands_twice() {
    let (mut seen, mut faults) = (BTreeMap::new(), Vec::new());
    for page in manual::pages() {
        // The README repeats the first steps.
        if page == "README.md" {
            continue;
        }
        let text = manual::read(&page);
        for (_, block) in blocks(&text) {
            let mut lines = Vec::from_iter(block.lines().map(str::trim));
            lines.retain(|line| !line.is_empty() && !line.starts_with('#'));
            if lines.len() >= REPEATED_LINES
                && let Some(first) = seen.insert(lines.join("\n"), page.clone())
            {
                faults.push(format!("{page} repeats a block of {first}: {}", lines[0]));
            }
        }
    }
    say(&faults);
}

/// The site has only the pages of these two lists.
#[test]
fn the_contents_list_the_operators_pages_and_the_architecture_the_others() {
    let contents = manual::read(CONTENTS);
    let architecture = manual::read("ARCHITECTURE.md");
    let beginning = architecture.split("\n## ").next().unwrap_or_default();
    let mut misplaced = manual::pages();
    misplaced.retain(|page| page != CONTENTS && page != "README.md");
    misplaced.retain(|page| {
        let outside = format!("../{page}");
        let link = page.strip_prefix("docs/").unwrap_or(&outside);
        let is_in_contents = contents.contains(&format!("]({link})"));
        if is_in(&FOR_DEVELOPERS, page) {
            is_in_contents || !beginning.contains(&format!("]({page})"))
        } else {
            !is_in_contents
        }
    });
    say(&misplaced);
}

#[test]
fn the_reference_has_every_metric() {
    let page = manual::read("docs/reference/metrics.md");
    let (mut faults, mut count) = (Vec::new(), 0);
    for path in files("src", "rs") {
        let code = fs::read_to_string(&path).unwrap();
        let code = code.split("#[cfg(test)]").next().unwrap_or_default();
        let is_declaring = ["Kind::", "Counter::"].iter().any(|it| code.contains(it));
        for rest in code.split("\"homing_").skip(1).filter(|_| is_declaring) {
            let name = rest.split(|it: char| !it.is_alphanumeric() && it != '_');
            let name = format!("`homing_{}", name.take(1).collect::<String>());
            count += 1;
            if !page.contains(&name) {
                faults.push(format!("{}: {name}` is not listed", path.display()));
            }
        }
    }
    assert!(count > 100, "only {count} metrics are found");
    say(&faults);
}

/// A summary of an alert, with a word in capitals for each template.
fn without_templates(summary: &str) -> String {
    let mut parts = summary.trim_matches('"').split("{{");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for (template, rest) in parts.filter_map(|part| part.split_once("}}")) {
        let label = template.trim().strip_prefix("$labels.");
        text += &match label {
            Some("director") => "PROXY".to_owned(),
            Some(label) => label.to_uppercase(),
            None => "N".to_owned(),
        };
        text += rest;
    }
    text
}

fn table_of_alerts() -> String {
    let mut table = "| alert | severity | after | summary |\n|---|---|---|---|\n".to_owned();
    let rules = manual::read("dist/prometheus/homing-alerts.yml");
    for rule in rules.split("- alert: ").skip(1) {
        let field = |key| rule.lines().find_map(|it| it.trim().strip_prefix(key));
        let name = rule.lines().next().unwrap();
        let severity = field("labels: {severity: ").unwrap().trim_end_matches('}');
        let after = field("for: ").unwrap_or_default();
        let summary = without_templates(field("summary: ").unwrap());
        writeln!(table, "| `{name}` | {severity} | {after} | {summary} |").unwrap();
    }
    table
}

/// `HOMING_RECORD=1 cargo test --workspace --test tidy alerts` writes it again.
#[test]
fn the_table_of_alerts_is_that_of_the_rules() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/metrics.md");
    let page = fs::read_to_string(&file).unwrap();
    let (before, _) = page.split_once("| alert | severity |").expect("the table");
    let current = before.to_owned() + &table_of_alerts();
    if std::env::var_os("HOMING_RECORD").is_some() {
        return fs::write(file, current).unwrap();
    }
    assert!(
        page == current,
        "run HOMING_RECORD=1 cargo test --workspace --test tidy alerts"
    );
}
