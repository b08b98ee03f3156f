//! Characters that a terminal or a log viewer would act on, written as visible text.
//!
//! Clients choose their names, so such characters reach the log and the output of commands.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Whether the character can move the cursor, end a line, or reorder the text around it. LF and TAB are layout, which the
/// caller decides on.
fn is_active(c: char) -> bool {
    match c {
        '\n' | '\t' => false,
        // Line and paragraph separator.
        '\u{2028}' | '\u{2029}' => true,
        // All with the Unicode property Bidi_Control.
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            true
        }
        _ => c.is_control(),
    }
}

/// `text` with ESC as `\x1b`, U+202E as `\u202e`, and so on. LF and TAB stay.
///
/// JSON keeps its meaning: it has no raw character below U+0020, and all others get the escape that JSON has for them.
pub fn escape_controls(text: &str) -> Cow<'_, str> {
    if !text.contains(is_active) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        // A string takes everything.
        let _ = match u32::from(c) {
            _ if !is_active(c) => escaped.write_char(c),
            code @ ..0x20 => write!(escaped, "\\x{code:02x}"),
            code => write!(escaped, "\\u{code:04x}"),
        };
    }
    Cow::Owned(escaped)
}

#[test]
fn controls_become_text_and_letters_stay() {
    assert_eq!(
        escape_controls("\x1b[2J\r\0\x7f\u{85}\u{9b}\u{2028}\u{2029}"),
        r"\x1b[2J\x0d\x00\u007f\u0085\u009b\u2028\u2029"
    );
    assert_eq!(
        escape_controls("\u{61c}\u{200e}\u{200f}\u{202a}\u{202e}\u{2066}\u{2069}"),
        r"\u061c\u200e\u200f\u202a\u202e\u2066\u2069"
    );
    let names = "müller\t\u{5d0}\u{628}\u{200c}日本 µs…\n";
    assert_eq!(escape_controls(names), names);
}
