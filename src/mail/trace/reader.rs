//! Cuts one direction of a dialogue into lines, and skips literals.

use std::mem::take;

use crate::imap::command::announced_literal;

/// Bytes that are kept of the start of a command or response.
const MAX_TEXT: usize = 400;
/// Bytes at the end of a line that can announce a literal, with the line end.
const MAX_ANNOUNCEMENT: usize = 26;

/// A command or a response.
pub(super) struct Message {
    /// The message's start, without line ends and without the contents of literals.
    pub text: Vec<u8>,
    /// The size of the whole message, in bytes.
    pub size: u64,
    /// Whether the last line of the command or response has ended with CR LF, not with a bare LF.
    pub has_crlf: bool,
}

/// The command or response that is being read. Its memory is bounded.
#[derive(Debug, Default)]
pub(super) struct MessageReader {
    text: Vec<u8>,
    line_end: Vec<u8>,
    has_crlf: bool,
    size: u64,
    /// Bytes of a literal that are still to come.
    literal: u64,
    /// Bytes that are still to come, and belong to no message.
    ignored: u64,
}

impl MessageReader {
    /// Consumes `bytes` up to the end of a line. Returns whether there was one.
    pub fn read_line(&mut self, bytes: &mut &[u8]) -> bool {
        consume(&mut self.ignored, bytes);
        self.size += consume(&mut self.literal, bytes);
        let end = memchr::memchr(b'\n', bytes);
        let (piece, rest) = bytes.split_at(end.map_or(bytes.len(), |at| at + 1));
        *bytes = rest;
        self.size += piece.len() as u64;
        let room = MAX_TEXT - self.text.len();
        self.text.extend_from_slice(&piece[..piece.len().min(room)]);
        self.line_end
            .extend_from_slice(&piece[piece.len().saturating_sub(MAX_ANNOUNCEMENT)..]);
        self.line_end
            .drain(..self.line_end.len().saturating_sub(MAX_ANNOUNCEMENT));
        if end.is_some() {
            self.has_crlf = self.line_end.ends_with(b"\r\n");
            trim_line_end(&mut self.text);
            trim_line_end(&mut self.line_end);
        }
        end.is_some()
    }

    /// The start of the message, as far as it has come.
    pub fn text(&self) -> &[u8] {
        &self.text
    }

    /// Skips the literal that the last line announces, so the message goes on behind it. Returns whether the sender
    /// waits for a continuation request. `None`: there is no literal.
    pub fn begin_literal(&mut self) -> Option<bool> {
        let (size, waits) = announced_literal(&self.line_end)?;
        self.literal = size as u64;
        self.line_end.clear();
        Some(waits)
    }

    /// Ends the message, also within a literal.
    pub fn finish(&mut self) -> Message {
        let MessageReader {
            text,
            size,
            has_crlf,
            ..
        } = take(self);
        Message {
            text,
            size,
            has_crlf,
        }
    }

    /// The next `count` bytes are a chunk of BDAT.
    pub fn ignore(&mut self, count: u64) {
        self.ignored = count;
    }
}

/// Removes up to `left` bytes from the front. Returns how many that were.
fn consume(left: &mut u64, bytes: &mut &[u8]) -> u64 {
    let count = (*left).min(bytes.len() as u64);
    *left -= count;
    *bytes = &bytes[count as usize..];
    count
}

fn trim_line_end(line: &mut Vec<u8>) {
    line.pop_if(|byte| *byte == b'\n');
    line.pop_if(|byte| *byte == b'\r');
}
