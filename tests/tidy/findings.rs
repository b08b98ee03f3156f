//! The table of findings, and its page in the manual.

use std::fmt::Write;
use std::fs;

use homing_core::findings::{Answer, Cause, Declaration, Statement, declarations};
use homing_kit::manual;

use super::{files, links, say};

const PAGE: &str = "docs/reference/findings.md";
/// The page's own text ends before this heading, and the generated list follows it.
const LIST: &str = "\n## The list\n";

fn answers(statement: &Statement) -> String {
    let verdict = statement.answer.word().replace('_', " ");
    match statement.own_answer {
        Answer::Yes => verdict,
        own => format!("{verdict}; own: {}", own.word()),
    }
}

/// The words of a finding, without the culprits before a proxy's own.
fn words(statement: &Statement) -> String {
    let heading = statement.heading.replace("{}", "CULPRIT");
    let mut parts = vec![heading.as_str(), &statement.text];
    parts.retain(|part| !["", "CULPRIT"].contains(part));
    parts.join(": ").replace('[', "\\[")
}

fn row(declaration: &Declaration) -> String {
    let Declaration {
        example,
        advice,
        manual,
    } = declaration;
    let Statement {
        code, next_command, ..
    } = example;
    let link = match manual.strip_prefix("docs/") {
        Some(page) => format!("../{page}"),
        None => format!("../../{manual}"),
    };
    let (answers, words) = (answers(example), words(example));
    format!("| `{code}` | {answers} | {words} | `{next_command}` | {advice} [More]({link}) |\n")
}

fn list() -> String {
    let declarations = declarations();
    let mut list = String::new();
    for &cause in Cause::ALL {
        write!(list, "\n### `{}`\n\n{}\n\n", cause.word(), cause.about()).unwrap();
        list += "| `code` | at worst | it says | next command | meaning and remedy |\n|---|---|---|---|---|\n";
        let of_cause = declarations
            .iter()
            .filter(|declaration| declaration.example.cause == cause);
        list.extend(of_cause.map(row));
    }
    list
}

#[test]
fn the_manual_lists_the_table() {
    let page = manual::read(PAGE);
    let (introduction, _) = page.split_once(LIST).expect("the list");
    let current = format!("{introduction}{LIST}{}", list());
    if std::env::var_os("HOMING_RECORD").is_some() {
        return fs::write(manual::repository().join(PAGE), current).unwrap();
    }
    assert!(
        page == current,
        "run HOMING_RECORD=1 cargo test --workspace --test tidy findings"
    );
}

#[test]
fn each_finding_has_a_rule_and_a_place_in_the_manual() {
    let code = String::from_iter(
        files("src", "rs")
            .iter()
            .map(|path| fs::read_to_string(path).unwrap()),
    );
    let is_end = |letter: char| !letter.is_alphanumeric() && letter != '_';
    let calls = code
        .split("findings::")
        .filter_map(|rest| rest.split(is_end).next());
    let stated = Vec::from_iter(calls);
    let mut faults = Vec::new();
    for Declaration {
        example, manual, ..
    } in declarations()
    {
        if !stated.contains(&example.code) {
            faults.push(format!("no rule calls findings::{}", example.code));
        }
        if !links::exists(manual) {
            faults.push(format!("{}: no {manual}", example.code));
        }
        if example.cause.is_note() && example.answer != Answer::Yes {
            faults.push(format!("{}: a note changes no verdict", example.code));
        }
    }
    say(&faults);
}
