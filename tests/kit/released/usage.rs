//! Commands, arguments and options of a program, read from its help.

use std::path::Path;
use std::process::{Command, Stdio};

use super::record::Facts;

/// Most arguments that are looked at where there may be any number.
const MANY: usize = 5;

/// All commands of `program`, whose name is `name`.
pub fn of(program: &Path, name: &str) -> Facts {
    let mut facts = Facts::default();
    describe(program, &[name.to_owned()], &mut facts);
    facts
}

/// Adds the facts of `commands`, which the program has though its help does not list them.
pub fn add_unlisted<'c>(
    program: &Path,
    name: &str,
    commands: impl Iterator<Item = &'c str>,
    facts: &mut Facts,
) {
    for command in commands {
        describe(program, &[name.to_owned(), command.to_owned()], facts);
    }
}

/// Whether the program takes these words: it says their help.
pub fn takes(program: &Path, words: &[&str]) -> bool {
    help(program, words).is_some()
}

fn help(program: &Path, words: &[&str]) -> Option<String> {
    let output = Command::new(program)
        .args(words)
        .arg("--help")
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|error| panic!("{}: {error}", program.display()));
    let text = String::from_utf8(output.stdout).expect("text");
    output.status.success().then_some(text)
}

fn describe(program: &Path, command: &[String], facts: &mut Facts) {
    let words: Vec<&str> = command[1..].iter().map(String::as_str).collect();
    let text = help(program, &words).unwrap_or_else(|| panic!("{command:?} has no help"));
    let subject = command.join(" ");
    facts.add(&subject, "is a command");
    let mut number = 0;
    let mut usage = true;
    for (section, item) in items(&text) {
        let (head, rest) = item.split_once("  ").unwrap_or((&item, ""));
        match section.as_str() {
            "Usage" if usage => {
                usage = false;
                let begin = item.strip_prefix(&subject).expect("the command's name");
                arguments(&subject, begin, facts);
            }
            "Commands" if head != "help" => {
                describe(program, &[command, &[head.to_owned()]].concat(), facts);
            }
            "Arguments" => {
                number += 1;
                values(&subject, &format!("argument {number}"), rest, facts);
            }
            "Options" => {
                let value = if head.contains('<') { " VALUE" } else { "" };
                let names = head.split([' ', ',']).filter(|word| word.starts_with('-'));
                for name in names {
                    facts.add(&subject, format!("{name}{value}"));
                    values(&subject, name, rest, facts);
                }
            }
            _ => {}
        }
    }
}

/// Each entry of each section as one line: what it is called, two blanks, what it is.
fn items(text: &str) -> Vec<(String, String)> {
    let mut section = String::new();
    let mut items: Vec<(String, String)> = Vec::new();
    for line in text.lines() {
        let indent = line.len() - line.trim_start().len();
        let is_option = section == "Options";
        let is_new = match indent {
            0 => false,
            2 => true,
            6 => is_option && line.trim_start().starts_with("--"),
            7 => section == "Usage",
            _ => false,
        };
        if let Some((name, rest)) = line.split_once(':').filter(|_| indent == 0) {
            section = if name.ends_with(" options") {
                "Options"
            } else {
                name
            }
            .to_owned();
            if !rest.is_empty() {
                items.push((section.clone(), rest.trim().to_owned()));
            }
        } else if is_new {
            items.push((section.clone(), line.trim().to_owned()));
        } else if let Some((_, item)) = items.last_mut().filter(|_| indent > 0) {
            *item += "  ";
            *item += line.trim();
        }
    }
    items
}

/// How many arguments there may be, and what there must be, by the line of usage.
fn arguments(subject: &str, usage: &str, facts: &mut Facts) {
    let mut words = usage.split_whitespace();
    let mut most = 0;
    while let Some(word) = words.next() {
        if word.starts_with("--") {
            facts.add(subject, format!("needs {word}"));
            // Its value.
            words.next();
            continue;
        }
        if matches!(word, "[OPTIONS]" | "<COMMAND>" | "[COMMAND]") {
            continue;
        }
        most += 1;
        if word.starts_with('<') {
            facts.add(subject, format!("needs argument {most}"));
        }
        if word.ends_with("...") {
            most = MANY;
        }
    }
    for number in 1..=most {
        facts.add(subject, format!("argument {number}"));
    }
}

/// What an option or an argument may be, and what it is without being given.
fn values(subject: &str, name: &str, text: &str, facts: &mut Facts) {
    let of = |begin| {
        let (_, rest) = text.split_once(begin)?;
        rest.split_once(']').map(|(inner, _)| inner.trim())
    };
    for value in of("[possible values:")
        .into_iter()
        .flat_map(|it| it.split(", "))
    {
        facts.add(subject, format!("{name} may be {value}"));
    }
    // More than a word is a description.
    if let Some(value) = of("[default:").filter(|it| !it.contains(' ')) {
        facts.add(subject, format!("{name} is {value} by default"));
    }
}
