//! Text that servers and clients send: its parts, and how it goes on to others and to logs.

use std::fmt::Write as _;
use std::net::IpAddr;

/// Appends an address. Each login writes eight of them.
pub(crate) fn push_ip(line: &mut String, ip: IpAddr) {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            for octet in ip.octets() {
                for place in [100, 10] {
                    if octet >= place {
                        line.push(char::from(b'0' + octet / place % 10));
                    }
                }
                line.push(char::from(b'0' + octet % 10));
                line.push('.');
            }
            line.pop();
        }
        // A string takes everything.
        ip => _ = write!(line, "{ip}"),
    }
}

/// Appends a number, at a third of the cost of `write!`.
pub(crate) fn push_number(line: &mut String, number: impl itoa::Integer) {
    line.push_str(itoa::Buffer::new().format(number));
}

#[test]
fn addresses_are_written_as_always() {
    let text = |ip| {
        let mut line = String::new();
        push_ip(&mut line, ip);
        line
    };
    let octets = [0, 1, 9, 10, 99, 100, 109, 110, 199, 200, 255];
    for octet in octets {
        let ip = std::net::Ipv4Addr::new(octet, 0, 255, octet);
        assert_eq!(text(ip.into()), ip.to_string());
        assert_eq!(text(ip.to_ipv6_mapped().into()), ip.to_string());
    }
    let ip: IpAddr = "2001:db8::7".parse().unwrap();
    assert_eq!(text(ip), "2001:db8::7");
}

/// Puts text on one line: what stands behind a line end would be an answer of its own.
pub(crate) fn clean(text: &[u8]) -> Vec<u8> {
    let blank = |&byte: &u8| if byte.is_ascii_control() { b' ' } else { byte };
    text.iter().map(blank).collect()
}

/// `name` without the blanks before and behind it.
pub(crate) fn without_blanks(mut name: &[u8]) -> &[u8] {
    while let [b' ', rest @ ..] | [rest @ .., b' '] = name {
        name = rest;
    }
    name
}

/// The first word, and what stands behind the blank after it.
pub(crate) fn split_word(text: &[u8]) -> (&[u8], Option<&[u8]>) {
    match memchr::memchr(b' ', text) {
        Some(at) => (&text[..at], Some(&text[at + 1..])),
        None => (text, None),
    }
}

/// What follows `prefix`, if `text` begins with it in any letter case.
pub fn strip_prefix_ignore_case<'a>(text: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// Whether `text` begins with `prefix`, in any letter case.
pub(crate) fn begins(text: &[u8], prefix: &str) -> bool {
    strip_prefix_ignore_case(text, prefix.as_bytes()).is_some()
}

/// Whether `word` is one of `words`, in any letter case.
pub(crate) fn is_one_of(word: &[u8], words: &[&str]) -> bool {
    words
        .iter()
        .any(|it| it.as_bytes().eq_ignore_ascii_case(word))
}

/// Whether a server calls itself Dovecot in this line.
pub(crate) fn names_dovecot(line: &[u8]) -> bool {
    memchr::memchr_iter(b'D', line).any(|at| line[at..].starts_with(b"Dovecot"))
}

/// `[CODE] text` in its parts. The code is empty where there is none.
pub(crate) fn code_and_text(words: &[u8]) -> (&[u8], &[u8]) {
    let Some(inner) = words.strip_prefix(b"[") else {
        return (b"", words);
    };
    match memchr::memchr(b']', inner) {
        Some(end) => (&inner[..end], inner[end + 1..].trim_ascii_start()),
        None => (b"", words),
    }
}

/// What the log has in the place of words that repeat a password. A code stays: it says why.
pub(crate) fn without_password(words: &[u8]) -> String {
    let left_out = "a response that repeats the password";
    match reason_and_text(words) {
        (b"", _) => left_out.to_owned(),
        (code, _) => format!("[{}] {left_out}", String::from_utf8_lossy(code)),
    }
}

/// As [`code_and_text`], where the code is one that says why.
pub(crate) fn reason_and_text(words: &[u8]) -> (&[u8], &[u8]) {
    let is_of_code = |byte: &u8| byte.is_ascii_uppercase() || *byte == b'-';
    match code_and_text(words) {
        (code, text) if code.iter().all(is_of_code) => (code, text),
        _ => (b"", words),
    }
}

/// Makes text printable and short, for a line of the log.
pub fn shown(text: &[u8]) -> String {
    let mut line = String::new();
    push_shown(&mut line, text);
    line
}

/// Appends what [`shown`] returns.
pub(crate) fn push_shown(line: &mut String, text: &[u8]) {
    let text = &text[..text.len().min(200)];
    let has_controls = |any, byte: &u8| any | !matches!(byte, b' '..=b'~');
    match str::from_utf8(text) {
        Ok(plain) if !text.iter().fold(false, has_controls) => line.push_str(plain),
        _ => {
            let printable = |c: char| if c.is_control() { '?' } else { c };
            line.extend(String::from_utf8_lossy(text).chars().map(printable));
        }
    }
}
