//! Finds the command name and the last bytes of each line of a stream, without keeping the line.

use memchr::{memchr2, memchr3};
use serde::{Deserialize, Serialize};

/// Bytes that are remembered: enough for `COMPRESS DEFLATE` between two blanks, and for the size of any literal.
const RECENT: usize = 18;

/// Where in its line the stream stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Part {
    BeforeTag,
    Tag,
    BeforeName,
    Name,
    Arguments,
}

/// Where [`LineScanner::advance`] has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    /// Before the first byte behind the command name. [`LineScanner::recent`] is the name.
    Name,
    /// Behind a NUL, which ends a word for a server that is written in C.
    Nul,
    /// Behind the LF.
    LineEnd,
}

/// Reads a line as leniently as any server does: in any letter case, with any blanks, and with or without CR.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LineScanner {
    part: Part,
    /// Filled from its end; spaces stand before what it holds.
    recent: [u8; RECENT],
}

impl LineScanner {
    /// A scanner at the start of a command. `is_tagged`: a tag stands before its name.
    pub fn at_command(is_tagged: bool) -> LineScanner {
        LineScanner {
            part: match is_tagged {
                true => Part::BeforeTag,
                false => Part::BeforeName,
            },
            recent: [b' '; RECENT],
        }
    }

    /// Where a command goes on behind a literal.
    pub fn at_arguments() -> LineScanner {
        LineScanner {
            part: Part::Arguments,
            recent: [b' '; RECENT],
        }
    }

    /// The last bytes that were read, in upper case. One space stands for each run of blanks and control characters
    /// between words.
    pub fn recent(&self) -> &[u8] {
        // A short command leaves most of it blank, and `trim_ascii` takes a byte at a time.
        let mut recent = &self.recent[..];
        while let Some(rest) = recent.strip_prefix(b"    ") {
            recent = rest;
        }
        recent.trim_ascii()
    }

    /// Reads up to the next mark. Returns how many bytes that were; without a mark they were all.
    pub fn advance(&mut self, bytes: &[u8]) -> (usize, Option<Mark>) {
        let mut at = 0;
        while let Some(&byte) = bytes.get(at) {
            match self.part {
                Part::Name if byte.is_ascii_alphabetic() => {
                    let letters = bytes[at..].iter().take(RECENT);
                    let count = letters.take_while(|it| it.is_ascii_alphabetic()).count();
                    self.remember(&bytes[at..at + count]);
                    at += count;
                }
                Part::Name => {
                    self.part = Part::Arguments;
                    return (at, Some(Mark::Name));
                }
                _ if byte == b'\n' => return (at + 1, Some(Mark::LineEnd)),
                Part::Arguments if byte == 0 => {
                    self.skip(b" ", |_| None);
                    return (at + 1, Some(Mark::Nul));
                }
                Part::Arguments => at += self.skip(&bytes[at..], |it| memchr2(b'\n', 0, it)),
                Part::BeforeTag | Part::BeforeName if byte <= b' ' => at += 1,
                Part::BeforeTag => self.part = Part::Tag,
                Part::Tag if matches!(byte, b' ' | b'\t') => self.part = Part::BeforeName,
                Part::Tag => at += self.skip(&bytes[at..], |it| memchr3(b' ', b'\t', b'\n', it)),
                Part::BeforeName => {
                    self.recent = [b' '; RECENT];
                    self.part = Part::Name;
                }
            }
        }
        (at, None)
    }

    /// Passes over the bytes before what `find` finds, and looks at the last of them only. Returns their number.
    fn skip(&mut self, bytes: &[u8], find: impl Fn(&[u8]) -> Option<usize>) -> usize {
        let skipped = &bytes[..find(bytes).unwrap_or(bytes.len())];
        if let Some(last) = skipped.last_chunk::<RECENT>() {
            let last = last.map(|byte| byte.max(b' ').to_ascii_uppercase());
            // Without an early end the compiler looks at all pairs at once.
            let pairs = last.iter().zip(&last[1..]);
            if !pairs.fold(false, |any, (a, b)| any | (*a.max(b) == b' ')) {
                self.recent = last;
                return skipped.len();
            }
        }
        let mut last = [0; RECENT];
        let mut start = RECENT;
        for byte in skipped.iter().rev().map(|&byte| byte.max(b' ')) {
            if start == 0 {
                break;
            } else if byte != b' ' || last.get(start) != Some(&b' ') {
                start -= 1;
                last[start] = byte;
            }
        }
        // A run of blanks may have begun in the bytes before.
        let continues = self.recent.ends_with(b" ") && last.get(start) == Some(&b' ');
        self.remember(&last[start + usize::from(continues)..]);
        skipped.len()
    }

    /// `bytes` are at most [`RECENT`].
    fn remember(&mut self, bytes: &[u8]) {
        self.recent.copy_within(bytes.len().., 0);
        self.recent[RECENT - bytes.len()..].copy_from_slice(bytes);
        self.recent.make_ascii_uppercase();
    }
}
