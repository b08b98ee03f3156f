//! Ranges of addresses in `director_mail_servers`, and what is said of those that are written otherwise or stand in other
//! lists. No name server is asked for a part of one.

use std::net::IpAddr;

use super::address::{is_plain, parse_address};

/// What programs for texts make of a hyphen.
const DASHES: [char; 7] = ['‐', '\u{2011}', '‒', '–', '—', '―', '−'];

fn is_dash(c: char) -> bool {
    c == '-' || DASHES.contains(&c)
}

/// Both ends of a range of addresses, as they are written and as they are read.
pub(crate) fn ends_of_range(place: &str) -> Option<[(&str, IpAddr); 2]> {
    let (first, last) = place.split_once('-')?;
    Some([(first, parse_address(first)?), (last, parse_address(last)?)])
}

/// All addresses from the first to the last; `a` and `b` are the same as they are written.
///
/// # Errors
/// A sentence.
pub(crate) fn range(first: IpAddr, last: IpAddr, a: &str, b: &str) -> Result<Vec<IpAddr>, String> {
    let (low, high, bits) = match (first, last) {
        (IpAddr::V4(x), IpAddr::V4(y)) => (u32::from(x).into(), u32::from(y).into(), 8),
        (IpAddr::V6(x), IpAddr::V6(y)) => (u128::from(x), u128::from(y), 16),
        _ => return Err(format!("IP address family mismatch: {a} vs {b}")),
    };
    if let Some(end) = whole_end(a, b) {
        return Err(format!(
            "The end of a range is a whole address: {a}-{end}, not {a}-{b}"
        ));
    }
    if low > high {
        return Err(format!("IP addresses reversed: {a}-{b}"));
    }
    if low >> bits != high >> bits {
        let prefix = if first.is_ipv4() { 24 } else { 112 };
        return Err(format!(
            "The range {a}-{b} crosses a /{prefix} boundary: write one range for each /{prefix}"
        ));
    }
    Ok((low..=high)
        .map(|n| match first {
            IpAddr::V4(_) => IpAddr::V4((n as u32).into()),
            IpAddr::V6(_) => IpAddr::V6(n.into()),
        })
        .collect())
}

/// The addresses of a range as `backends` takes it. `None`: the text is no range.
///
/// # Errors
/// It is a range that is written wrongly: a sentence.
pub fn address_range(text: &str) -> Option<Result<Vec<IpAddr>, String>> {
    let whole = || match (miswritten(&[text]), ends_of_range(text)) {
        (Some((_, what)), _) => Err(what),
        (None, Some([(a, first), (b, last)])) => range(first, last, a, b),
        (None, None) => Err("A range has two addresses, and no spaces".to_owned()),
    };
    is_part(text).then(whole)
}

/// The end that is meant where only its last byte is written.
fn whole_end(first: &str, last: &str) -> Option<String> {
    let end: u8 = last.parse().ok()?;
    let (net, _) = first.rsplit_once('.').filter(|_| !first.contains(':'))?;
    Some(format!("{net}.{end}"))
}

/// A range at the beginning of these items that has blanks or another dash: how many items it takes, and what is wrong.
pub(crate) fn miswritten(items: &[&str]) -> Option<(usize, String)> {
    (1..=items.len().min(3)).find_map(|count| Some((count, put_right(&items[..count])?)))
}

fn put_right(parts: &[&str]) -> Option<String> {
    let meet = |pair: &[&str]| pair[0].ends_with(is_dash) || pair[1].starts_with(is_dash);
    let written = parts.concat();
    let other = written.chars().find(|c| DASHES.contains(c));
    if !parts.windows(2).all(meet) || parts.len() == 1 && other.is_none() {
        return None;
    }
    let (place, tag) = written.split_at(written.find('@').unwrap_or(written.len()));
    let (first, last) = place.split_once(is_dash)?;
    parse_address(first).and(parse_address(last))?;
    let last = whole_end(first, last).unwrap_or_else(|| last.to_owned());
    let why = match other {
        Some(dash) => format!("a plain hyphen, not '{dash}'"),
        None => "no spaces".to_owned(),
    };
    Some(format!("A range has {why}: {first}-{last}{tag}"))
}

/// Whether an item is a range, or a part of one that has blanks. No host has such a name.
pub(crate) fn is_part(item: &str) -> bool {
    let Some((first, last)) = item.split_once(is_dash) else {
        return false;
    };
    let is_address = |text: &str| parse_address(text).is_some();
    (first.is_empty() || is_plain(first) && is_address(first))
        && (last.is_empty() || is_address(last))
}

/// What is wrong with an item where no range can be, if it is one or a part of one.
pub(crate) fn refusal(item: &str) -> Option<String> {
    is_part(item).then(|| format!("There are no ranges here: '{item}'"))
}

/// What is wrong with a host name that has another dash, in brackets.
pub(crate) fn odd_dash(host: &str) -> String {
    let odd = host.chars().find(|c| DASHES.contains(c));
    odd.map_or_else(String::new, |dash| format!(" ('{dash}' is not a hyphen)"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_no_parts_of_ranges() {
        for name in [
            "mx-1",
            "10-1",
            "1-2",
            "a-",
            "10.2.0.1",
            "ip-10-2-0-1",
            "10.2.0.1-a",
            "",
        ] {
            assert!(!is_part(name), "{name}");
        }
        for part in ["-", "–", "10.2.0.1-", "-10.2.0.9", "10.2.0.1-9", "::1-::2"] {
            assert!(is_part(part), "{part}");
        }
    }

    #[test]
    fn only_what_a_dash_joins_is_one_range() {
        for items in [
            &["10.2.0.1", "10.2.0.9"][..],
            &["10.2.0.1-10.2.0.9"],
            &["10.2.0.1", "10.2.0.5-10.2.0.9"],
            &["mx", "-", "10.2.0.9"],
            &["mx–1"],
        ] {
            assert_eq!(miswritten(items), None, "{items:?}");
        }
    }
}
