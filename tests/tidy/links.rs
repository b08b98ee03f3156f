//! Each link that the program prints, or that a shipped file carries, leads to a page. So do those of the last
//! release.

use std::fs;

use homing_kit::manual;

use super::{all_files, files, say};

/// The anchor of a heading, as mdBook and GitHub make it.
fn anchor(heading: &str) -> String {
    let mut title = heading.trim_start_matches('#').trim().to_lowercase();
    title.retain(|letter| letter.is_alphanumeric() || " -_".contains(letter));
    title.replace(' ', "-")
}

/// Whether the page of a link exists, and has the section that the link may name.
pub fn exists(link: &str) -> bool {
    let (page, section) = link.split_once('#').unwrap_or((link, ""));
    let Ok(text) = fs::read_to_string(manual::repository().join(page)) else {
        return false;
    };
    let lines = text.split("```").step_by(2).flat_map(str::lines);
    let mut headings = lines.filter(|line| line.starts_with('#'));
    section.is_empty() || headings.any(|heading| anchor(heading) == section)
}

/// The links into the manual that a text has. A capitalised section behind a comma becomes an anchor.
fn links(text: &str) -> Vec<String> {
    let is_in_link = |letter: char| letter.is_alphanumeric() || "._/-#".contains(letter);
    let mut found = Vec::new();
    for (at, _) in text.match_indices("docs/") {
        let line = text[at..].lines().next().unwrap_or_default();
        let length = line
            .find(|letter| !is_in_link(letter))
            .unwrap_or(line.len());
        let (link, rest) = line.split_at(length);
        let section = rest
            .strip_prefix(", ")
            .and_then(|rest| rest.split_once(')'));
        found.push(match section {
            Some((title, _)) if title.starts_with(char::is_uppercase) => {
                format!("{link}#{}", anchor(title))
            }
            _ => link.trim_end_matches('.').to_owned(),
        });
    }
    found.retain(|link| link.contains(".md"));
    found
}

#[test]
fn links_of_the_program_and_of_shipped_files_lead_to_a_page() {
    let (mut faults, mut count) = (Vec::new(), 0);
    let shipped = all_files("dist");
    let sources = ["rs", "js", "html"].map(|ending| files("src", ending));
    for path in sources.into_iter().flatten().chain(shipped) {
        let text = fs::read_to_string(&path).unwrap_or_default();
        for link in links(&text) {
            count += 1;
            if !exists(&link) {
                faults.push(format!("{}: no {link}", path.display()));
            }
        }
    }
    assert!(count > 100, "only {count} links are found");
    say(&faults);
}

#[test]
fn links_of_the_last_release_lead_to_a_page() {
    let mut broken = Vec::from_iter(
        include_str!("released_links.txt")
            .lines()
            .map(str::to_owned),
    );
    broken.retain(|line| !line.starts_with('#') && !exists(line));
    say(&broken);
}
