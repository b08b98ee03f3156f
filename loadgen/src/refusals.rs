//! The replies by which a mail server has refused logins: one sample of each kind.

use std::collections::BTreeMap;

/// Most kinds that are kept. A server may put anything into its replies.
const MAX_KINDS: usize = 5;
/// Most bytes of a reply that are kept.
const MAX_BYTES: usize = 200;

/// The samples by their text without digits, since many replies end with a time or a number.
#[derive(Default)]
pub(crate) struct Refusals(BTreeMap<Vec<u8>, String>);

impl Refusals {
    pub(crate) fn note(&mut self, reply: &[u8]) {
        let reply = reply[..reply.len().min(MAX_BYTES)].trim_ascii_end();
        let kind = reply.iter().copied().filter(|byte| !byte.is_ascii_digit());
        self.keep(kind.collect(), || {
            reply.escape_ascii().to_string().replace("\\'", "'")
        });
    }

    /// Adds those of another thread.
    pub(crate) fn add(&mut self, other: Self) {
        for (kind, sample) in other.0 {
            self.keep(kind, || sample);
        }
    }

    fn keep(&mut self, kind: Vec<u8>, sample: impl FnOnce() -> String) {
        if self.0.len() < MAX_KINDS {
            self.0.entry(kind).or_insert_with(sample);
        }
    }

    /// Each is printable ASCII.
    pub(crate) fn samples(&self) -> Vec<String> {
        self.0.values().cloned().collect()
    }
}

#[test]
fn each_kind_is_kept_once_and_escaped() {
    let mut refusals = Refusals::default();
    for reply in ["a NO busy [12:00]\r", "a NO busy [12:01]", "a NO \u{1b}[J"] {
        refusals.note(reply.as_bytes());
    }
    assert_eq!(refusals.samples(), [r"a NO \x1b[J", "a NO busy [12:00]"]);
    (b'a'..=b'z').for_each(|letter| refusals.note(&[letter; 1000]));
    let samples = refusals.samples();
    assert!(samples.len() == MAX_KINDS && samples.iter().all(|it| it.len() <= MAX_BYTES));
}
