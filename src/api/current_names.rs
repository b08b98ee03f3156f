//! Today's names in released texts. Admin lines and JSON keep the older ones, since clients match them.

/// An older phrase, and the current one.
const RENAMED: [(&str, &str); 9] = [
    ("vhost count", "weight"),
    ("homing ring status", "homing proxy list"),
    ("homing ring add", "homing proxy add"),
    ("homing suspend", "homing user suspend"),
    ("homing why", "homing user failures"),
    ("this director", "this proxy"),
    ("another director", "another proxy"),
    ("the directors", "the proxies"),
    ("directors heard", "proxies heard"),
];

/// A sentence of a daemon as people should read it.
pub fn in_current_names(text: &str) -> String {
    RENAMED
        .iter()
        .fold(text.to_owned(), |text, (older, current)| {
            replace_phrase(&text, older, current)
        })
}

/// As `str::replace`, but leaves the beginning of a longer word alone.
fn replace_phrase(text: &str, older: &str, current: &str) -> String {
    let mut parts = text.split(older);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for rest in parts {
        let goes_on = rest.starts_with(|next: char| next.is_alphanumeric() || next == '_');
        replaced += if goes_on { older } else { current };
        replaced += rest;
    }
    replaced
}

#[test]
fn only_whole_words_are_renamed() {
    assert_eq!(
        in_current_names("this director cannot write this directory: homing ring status"),
        "this proxy cannot write this directory: homing proxy list"
    );
}
