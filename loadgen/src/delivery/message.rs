//! The test mail. Its header `X-Loadgen` has the run and the mail's number, and is the only sign by which the generator
//! takes a mail for its own.

use std::hash::{BuildHasher, RandomState};
use std::io::Write;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::rng::Rng;

/// The name of the header that marks a test mail.
pub(super) const MARK: &str = "X-Loadgen";
/// Random bytes of a line of the body: 76 characters in base64.
const LINE_BYTES: usize = 57;
const LINE_LENGTH: usize = 78;

/// A random name for one run. No mail that existed before the run can have it.
#[derive(Clone)]
pub(crate) struct RunId(String);

impl RunId {
    pub(crate) fn new() -> Self {
        let [high, low] = [0, 1].map(|part| RandomState::new().hash_one(part));
        Self(format!("{high:016x}{low:016x}"))
    }

    /// The number of the mail with these header fields, if it is of this run.
    pub(super) fn number_in(&self, fields: &[u8]) -> Option<u64> {
        let (name, value) = str::from_utf8(fields).ok()?.split_once(':')?;
        match value.split_ascii_whitespace().collect::<Vec<_>>()[..] {
            [run, number] if name.eq_ignore_ascii_case(MARK) && run == self.0 => {
                number.parse().ok()
            }
            _ => None,
        }
    }
}

/// Writes the mails of one thread. They share one body, which is never copied.
pub(super) struct Composer {
    run: RunId,
    date: String,
    sizes: Vec<usize>,
    /// Random lines in base64, like an attachment: a storage that compresses gains no more than with real mail.
    body: Vec<u8>,
}

impl Composer {
    pub(super) fn new(run: RunId, sizes: &[u32], now: jiff::Timestamp) -> Self {
        let sizes: Vec<_> = sizes.iter().map(|size| *size as usize).collect();
        let largest = sizes.iter().copied().max().unwrap_or(0);
        let (mut rng, mut body) = (Rng::new(1), String::with_capacity(largest + LINE_LENGTH));
        while body.len() < largest {
            let bytes: [u8; LINE_BYTES] = std::array::from_fn(|_| rng.next() as u8);
            BASE64_STANDARD.encode_string(bytes, &mut body);
            body.push_str("\r\n");
        }
        Self {
            run,
            date: now.strftime("%a, %d %b %Y %H:%M:%S +0000").to_string(),
            sizes,
            body: body.into_bytes(),
        }
    }

    /// Appends the header of a mail, and returns the length of its body. Together they are within a line of its size.
    pub(super) fn header(&self, number: u64, from: &[u8], to: &[u8], out: &mut Vec<u8>) -> usize {
        let (Self { date, .. }, RunId(run), begin) = (self, &self.run, out.len());
        for part in [b"From: <", from, b">\r\nTo: <", to, b">\r\n"] {
            out.extend_from_slice(part);
        }
        // A vector takes all.
        let _ = write!(
            out,
            "Date: {date}\r\nSubject: loadgen test mail\r\nMessage-ID: <{number}.{run}@loadgen.invalid>\r\n\
             Auto-Submitted: auto-generated\r\n{MARK}: {run} {number}\r\n\r\n"
        );
        let size = self.sizes[number as usize % self.sizes.len()];
        size.saturating_sub(out.len() - begin) / LINE_LENGTH * LINE_LENGTH
    }

    /// A body of a length that [`Composer::header`] has returned. No line of it begins with a dot.
    pub(super) fn body(&self, length: usize) -> &[u8] {
        &self.body[..length]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mails_have_their_sizes_in_turn() {
        let composer = Composer::new(RunId::new(), &[1000, 50_000], jiff::Timestamp::UNIX_EPOCH);
        for (number, size) in [(0, 1000), (1, 50_000), (2, 1000)] {
            let mut mail = Vec::new();
            let length = composer.header(number, b"a@example.org", b"b@example.org", &mut mail);
            mail.extend_from_slice(composer.body(length));
            assert!((size - LINE_LENGTH..=size).contains(&mail.len()));
            let mail = String::from_utf8(mail).unwrap();
            assert!(mail.contains("\r\nDate: Thu, 01 Jan 1970 00:00:00 +0000\r\n"));
            assert!(mail.ends_with("\r\n") && !mail.contains("\n."));
        }
    }

    #[test]
    fn only_the_exact_mark_of_this_run_counts() {
        let (run, other) = (RunId::new(), RunId::new());
        let number = |text: String| run.number_in(text.as_bytes());
        assert_eq!(number(format!("X-Loadgen: {} 7\r\n\r\n", run.0)), Some(7));
        assert_eq!(number(format!("x-loadgen:\r\n {} 7\r\n", run.0)), Some(7));
        assert_eq!(number(format!("X-Loadgen: {} 7\r\n", other.0)), None);
        assert_eq!(number(format!("X-Loadgen: {} 7 8\r\n", run.0)), None);
        assert_eq!(number(format!("Subject: {} 7\r\n", run.0)), None);
        assert_eq!(number("\r\n".to_owned()), None);
    }
}
