//! What came and was not yet understood.

use homing_wire::wiping::{append, wipe, wipe_all};
use memchr::memchr;

use super::Secret;

/// The largest buffer that is kept while nothing waits: four times the largest read. Only a long line needs more.
const MAX_IDLE_CAPACITY: usize = 128 * 1024;

/// Bytes in the order in which they came. They may hold passwords, and are wiped wherever they were.
///
/// All operations together take time in proportion to the bytes that were pushed, in whatever pieces.
#[derive(Default)]
pub struct Input {
    buffer: Vec<u8>,
    /// The bytes before this were taken, and are wiped.
    start: usize,
    /// This many of the bytes that wait need no search for LF.
    searched: usize,
}

/// Nothing of the bytes.
impl std::fmt::Debug for Input {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Input({} bytes)", self.len())
    }
}

impl Drop for Input {
    fn drop(&mut self) {
        wipe_all(&mut self.buffer);
    }
}

impl Input {
    /// Adds what has come.
    pub fn push(&mut self, bytes: &[u8]) {
        // Moving no more than was taken keeps the time linear.
        let left = self.len();
        if self.start >= left {
            self.buffer.copy_within(self.start.., 0);
            wipe(&mut self.buffer[self.start..]);
            self.buffer.truncate(left);
            self.start = 0;
        }
        append(&mut self.buffer, bytes);
    }

    /// The buffered bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// The number of buffered bytes.
    pub fn len(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// The bytes of memory that it holds.
    pub fn memory(&self) -> usize {
        self.buffer.capacity()
    }

    /// Where the first line that begins at `from` ends, behind its LF. Each byte is looked at once, if `from` never
    /// decreases until the next [`Input::take`].
    pub fn line_end(&mut self, from: usize) -> Option<usize> {
        let begin = self.searched.max(from).min(self.len());
        let found = memchr(b'\n', &self.bytes()[begin..]).map(|at| begin + at);
        self.searched = found.unwrap_or(self.len());
        found.map(|at| at + 1)
    }

    /// Whether the line that begins at `from` reaches beyond `limit`, be it complete or not.
    pub fn exceeds(&mut self, from: usize, limit: usize) -> bool {
        self.line_end(from).unwrap_or(self.len()) > limit
    }

    /// Takes the first `count` bytes out.
    pub fn take(&mut self, count: usize) -> Secret {
        let taken = Secret::new(self.bytes()[..count].to_vec());
        self.discard(count);
        taken
    }

    /// Wipes and drops the first `count` bytes.
    pub fn discard(&mut self, count: usize) {
        wipe(&mut self.buffer[self.start..][..count]);
        self.start += count;
        self.searched = 0;
        if self.len() == 0 && self.memory() > MAX_IDLE_CAPACITY {
            *self = Input::default();
        }
    }

    /// Takes the first line out, without its line end: CR LF, or LF alone.
    pub fn take_line(&mut self) -> Option<Secret> {
        let end = self.line_end(0)?;
        let mut line = self.take(end);
        line.pop();
        if line.last() == Some(&b'\r') {
            line.pop();
        }
        Some(line)
    }

    /// Takes everything out.
    pub fn take_all(&mut self) -> Secret {
        self.take(self.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_come_out_in_any_pieces() {
        let mut input = Input::default();
        for byte in b"a b\r\nc\nd" {
            input.push(&[*byte]);
        }
        assert_eq!(**input.take_line().unwrap(), *b"a b");
        assert_eq!(**input.take_line().unwrap(), *b"c");
        assert_eq!(input.take_line(), None);
        assert_eq!(**input.take_all(), *b"d");
        assert_eq!(input.len(), 0);
    }

    #[test]
    fn taking_a_line_moves_no_other_and_wipes_its_place() {
        let mut input = Input::default();
        input.push(b"secret\nb\nrest");
        let rest = input.bytes()[7..].as_ptr();
        input.take_line();
        assert_eq!(input.bytes().as_ptr(), rest);
        assert_eq!(input.buffer, b"\0\0\0\0\0\0\0b\nrest");
        input.take_line();
        input.push(b"\n");
        assert_eq!(input.buffer, b"rest\n");
    }
}
