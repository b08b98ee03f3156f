//! The two spellings of an internationalised domain: `bücher.example` and `xn--bcher-kva.example` (RFC 3492).
//!
//! Only Punycode is applied. The mapping tables of IDNA are not, since neither Postfix nor Dovecot applies them to the
//! name of a mailbox.

use std::borrow::Cow;

const PREFIX: &str = "xn--";
/// Longest label of a domain.
const MAX_LABEL: usize = 63;
const BASE: u32 = 36;
const INITIAL_BIAS: u32 = 72;
const FIRST_CODE: u32 = 128;

/// The key of a mailbox or of `@DOMAIN` in maps and records: in lower case, with its domain in Unicode.
pub fn home_key(name: &[u8]) -> Cow<'_, [u8]> {
    let is_plain = |byte: &u8| byte.is_ascii() && !byte.is_ascii_uppercase();
    if name.iter().all(is_plain) && memchr::memmem::find(name, PREFIX.as_bytes()).is_none() {
        return name.into();
    }
    let lower = folded(&name.to_ascii_lowercase());
    let decoded = |label: &str| Some(decode(label.strip_prefix(PREFIX)?)?.to_lowercase());
    with_labels(&lower, decoded).unwrap_or(lower).into()
}

/// A name matches in any letter case, also outside ASCII. So one alias joins names for a backend that lowers all letters.
fn folded(name: &[u8]) -> Vec<u8> {
    match str::from_utf8(name) {
        Ok(text) => text.to_lowercase().into_bytes(),
        Err(_) => name.to_vec(),
    }
}

/// Whether a name in lower case may have an international domain. Nearly all end here.
#[inline]
pub(super) fn is_international(name: &[u8]) -> bool {
    let is_prefix = |dash: usize| name[..dash].ends_with(b"xn-");
    !name.is_ascii() || memchr::memchr_iter(b'-', name).any(is_prefix)
}

/// `@DOMAIN` in Punycode. `None`: it is not UTF-8.
pub(super) fn in_punycode(domain: &[u8]) -> Option<Vec<u8>> {
    with_labels(&home_key(domain), encoded)
}

fn encoded(label: &str) -> Option<String> {
    Some(format!("{PREFIX}{}", encode(label)?))
}

/// The given mailbox with its domain in the other spellings. Empty for a domain in plain ASCII.
pub fn other_spellings(name: &[u8]) -> Vec<Vec<u8>> {
    let unicode = home_key(name);
    if unicode.is_ascii() {
        return Vec::new();
    }
    let ascii = with_labels(&unicode, encoded);
    let mut all = Vec::from_iter([unicode.into_owned()].into_iter().chain(ascii));
    all.dedup();
    all.retain(|spelling| !spelling.eq_ignore_ascii_case(name));
    all
}

/// The name with each label of its domain converted. A label stays where `convert` returns `None`.
fn with_labels(name: &[u8], convert: impl Fn(&str) -> Option<String>) -> Option<Vec<u8>> {
    let (local, domain) = str::from_utf8(name).ok()?.rsplit_once('@')?;
    let labels = domain.split('.').map(|label| {
        let converted = (label.chars().count() <= MAX_LABEL).then(|| convert(label));
        converted.flatten().unwrap_or_else(|| label.to_owned())
    });
    Some(format!("{local}@{}", Vec::from_iter(labels).join(".")).into_bytes())
}

fn threshold(step: u32, bias: u32) -> u32 {
    step.saturating_sub(bias).clamp(1, 26)
}

fn adapt(delta: u32, points: u32, is_first: bool) -> u32 {
    let mut delta = delta / if is_first { 700 } else { 2 };
    delta += delta / points;
    let mut step = 0;
    while delta > 455 {
        delta /= BASE - 1;
        step += BASE;
    }
    step + BASE * delta / (delta + 38)
}

