//! The shape of the manual: its size, its contents, how pages begin, and whom they speak of.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use homing_kit::manual::{self, blocks};

use super::links::MOVED;
use super::{files, say};

const CONTENTS: &str = "docs/README.md";
/// The parts that an administrator reads from end to end, in an evening.
const EVENING_PARTS: [&str; 3] = ["docs/start/", "docs/operate/", "tuning.md"];
const EVENING_WORDS: usize = 13_000;
/// The parts in which a topic has one page.
const TOPICS: [&str; 5] = [
    "docs/start/",
    "docs/operate/",
    "docs/guides/",
    "docs/migrate/",
    "docs/stacks/",
];
/// A longer page has a second topic in it, or repeats the reference.
const TOPIC_WORDS: usize = 2_200;
/// Pages that nobody reads from end to end.
const REFERENCE: [&str; 3] = ["docs/reference/", CONTENTS, MOVED];
/// Pages about Homing as Dovecot's director.
const DIRECTOR_MODE: &str = "docs/appendix/";
/// Pages about the wire and the source.
const FOR_DEVELOPERS: [&str; 2] = ["docs/protocol/", "docs/testing.md"];
/// A shorter block is quicker to read than a link to it.
const REPEATED_LINES: usize = 3;

fn is_in(parts: &[&str], page: &str) -> bool {
    parts.iter().any(|part| page.starts_with(part))
}

/// The words of a page in lower case, without blocks, code, the targets of links and the wire's `DIRECTOR`.
fn prose(page: &str) -> String {
    let text = manual::read(page);
    let sentences: String = text.split("```").step_by(2).collect();
    let plain: String = sentences.split('`').step_by(2).collect();
    let mut parts = plain.split("](");
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|part| part.split_once(')').map_or("", |(_, after)| after));
    let words = [first].into_iter().chain(rest);
    Vec::from_iter(words.flat_map(str::split_whitespace))
        .join(" ")
        .replace("DIRECTOR", "")
        .to_lowercase()
}

#[test]
fn start_and_operate_take_an_evening_and_the_readme_is_short() {
    let mut pages = manual::pages();
    pages.retain(|page| is_in(&EVENING_PARTS, page));
    let words = |page: &String| manual::read(page).split_whitespace().count();
    let all: usize = pages.iter().map(words).sum();
    assert!(pages.len() > 8 && all <= EVENING_WORDS, "{all} words");
    // The demo's test holds its output to one screen.
    let demo = manual::block("README.md", "text", "All checks passed.");
    let readme = manual::read("README.md").replace(&demo, "");
    assert!(readme.lines().count() <= 130);
}

#[test]
fn a_page_is_a_short_topic_or_a_reference() {
    let mut faults = Vec::new();
    for page in manual::pages() {
        let is_exempt = is_in(&REFERENCE, &page)
            || is_in(&FOR_DEVELOPERS, &page)
            || page.starts_with(DIRECTOR_MODE);
        if is_exempt || !page.starts_with("docs/") {
            continue;
        }
        let words = manual::read(&page).split_whitespace().count();
        if !is_in(&TOPICS, &page) {
            faults.push(format!(
                "{page} is in no part: details belong on their topic's page"
            ));
        } else if words > TOPIC_WORDS {
            faults.push(format!("{page} has {words} words"));
        }
    }
    say(&faults);
}

#[test]
fn no_block_stands_twice() {
    let (mut seen, mut faults) = (BTreeMap::new(), Vec::new());
    // A start page needs no other page, so it has a copy of the guide's lines.
    let copy = manual::block(
        "docs/start/three-proxies.md",
        "postfix",
        "virtual_transport",
    );
    assert!(copy.ends_with(&manual::block(
        "docs/guides/delivery.md",
        "postfix",
        "virtual_transport"
    )));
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
                && block != copy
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

/// Names of the wire stand in backquotes.
#[test]
fn developers_pages_have_the_words_of_the_glossary() {
    let terms = [
        ("takeover", "upgrade"),
        ("vhosts", "weight"),
        ("a host is", "backend"),
        ("unknown host", "backend"),
        ("named members", "named proxies"),
        ("mail program", "client"),
    ];
    let mut pages = manual::pages();
    pages.retain(|page| is_in(&FOR_DEVELOPERS, page));
    pages.extend(["ARCHITECTURE.md", "CONTRIBUTING.md"].map(str::to_owned));
    let mut faults = Vec::new();
    for page in pages {
        let text = prose(&page);
        let found = terms.iter().filter(|(word, _)| text.contains(*word));
        faults.extend(found.map(|(word, term)| format!("{page}: \"{word}\": write \"{term}\"")));
    }
    say(&faults);
}

#[test]
fn each_page_begins_with_its_purpose_and_an_example() {
    let mut faults = Vec::new();
    for page in manual::pages() {
        if !page.starts_with("docs/") && page != "tuning.md"
            || is_in(&FOR_DEVELOPERS, &page)
            || page == MOVED
        {
            continue;
        }
        let text = manual::read(&page);
        let beginning = text.split("\n## ").next().unwrap_or_default();
        let purpose = beginning.lines().nth(2).unwrap_or_default();
        let has_example = blocks(beginning).iter().any(|(kind, _)| *kind != "text");
        // These begin with a line of the log, and with a table of hosts.
        let is_exempt = page.ends_with("/log.md") || page.ends_with("/production.md");
        if purpose.starts_with(['|', '#']) || purpose.starts_with("```") || purpose.is_empty() {
            faults.push(format!("{page} does not begin with its purpose"));
        } else if !has_example && !is_exempt {
            faults.push(format!("{page} has no example before its first section"));
        }
    }
    say(&faults);
}

#[test]
fn a_member_of_the_ring_is_a_proxy() {
    let mut faults = Vec::new();
    for page in manual::pages() {
        if page.starts_with(DIRECTOR_MODE) {
            continue;
        }
        let text = prose(&page);
        for sentence in text.split(['|', '\n']).flat_map(|cell| cell.split(". ")) {
            let mut words = sentence.split(|it: char| !it.is_alphanumeric() && it != '_');
            let has_word = words.any(|word| word == "director" || word == "directors");
            if has_word && !sentence.contains("dovecot") {
                faults.push(format!("{page}: {sentence}"));
            }
        }
    }
    say(&faults);
}

#[test]
fn only_the_page_on_upgrades_speaks_of_older_homings() {
    let phrases = [
        "older homing",
        "earlier homing",
        "older release",
        "earlier release",
        "older version of homing",
        "0.1.0",
    ];
    let mut faults = Vec::new();
    for page in manual::pages() {
        let text = format!(" {}", prose(&page));
        let found = phrases.iter().filter(|it| text.contains(&format!(" {it}")));
        if page != "docs/operate/upgrades.md" && page != "docs/testing.md" {
            faults.extend(found.map(|phrase| format!("{page}: {phrase}")));
        }
    }
    say(&faults);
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

#[test]
fn troubleshooting_begins_with_every_cause_of_the_verdict() {
    let page = manual::read("docs/operate/troubleshooting.md");
    let first_section = page.split("\n## ").nth(1).expect("a section");
    let code = manual::read("src/api/verdict/document.rs");
    let (_, table) = code.split_once("\ncauses! {").expect("the causes");
    let rows = table.lines().take_while(|line| *line != "}");
    let mut causes = Vec::from_iter(rows.filter_map(|row| row.split('"').nth(1)));
    assert!(causes.len() > 20, "only {causes:?} are found");
    causes.retain(|cause| !first_section.contains(&format!("`{cause}`")));
    assert!(causes.is_empty(), "the table lacks {causes:?}");
}
