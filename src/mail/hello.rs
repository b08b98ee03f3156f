//! The ClientHello of TLS (RFC 8446, section 4.1.2): where it ends, which versions and groups the client lists, and whose it is.

/// The longest ClientHello. One with a post-quantum key share and a ticket has 2 KB.
const MAX_HELLO: usize = 16 * 1024;
/// The longest ClientHello, with the headers of its records.
pub const MAX_HELLO_BYTES: usize = MAX_HELLO + 1024;

const HANDSHAKE: u8 = 22;
const SUPPORTED_GROUPS: u8 = 10;
const SUPPORTED_VERSIONS: u8 = 43;
const PSK_MODES: u8 = 45;
const KEY_SHARE: u8 = 51;

/// How far a ClientHello has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HelloProgress {
    /// The ClientHello is incomplete.
    Partial,
    /// The ClientHello is whole, or these bytes are something else. The TLS library says which.
    Whole,
    /// The ClientHello is longer than any client needs.
    TooLong,
}

/// Finds the end of a ClientHello, which may come in any number of records. It looks at each record once.
#[derive(Debug, Default)]
pub struct HelloScanner {
    /// Where the next record begins.
    next: usize,
    /// Bytes of the message in the records before it.
    seen: usize,
    /// The first of these: its type and its length.
    head: [u8; 4],
}

impl HelloScanner {
    /// `bytes`: all that the client has sent until now.
    pub fn scan(&mut self, bytes: &[u8]) -> HelloProgress {
        let mut rest = &bytes[self.next..];
        while let Some(&kind) = rest.first() {
            if kind != HANDSHAKE {
                return HelloProgress::Whole;
            }
            let Some(content) = record(&mut rest) else {
                break;
            };
            let head = self.head.iter_mut().skip(self.seen);
            head.zip(content).for_each(|(to, from)| *to = *from);
            (self.next, self.seen) = (bytes.len() - rest.len(), self.seen + content.len());
            let [_, high, middle, low] = self.head.map(usize::from);
            let length = high << 16 | middle << 8 | low;
            if length > MAX_HELLO {
                return HelloProgress::TooLong;
            }
            if self.seen >= self.head.len() + length {
                return HelloProgress::Whole;
            }
        }
        match bytes.len() > MAX_HELLO_BYTES {
            true => HelloProgress::TooLong,
            false => HelloProgress::Partial,
        }
    }
}

/// The content of the next record, if it is whole.
fn record<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    take(rest, 3)?;
    with_length(rest, 2)
}

/// The key exchange groups that a whole ClientHello lists, by their IANA numbers.
pub fn groups(bytes: &[u8]) -> Vec<u16> {
    let message = message(bytes);
    // Behind type, length and version.
    let content = message
        .get(6..)
        .and_then(|it| extension(it, SUPPORTED_GROUPS));
    let listed = content.and_then(|mut it| with_length(&mut it, 2));
    let pairs = listed.unwrap_or_default().as_chunks::<2>().0.iter();
    pairs.map(|it| u16::from_be_bytes([it[0], it[1]])).collect()
}

/// Whether a whole ClientHello of TLS 1.3 is that of wolfSSL.
///
/// wolfSSL lists three extensions in this order, and offers resumption without a key exchange first. Clients that
/// shuffle their extensions do not offer that kind of resumption.
pub fn is_of_wolfssl(bytes: &[u8]) -> bool {
    const ORDER: [[u8; 2]; 3] = [[0, PSK_MODES], [0, KEY_SHARE], [0, SUPPORTED_VERSIONS]];
    let message = message(bytes);
    let rest = message.get(6..).unwrap_or_default();
    let kinds = extensions(rest).map(|extension| extension.0);
    extension(rest, PSK_MODES) == Some(&[2, 0, 1])
        && kinds.filter(|kind| ORDER.contains(kind)).eq(ORDER)
}

/// The content of all whole records.
fn message(mut bytes: &[u8]) -> Vec<u8> {
    let records: Vec<&[u8]> = std::iter::from_fn(|| record(&mut bytes)).collect();
    records.concat()
}

/// The newest version that a client offers, from the first bytes of its connection. `None`: they are no TLS.
pub fn newest_version(bytes: &[u8]) -> Option<&'static str> {
    // Very old clients begin with a message of SSL 2.0, which has the newest version in it.
    if let [0x80..=0xff, _, 1, major, minor, ..] = bytes {
        return version([*major, *minor]);
    }
    // Record: type, version, length. Handshake: type, length of three bytes, then the version.
    let mut rest = bytes.strip_prefix(&[22, 3])?.get(3..)?;
    rest = rest.strip_prefix(&[1])?.get(3..)?;
    let legacy = version(take(&mut rest, 2)?.try_into().ok()?)?;
    Some(newest_listed(rest).unwrap_or(legacy))
}

/// Newer clients list their versions in an extension.
fn newest_listed(rest: &[u8]) -> Option<&'static str> {
    let versions = with_length(&mut extension(rest, SUPPORTED_VERSIONS)?, 1)?;
    let newest = versions
        .as_chunks::<2>()
        .0
        .iter()
        .filter(|it| it[0] == 3)
        .max()?;
    version([newest[0], newest[1]])
}

/// The content of an extension. `rest`: the message behind its version.
fn extension(rest: &[u8], wanted: u8) -> Option<&[u8]> {
    let found = extensions(rest).find(|extension| extension.0 == [0, wanted]);
    found.map(|extension| extension.1)
}

