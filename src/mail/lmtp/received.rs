//! The Received header, in the form that Dovecot's proxy gives it.

use std::net::IpAddr;

use crate::routed::Context;

const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
/// The months from March on, so that a leap day ends the year.
const MONTHS: [&str; 12] = [
    "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Jan", "Feb",
];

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
fn date(seconds: u64) -> String {
    let (days, time) = (seconds / 86_400, seconds % 86_400);
    // Since 1 March of the year 0, in cycles of 400 years.
    let (cycle, day) = ((days + 719_468) / 146_097, (days + 719_468) % 146_097);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    format!(
        "{}, {:02} {} {} {:02}:{:02}:{:02} +0000",
        DAYS[(days % 7) as usize],
        day - (153 * month + 2) / 5 + 1,
        MONTHS[month as usize],
        400 * cycle + year + u64::from(month >= 10),
        time / 3600,
        time / 60 % 60,
        time % 60
    )
}

#[test]
fn dates_are_those_of_the_calendar() {
    assert_eq!(date(0), "Thu, 01 Jan 1970 00:00:00 +0000");
    assert_eq!(date(1_709_251_199), "Thu, 29 Feb 2024 23:59:59 +0000");
    assert_eq!(date(4_107_542_400), "Mon, 01 Mar 2100 00:00:00 +0000");
}
