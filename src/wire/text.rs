//! Text files as editors save them: UTF-8, or UTF-16 with a byte order mark. Lines end with LF or CRLF.
//!
//! Nothing is guessed. A file that would be misread by these rules is rejected, with an [`EncodingFault`].

use std::io::{self, BufRead, BufReader, Read};

use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use memchr::{memchr_iter, memchr2_iter, memmem};

/// Bytes of one read.
const PIECE: usize = 64 * 1024;

/// Why a file is not read as text. Each variant has the number of the line, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each message says it")]
pub enum EncodingFault {
    #[error("line {0} has a NUL byte, as in UTF-16 or binary data: save the file as UTF-8")]
    Nul(usize),
    #[error("line {0} ends with CR alone: save the file with LF or CRLF line ends")]
    BareReturn(usize),
    #[error("line {0} is not valid UTF-16: save the file as UTF-8")]
    BrokenUtf16(usize),
}

/// Finds the faults of a text, piece by piece.
#[derive(Default)]
struct TextCheck {
    /// The text was UTF-16. The decoder writes U+FFFD for what is broken there, and never splits a character.
    is_transcoded: bool,
    ended_lines: usize,
    follows_return: bool,
}

impl TextCheck {
    fn push(&mut self, piece: &[u8]) -> Result<(), EncodingFault> {
        let line = |at: usize| self.ended_lines + memchr_iter(b'\n', &piece[..at]).count() + 1;
        // CR CR LF is what a program writes that ends its lines with CRLF in a text file of Windows.
        let is_text = |at: usize| !matches!(piece.get(at), None | Some(b'\r' | b'\n' | 0));
        if self.follows_return && is_text(0) {
            return Err(EncodingFault::BareReturn(line(0)));
        }
        for at in memchr2_iter(0, b'\r', piece) {
            if piece[at] == 0 {
                return Err(EncodingFault::Nul(line(at)));
            } else if is_text(at + 1) {
                return Err(EncodingFault::BareReturn(line(at)));
            }
        }
        if self.is_transcoded
            && let Some(at) = memmem::find(piece, "\u{fffd}".as_bytes())
        {
            return Err(EncodingFault::BrokenUtf16(line(at)));
        }
        self.ended_lines = line(piece.len()) - 1;
        self.follows_return = piece.ends_with(b"\r");
        Ok(())
    }
}

/// Reads a text file as a stream, without its byte order mark. UTF-16 becomes UTF-8. All else stays as it is, and need
/// not be valid UTF-8. The buffers are not wiped.
///
/// A read fails with [`io::ErrorKind::InvalidData`] and an [`EncodingFault`] if the text has one.
pub struct TextReader<R> {
    decoded: BufReader<DecodeReaderBytes<BufReader<R>, Vec<u8>>>,
    check: TextCheck,
}

impl<R: Read> TextReader<R> {
    /// Begins to read `input`.
    ///
    /// # Errors
    /// The first read fails.
    pub fn new(input: R) -> io::Result<TextReader<R>> {
        let mut input = BufReader::new(input);
        // Both marks of UTF-16 begin with a byte that UTF-8 never has.
        let is_transcoded = matches!(input.fill_buf()?, [0xfe | 0xff, ..]);
        let mut decoder = DecodeReaderBytesBuilder::new();
        let decoder = decoder.utf8_passthru(true).strip_bom(true).build(input);
        Ok(TextReader {
            decoded: BufReader::with_capacity(PIECE, decoder),
            check: TextCheck {
                is_transcoded,
                ..TextCheck::default()
            },
        })
    }
}

impl<R: Read> BufRead for TextReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let is_new = self.decoded.buffer().is_empty();
        let piece = self.decoded.fill_buf()?;
        if is_new {
            let invalid = |fault| io::Error::new(io::ErrorKind::InvalidData, fault);
            self.check.push(piece).map_err(invalid)?;
        }
        Ok(piece)
    }

    fn consume(&mut self, count: usize) {
        self.decoded.consume(count);
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

/// The text of a file with secrets, which no decoder may copy: its bytes without the mark of UTF-8.
///
/// # Errors
/// The file is UTF-16 or binary, or a line ends with CR alone.
pub fn plain(bytes: &[u8]) -> Result<&[u8], EncodingFault> {
    let text = without_mark(bytes);
    TextCheck::default().push(text).map(|()| text)
}

/// UTF-8 without the mark that some editors put at its start.
pub fn without_mark(start: &[u8]) -> &[u8] {
    start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(start)
}

/// What stands in quotes; `None`: it does not.
pub fn in_quotes(word: &[u8]) -> Option<&[u8]> {
    word.strip_prefix(b"\"")?.strip_suffix(b"\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn little(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    fn big(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_be_bytes).collect()
    }

    /// The result must be the same wherever the first read ends.
    fn read(bytes: &[u8]) -> Result<Vec<u8>, EncodingFault> {
        let read_from_parts = |at: usize| {
            let mut text = Vec::new();
            let mut reader = TextReader::new(bytes[..at].chain(&bytes[at..])).unwrap();
            let result = reader.read_to_end(&mut text);
            result
                .map(|_| text)
                .map_err(|error| error.downcast().unwrap())
        };
        let whole = read_from_parts(bytes.len());
        for at in 1..bytes.len() {
            assert_eq!(read_from_parts(at), whole, "{bytes:?} at {at}");
        }
        whole
    }

    #[test]
    fn a_byte_order_mark_gives_the_encoding() {
        for text in ["", "name ä 𝄞\r\nb\r\r\nc\r"] {
            let marked = format!("\u{feff}{text}");
            for form in [
                text.into(),
                little(&marked),
                big(&marked),
                marked.into_bytes(),
            ] {
                assert_eq!(read(&form).as_deref(), Ok(text.as_bytes()), "{form:?}");
            }
        }
        // A comment may have these.
        for bytes in [&b"# \xe9 latin"[..], "# \u{fffd}".as_bytes()] {
            assert_eq!(read(bytes).as_deref(), Ok(bytes));
            assert_eq!(
                read(&[b"\xef\xbb\xbf", bytes].concat()).as_deref(),
                Ok(bytes)
            );
        }
    }

    #[test]
    fn what_would_be_misread_is_rejected_with_its_line() {
        let marked = little("\u{feff}a\nb");
        for (bytes, fault) in [
            (little("a\r\nb"), EncodingFault::Nul(1)),
            (big("a\r\nb"), EncodingFault::Nul(1)),
            (little("\r\nb"), EncodingFault::Nul(1)),
            ([b"a\nb\n", &marked[..]].concat(), EncodingFault::Nul(3)),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), EncodingFault::Nul(1)),
            (b"a\nbcd\re\n".to_vec(), EncodingFault::BareReturn(2)),
            (little("\u{feff}# a\rb\r"), EncodingFault::BareReturn(1)),
            (
                marked[..marked.len() - 1].to_vec(),
                EncodingFault::BrokenUtf16(2),
            ),
            (
                [&marked[..], b"\x34\xd8c\0"].concat(),
                EncodingFault::BrokenUtf16(2),
            ),
        ] {
            assert_eq!(read(&bytes), Err(fault), "{bytes:?}");
        }
    }

    #[test]
    fn secrets_are_never_transcoded() {
        assert_eq!(plain(b"\xef\xbb\xbfa\xe9\r\n"), Ok(&b"a\xe9\r\n"[..]));
        assert_eq!(plain(&little("\u{feff}secret")), Err(EncodingFault::Nul(1)));
        assert_eq!(plain(b"# a\rsecret\r"), Err(EncodingFault::BareReturn(1)));
    }
}
