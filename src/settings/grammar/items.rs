//! Lists that are written as one string, with blanks between the items. Other separators are refused: Dovecot would take
//! a comma as part of a name, and drop what follows a tab.

/// Another separator: where it is, and what is wrong.
pub(crate) fn odd_separator(text: &str) -> Option<(usize, String)> {
    let separator = |c: &char| {
        matches!(*c, ',' | ';' | char::REPLACEMENT_CHARACTER)
            || c.is_control()
            || (c.is_whitespace() && *c != ' ')
    };
    let (at, odd) = text.char_indices().find(|(_, c)| separator(c))?;
    let found = match odd {
        '\t' => "a tab",
        ',' => "a comma",
        ';' => "a semicolon",
        '\n' => "a line break",
        char::REPLACEMENT_CHARACTER => {
            "a character that was lost when the file was not saved as UTF-8"
        }
        c if c.is_control() => "a control character",
        _ => "a no-break space or another special one",
    };
    let what = format!("Items are separated by spaces only, here is {found}");
    Some((at, what))
}

/// The items of a list that must have some.
///
/// # Errors
/// A sentence.
pub(crate) fn split(text: &str) -> Result<Vec<&str>, String> {
    if let Some((_, what)) = odd_separator(text) {
        return Err(what);
    }
    let items: Vec<&str> = text.split(' ').filter(|item| !item.is_empty()).collect();
    match items.is_empty() {
        true => Err("It is empty".to_owned()),
        false => Ok(items),
    }
}
