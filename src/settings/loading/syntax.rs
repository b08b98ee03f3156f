//! What makes a text no TOML, and the line as it would be right.

use std::ops::Range;

use toml::de::DeTable;

use super::brackets;
use super::problem::Problems;
use crate::grammar::kinds::Kind;
use crate::schema::table;

/// What is wrong with a setting that is written as TOML, in a line of its own, and what would be right.
pub(crate) type CheckSetting<'c> = &'c dyn Fn(&str) -> Option<(String, String)>;

/// Everything that makes a text no TOML.
pub(crate) fn tell(text: &str, check: CheckSetting<'_>, problems: &mut Problems<'_>) {
    if let Some((key, at)) = open_array(text) {
        let what = "The array that begins here is not closed";
        return problems.error(Some(at), key, what, "] after the last item");
    }
    // The second `[listener]` would be a fault, and each line below it.
    let (single, right) = brackets::doubled(text);
    for (name, at) in single {
        let accepted = brackets::array_of(name).unwrap_or_default();
        match name {
            "listener" | "health_check" | "tag" => {
                problems.error(Some(at), name, "It is not an array of tables", accepted)
            }
            _ => problems.unknown(at, name, name, accepted.to_owned()),
        }
    }
    let (_, faults) = DeTable::parse_recoverable(&right);
    // The last line with a fault, and whether its cause is told: it may have several faults for the same reason.
    let (mut line, mut is_told) = (0..0, false);
    for fault in &faults {
        let at = fault.span().map(|s| s.start);
        let mut slip = None;
        if let Some(at) = at.filter(|at| !line.contains(at) && problems.advises()) {
            line = line_at(text, at);
            slip = without_quotes(text[line.clone()].trim(), is_in_array(&text[..line.start]));
            slip = slip.map(|(what, right)| check(&right).unwrap_or((what, right)));
            if may_have_secret(&text[line.clone()]) {
                let what =
                    "The value is not a TOML string. It is not shown, since it may have a key";
                let right = "text in straight double quotes, without ; behind it";
                slip = slip.map(|_| (what.to_owned(), right.to_owned()));
            }
            is_told = slip.is_some();
        } else if is_told && at.is_some_and(|at| line.contains(&at)) {
            continue;
        }
        let (what, right) =
            slip.unwrap_or_else(|| (first_line(fault.message()), "TOML, see toml.io".to_owned()));
        problems.error(at, "", what, right);
    }
}

/// Whether a line may have a key for the auth server. Advice repeats the line, and a reload logs the advice.
fn may_have_secret(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with("mail_auth_headers")
        || line.starts_with("mail_auth") && line.contains(['?', '&'])
}

/// The first array in which the next setting or table begins: its key, and where it begins. `None` where a string has no end.
fn open_array(text: &str) -> Option<(&str, usize)> {
    // Strings over several lines may have anything in them.
    if text.contains("\"\"\"") || text.contains("'''") {
        return None;
    }
    let (mut open, mut start) = (None, 0);
    for line in text.split_inclusive('\n') {
        let (code, at) = (without_strings(line)?, start);
        start += line.len();
        let key = code.split_once('=').map(|(key, _)| key.trim());
        let key = key.filter(|key| is_key(key));
        if open.is_some() && (key.is_some() || is_header(&code)) {
            return open;
        }
        let value = code.split_once('=').map_or(&*code, |(_, value)| value);
        match (open, key) {
            (None, Some(key)) if value.trim_start().starts_with('[') => {
                let is_open = value.matches('[').count() > value.matches(']').count();
                let begin = at + line.find(key).unwrap_or(0);
                open = is_open.then(|| (&text[begin..begin + key.len()], begin));
            }
            (Some(_), _) if value.contains(']') => open = None,
            _ => {}
        }
    }
    None
}

/// Whether a line begins a table. Names without quotes are nothing that an array can have.
fn is_header(code: &str) -> bool {
    let name = code
        .trim()
        .strip_prefix('[')
        .and_then(|it| it.strip_suffix(']'));
    let name = name.map(|it| it.trim_matches(['[', ']']));
    name.is_some_and(|name| is_key(name) && name.starts_with(|c: char| c.is_alphabetic()))
}

/// A line without its comment, and with nothing in its strings. `None`: one of them has no end.
fn without_strings(line: &str) -> Option<String> {
    let (mut quote, mut is_escaped) = (None, false);
    let mut code = String::new();
    for c in line.chars() {
        match quote {
            Some(_) if is_escaped => is_escaped = false,
            Some('"') if c == '\\' => is_escaped = true,
            Some(open) if c == open => quote = None,
            Some(_) => {}
            None if c == '#' => break,
            None if c == '"' || c == '\'' => quote = Some(c),
            None => code.push(c),
        }
    }
    quote.is_none().then_some(code)
}

