//! The framing of doveadm's protocol: a server's frames, its answers, and the data behind a client's command.

use memchr::memchr;

/// The two channels of a server's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Channel {
    /// Values and statuses.
    Answers,
    /// Lines that the client prints.
    Log,
}

/// A frame names a channel that the protocol lacks; the server is at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it sent a frame of the unknown channel {0}")]
pub(super) struct UnknownChannel(u8);

/// A channel's byte, and four for the length.
const HEADER: usize = 5;

/// Reads frames that are cut anywhere. It holds a header at most.
#[derive(Debug, Default)]
pub(super) struct FrameReader {
    header: [u8; HEADER],
    filled: usize,
    /// Bytes of the current frame that are still to come.
    left: usize,
}

impl FrameReader {
    /// Takes the next piece of data from `bytes`. `None`: they are used up.
    ///
    /// # Errors
    /// The stream has no frames. It is of no further use.
    pub fn next<'b>(
        &mut self,
        bytes: &mut &'b [u8],
    ) -> Result<Option<(Channel, &'b [u8])>, UnknownChannel> {
        while self.left == 0 {
            let Some((&byte, rest)) = bytes.split_first() else {
                return Ok(None);
            };
            *bytes = rest;
            self.header[self.filled] = byte;
            self.filled = (self.filled + 1) % HEADER;
            self.channel()?;
            if let (0, [_, length @ ..]) = (self.filled, self.header) {
                self.left = u32::from_be_bytes(length) as usize;
            }
        }
        let (data, rest) = bytes.split_at(self.left.min(bytes.len()));
        *bytes = rest;
        self.left -= data.len();
        Ok((!data.is_empty()).then_some((self.channel()?, data)))
    }

    fn channel(&self) -> Result<Channel, UnknownChannel> {
        match self.header[0] {
            0 => Ok(Channel::Answers),
            b'L' => Ok(Channel::Log),
            other => Err(UnknownChannel(other)),
        }
    }
}

/// Appends `data` in frames.
pub(super) fn write_frames(channel: Channel, data: &[u8], out: &mut Vec<u8>) {
    for piece in data.chunks(usize::from(u16::MAX)) {
        let [.., high, low] = piece.len().to_be_bytes();
        let channel = if channel == Channel::Log { b'L' } else { 0 };
        out.extend_from_slice(&[channel, 0, 0, high, low]);
        out.extend_from_slice(piece);
    }
}

/// Longest status. The longest real one is a referral, with a user's name and an address.
const MAX_STATUS: usize = 1024;

/// The line behind the values is no status; the server is at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it sent no status behind the values")]
pub(super) struct BadStatus;

/// Reads one answer: values up to the first LF, then a line with the status.
#[derive(Debug, Default)]
pub(super) struct AnswerReader {
    /// `None` while values come.
    status: Option<Vec<u8>>,
}

/// What a piece of an answer holds.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct AnswerPiece<'b> {
    /// Escaped values, each followed by a TAB. The last may be cut.
    pub values: &'b [u8],
    /// At the end of the answer: the status without its LF, and what stands behind it.
    pub end: Option<(Vec<u8>, &'b [u8])>,
}

impl AnswerReader {
    /// # Errors
    /// The status is too long, or begins with neither `+` nor `-`.
    pub fn read<'b>(&mut self, mut data: &'b [u8]) -> Result<AnswerPiece<'b>, BadStatus> {
        let mut piece = AnswerPiece::default();
        if self.status.is_none() {
            let end = memchr(b'\n', data);
            piece.values = &data[..end.unwrap_or(data.len())];
            let Some(end) = end else {
                return Ok(piece);
            };
            data = &data[end + 1..];
        }
        let status = self.status.get_or_insert_default();
        let end = memchr(b'\n', data);
        let text = &data[..end.unwrap_or(data.len())];
        if status.len() + text.len() > MAX_STATUS {
            return Err(BadStatus);
        }
        status.extend_from_slice(text);
        if let Some(end) = end {
            if !matches!(status.first(), Some(b'+' | b'-')) {
                return Err(BadStatus);
            }
            piece.end = Some((std::mem::take(status), &data[end + 1..]));
        }
        Ok(piece)
    }
}

/// A first line of data that may still be a command at this length counts as one. Real ones differ within a few.
const MAX_UNDECIDED: usize = 1024;

/// Whether Dovecot could take the first line of these data for a command. `None`: more bytes must come.
///
/// A backend that has not read the data reads them as commands, as after a wrong option. It closes the connection at the
/// first line with an unknown flag or with fewer than three fields. So the first line protects all others.
pub(super) fn begins_like_command(data: &[u8]) -> Option<bool> {
    let (mut tabs, mut has_escape) = (0, false);
    for byte in data.iter().take(MAX_UNDECIDED) {
        match byte {
            b'\n' => return Some(false),
            b'\t' if tabs == 1 => return Some(true),
            b'\t' => tabs += 1,
            // An escaped NUL hides the rest of the flags.
            1 => has_escape = true,
            b'v' | b'D' | b'x' => {}
            _ if tabs == 0 && !has_escape => return Some(false),
            _ => {}
        }
    }
    (data.len() >= MAX_UNDECIDED).then_some(true)
}

/// Finds the end of the data of `save` and `sieve put`: a line with one dot. As in Dovecot, a bare LF ends a line too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum DotScanner {
    /// At the start of a line.
    #[default]
    LineStart,
    /// Behind a line's leading dot.
    Dot,
    /// Behind that dot and a CR.
    DotCr,
    /// In a line that is not the last.
    Inside,
}

impl DotScanner {
    /// How many of `bytes` belong to the data, the final line included. `None`: all, and the data go on.
    pub fn end(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        loop {
            if *self == DotScanner::Inside {
                at += memchr(b'\n', &bytes[at..])?;
            }
            *self = match (*self, bytes.get(at)?) {
                (DotScanner::Dot | DotScanner::DotCr, b'\n') => return Some(at + 1),
                (_, b'\n') => DotScanner::LineStart,
                (DotScanner::LineStart, b'.') => DotScanner::Dot,
                (DotScanner::Dot, b'\r') => DotScanner::DotCr,
                _ => DotScanner::Inside,
            };
            at += 1;
        }
    }
}
