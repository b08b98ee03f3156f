//! Dots and line ends of a message. Only CR LF . CR LF ends it here, and nothing in it can end it at a backend.

use memchr::{memchr_iter, memchr2_iter, memmem};

/// The bytes up to the end of the first line that has only a dot, or else all. A message may end there.
pub(super) fn up_to_dot_line(bytes: &[u8]) -> &[u8] {
    const DOT_LINE: &[u8] = b"\n.\r\n";
    memmem::find(bytes, DOT_LINE).map_or(bytes, |at| &bytes[..at + DOT_LINE.len()])
}

/// Where a [`Decoder`] stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum At {
    /// Behind CR LF, or at the start.
    #[default]
    LineStart,
    /// Behind a dot there, which is dropped.
    Dot,
    /// Behind a CR after that dot. It is held back.
    DotCr,
    /// Behind any other CR.
    Cr,
    Text,
}

/// Makes what a client sends the message of the spool: without stuffed dots, and with CR before each LF.
#[derive(Debug, Default)]
pub(super) struct Decoder(At);

impl Decoder {
    /// Appends the bytes of a BDAT chunk.
    pub fn chunk(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        self.copy(bytes, false, out);
    }

    /// Appends the bytes behind DATA. `Some`: the message ends with this many of them.
    pub fn data(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Option<usize> {
        let mut at = 0;
        while let Some(&byte) = bytes.get(at) {
            match (self.0, byte) {
                (At::LineStart, b'.') => (self.0, at) = (At::Dot, at + 1),
                (At::Dot, b'\r') => (self.0, at) = (At::DotCr, at + 1),
                (At::DotCr, b'\n') => return Some(at + 1),
                (At::DotCr, _) => {
                    out.push(b'\r');
                    self.0 = At::Cr;
                }
                _ => at += self.copy(&bytes[at..], true, out),
            }
        }
        None
    }

    /// Copies all, or up to a dot at the start of a line if it `stops_at_dot`. Returns how much that was.
    fn copy(&mut self, bytes: &[u8], stops_at_dot: bool, out: &mut Vec<u8>) -> usize {
        let follows_cr = self.0 == At::Cr;
        let has_cr = |lf: usize| {
            lf.checked_sub(1)
                .map_or(follows_cr, |at| bytes[at] == b'\r')
        };
        let (mut copied, mut end) = (0, bytes.len());
        for lf in memchr_iter(b'\n', bytes) {
            if !has_cr(lf) {
                out.extend_from_slice(&bytes[copied..lf]);
                out.push(b'\r');
                copied = lf;
            } else if stops_at_dot && bytes.get(lf + 1) == Some(&b'.') {
                end = lf + 1;
                break;
            }
        }
        out.extend_from_slice(&bytes[copied..end]);
        self.0 = match bytes[..end].last() {
            None => self.0,
            Some(b'\n') if has_cr(end - 1) => At::LineStart,
            Some(b'\r') => At::Cr,
            Some(_) => At::Text,
        };
        end
    }
}

/// Writes a message of the spool for DATA. A bare CR becomes a line end: Cyrus drops it, and would then see a dot
/// that is not stuffed.
#[derive(Debug)]
pub(super) struct Encoder {
    /// The last byte so far.
    last: u8,
}

impl Default for Encoder {
    fn default() -> Encoder {
        Encoder { last: b'\n' }
    }
}

impl Encoder {
    /// The next piece as it is sent. Most need no change, and no copy.
    pub fn piece(&mut self, piece: Vec<u8>) -> Vec<u8> {
        let Some(&last) = piece.last() else {
            return piece;
        };
        let before = std::mem::replace(&mut self.last, last);
        let ends = memchr2_iter(b'\r', b'\n', &piece).map(|at| (piece[at], at + 1));
        let (mut out, mut copied) = (Vec::new(), 0);
        for (byte, next) in [(before, 0)].into_iter().chain(ends) {
            let added: &[u8] = match (byte, piece.get(next)) {
                (b'\n', Some(b'.')) => b".",
                (b'\r', Some(b'.')) => b"\n.",
                (b'\r', Some(&other)) if other != b'\n' => b"\n",
                _ => continue,
            };
            out.reserve(piece.len() - copied + added.len());
            out.extend_from_slice(&piece[copied..next]);
            out.extend_from_slice(added);
            copied = next;
        }
        if out.is_empty() {
            return piece;
        }
        out.extend_from_slice(&piece[copied..]);
        out
    }

    /// What ends the message.
    pub fn end(&self) -> &'static [u8] {
        match self.last {
            b'\n' => b".\r\n",
            b'\r' => b"\n.\r\n",
            _ => b"\r\n.\r\n",
        }
    }
}
