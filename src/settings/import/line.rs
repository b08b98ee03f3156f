//! One line of Dovecot's configuration language, read as Dovecot 2.3 reads it (config-parser.c). The forms of 2.4 are
//! read too.

/// What a physical line is, without blanks around it and without its comment.
pub(super) enum Physical<'t> {
    /// Empty, or only a comment. What `\` has joined so far is lost, in Dovecot too.
    Nothing,
    /// A line that the next one continues.
    Joined(&'t str),
    /// The last line of several, or the only one.
    Last(&'t str),
}

/// What a whole line says.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line<'t> {
    Include { pattern: &'t str, must: bool },
    Set { key: &'t str, value: Value<'t> },
    Open { kind: &'t str, name: String },
    Close,
}

/// The right side of a setting.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Value<'t> {
    /// Literal text.
    Text(String),
    /// Text with `$name` in it.
    Variables(&'t str),
    /// The content of a file.
    File(&'t str),
}

/// What Dovecot takes for blanks.
pub(super) const WHITE: [char; 2] = [' ', '\t'];

/// Takes blanks and the comment away. A `#` in quotes begins none, wherever they are.
pub(super) fn physical(line: &str) -> Physical<'_> {
    let line = line.trim_start_matches(WHITE);
    if line.is_empty() || line.starts_with('#') {
        return Physical::Nothing;
    }
    let (mut quote, mut escaped, mut end) = (None, false, line.len());
    for (at, c) in line.char_indices() {
        match quote {
            Some(_) if escaped => escaped = false,
            Some(_) if c == '\\' => escaped = true,
            Some(q) if c == q => quote = None,
            Some(_) => {}
            None if c == '"' || c == '\'' => quote = Some(c),
            None if c == '#' => {
                end = at;
                break;
            }
            None => {}
        }
    }
    let line = line[..end].trim_end_matches(WHITE);
    match line.strip_suffix('\\') {
        Some(start) => Physical::Joined(start.trim_end_matches(WHITE)),
        None => Physical::Last(line),
    }
}

/// Reads a whole line. Errors: Dovecot's own words.
pub(super) fn parse(line: &str) -> Result<Line<'_>, String> {
    let end = line.find([' ', '\t', '=']).unwrap_or(line.len());
    let (key, rest) = (&line[..end], line[end..].trim_start_matches(WHITE));
    match key {
        "!include" | "!include_try" => {
            let (pattern, must) = (rest, key == "!include");
            return Ok(Line::Include { pattern, must });
        }
        _ if key.starts_with('!') => return Err(format!("Unknown directive {key}")),
        _ => {}
    }
    // Dovecot takes other blanks for a part of the name.
    let is_odd = |c: char| c.is_whitespace() || c == '\u{feff}';
    if key.contains(is_odd) {
        let name = key.trim_matches(is_odd);
        return Err(format!(
            "Unknown setting: there is no ordinary space beside {name}: retype it"
        ));
    }
    if let Some(value) = rest.strip_prefix('=') {
        let value = value_of(value.trim_start_matches(WHITE));
        return Ok(Line::Set { key, value });
    }
    if key == "}" && rest.is_empty() {
        return Ok(Line::Close);
    }
    let (name, rest) = name_of(rest);
    match rest.strip_prefix('{') {
        Some("") => Ok(Line::Open { kind: key, name }),
        Some(_) => Err("Garbage after '{'".to_owned()),
        None => Err(format!("Expecting '{{' or '=' behind {key}")),
    }
}

fn value_of(text: &str) -> Value<'_> {
    if let Some(file) = text.strip_prefix('<') {
        return Value::File(file.trim_start_matches(WHITE));
    }
    let quote = text.chars().next().filter(|c| ['"', '\''].contains(c));
    if quote.is_none() && text.contains('$') {
        return Value::Variables(text);
    }
    let inner = quote.and_then(|q| text[1..].strip_suffix(q));
    Value::Text(inner.map_or_else(|| text.to_owned(), unescape))
}

/// A section's name, perhaps in quotes, and what follows.
fn name_of(text: &str) -> (String, &str) {
    if text.starts_with('{') {
        return (String::new(), text);
    }
    let (name, rest) = match text.strip_prefix('"') {
        Some(quoted) => {
            let (name, rest) = quoted.split_once('"').unwrap_or((quoted, ""));
            (unescape(name), rest)
        }
        None => {
            // doveconf prints names with blanks without quotes.
            let whole = text.strip_suffix(" {").filter(|name| !name.contains('{'));
            let end = whole.map(|name| name.trim_end_matches(WHITE).len());
            let end = end.or_else(|| text.find(WHITE)).unwrap_or(text.len());
            (text[..end].to_owned(), &text[end..])
        }
    };
    (name, rest.trim_start_matches(WHITE))
}

/// Takes one `\` away before each character.
fn unescape(text: &str) -> String {
    let mut chars = text.chars();
    let mut out = String::with_capacity(text.len());
    while let Some(c) = chars.next() {
        out.extend(if c == '\\' { chars.next() } else { Some(c) });
    }
    out
}
