//! What people and programs read: tables, JSON, times.

use std::io::{self, IsTerminal};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;
use terminal_size::{Width, terminal_size};
use unicode_width::UnicodeWidthStr;

pub(crate) use super::table::{Table, safe};
use crate::operator::failure::Failure;
use crate::print::is_for_people;
pub(crate) use homing_api::documents::lossy;
use homing_api::ring_report::shown_proxy;
use homing_wire::name_text::Named;

/// The width of a terminal that reports no size, such as a serial console.
const DEFAULT_COLUMNS: usize = 80;

/// Prints a table, or the same as JSON.
pub(crate) fn list<T: Serialize>(
    json: bool,
    rows: &[T],
    table: impl FnOnce() -> Table,
) -> Result<(), Failure> {
    if json {
        return self::json(&rows);
    }
    print(&table().render(terminal()))
}

/// Prints one JSON document.
pub(crate) fn json<T: Serialize + ?Sized>(value: &T) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(&Named(value))
        .map_err(|error| Failure::temporary(format!("JSON: {error}")))?;
    print(&(text + "\n"))
}

/// Prints text. A reader that has gone away, such as `head`, is no failure.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    let written = homing_daemon::console::write(text, io::stdout().lock());
    written
        .map_err(|error| Failure::temporary(format!("standard output cannot be written: {error}")))
}

/// Columns of the terminal; `None`: the output goes elsewhere.
pub(crate) fn terminal() -> Option<usize> {
    if !io::stdout().is_terminal() {
        return None;
    }
    Some(match terminal_size() {
        Some((Width(width @ 1..), _)) => usize::from(width),
        _ => DEFAULT_COLUMNS,
    })
}

/// A tag within a sentence. People see the empty tag as `-`, as in tables and user maps.
pub(crate) fn tag(name: &str) -> &str {
    match name {
        "" if is_for_people() => "-",
        _ => name,
    }
}

/// A proxy of a ring report, which people see under the name that the status gives it.
pub(crate) fn proxy(name: &str) -> &str {
    if is_for_people() {
        shown_proxy(name)
    } else {
        name
    }
}

/// A paragraph in lines that fit a terminal, all but the first behind `indent` blanks; as it is where there is none.
/// The command behind `Next:` begins a line rather than being split, so that it can be copied.
pub(crate) fn folded(text: &str, indent: usize, room: Option<usize>) -> String {
    let Some(room) = room else {
        return text.to_owned();
    };
    let mut folded = String::new();
    let mut at = indent;
    let (before, rest) = text.split_at(text.rfind("Next: ").unwrap_or(text.len()));
    let end = rest.find(" (").unwrap_or(rest.len());
    let fits = indent + rest[..end].width() <= room;
    let (command, after) = rest.split_at(if fits { end } else { 0 });
    let blanks = [' ', '\n'];
    let words = before
        .split(blanks)
        .chain([command])
        .chain(after.split(blanks));
    for word in words.filter(|word| !word.is_empty()) {
        if at > indent && at + 1 + word.width() > room {
            folded.push('\n');
            folded.push_str(&" ".repeat(indent));
            at = indent;
        } else if at > indent {
            folded.push(' ');
            at += 1;
        }
        folded.push_str(word);
        at += word.width();
    }
    folded
}

/// Lines of a name and a value, with the values in one column. `room`: as in [`folded`].
pub(crate) fn aligned(pairs: Vec<(&str, String)>, room: Option<usize>) -> String {
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let line = |(name, value): (&str, String)| {
        let name = safe(&format!("{name}:"));
        let value = folded(&safe(&value), width + 2, room);
        format!("{name:<0$} {value}\n", width + 1)
    };
    pairs.into_iter().map(line).collect()
}

/// A local time; 0 is `never`. People see the zone too.
pub(crate) fn time(seconds: u64) -> String {
    if seconds == 0 {
        return "never".to_owned();
    }
    let form = match terminal() {
        Some(_) => "%Y-%m-%d %H:%M:%S %:z",
        None => "%Y-%m-%d %H:%M:%S",
    };
    in_zone(seconds, TimeZone::system(), form)
}

fn in_zone(seconds: u64, zone: TimeZone, form: &str) -> String {
    let time = i64::try_from(seconds)
        .ok()
        .and_then(|seconds| Timestamp::from_second(seconds).ok());
    match time {
        Some(time) => {
            let time = time.to_zoned_datetime(zone);
            time.strftime(form).to_string()
        }
        // Beyond the year 9999: a proxy may say so all the same.
        None => format!("@{seconds}"),
    }
}

/// A cell of a table, empty for `None`.
pub(crate) fn cell(value: Option<impl ToString>) -> String {
    value.map(|it| it.to_string()).unwrap_or_default()
}

/// A length of time for people, with three digits.
pub(crate) fn duration(nanos: u64) -> String {
    let [micros, millis, seconds] = [1e3, 1e6, 1e9].map(|unit| nanos as f64 / unit);
    let (number, unit) = match nanos {
        // From where it would be rounded to a thousand of its unit.
        0..=999 => return format!("{nanos} ns"),
        1_000..=999_499 => (micros, "µs"),
        999_500..=999_499_999 => (millis, "ms"),
        _ => (seconds, "s"),
    };
    let digits = match number {
        ..9.995 => 2,
        ..99.95 => 1,
        _ => 0,
    };
    format!("{number:.digits$} {unit}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times() {
        assert_eq!(time(0), "never");
        let zone = || TimeZone::fixed(jiff::tz::offset(-1));
        assert_eq!(
            in_zone(1_795_459_103, zone(), "%H:%M:%S %:z"),
            "17:38:23 -01:00"
        );
        assert_eq!(in_zone(u64::MAX, zone(), ""), "@18446744073709551615");
    }

    #[test]
    fn paragraphs_fit_a_terminal() {
        let text = "it stays until it\nexpires, or is flushed";
        assert_eq!(folded(text, 2, None), text);
        assert_eq!(
            folded("No. Next: homing proxy list", 2, Some(26)),
            "No.\n  Next: homing proxy list"
        );
        assert_eq!(
            folded(text, 2, Some(12)),
            "it stays\n  until it\n  expires,\n  or is\n  flushed"
        );
        assert_eq!(
            folded("incomprehensibilities", 0, Some(5)),
            "incomprehensibilities"
        );
    }

    #[test]
    fn lengths_of_time() {
        for (nanos, text) in [
            (0, "0 ns"),
            (999, "999 ns"),
            (1000, "1.00 µs"),
            (12_345, "12.3 µs"),
            (999_499, "999 µs"),
            (999_500, "1.00 ms"),
            (999_600_000, "1.00 s"),
            (61_200_000_000, "61.2 s"),
        ] {
            assert_eq!(duration(nanos), text);
        }
    }
}
