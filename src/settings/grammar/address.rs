//! IP addresses as Dovecot reads them: a plain number is an IPv4 address, `10.1` is 10.0.0.1, IPv6
//! stands with or without brackets (docs/reference/configuration.md, addresses).

use std::net::{IpAddr, Ipv4Addr};

use homing_wire::ip_text::parse_lenient;

use crate::loading::problem::Problems;

/// Reads an address as commands do; `None` when the text is none (then it may be a host name).
pub fn parse_address(text: &str) -> Option<IpAddr> {
    // In a command a blank ends the address. In a setting the rest of the item would be lost.
    parse_lenient(text).filter(|_| !text.contains(char::is_whitespace))
}

/// Host and port; brackets are taken off. `None` when brackets do not match.
pub(crate) fn split_host_port(item: &str) -> Option<(&str, Option<&str>)> {
    if let Some(rest) = item.strip_prefix('[') {
        let (host, rest) = rest.split_once(']')?;
        return match rest.strip_prefix(':') {
            Some(port) => Some((host, Some(port))),
            None if rest.is_empty() => Some((host, None)),
            None => None,
        };
    }
    match item.split_once(':') {
        Some((_, port)) if port.contains(':') => Some((item, None)),
        Some((host, port)) => Some((host, Some(port))),
        None => Some((item, None)),
    }
}

/// True when the address is written the way it is usually written, so that no reader is surprised.
pub fn is_plain(text: &str) -> bool {
    text.contains(':') || text.parse::<Ipv4Addr>().is_ok()
}

/// Says how an address is read that is not [plain](is_plain). Other programs may read it otherwise.
pub(crate) fn warn_if_unusual(
    text: &str,
    at: Option<usize>,
    key: &str,
    problems: &mut Problems<'_>,
) {
    if let Some(ip) = parse_address(text).filter(|_| !is_plain(text)) {
        problems.warning(at, key, format!("'{text}' is read as the address {ip}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_dovecot_reads() {
        let cases = [
            ("3", "0.0.0.3"),
            ("1234", "0.0.4.210"),
            ("10.1", "10.0.0.1"),
            ("10.0.0.1", "10.0.0.1"),
            ("0x7f.1", "127.0.0.1"),
            ("10.2.0.011", "10.2.0.11"),
            ("010.000.000.009", "10.0.0.9"),
            ("010.1", "8.0.0.1"),
            ("::2", "::2"),
            ("[::2]", "::2"),
            ("2001:db8::a", "2001:db8::a"),
        ];
        for (text, want) in cases {
            assert_eq!(parse_address(text), Some(want.parse().unwrap()), "{text}");
        }
    }

    #[test]
    fn refuses_the_rest() {
        for text in [
            "",
            "a",
            "10.0.0.256",
            "1.2.3.4.5",
            "4294967296",
            "[::1",
            "::1]",
            "1..2",
            "10.+1",
            "0x",
            "10.0.0.1 10.0.0.2",
        ] {
            assert_eq!(parse_address(text), None, "{text}");
        }
        assert!(!is_plain("10.1") && is_plain("10.0.0.1") && is_plain("[::1]"));
    }
}
