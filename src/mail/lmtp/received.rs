//! The Received header, in the form that Dovecot's proxy gives it.

use std::fmt::Display;
use std::net::IpAddr;

use homing_wire::words::Utc;

use crate::routed::Context;

/// `recipient`: the only one. Several are not named, since none may learn of the others.
pub(super) fn header(
    context: &Context,
    id: &str,
    sender: &[u8],
    recipient: Option<&[u8]>,
) -> Vec<u8> {
    let origin = &context.origin;
    let name = match &*origin.hello.client {
        "" => "unknown",
        name => name,
    };
    let address = match origin.client.ip().to_canonical() {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("IPv6:{ip}"),
    };
    let (own, secured) = (&origin.hello.own, if origin.tls { "S" } else { "" });
    let start = format!(
        "Received: from {name} ([{address}])\r\n\tby {own} with LMTP{secured}\r\n\tid {id}\r\n\t(envelope-from <"
    );
    let mut out = start.into_bytes();
    for &byte in sender {
        // It stands in a comment.
        out.extend(b"()\\".contains(&byte).then_some(b'\\'));
        out.push(byte);
    }
    out.extend_from_slice(b">)");
    if let Some(recipient) = recipient {
        out.extend([b"\r\n\tfor <", recipient, b">"].concat());
    }
    out.extend(format!("; {}\r\n", date(context.wall)).bytes());
    out
}

/// Formats a date as in RFC 5322, in UTC.
fn date(seconds: u64) -> impl Display {
    Utc(seconds).format("%a, %d %b %Y %H:%M:%S +0000")
}

#[test]
fn dates_are_those_of_the_calendar() {
    let date = |seconds| date(seconds).to_string();
    assert_eq!(date(0), "Thu, 01 Jan 1970 00:00:00 +0000");
    assert_eq!(date(1_709_251_199), "Thu, 29 Feb 2024 23:59:59 +0000");
    assert_eq!(date(4_107_542_400), "Mon, 01 Mar 2100 00:00:00 +0000");
}