/// The type and the content of each extension, up to one that is malformed. `rest`: the message behind its version.
fn extensions(rest: &[u8]) -> impl Iterator<Item = ([u8; 2], &[u8])> {
    let mut list = extension_list(rest).unwrap_or_default();
    std::iter::from_fn(move || {
        let kind = take(&mut list, 2)?.try_into().ok()?;
        Some((kind, with_length(&mut list, 2)?))
    })
}

fn extension_list(mut rest: &[u8]) -> Option<&[u8]> {
    // The random number; session, ciphers and compressions have a length before them.
    take(&mut rest, 32)?;
    for size in [1, 2, 1] {
        with_length(&mut rest, size)?;
    }
    with_length(&mut rest, 2)
}

fn version(number: [u8; 2]) -> Option<&'static str> {
    match number {
        [0, 2] => Some("SSL 2.0"),
        [3, 0] => Some("SSL 3.0"),
        [3, 1] => Some("TLS 1.0"),
        [3, 2] => Some("TLS 1.1"),
        [3, 3] => Some("TLS 1.2"),
        [3, 4] => Some("TLS 1.3"),
        _ => None,
    }
}

fn take<'a>(rest: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, left) = rest.split_at_checked(count)?;
    *rest = left;
    Some(taken)
}

/// Bytes behind a length of `size` bytes.
fn with_length<'a>(rest: &mut &'a [u8], size: usize) -> Option<&'a [u8]> {
    let length = take(rest, size)?;
    let length = length
        .iter()
        .fold(0, |sum, &byte| sum << 8 | usize::from(byte));
    take(rest, length)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A ClientHello, with these versions in the extension.
    fn hello(legacy: u8, versions: &[[u8; 2]]) -> Vec<u8> {
        let mut bytes = vec![22, 3, 1, 0, 200, 1, 0, 0, 196, 3, legacy];
        bytes.extend([7; 32]);
        bytes.extend([0, 0, 2, 0x13, 1, 1, 0]);
        let mut list = vec![0, 10, 0, 2, 0, 0];
        if !versions.is_empty() {
            let size = versions.len() as u8 * 2;
            list.extend([0, 43, 0, size + 1, size]);
            list.extend(versions.iter().flatten());
        }
        bytes.extend([0, list.len() as u8]);
        bytes.extend(list);
        bytes
    }

    #[test]
    fn old_and_new_clients_are_told_apart() {
        for (bytes, version) in [
            (hello(1, &[]), Some("TLS 1.0")),
            (hello(3, &[]), Some("TLS 1.2")),
            (hello(3, &[[0x1a, 0x1a], [3, 4], [3, 3]]), Some("TLS 1.3")),
            (vec![0x80, 46, 1, 3, 1, 0, 21], Some("TLS 1.0")),
            (b"a LOGIN ann secret\r\n".to_vec(), None),
            (Vec::new(), None),
        ] {
            assert_eq!(newest_version(&bytes), version, "{bytes:?}");
        }
    }

    /// A message in records of this size.
    fn records(message: &[u8], size: usize) -> Vec<u8> {
        let head = |it: &[u8]| [&[22, 3, 1], &(it.len() as u16).to_be_bytes()[..], it].concat();
        message.chunks(size).flat_map(head).collect()
    }

    #[test]
    fn a_hello_is_whole_with_its_last_byte_however_it_is_cut() {
        let mut message = vec![1, 0, 0, 53, 3, 3];
        message.extend([7; 32]);
        message.extend([
            0, 0, 2, 0x13, 1, 1, 0, 0, 10, 0, 10, 0, 6, 0, 4, 0, 24, 0, 29,
        ]);
        for size in [1, 3, 20, 100] {
            let (bytes, mut scanner) = (records(&message, size), HelloScanner::default());
            let whole = (1..=bytes.len())
                .find(|&end| scanner.scan(&bytes[..end]) != HelloProgress::Partial);
            assert_eq!(whole, Some(bytes.len()), "{size}");
            assert_eq!(groups(&bytes), [24, 29]);
        }
    }

    #[test]
    fn a_hello_over_16_kb_is_refused() {
        let scan = |bytes: &[u8]| HelloScanner::default().scan(bytes);
        let longest = [&[1, 0, 0x40, 0][..], &[0; MAX_HELLO]].concat();
        assert_eq!(scan(&records(&longest, 16_000)), HelloProgress::Whole);
        assert_eq!(scan(&records(&[1, 0, 0x40, 1], 4)), HelloProgress::TooLong);
        let unfinished = &records(&longest, 1)[..MAX_HELLO_BYTES + 1];
        assert_eq!(scan(unfinished), HelloProgress::TooLong);
        assert_eq!(scan(&[22, 3, 1, 0, 0].repeat(4000)), HelloProgress::TooLong);
        assert_eq!(scan(b"a LOGIN"), HelloProgress::Whole);
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_survived(bytes: Vec<u8>, cut in 0..80_usize) {
            newest_version(&bytes);
            groups(&records(&bytes, cut + 1));
            is_of_wolfssl(&records(&bytes, cut + 1));
            HelloScanner::default().scan(&records(&bytes, cut + 1));
            let hello = hello(3, &[[3, 4]]);
            newest_version(&[&hello[..cut.min(hello.len())], &bytes].concat());
        }
    }
}
