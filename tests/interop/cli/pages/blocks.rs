//! Every block of the manual has a test that reads it, or is marked as `text` (docs/testing.md).

use std::fs;
use std::path::Path;

use homing_kit::manual::{self, blocks, fence};

use super::shown::is_command;
use homing_kit::e2e::Version;

/// `tests/lab/packages/start.sh` takes each block of these pages whose first line names its hosts, and misses none.
const START: &str = "docs/start/";

/// A call by which a test reads one block.
#[derive(Debug, PartialEq)]
struct BlockCall {
    page: String,
    /// `None`: the blocks for both versions of Dovecot.
    kind: Option<String>,
    keyword: String,
}

impl BlockCall {
    /// Parses the text behind the opening parenthesis. `None`: it does not name a page by literals.
    fn parse(arguments: &str) -> Option<BlockCall> {
        let (page, rest) = literal(arguments)?;
        let rest = rest.strip_prefix(',')?;
        let kind = literal(rest).map(|(kind, _)| kind);
        let (_, rest) = rest.split_once(',')?;
        let (keyword, _) = literal(rest)?;
        Some(BlockCall {
            page: page.to_owned(),
            kind: kind.map(str::to_owned),
            keyword: keyword.to_owned(),
        })
    }

    fn reads(&self, page: &str, kind: &str, block: &str) -> bool {
        let is_of_its_kind = match &self.kind {
            Some(own) => own == kind,
            None => [Version::V23, Version::V24].map(fence).contains(&kind),
        };
        self.page == page && is_of_its_kind && block.contains(&self.keyword)
    }
}

/// The string literal at the start of `text`, and what follows it.
fn literal(text: &str) -> Option<(&str, &str)> {
    text.trim_start().strip_prefix('"')?.split_once('"')
}

/// The calls in Rust or Python, outside comments.
fn calls_in(source: &str) -> Vec<BlockCall> {
    if !source.contains("block(") {
        return Vec::new();
    }
    let is_code = |line: &&str| !line.trim_start().starts_with(['/', '#']);
    let code: String = source.lines().filter(is_code).collect();
    let arguments = code.split("block(").skip(1);
    arguments.filter_map(BlockCall::parse).collect()
}

fn calls_below(directory: &Path) -> Vec<BlockCall> {
    let mut calls = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory of tests") {
        let path = entry.expect("an entry").path();
        let extension = path.extension().unwrap_or_default();
        if path.is_dir() && !path.ends_with("target") {
            calls.extend(calls_below(&path));
        } else if extension == "rs" || extension == "py" {
            calls.extend(calls_in(&fs::read_to_string(&path).expect("a source")));
        }
    }
    calls
}

/// Whether `commands_of_the_pages_work` runs all of a plain block. It skips the lines that are no commands.
fn has_only_commands(block: &str) -> bool {
    let joined = block.replace("\\\n", " ");
    let mut lines = joined.lines().map(str::trim);
    // In a transcript the lines without a prompt are output.
    if joined.trim_start().starts_with("$ ") {
        let mut typed = lines.filter_map(|line| line.strip_prefix("$ "));
        return typed.all(is_command);
    }
    lines.all(|line| line.is_empty() || line.starts_with('#') || is_command(line))
}

/// Whether a block begins as `# on all proxies` or `# FILE on the MTA` does.
fn names_hosts(block: &str) -> bool {
    let first_line = block.lines().next().unwrap_or_default();
    first_line.starts_with('#') && first_line.contains(" on ")
}

/// The first line of each block of a page that no test reads.
fn untested(page: &str, text: &str, calls: &[BlockCall]) -> Vec<String> {
    let mut found = Vec::new();
    for (kind, block) in blocks(text) {
        let is_tested = match kind {
            "text" => true,
            _ if page.starts_with(START) && names_hosts(block) => true,
            // The other blocks of TOML are settings, with which `tests/interop/recipes/settings.rs` starts Homing.
            "toml" if !block.starts_with("format = ") => true,
            "" | "sh" if has_only_commands(block) => true,
            _ => calls.iter().any(|call| call.reads(page, kind, block)),
        };
        if !is_tested {
            let first_line = block.lines().next().unwrap_or_default();
            found.push(format!("{page}: [{kind}] {}", first_line.trim()));
        }
    }
    found
}

#[test]
fn a_test_reads_every_block_of_the_manual() {
    let calls = calls_below(&manual::repository().join("tests"));
    let mut faults = Vec::new();
    for page in manual::pages() {
        faults.extend(untested(&page, &manual::read(&page), &calls));
    }
    assert!(
        faults.is_empty(),
        "no test reads these blocks. Run each by homing_kit::manual::block, or mark output as `text`:\n{}",
        faults.join("\n")
    );
}

#[test]
fn blocks_without_a_test_are_found() {
    let source = r#"
        let first = block("new", "postfix", "relayhost");
        let second = dovecot_block(
            "new",
            tier.version(),
            "passdb",
        );
        // block("new", "postfix", "mynetworks")
        let third = block("other", "bash", "exit");
    "#;
    let page = [
        ("postfix", "relayhost = x"),
        ("postfix", "mynetworks = x"),
        ("dovecot-2.4", "passdb x {"),
        ("conf", "passdb y {"),
        ("bash", "exit"),
        ("", "# why\nhoming status \\\n  --json"),
        ("", "homing status\nbackend imaps"),
        ("", "$ homing status\n10.2.0.11 up"),
        ("text", "10.2.0.11 up"),
    ];
    let page = page.map(|(kind, block)| format!("```{kind}\n{block}\n```\n"));
    assert_eq!(
        untested("new", &page.concat(), &calls_in(source)),
        [
            "new: [postfix] mynetworks = x",
            "new: [conf] passdb y {",
            "new: [bash] exit",
            "new: [] homing status",
        ]
    );
}
