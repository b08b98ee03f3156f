//! What is said of a key that does not exist.

use super::foreign_names::foreign_name;
use super::problem::Problems;
use crate::schema::table::{self, ListenerKey, TABLE};

/// An unknown key of a table: what is wrong with it, and what would be right. Keys below `[[listener]]` belong to it,
/// also behind an empty line.
pub(crate) fn unknown_in(
    problems: &Problems<'_>,
    table: &str,
    name: &str,
    known: &[ListenerKey],
) -> (String, String) {
    if table::find(name).is_none() {
        let hint = match foreign_name(name) {
            Some(ours) if table == "listener" => ours.to_owned(),
            _ if problems.advises() => nearest(name, known.iter().map(|it| it.name)),
            _ => String::new(),
        };
        return (format!("Unknown setting: {name}"), hint);
    }
    let what = format!("{name} stands below [[{table}]] and would be its setting");
    let first = "above the first [[listener]], [[health_check]] and [[tag]]";
    (what, format!("{name} {first}"))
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
    nearest(name, names.chain(["listener", "health_check", "tag"]))
}

/// "did you mean", or all names when none is near.
pub(crate) fn nearest<'k>(name: &str, known: impl Iterator<Item = &'k str>) -> String {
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
