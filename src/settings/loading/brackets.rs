//! Tables in single brackets where there may be several, and double ones are right: `[listener]`.

/// The right form of such a table, by its name or one that is near.
pub(crate) fn array_of(name: &str) -> Option<&'static str> {
    match name {
        "listener" | "listeners" => Some("[[listener]]"),
        "health_check" | "health_checks" => Some("[[health_check]]"),
        "tag" | "tags" => Some("[[tag]]"),
        _ => None,
    }
}

/// The first line of each such table in single brackets: its name, and the byte offset of that. And the text with double
/// brackets there. The names are shorter in it, so that everything else has its place.
pub(crate) fn doubled(text: &str) -> (Vec<(&str, usize)>, String) {
    let mut first: Vec<(&str, usize)> = Vec::new();
    let mut right = text.to_owned();
    let mut begin = 0;
    for line in text.split_inclusive('\n') {
        if let Some((name, inner)) = single(line) {
            let at = begin + line.find(inner).unwrap_or_default();
            right.replace_range(at..=at, "[");
            right.replace_range(at + inner.len() - 1..at + inner.len(), "]");
            if first.iter().all(|(known, _)| *known != name) {
                first.push((name, at));
            }
        }
        begin += line.len();
    }
    (first, right)
}

/// The name in the brackets of such a line, and all that stands in them.
fn single(line: &str) -> Option<(&str, &str)> {
    let header = line.split('#').next()?.trim();
    let inner = header.strip_prefix('[')?.strip_suffix(']')?;
    let name = inner.trim_matches([' ', '\t']);
    array_of(name).map(|_| (name, inner))
}
