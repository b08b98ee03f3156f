//! What comments must hold.

use std::fs;

use super::{say, sentences, sources, vague};

/// A longer sentence must be read twice.
const SENTENCE_WORDS: usize = 40;

#[test]
fn comments_have_plain_words() {
    let mut faults = Vec::new();
    for path in sources() {
        let text = fs::read_to_string(&path).unwrap();
        for (at, line) in text.lines().enumerate() {
            let comment = line.trim_start().strip_prefix("//");
            let found = comment.into_iter().flat_map(vague);
            let found = found.filter(|it| *it != "no longer");
            faults.extend(found.map(|it| format!("{}:{}: \"{it}\"", path.display(), at + 1)));
        }
    }
    say(&faults);
}

/// A tooltip shows one comment, without the neighbour to which a pronoun would refer.
#[test]
fn no_doc_comment_begins_with_a_pronoun() {
    const PRONOUNS: [&str; 7] = ["It", "Its", "That", "Those", "These", "They", "Their"];
    let mut faults = Vec::new();
    for path in sources() {
        let mut in_comment = false;
        for (at, line) in fs::read_to_string(&path).unwrap().lines().enumerate() {
            let comment = line.trim_start().strip_prefix("///");
            let first_word = comment.and_then(|text| text.split_whitespace().next());
            if !in_comment && first_word.is_some_and(|word| PRONOUNS.contains(&word)) {
                faults.push(format!("{}:{}: {}", path.display(), at + 1, line.trim()));
            }
            in_comment = comment.is_some();
        }
    }
    say(&faults);
}

/// The paragraphs of comments, without tables and blocks. Each has the line where it begins.
fn paragraphs(text: &str) -> Vec<(usize, String)> {
    let mut found = vec![(1, String::new())];
    let (mut before, mut in_block) = ("", false);
    for (at, line) in text.lines().enumerate() {
        let line = line.trim_start();
        let marks = ["//!", "///", "//"];
        let mark = marks.into_iter().find(|it| line.starts_with(it));
        let mark = mark.unwrap_or_default();
        let inner = &line[mark.len()..];
        let words = inner.trim();
        let is_fence = words.starts_with("```");
        in_block = !mark.is_empty() && in_block != is_fence;
        let is_drawn = in_block || is_fence || words.starts_with('|') || inner.starts_with("     ");
        let is_text = !mark.is_empty() && !words.is_empty() && !is_drawn;
        let is_item = words.starts_with("* ") || words.starts_with("- ");
        if !is_text || is_item || mark != before {
            found.push((at + 1, String::new()));
        }
        if is_text && let Some((_, paragraph)) = found.last_mut() {
            paragraph.push_str(words);
            paragraph.push(' ');
        }
        before = if is_text { mark } else { "" };
    }
    found
}

#[test]
fn comments_have_short_sentences() {
    let text = "//! a\n//! b.\n\n/// * c\n/// d\n/// | e |\nlet f; // g\n";
    let mut found = paragraphs(text);
    found.retain(|(_, words)| !words.is_empty());
    assert_eq!(found, [(1, "a b. ".to_owned()), (4, "* c d ".to_owned())]);
    let mut faults = Vec::new();
    for path in sources() {
        for (begun, paragraph) in paragraphs(&fs::read_to_string(&path).unwrap()) {
            for sentence in sentences(&paragraph) {
                let has_letter = |word: &&str| word.contains(char::is_alphanumeric);
                let words = sentence.split_whitespace().filter(has_letter).count();
                if words > SENTENCE_WORDS {
                    let place = path.display();
                    faults.push(format!("{place}:{begun}: {words} words: {sentence}"));
                }
            }
        }
    }
    say(&faults);
}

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
