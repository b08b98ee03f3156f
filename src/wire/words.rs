//! Numbers and times in sentences.

use std::fmt::{self, Display};

use jiff::Timestamp;

/// A count and what is counted: `1 host`, `2 hosts`. `one` is a word that gets an s.
pub fn counted(count: impl Display, one: &str) -> String {
    let count = count.to_string();
    match (count.as_str(), one) {
        ("1", _) => format!("{count} {one}"),
        (_, "proxy") => format!("{count} proxies"),
        _ => format!("{count} {one}s"),
    }
}

/// The first five items, and how many more there are: `a, b, c, d, e, and 2 more`.
pub fn first_few(items: &[impl Display], separator: &str) -> String {
    const NAMED: usize = 5;
    let mut parts = Vec::from_iter(items.iter().take(NAMED).map(ToString::to_string));
    if items.len() > NAMED {
        parts.push(format!("and {} more", items.len() - NAMED));
    }
    parts.join(separator)
}

/// A text as one word of a shell command, in quotes.
pub fn shell_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// As [`shell_quoted`], but without quotes where a shell needs none.
pub fn shell_word(text: &str) -> String {
    let is_plain = |character: char| character.is_alphanumeric() || "/._-+@:".contains(character);
    if text.chars().all(is_plain) {
        return text.to_owned();
    }
    shell_quoted(text)
}

/// The arguments of a command, each as [`shell_word`]. `--` comes first if one would be taken for an option.
pub fn shell_arguments(arguments: &[&str]) -> String {
    let is_like_option = |word: &&str| word.len() > 1 && word.starts_with('-');
    let end_of_options = arguments
        .iter()
        .any(is_like_option)
        .then(|| "--".to_owned());
    let words = arguments.iter().map(|word| shell_word(word));
    Vec::from_iter(end_of_options.into_iter().chain(words)).join(" ")
}

/// An age in one unit: `90 s`, `15 min`, `3 hours`.
pub fn rough_duration(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        _ => counted(seconds / 3600, "hour"),
    }
}

/// A time in the largest unit that divides it, spelled out: `2 seconds`, `90 minutes`, `1 day`.
pub fn exact_duration(seconds: u32) -> String {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let unit = units
        .into_iter()
        .find(|(length, _)| seconds > 0 && seconds.is_multiple_of(*length));
    let (length, name) = unit.unwrap_or((1, "second"));
    counted(seconds / length, name)
}

/// A time in UTC, as the command line writes local ones: `2026-11-23 18:38:23 +00:00`.
#[derive(Clone, Copy, Debug)]
pub struct Utc(
    /// Seconds since 1970.
    pub u64,
);

impl Utc {
    /// The time in a format of `strftime`. A time beyond the year 9999 shows as the last one in it.
    pub fn format(self, format: &str) -> impl Display + '_ {
        let time = i64::try_from(self.0)
            .ok()
            .and_then(|seconds| Timestamp::from_second(seconds).ok());
        time.unwrap_or(Timestamp::MAX).strftime(format)
    }
}

impl Display for Utc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.format("%Y-%m-%d %H:%M:%S +00:00").fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_not_many() {
        let said = [0u64, 1, 2].map(|count| counted(count, "host"));
        assert_eq!(said, ["0 hosts", "1 host", "2 hosts"]);
        let said = [1u64, 2].map(|count| counted(count, "proxy"));
        assert_eq!(said, ["1 proxy", "2 proxies"]);
    }

    #[test]
    fn times_are_those_of_the_calendar() {
        // By date -u -d @SECONDS.
        for (seconds, text) in [
            (0, "1970-01-01 00:00:00 +00:00"),
            (951_782_399, "2000-02-28 23:59:59 +00:00"),
            (951_782_400, "2000-02-29 00:00:00 +00:00"),
            (951_868_800, "2000-03-01 00:00:00 +00:00"),
            (1_795_459_103, "2026-11-23 18:38:23 +00:00"),
            (4_107_542_400, "2100-03-01 00:00:00 +00:00"),
        ] {
            assert_eq!(Utc(seconds).to_string(), text);
        }
        assert!(Utc(u64::MAX).to_string().starts_with("9999-12-"));
    }
}
