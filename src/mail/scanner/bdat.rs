//! The command line of BDAT, in the forms whose chunk all servers read alike.
//!
//! Beyond RFC 3030 these are the forms that Dovecot and Postfix accept: leading zeros, blanks at the end of the line, and
//! LF without CR.

/// Largest chunk. Some servers keep its size in 32 bits, and none accepts a message of this size.
const MAX_CHUNK: u32 = 999_999_999;
/// Longest line (RFC 5321, 4.5.3.1.4). A server that rejects a line for its length reads no chunk behind it.
pub(super) const MAX_BDAT_LINE: usize = 512;
const NAME: &[u8] = b"BDAT ";
const LAST: &[u8] = b"LAST";

/// What the line has brought so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Part {
    /// This many bytes of [`NAME`].
    Name(u8),
    Size,
    /// The space behind the size, and this many bytes of [`LAST`].
    Marker(u8),
    TrailingBlanks,
    Cr,
    #[default]
    Malformed,
}

/// A line that is read as BDAT, in any pieces and without its LF. The default is a malformed one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BdatLine {
    part: Part,
    size: u32,
    is_last: bool,
}

/// What a BDAT announces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Chunk {
    pub size: u32,
    /// The chunk ends the message.
    pub is_last: bool,
}

impl BdatLine {
    /// A line that begins with these bytes.
    pub fn new(start: &[u8]) -> BdatLine {
        let mut line = BdatLine {
            part: Part::Name(0),
            ..BdatLine::default()
        };
        line.read(start);
        line
    }

    /// Reads the next bytes of the line.
    pub fn read(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if self.part == Part::Malformed {
                return;
            }
            self.part = self.next_part(byte.to_ascii_uppercase());
        }
    }

    /// The chunk that follows if the line ends here. `None`: servers might not agree on it.
    pub fn chunk(&self) -> Option<Chunk> {
        self.may_end().then_some(Chunk {
            size: self.size,
            is_last: self.is_last,
        })
    }

    fn may_end(&self) -> bool {
        match self.part {
            Part::Size | Part::TrailingBlanks | Part::Cr => true,
            Part::Marker(count) => count == 0 || self.is_last,
            Part::Name(_) | Part::Malformed => false,
        }
    }

    fn next_part(&mut self, byte: u8) -> Part {
        let continues = |word: &[u8], count: u8| word.get(usize::from(count)) == Some(&byte);
        match (self.part, byte) {
            (Part::Name(count), _) if continues(NAME, count) => Part::Name(count + 1),
            (Part::Name(count), _) if usize::from(count) < NAME.len() => Part::Malformed,
            (Part::Name(_) | Part::Size, b'0'..=b'9') if self.size <= MAX_CHUNK / 10 => {
                self.size = self.size * 10 + u32::from(byte - b'0');
                Part::Size
            }
            (Part::Size, b' ') => Part::Marker(0),
            (Part::Marker(count), _) if continues(LAST, count) => {
                self.is_last = usize::from(count) + 1 == LAST.len();
                Part::Marker(count + 1)
            }
            (Part::Cr, _) => Part::Malformed,
            (_, b' ' | b'\t') if self.may_end() => Part::TrailingBlanks,
            (_, b'\r') if self.may_end() => Part::Cr,
            _ => Part::Malformed,
        }
    }
}