/// Decodes a label. `None`: it is no Punycode of a label outside ASCII.
fn decode(text: &str) -> Option<String> {
    let (basic, digits) = text.rsplit_once('-').unwrap_or(("", text));
    let mut label = Vec::from_iter(basic.chars());
    let mut digits = digits.bytes().peekable();
    digits.peek()?;
    let (mut code, mut index, mut bias) = (FIRST_CODE, 0u32, INITIAL_BIAS);
    while digits.peek().is_some() {
        let (before, mut weight) = (index, 1u32);
        for step in (1..).map(|number| number * BASE) {
            let digit = match digits.next()? {
                letter @ b'a'..=b'z' => u32::from(letter - b'a'),
                number @ b'0'..=b'9' => u32::from(number - b'0') + 26,
                _ => return None,
            };
            index = index.checked_add(digit.checked_mul(weight)?)?;
            if digit < threshold(step, bias) {
                break;
            }
            weight = weight.checked_mul(BASE - threshold(step, bias))?;
        }
        let points = label.len() as u32 + 1;
        bias = adapt(index - before, points, before == 0);
        code = code.checked_add(index / points)?;
        index %= points;
        label.insert(index as usize, char::from_u32(code)?);
        index += 1;
    }
    Some(label.into_iter().collect())
}

/// Encodes a label in Punycode. `None`: the label is ASCII. It must have at most [`MAX_LABEL`] characters, or the
/// numbers could overflow.
fn encode(label: &str) -> Option<String> {
    let digit = |value: u32| char::from(b"abcdefghijklmnopqrstuvwxyz0123456789"[value as usize]);
    let codes = || label.chars().map(u32::from);
    let mut text = String::from_iter(label.chars().filter(char::is_ascii));
    let basic = text.len() as u32;
    text.extend((basic > 0).then_some('-'));
    let (mut code, mut delta, mut bias, mut done) = (FIRST_CODE, 0, INITIAL_BIAS, basic);
    while let Some(next) = codes().filter(|other| *other >= code).min() {
        delta += (next - code) * (done + 1);
        for other in codes() {
            delta += u32::from(other < next);
            if other != next {
                continue;
            }
            let (mut rest, mut step) = (delta, BASE);
            while rest >= threshold(step, bias) {
                let least = threshold(step, bias);
                text.push(digit(least + (rest - least) % (BASE - least)));
                rest = (rest - least) / (BASE - least);
                step += BASE;
            }
            text.push(digit(rest));
            bias = adapt(delta, done + 1, done == basic);
            delta = 0;
            done += 1;
        }
        delta += 1;
        code = next + 1;
    }
    (done > basic).then_some(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn every_spelling_of_a_domain_has_one_key() {
        for (unicode, ascii) in [
            ("ann@bücher.example", "ann@xn--bcher-kva.example"),
            ("@пример.испытание", "@xn--e1afmkfd.xn--80akhbyknj4f"),
            ("ann@例え.テスト", "ann@xn--r8jz45g.xn--zckzah"),
        ] {
            for spelling in [ascii, &ascii.to_uppercase(), &unicode.to_uppercase()] {
                assert_eq!(home_key(spelling.as_bytes()), unicode.as_bytes());
            }
            assert_eq!(other_spellings(unicode.as_bytes()), [ascii.as_bytes()]);
            assert_eq!(other_spellings(ascii.as_bytes()), [unicode.as_bytes()]);
        }
        for name in [
            "xn--bcher-kva@example.org",
            "ann@xn--.example",
            "ann@xn--a-.example",
        ] {
            assert_eq!(home_key(name.as_bytes()), name.as_bytes());
        }
    }

    proptest! {
        #[test]
        fn a_label_is_decoded_as_it_was_encoded(label in "[^.]{0,63}") {
            let decoded = encode(&label).map(|text| decode(&text).unwrap());
            prop_assert_eq!(decoded, (!label.is_ascii()).then_some(label));
        }

        #[test]
        fn any_digits_give_a_key_that_is_its_own_key(digits in "[a-z0-9-]{0,70}") {
            let key = home_key(format!("ann@xn--{digits}").as_bytes()).into_owned();
            prop_assert_eq!(home_key(&key).into_owned(), key);
        }
    }
}
