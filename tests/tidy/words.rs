//! Operators search for the terms of their trade. Pages and messages use no other words for these things.

use std::fs;
use std::path::Path;

use super::{files, plain_pages, say};

/// Words to avoid, and the term to use.
const TERMS: [(&str, &str); 20] = [
    ("reader", "client"),
    ("readers", "clients"),
    ("an order", "a command"),
    ("s order", "command"),
    ("orders", "commands"),
    ("certificate ends", "certificate expires"),
    ("certificates end", "certificates expire"),
    ("authority", "CA"),
    ("authorities", "CAs"),
    ("settings file", "configuration file"),
    ("the page", "the dashboard"),
    ("guessers", "brute force"),
    ("guesses passwords", "brute force"),
    ("gentle", "graceful"),
    ("gently", "gracefully"),
    ("none that was given out", "invalid"),
    ("nobody took them", "the output is blocked"),
    ("1 directors", "1 director"),
    ("1 backends", "1 backend"),
    ("1 users", "1 user"),
];

/// Released texts that scripts match, and a sentence about sorting.
const KEPT: [&str; 2] = ["health orders", "rely on an order"];

/// The words of [`TERMS`] in a text. Names do not count: code spans, placeholders, flags and identifiers.
fn avoided(text: &str) -> Vec<String> {
    let text = KEPT
        .iter()
        .fold(text.to_owned(), |text, kept| text.replace(kept, ""));
    let prose: Vec<&str> = text.split('`').step_by(2).collect();
    let prose = prose.join(" code ").to_lowercase();
    let is_in_word = |c: char| c.is_alphanumeric() || "-_/{}".contains(c);
    let words = prose.split(|c| !is_in_word(c)).filter(|it| !it.is_empty());
    let padded = format!(" {} ", words.collect::<Vec<_>>().join(" "));
    let found = TERMS
        .iter()
        .filter(|(word, _)| padded.contains(&format!(" {word} ")));
    found
        .map(|(word, term)| format!("\"{word}\": write \"{term}\""))
        .collect()
}

/// The string literals of Rust code that have several words, up to its module of tests.
pub(super) fn messages(code: &str) -> Vec<String> {
    let code = code.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code = code.replace("'\"'", "").replace("'\\\"'", "");
    let (mut found, mut chars) = (Vec::new(), code.chars().peekable());
    while let Some(c) = chars.next() {
        if c == '/' && chars.peek() == Some(&'/') {
            chars.find(|it| *it == '\n');
        } else if c == '"' {
            let mut literal = String::new();
            while let Some(c) = chars.next().filter(|it| *it != '"') {
                if c == '\\' {
                    chars.next();
                }
                literal.push(c);
            }
            found.push(literal);
        }
    }
    found.retain(|literal| literal.contains(' '));
    found
}

pub(super) fn is_test(path: &Path) -> bool {
    let below = path.strip_prefix(env!("CARGO_MANIFEST_DIR")).unwrap();
    let is_for_tests =
        |part: &str| part == "tests" || part.ends_with("tests.rs") || part == "golden.rs";
    below.to_str().unwrap().split('/').any(is_for_tests)
}

#[test]
fn names_and_comments_are_no_messages() {
    let code = "// \"a reader\"\nf('\"', \"gentle\", \"a \\\" mail \\\n  reader\", \"--gentle {orders} `gentle`\");";
    let counts: Vec<_> = messages(code).iter().map(|it| avoided(it).len()).collect();
    assert_eq!(counts, [1, 0]);
}

#[test]
fn pages_and_messages_use_the_terms_of_the_trade() {
    let mut faults = Vec::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let written = [
        "CHANGELOG.md",
        "docs/reference/settings.md",
        "benches/results.md",
    ];
    let pages = plain_pages()
        .into_iter()
        .chain(written.map(|it| root.join(it)));
    let code = ["src", "loadgen/src"].iter().flat_map(|it| files(it, "rs"));
    for path in pages.chain(code).filter(|path| !is_test(path)) {
        let text = fs::read_to_string(&path).unwrap();
        let texts = match path.extension().is_some_and(|it| it == "rs") {
            true => messages(&text),
            false => text.split("\n\n").map(str::to_owned).collect(),
        };
        let found = texts.iter().flat_map(|text| avoided(text));
        faults.extend(found.map(|fault| format!("{}: {fault}", path.display())));
    }
    say(&faults);
}
