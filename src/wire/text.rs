//! Text files as editors save them: with a byte-order mark, in UTF-16, or with lines that end in CR alone.

use std::borrow::Cow;

use crate::wiping::Secret;
use memchr::memchr;

/// UTF-16 that is cut off, or has half a character.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has a UTF-16 byte-order mark but is not valid UTF-16: save it as UTF-8")]
pub struct BrokenUtf16;

#[derive(Clone, Copy)]
enum Order {
    Little,
    Big,
}

/// How a file is written that begins so, and how long its byte-order mark is.
fn order(start: &[u8]) -> Option<(Order, usize)> {
    match start {
        [0xff, 0xfe, ..] => Some((Order::Little, 2)),
        [0xfe, 0xff, ..] => Some((Order::Big, 2)),
        // Without a mark: two ASCII characters. One zero byte alone is a fault of another kind.
        [1..=0x7f, 0, 1..=0x7f, 0, ..] => Some((Order::Little, 0)),
        [0, 1..=0x7f, 0, 1..=0x7f, ..] => Some((Order::Big, 0)),
        _ => None,
    }
}

/// Whether a file whose first four bytes are these is UTF-16.
pub fn is_utf16(start: &[u8]) -> bool {
    order(start).is_some()
}

/// UTF-8 without the mark that some editors put at its start.
pub fn without_mark(start: &[u8]) -> &[u8] {
    start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(start)
}

/// What stands in quotes; `None`: it does not.
pub fn in_quotes(word: &[u8]) -> Option<&[u8]> {
    word.strip_prefix(b"\"")?.strip_suffix(b"\"")
}

/// The bytes as UTF-8, without a byte-order mark. Where no line ends in LF, CR becomes LF. All else stays as it is and
/// need not be UTF-8. Nothing is copied but UTF-16 and what has such lines, and that once.
///
/// # Errors
/// UTF-16 that is broken.
pub fn utf8(bytes: &[u8]) -> Result<Cow<'_, [u8]>, BrokenUtf16> {
    let Some((byte_order, mark)) = order(bytes) else {
        let text = without_mark(bytes);
        if !has_bare_returns(text) {
            return Ok(Cow::Borrowed(text));
        }
        let mut text = text.to_vec();
        end_lines(&mut text);
        return Ok(Cow::Owned(text));
    };
    let text = &bytes[mark..];
    let (units, []) = text.as_chunks::<2>() else {
        return Err(BrokenUtf16);
    };
    let units = units.iter().map(|&unit| match byte_order {
        Order::Little => u16::from_le_bytes(unit),
        Order::Big => u16::from_be_bytes(unit),
    });
    // Two bytes become three at most, so that no copy of a password is left behind by growing.
    let mut out = Vec::with_capacity(text.len() / 2 * 3);
    for c in char::decode_utf16(units) {
        let c = c.map_err(|_| BrokenUtf16)?;
        out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
    }
    if has_bare_returns(&out) {
        end_lines(&mut out);
    }
    Ok(Cow::Owned(out))
}

fn has_bare_returns(text: &[u8]) -> bool {
    memchr(b'\n', text).is_none() && memchr(b'\r', text).is_some()
}

/// Turns every CR into LF.
fn end_lines(text: &mut [u8]) {
    let returns = text.iter_mut().filter(|byte| **byte == b'\r');
    returns.for_each(|byte| *byte = b'\n');
}

/// As `utf8`, for a file with passwords: every other copy is wiped.
///
/// # Errors
/// As [`utf8`].
pub fn utf8_secret(mut bytes: Secret) -> Result<Secret, BrokenUtf16> {
    let cut = match utf8(&bytes)? {
        Cow::Owned(text) => return Ok(Secret::new(text)),
        Cow::Borrowed(text) => bytes.len() - text.len(),
    };
    bytes.drain(..cut);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_are_the_same_text() {
        let text = "name ä 𝄞\r\n";
        let units: Vec<u16> = text.encode_utf16().collect();
        let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        let marked = |mark: &[u8], text: &[u8]| [mark, text].concat();
        for form in [
            text.as_bytes().to_vec(),
            marked(b"\xef\xbb\xbf", text.as_bytes()),
            marked(b"\xff\xfe", &little),
            marked(b"\xfe\xff", &big),
            little.clone(),
            big,
        ] {
            assert_eq!(utf8(&form).as_deref(), Ok(text.as_bytes()), "{form:?}");
            let secret = utf8_secret(Secret::new(form)).unwrap();
            assert_eq!(*secret, text.as_bytes());
        }
        assert_eq!(utf8(&little[..little.len() - 1]), Err(BrokenUtf16));
        assert_eq!(utf8(b"\xff\xfe\x34\xd8"), Err(BrokenUtf16));
        assert_eq!(utf8(b"\xe9 latin").as_deref(), Ok(&b"\xe9 latin"[..]));
        assert_eq!(utf8(b"").as_deref(), Ok(&b""[..]));
        assert_eq!(utf8(b"a\0b").as_deref(), Ok(&b"a\0b"[..]));
        assert_eq!(utf8(b"a\rb\r").as_deref(), Ok(&b"a\nb\n"[..]));
        let returns = utf8(b"\xff\xfea\0\r\0b\0");
        assert_eq!(returns.as_deref(), Ok(&b"a\nb"[..]));
        assert_eq!(utf8(b"a\rb\n").as_deref(), Ok(&b"a\rb\n"[..]));
    }
}