fn is_key(key: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    !key.is_empty() && key.chars().all(plain)
}

/// The line around a byte offset, with its end.
fn line_at(text: &str, at: usize) -> Range<usize> {
    let (before, behind) = text.split_at(text.floor_char_boundary(at.min(text.len())));
    let begin = before.rfind('\n').map_or(0, |end| end + 1);
    let end = behind.find('\n').map(|end| before.len() + end + 1);
    begin..end.unwrap_or(text.len())
}

/// Whether an array is open behind this text. Brackets in comments count too: it is for advice only.
fn is_in_array(before: &str) -> bool {
    before.rfind('[') > before.rfind(']')
}

/// Values that need quotes and have none, or typographic ones: what is wrong, and the line as it would be right.
/// `is_inside`: it is a part of an array that began before.
fn without_quotes(line: &str, is_inside: bool) -> Option<(String, String)> {
    let (key, value) = match line.split_once('=') {
        Some((key, value)) if is_key(key.trim_end()) => (format!("{} = ", key.trim_end()), value),
        _ if is_inside => (String::new(), line),
        _ => return None,
    };
    // The array may end on a later line.
    let begin = if key.is_empty() { "items = [" } else { "" };
    let is_toml = |line: &str| {
        let text = |end| format!("{begin}{line}{end}");
        let parses = |end| text(end).parse::<toml::Table>().is_ok();
        parses("") || parses("\n]")
    };
    if is_toml(line) {
        return None;
    }
    let value = value.split('#').next().unwrap_or_default().trim();
    if let Some(value) = value.strip_suffix(';').map(str::trim_end)
        && !key.is_empty()
    {
        let right = format!("{key}{value}");
        let right = match is_toml(&right) {
            true => right,
            false => format!("{key}{}", quote(value, false).1),
        };
        return is_toml(&right).then(|| ("A line ends without ;".to_owned(), right));
    }
    let value = &match value.contains(',') && !value.starts_with('[') && is_list(&key) {
        true => format!("[{value}]"),
        false => value.to_owned(),
    };
    let (bare, quoted) = quote(value, key.is_empty());
    let right = format!("{key}{quoted}");
    if let Some(bare) = bare.filter(|_| is_toml(&right)) {
        return Some((format!("The value {bare} has no quotes"), right));
    }
    let typographic = value.chars().find(|c| "“”„‘’‚".contains(*c))?;
    let straight = value.replace(['“', '”', '„'], "\"");
    let straight = straight.replace(['‘', '’', '‚'], "'");
    let right = format!("{key}{}", quote(&straight, key.is_empty()).1);
    let what = format!("The quote {typographic} is a typographic one");
    is_toml(&right).then_some((what, right))
}

/// Whether the value of this beginning of a line may be an array.
fn is_list(key: &str) -> bool {
    let name = key.trim_end_matches(" = ");
    matches!(name, "allow" | "backends")
        || table::find(name).is_some_and(|it| it.kind == Kind::List)
}

/// Sets quotes around a value, or around the items of an array, where there are none. With the first one that had none.
fn quote(value: &str, is_inside: bool) -> (Option<&str>, String) {
    let is_bare = |item: &&str| {
        let begins = |c: char| c.is_alphanumeric() || "/*%:$[".contains(c);
        item.starts_with(begins) && !item.contains(['"', '\'', '\\'])
    };
    let quoted = |item: &str| match is_bare(&item) {
        true => format!("\"{item}\""),
        false => item.to_owned(),
    };
    // An address is no array: `[::1]:9090`.
    let is_address = value.contains("]:") && !value.contains(',') && !value.ends_with(']');
    let (open, items) = match value.strip_prefix('[') {
        _ if is_inside => ("", value),
        Some(items) if !is_address => ("[", items),
        _ => return (Some(value).filter(is_bare), quoted(value)),
    };
    let (items, close) = match items.strip_suffix(']') {
        Some(items) => (items, "]"),
        None => (items, ""),
    };
    let items = items.split(',').map(str::trim);
    let all: Vec<_> = items.clone().map(quoted).collect();
    let all = all.join(", ");
    (
        items.clone().find(is_bare),
        format!("{open}{}{close}", all.trim_end()),
    )
}

fn first_line(message: &str) -> String {
    message.lines().collect::<Vec<_>>().join("; ")
}
