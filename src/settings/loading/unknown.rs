//! What is said of a key that does not exist.

use super::problem::Problems;
use crate::schema::table::{self, ListenerKey};

/// An unknown key of a table: what is wrong with it, and what would be right. Keys below `[[listener]]` belong to it,
/// also behind an empty line.
pub(crate) fn unknown_in(
    problems: &Problems<'_>,
    table: &str,
    name: &str,
    known: &[ListenerKey],
) -> (String, String) {
    if table::find(name).is_none() {
        let hint = nearest(problems, name, known.iter().map(|it| it.name));
        return (format!("Unknown setting: {name}"), hint);
    }
    let what = format!("{name} stands below [[{table}]] and would be its setting");
    let first = "above the first [[listener]], [[health_check]] and [[tag]]";
    (what, format!("{name} {first}"))
}

/// "did you mean", or all names when none is near.
pub(crate) fn nearest<'k>(
    problems: &Problems<'_>,
    name: &str,
    known: impl Iterator<Item = &'k str>,
) -> String {
    if !problems.advises() {
        return String::new();
    }
    let known: Vec<_> = known.collect();
    let distance = |k: &str| strsim::damerau_levenshtein(name, k);
    let best = known
        .iter()
        .min_by_key(|k| distance(k))
        .copied()
        .unwrap_or_default();
    match distance(best) <= 1 + name.chars().count() / 4 {
        true => format!("did you mean {best}?"),
        false => known.join(", "),
    }
}
