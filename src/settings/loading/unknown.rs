//! What is said of a key that does not exist.

use super::foreign_names::foreign_name;
use super::problem::Problems;
use crate::schema::table::{self, HEALTH_KEYS, LISTENER_KEYS, ListenerKey, TABLE, TAG_KEYS};

/// More names than this are a list to search, and no suggestion.
const MAX_SUGGESTIONS: usize = 5;

/// Reports an unknown key of a table. Keys below `[[listener]]` belong to it, also behind an empty line.
pub(crate) fn unknown_in(
    problems: &mut Problems<'_>,
    at: usize,
    table: &str,
    name: &str,
    known: &[ListenerKey],
) {
    let key = format!("{table}.{name}");
    if table::find(name).is_none() {
        let hint = match foreign_name(name) {
            Some(ours) if table == "listener" => ours.to_owned(),
            _ if problems.advises() => nearest(name, known.iter().map(|it| it.name)),
            _ => String::new(),
        };
        return problems.unknown(at, &key, name, hint);
    }
    let what = format!("{name} stands below [[{table}]] and would be its setting");
    let first = "above the first [[listener]], [[health_check]] and [[tag]]";
    problems.error(Some(at), &key, what, format!("{name} {first}"));
}

/// What to write in place of an unknown setting.
pub fn suggestion(name: &str) -> String {
    if let Some(ours) = foreign_name(name) {
        return ours.to_owned();
    }
    let older = TABLE
        .iter()
        .filter(|spec| spec.name != spec.preferred_name)
        .map(|spec| spec.name);
    let names = TABLE.iter().map(|spec| spec.preferred_name).chain(older);
    let mut known = Vec::from_iter(names.map(str::to_owned));
    for (table, keys) in [
        ("listener", &LISTENER_KEYS[..]),
        ("health_check", &HEALTH_KEYS[..]),
        ("tag", &TAG_KEYS[..]),
    ] {
        known.push(table.to_owned());
        known.extend(keys.iter().map(|key| format!("{table}.{}", key.name)));
    }
    let known = Vec::from_iter(known.iter().map(String::as_str));
    let name = name.to_ascii_lowercase();
    let candidates = misspelt(&name, &known)
        .map_or_else(|| sharing_most_words(&name, &known), |meant| vec![meant]);
    let mut similar = Vec::new();
    for candidate in candidates {
        let current = table::find(candidate).map_or(candidate, |spec| spec.preferred_name);
        if !similar.contains(&current) {
            similar.push(current);
        }
    }
    match similar.is_empty() {
        true => "a setting that `homing config explain` lists".to_owned(),
        false => format!("did you mean {}?", similar.join(" or ")),
    }
}

/// "did you mean", or all names when none is near.
pub(crate) fn nearest<'k>(name: &str, known: impl Iterator<Item = &'k str>) -> String {
    let known: Vec<_> = known.collect();
    match misspelt(name, &known) {
        Some(meant) => format!("did you mean {meant}?"),
        None => known.join(", "),
    }
}

/// The known name that differs from `name` by a few typing errors.
fn misspelt<'k>(name: &str, known: &[&'k str]) -> Option<&'k str> {
    let distance = |candidate: &&str| strsim::damerau_levenshtein(name, candidate);
    known
        .iter()
        .copied()
        .min_by_key(distance)
        .filter(|best| distance(best) <= 1 + name.chars().count() / 4)
}

/// The known names that have the most words of `name`, the shortest first.
fn sharing_most_words<'k>(name: &str, known: &[&'k str]) -> Vec<&'k str> {
    const SEPARATORS: [char; 3] = ['_', '-', '.'];
    let is_wanted = |word: &&str| {
        name.split(SEPARATORS)
            .any(|wanted| wanted.trim_end_matches('s') == word.trim_end_matches('s'))
    };
    let shared = |candidate: &&str| candidate.split(SEPARATORS).filter(is_wanted).count();
    let most = known.iter().map(shared).max().filter(|count| *count > 0);
    let mut best = Vec::from_iter(
        known
            .iter()
            .copied()
            .filter(|candidate| Some(shared(candidate)) == most),
    );
    best.sort_by_key(|candidate| candidate.len());
    best.truncate(MAX_SUGGESTIONS);
    best
}
